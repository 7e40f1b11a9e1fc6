"""An S3 bucket, served by SeaweedFS, and the script that copies a node's history to it.

SeaweedFS and every rclone run in a network namespace that has only loopback. So neither can reach a real cloud, or
ask anything for credentials.
"""

import json
import os
import shutil
import signal
import subprocess
import threading
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

import netns
from kvtest import REPOSITORY, SLOWNESS, eventually, free_ports
from shortrun import skip_in_short_run

SCRIPT = REPOSITORY / "docker/chart/files/offsite.sh"
WEED = shutil.which("weed", path=os.environ.get("KV_TEST_SEAWEEDFS"))
KEY, SECRET = "test-key", "a-secret-of-the-tests"
CONFIGURATION = f"""[s3]
type = s3
provider = SeaweedFS
endpoint = http://127.0.0.1:8333
env_auth = false
access_key_id = {KEY}
secret_access_key = {SECRET}
"""


class Proxy(BaseHTTPRequestHandler):
    """Passes requests on to SeaweedFS, except for the look-ups to which its server's `failure` gives a status."""

    protocol_version = "HTTP/1.1"

    def do_HEAD(self):
        if status := self.server.failure(self.path):
            self.send_error(status)
        else:
            self.do_PUT()

    def do_PUT(self):
        onward = HTTPConnection("127.0.0.1", 8333)
        onward.request(self.command, self.path, self.rfile.read(int(self.headers["Content-Length"] or 0)), self.headers)
        reply = onward.getresponse()
        self.send_response_only(reply.status)
        for name, value in reply.getheaders():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(reply.read())
        onward.close()


class Bucket:
    """The remote s3:bucket of the file `configuration`. Commands that begin with `inside` can reach it."""

    def __init__(self, directory):
        skip_in_short_run("SeaweedFS")
        if not (WEED and shutil.which("rclone") and shutil.which("busybox")) or netns.why_not():
            pytest.skip("needs root, rclone, busybox, and weed (from conda-forge) in the PATH or in KV_TEST_SEAWEEDFS")
        self.directory = directory
        self.configuration = directory / "rclone.conf"
        self.configuration.write_text(CONFIGURATION)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(directory),
                            "RCLONE_CONFIG": str(self.configuration)}
        self.namespace = subprocess.Popen(["unshare", "-n", "sh", "-c", "ip link set lo up && echo up && exec cat"],
                                          stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.namespace.stdout.readline() == b"up\n"
        self.inside = ["nsenter", "-n", "-t", str(self.namespace.pid)]
        self.server = None
        # SeaweedFS names sockets in /tmp after these ports, so they must differ from those of other tests.
        self.grpc_ports = dict(zip(("master", "volume", "filer", "s3"), free_ports(4)))

    def start(self):
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        with open(self.directory / "weed.log", "ab") as log:
            self.server = subprocess.Popen(
                [*self.inside, WEED, "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false",
                 "-master.peers=none", "-master.volumeSizeLimitMB=1000",
                 "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock", "-s3", "-s3.localSocket=s3.sock",
                 "-s3.port.iceberg=0", "-s3.config=s3.json",
                 *(f"-{part}.port.grpc={port}" for part, port in self.grpc_ports.items())],
                cwd=self.directory, stdout=log, stderr=log,
                env={**self.environment, "WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"})
        probe = [*self.inside, "nc", "-z", "127.0.0.1", "8333"]
        eventually(lambda: subprocess.run(probe, check=False).returncode == 0, 60, "SeaweedFS listens")
        self.rclone("mkdir", "s3:bucket")
        for name in "first", "second":  # one of them waits until the server has run for 15 s
            self.rclone("copyto", self.directory / "s3.json", f"s3:bucket/{name}")
        return self

    def _filter(self, rule, is_on):
        chain = f"chain in {{ type filter hook input priority 0; {rule}; }}"
        rules = f"table ip down {{ {chain}; }}" if is_on else "delete table ip down"
        subprocess.run([*self.inside, "nft", rules], check=True)

    def refuse(self, refuses):
        """Makes connections fail at once, as if the server were down. A real restart would take many seconds."""
        self._filter("tcp dport 8333 reject with tcp reset", refuses)

    def freeze(self, is_frozen):
        """Connections succeed, but no request reaches the server."""
        self._filter("tcp dport 8333 tcp flags & psh == psh drop", is_frozen)

    @contextmanager
    def failing_look_ups(self, failure):
        """Yields the variables that send a copier through a proxy. failure(path) returns an HTTP status, or None."""
        with netns.entered(f"/proc/{self.namespace.pid}/ns/net"):  # threads inherit it
            server = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
            server.failure = failure
            server.socket.listen(128)
            threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield {"RCLONE_CONFIG_S3_ENDPOINT": f"http://127.0.0.1:{server.server_port}"}
        finally:
            server.shutdown()
            server.server_close()

    def rclone(self, *arguments, cwd=None):
        done = subprocess.run([*self.inside, "rclone", *map(str, arguments)], env=self.environment, cwd=cwd, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=60 * SLOWNESS, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def files(self, remote):
        return set(self.rclone("lsf", "-R", "--files-only", remote).splitlines())

    def close(self):
        if self.server:
            self.server.kill()
            self.server.wait()
        self.namespace.communicate()
        for part, port in self.grpc_ports.items():
            Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock").unlink(missing_ok=True)


class Copier:
    """offsite.sh, with only busybox and rclone, as in rclone's image. Keyword arguments are variables."""

    def __init__(self, bucket, data, mark, **variables):
        self.bucket, self.mark, self.process = bucket, mark, None
        self.log_path = mark.parent.with_suffix(".log")
        self.variables = {"OFFSITE_DATA": data, "OFFSITE_FILE": mark, **variables}

    def start(self, **variables):
        environment = {**self.bucket.environment, **self.variables, **variables}
        with open(self.log_path, "ab") as log:  # Debian's busybox prefers its own commands to those in the PATH
            self.process = subprocess.Popen([*self.bucket.inside, "busybox", "sh", SCRIPT], stdout=log, stderr=log,
                                            env={name: str(value) for name, value in environment.items()},
                                            start_new_session=True)
        return self

    def once(self, **variables):
        return self.start(**variables).process.wait(60 * SLOWNESS)

    def log(self):
        return self.log_path.read_text()

    def kill(self):
        if self.process:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
