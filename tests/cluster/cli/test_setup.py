"""simple-kv init and join, with --dir. tests/docker/test_tour.py runs them with the package."""

import os
import socket
import subprocess
import textwrap
from pathlib import Path
from typing import Any

import pytest

from kvtest import BINARY
from setuptest import Site, address, site_fixture  # noqa: F401

HOSTS = (address(1), address(2), address(3))


def run(home: Path, *words: str, text: str = "", status: int = 0) -> str:
    """Returns the output, or the messages if there is none."""
    done = subprocess.run([BINARY, *words, "--dir", home], input=text, capture_output=True, text=True, timeout=60)
    assert done.returncode == status, done
    assert all(word not in done.stderr for word in (done.stdout + text).split() if len(word) > 60)
    return done.stdout or done.stderr


def init(home: Path, *words: str, status: int = 0) -> str:
    return run(home, "init", *HOSTS, "--address", HOSTS[0], *words, status=status)


def join(home: Path, token: str, *words: str, status: int = 0) -> str:
    return run(home, "join", "--address", HOSTS[1], *words, text=token, status=status)


def files(home: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in home.iterdir() if path.is_file()}


def has_met_a_member(home: Path) -> None:
    (home / "data").mkdir()
    (home / "data/members").write_text(f"node3 {HOSTS[2]} 8080\n")


@pytest.fixture
def token(tmp_path: Path) -> str:
    return init(tmp_path / "first").split()[0]


def test_both_commands_can_be_repeated_and_any_member_prints_the_token(tmp_path: Path, token: str) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    assert join(second, token) == f"rediss://default:PASSWORD@{address(2)}:6379\n"
    before = files(first), files(second)
    output = init(first)
    assert output == f"{token}\nrediss://default:{before[1]['kv.secret'].strip()}@{address(1)}:6379\n"
    join(second, output)
    assert run(second, "init", "--token") == token + "\n"
    assert (files(first), files(second)) == before
    assert {"name = node2", "bootstrap-expect = 3", "backup-at = 03:00"} < set(before[1]["simple-kv.conf"].split("\n"))
    for name, mode in ("kv.secret", 0o640), ("machine.key", 0o640), ("cluster-ca.key", 0o600):
        assert (second / name).stat().st_mode & 0o777 == mode


def test_a_cluster_without_tls_stays_so(tmp_path: Path) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    output = init(first, "--no-tls")
    assert "\nredis://" in output and join(second, output).startswith("redis://")
    before = files(first), files(second)
    assert init(first) == output
    for home in first, second:
        has_met_a_member(home)
    assert init(first) == output == init(first, "--no-tls")
    join(second, output)
    assert (files(first), files(second)) == before and "tls" not in before[1]["simple-kv.conf"].replace(str(second), "")


def test_tls_can_be_taken_back_only_until_a_machine_has_joined(tmp_path: Path) -> None:
    assert "\nrediss://" in init(tmp_path)
    assert "\nredis://" in init(tmp_path, "--no-tls")
    assert not any(name.endswith((".crt", ".key")) for name in files(tmp_path))
    has_met_a_member(tmp_path)
    assert "\nrediss://" in init(tmp_path, "--tls")
    before = files(tmp_path)
    assert "Leave out --no-tls" in init(tmp_path, "--no-tls", status=1)
    assert files(tmp_path) == before


@pytest.mark.parametrize("flag, scheme", [("--tls", "rediss"), ("--no-tls", "redis")])
def test_a_lone_node_with_keys_needs_a_choice(kv: Any, tmp_path: Path, flag: str, scheme: str) -> None:
    node = kv.node(data_dir=tmp_path / "data", fsync="always")
    assert "tls-cert = " in init(tmp_path, "--try")
    assert node.cmd("SET fruit apple") == "OK"
    before = files(tmp_path)
    refusal = init(tmp_path, status=1)
    assert "Add --tls" in refusal and "add --no-tls" in refusal and files(tmp_path) == before
    output = init(tmp_path, flag)
    assert f"\n{scheme}://" in output and init(tmp_path) == output


