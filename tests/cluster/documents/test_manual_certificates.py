"""Each `openssl req` of the manual makes a certificate that strict clients accept.

rustls, and so valkey-glide, refuses a server with the certificate of a CA. macOS demands the usage serverAuth.
"""

import re
import subprocess
from pathlib import Path

import pytest

from kvtest import REPOSITORY

COMMANDS = [pytest.param(command, id=str(page.relative_to(REPOSITORY)))
            for page in (REPOSITORY / "README.md", *sorted(REPOSITORY.glob("docs/**/*.md")))
            for command in re.findall(r"openssl req (?:\\\n|[^`\n])*", page.read_text())
            if "keyCertSign" not in command]  # test_setup_tls.py runs the command that makes a CA
assert COMMANDS


@pytest.mark.parametrize("command", COMMANDS)
def test_the_certificate_is_for_a_server_and_is_no_ca(command: str, tmp_path: Path) -> None:
    script = f"""names=DNS:localhost; {command}
                 for use in sslserver sslclient; do openssl verify -x509_strict -purpose $use -CAfile *.crt *.crt; done
                 openssl x509 -noout -text -in *.crt"""
    text = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, text=True)
    assert "CA:TRUE" not in text and "TLS Web Server Authentication" in text