def test_a_trial_writes_nothing(tmp_path: Path, token: str) -> None:
    assert "name = node1" in init(tmp_path / "new", "--try", "--tls")
    assert "name = node2" in join(tmp_path / "new", token, "--try")
    assert not (tmp_path / "new").exists()


def test_own_settings_stay(tmp_path: Path) -> None:
    own = "# mine\nname=anna\nleader-port = 7000\nbackup-interval = 1h"
    (tmp_path / "simple-kv.conf").write_text(own)
    assert join(tmp_path / "second", init(tmp_path)).endswith(":7000\n")
    text = files(tmp_path)["simple-kv.conf"]
    assert text.startswith(own + "\n") and "\nname =" not in text and "backup-at" not in text


@pytest.mark.parametrize("own, reason", [
    ("port = 1", "`port`"), ("bootstrap-expect = 1", "`bootstrap-expect`"), ("cluster = other", "`cluster`"),
    ("password-file = none", "needs a password"), ("peers = 127.0.0.9:8080", "another cluster"), ("prot = 1", "prot")])
def test_a_setting_that_does_not_fit_is_named(tmp_path: Path, token: str, own: str, reason: str) -> None:
    (tmp_path / "simple-kv.conf").write_text(own)
    assert reason in join(tmp_path, token, status=1)
    assert files(tmp_path) == {"simple-kv.conf": own}


def test_clusters_stay_apart(tmp_path: Path, token: str) -> None:
    assert "only on the first machine" in init(tmp_path, "--address", HOSTS[1], status=1)
    init(tmp_path)
    has_met_a_member(tmp_path)
    before = files(tmp_path)
    refusal = join(tmp_path, token, status=1)
    assert "another password" in refusal and "If it has your data, keep it" in refusal
    assert "other addresses" in init(tmp_path, address(4), status=1)
    assert files(tmp_path) == before


def test_a_node_with_its_own_writes_can_only_be_the_first(kv: Any, tmp_path: Path, token: str) -> None:
    node = kv.node(data_dir=tmp_path / "data", fsync="always")
    join(tmp_path, token, "--try")
    assert node.cmd("FLUSHALL") == "OK"
    assert "its own writes" in join(tmp_path, token, status=1)
    (tmp_path / "simple-kv.conf").write_text(
        f"password-file = {tmp_path}/first/kv.secret\npeers = {','.join(f'{host}:8080' for host in HOSTS)}\n")
    assert "its own writes" in join(tmp_path, token, status=1)
    init(tmp_path, "--no-tls")
    assert "advertise = " in files(tmp_path)["simple-kv.conf"]
    assert "its own writes" in join(tmp_path, token, status=1)


def test_init_names_what_the_other_machines_lack_or_cannot_use(tmp_path: Path) -> None:
    (tmp_path / "simple-kv.conf").write_text("acl-file = /run/secrets/only-for-the-node\n")
    assert "lacks your setting `acl-file`" in init(tmp_path, "--try")
    assert "both the local port and the leader port" in init(tmp_path, f"{address(4)}:6379", status=1)
    assert "cannot reach each other" in init(tmp_path, "192.0.2.1", status=2)
    (tmp_path / "kv.secret").write_text("abc\n")
    assert "at least 16" in init(tmp_path, status=1)


def test_a_corrected_address_is_not_ignored(tmp_path: Path, token: str) -> None:
    join(tmp_path, token)
    join(tmp_path, token, "--address", HOSTS[2])
    lines = set(files(tmp_path)["simple-kv.conf"].splitlines())
    assert {"name = node3", f"advertise = {HOSTS[2]}:8080", f"bind = {HOSTS[2]}", f"http-bind = {HOSTS[2]}"} < lines
    has_met_a_member(tmp_path)
    assert "change `advertise` and `name`" in join(tmp_path, token, status=1)


def test_init_corrects_a_typo_and_keeps_the_password_the_ca_and_own_settings(tmp_path: Path) -> None:
    run(tmp_path, "init", "--tls", *HOSTS[:2], address(31), "--address", HOSTS[0])
    config = tmp_path / "simple-kv.conf"
    config.write_text(config.read_text().replace("03:00", "04:00") + "fsync = no\n")
    before = files(tmp_path)
    init(tmp_path)
    after = files(tmp_path)
    assert after.pop("simple-kv.conf") == before.pop("simple-kv.conf").replace(address(31), HOSTS[2])
    assert after.pop("machine.crt") != before.pop("machine.crt") and after == before


@pytest.mark.parametrize("port, setting", [(6379, "`leader-port`"), (8080, "`port`"), (8090, "`http-port`")])
def test_a_port_in_use_is_named_first(tmp_path: Path, port: int, setting: str) -> None:
    with socket.create_server((HOSTS[0], port)):
        assert setting in init(tmp_path, status=1) and setting in init(tmp_path, "--try", status=1)
    assert files(tmp_path) == {}


def test_with_a_directory_a_memory_limit_is_only_advised(tmp_path: Path) -> None:
    said = init(tmp_path, "--try")
    assert "set `max-memory = " in said and "\nmax-memory" not in said


def test_a_token_with_many_users_passes_a_terminal(tmp_path: Path) -> None:
    users = "".join(f"user u{number} on >secret{number} +get\n" for number in range(2000))
    (tmp_path / "kv.acl").write_text(users)
    (tmp_path / "simple-kv.conf").write_text(f'\ufeffacl-file: "{tmp_path}/kv.acl"\r\n  history=2h ; safe\r\n')
    token = init(tmp_path, "--tls").rpartition("rediss:")[0]
    keyboard, terminal = os.openpty()
    with open(keyboard, "w") as keys, open(terminal, "rb") as stdin:
        with subprocess.Popen([BINARY, "join", "--dir", tmp_path / "new", "--address", HOSTS[1]], stdin=stdin):
            print(token, file=keys, flush=True)
    assert files(tmp_path / "new")["kv.acl"] == users
    assert "\nhistory = 2h\n" in files(tmp_path / "new")["simple-kv.conf"]


def test_a_pasted_token_is_read_as_meant_or_refused_by_name(tmp_path: Path, token: str) -> None:
    for text, reason in ((token[:-9], "end is cut"), (token[9:], "beginning is cut"), ("", "no token"),
                         (token[:40] + token[80:], "damaged"), ("kv1__end", "damaged"),
                         ("kv1_" + ("A" * 49 + "\n") * 400_000, "longer than any token")):
        assert reason in join(tmp_path, text, status=2)
    for word in token, "--token=" + token:
        assert "standard input" in join(tmp_path, token, word, status=2)
    assert files(tmp_path) == {}
    keyboard, terminal = os.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
        keys.write(("'" + " \n  ".join(textwrap.wrap(token, 70)) + "'\n").encode())
        subprocess.run([BINARY, "join", "--dir", tmp_path, "--address", HOSTS[1]], stdin=stdin, check=True, timeout=60)
    assert run(tmp_path, "init", "--token") == token + "\n"


def test_wrong_addresses_are_refused(tmp_path: Path) -> None:
    for word in HOSTS[1], "127.0.0", "0.0.0.0", f"{address(4)}:0", f"{address(4)}:70000", "a b", "[", ":", ",":
        init(tmp_path, word, status=2)
    assert "--address" in run(tmp_path, "init", *HOSTS, status=2)
    assert files(tmp_path) == {}


def test_join_at_an_unlisted_address_names_replace_and_add(tmp_path: Path, token: str) -> None:
    advice = join(tmp_path, token, "--address", address(31), status=2)
    assert "`join --replace OLD`" in advice and "`join --add`" in advice


def test_settings_count_in_any_case_and_in_quotes(site: Site) -> None:
    first, second = site.machines(2)
    first.add('NAME = "Shop"\nfsync = EVERYSEC\nMax-Memory-Policy = \'AllKeys-LRU\'\nrealm = "Eu"')
    second.add("FSYNC = 'everysec'")
    token = first.run("init", "--no-tls", first.host, second.host).stdout
    assert 'NAME = "Shop"' in first.config.read_text() and first.setting("name") is None
    assert "keeps" not in second.join(token) and second.setting("fsync") is None
    assert (second.setting("max-memory-policy"), second.setting("realm")) == ("allkeys-lru", "Eu")
