"""The tarball for any Linux: in a root with nothing but glibc, and installed on machines with systemd.

KV_TEST_GLIBC may name a directory with the libraries of another glibc than this machine's.
"""

import os
import re
import shlex
import shutil
import sysconfig
from collections.abc import Iterator
from pathlib import Path

import pytest

import compose_cluster as kv
from machines import Machine, build_image, build_package

NAME = "simple-kv-test-tarball"
GLIBC = Path(os.environ.get("KV_TEST_GLIBC") or f"/lib/{sysconfig.get_config_var('MULTIARCH')}")
GUIDE = (kv.REPOSITORY / "docs/guide/install.md").read_text()
SLOW_S = 180


@pytest.fixture(scope="module")
def tarball(image: None, tmp_path_factory: pytest.TempPathFactory) -> Path:
    package = Path(shutil.copy(build_package("1.0"), tmp_path_factory.mktemp("tarball")))
    kv.run("src/package/tarball.sh", package, timeout_s=SLOW_S)
    return package.with_suffix(".linux.tar.gz")


@pytest.fixture(scope="module")
def unpacked(tarball: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("unpacked")
    kv.run("tar", "-x", "-f", tarball, "-C", folder, "--strip-components=1")
    return folder


def test_nothing_needs_more_than_glibc_2_34(unpacked: Path) -> None:
    for file in unpacked / "usr/bin/simple-kv", *unpacked.glob("usr/lib/simple-kv/*"):
        for version in re.findall(r"Name: GLIBC_(\S+)", kv.run("readelf", "--version-info", file)):
            assert version.startswith("2.") and int(version.split(".")[1]) <= 34, file


def test_each_library_is_listed_with_its_license(unpacked: Path) -> None:
    notices = unpacked / "usr/share/simple-kv/notices"
    packages = re.findall(r"^Package: (.*)", (notices / "PACKAGES").read_text(), re.M)
    owned = {Path(path).name for path in kv.run("dpkg-query", "--listfiles", *packages).split()}
    assert {"libcurl.so.4", "libssl.so.3"} <= set(os.listdir(unpacked / "usr/lib/simple-kv")) <= owned
    assert all((notices / name).stat().st_size for name in (*packages, "libjansson-dev", "common-licenses/LGPL-2.1"))


@pytest.fixture
def bare_image(unpacked: Path, tmp_path: Path) -> Iterator[None]:
    """Has glibc, the tarball's files in /opt, and a certificate."""
    loader = Path(kv.run("patchelf", "--print-interpreter", unpacked / "usr/bin/simple-kv").strip())
    for folder in "lib", "tmp":
        (tmp_path / folder).mkdir()
    (tmp_path / "lib64").symlink_to("lib")
    for name in loader.name, "libc.so.6", "libm.so.6", "libresolv.so.2", "libpthread.so.0", "libdl.so.2":
        shutil.copy(GLIBC / name, tmp_path / "lib")
    shutil.copytree(unpacked / "usr", tmp_path / "opt")
    kv.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=kv",
           "-keyout", tmp_path / "node.key", "-out", tmp_path / "node.crt")
    (tmp_path / "secret").write_text("a-long-enough-password\n")
    kv.run("sh", "-c", f"tar -c -C {tmp_path} . | docker import -c 'ENV PATH=/opt/bin' - {NAME}", timeout_s=SLOW_S)
    yield
    kv.run("docker", "rm", "-f", NAME, expect=None)
    kv.docker("rmi", NAME)


def test_a_node_needs_nothing_but_glibc(bare_image: None, tmp_path: Path) -> None:
    def ask(*words: str) -> str:
        return str(kv.run("docker", "run", "--rm", f"--network=container:{NAME}", "-v", f"{tmp_path}:/root",
                          "-u", "0", "-e", "REDISCLI_AUTH=a-long-enough-password", "--entrypoint=redis-cli",
                          kv.PROGRAM_IMAGE, "--tls", "--cacert", "/root/node.crt", "-p", "8080", *words, expect=None))

    kv.docker("run", "-d", "--name", NAME, "--network=none", NAME, "simple-kv", "--data-dir", "/data",
              "--dbfilename", "dump.rdb", "--password-file", "/secret",
              "--tls-cert", "/node.crt", "--tls-key", "/node.key")
    script = "return redis.call('SET', 'fruit', cjson.encode({'apple'}))"
    kv.until("a script to run", lambda: ask("EVAL", script, "0") == "OK\n")
    assert ask("SAVE") == "OK\n"  # the node starts its own program again
    kv.docker("exec", NAME, "simple-kv", "backup", "/all.backup.zst")
    for file in "/all.backup.zst", "/data/dump.rdb":
        assert re.search(r"^keys +1\b", kv.docker("exec", NAME, "simple-kv", "check", file), re.M)

    kv.docker("rm", "-f", NAME)
    kv.docker("run", "-d", "--name", NAME, "--network=none", NAME,
              "simple-kv", "--discover", "etcd://127.0.0.1:2379/kv")
    kv.until("libcurl to try", lambda: "connect to" in kv.run("sh", "-c", f"docker logs {NAME} 2>&1"))


@pytest.fixture
def machines(tarball: Path) -> Iterator[list[Machine]]:
    build_image()
    made = [Machine(f"{NAME}-{number}") for number in (1, 2)]
    kv.run("docker", "network", "create", "--subnet=172.22.9.0/24", NAME, expect=None)
    try:
        for number, machine in enumerate(made, 11):
            machine.start("--network", NAME, f"--ip=172.22.9.{number}")
            machine.copy(tarball, "/root")
        for machine in made:
            machine.wait_up()
            machine.run("rm /usr/lib/*/lib{uv,inih,lzf,microhttpd,cares}.so*")
        yield made
    finally:
        for machine in made:
            machine.remove()
        kv.docker("network", "rm", NAME)


def test_install_init_join_upgrade_and_remove(machines: list[Machine], tarball: Path) -> None:
    folder = tarball.name.removesuffix(".linux.tar.gz")
    commands = re.sub(r"simple-kv_[\d.]+_amd64", folder, re.findall(r"```sh\n(tar .*?)```", GUIDE, re.S)[0])
    first, second = machines
    for machine in machines:
        machine.run(f"set -e; cd; umask 077\n{commands}", timeout_s=SLOW_S)
    assert first.run("kv-cli set fruit apple") == "OK\n"
    first.run("sudo simple-kv init --tls 172.22.9.11 172.22.9.12", timeout_s=SLOW_S)
    second.run(f"sudo simple-kv join <<<{shlex.quote(first.run('simple-kv init --token'))}", timeout_s=SLOW_S)

    token = first.run("simple-kv init --token --gateway", timeout_s=SLOW_S)
    assert second.run(f"sudo simple-kv join <<<{shlex.quote(token)}", timeout_s=SLOW_S).endswith("@127.0.0.1:6380\n")

    processes = "systemctl show --value -p MainPID simple-kv simple-kv-gateway"
    before = second.run(processes)
    second.run(f"/root/{folder}/install.sh", timeout_s=SLOW_S)
    assert {"0", *before.split()}.isdisjoint(second.run(processes).split())
    kv.until("both nodes to be up", lambda: "2 of 2 up" in second.run("simple-kv status", None), SLOW_S)
    kv.until("the key to arrive", lambda: second.run("kv-cli get fruit", None) == "apple\n")

    full = "mount -t tmpfs -o size=4k none /usr/share/simple-kv"
    files = "stat -c %i /usr/bin/simple-kv* /usr/lib/simple-kv/*"
    before = first.run(files)
    assert "nothing was changed" in first.run(f"{full} && /root/{folder}/install.sh 2>&1", 1, SLOW_S)
    assert first.run(files) == before
    first.run("touch /var/lib/dpkg/info/simple-kv.postrm")  # as after apt-get remove
    assert "package owns the data" in first.run(f"sh /root/{folder}/install.sh 2>&1", 1)

    assert "usage" in second.run(f"/root/{folder}/install.sh --purge 2>&1", 2)
    second.run(f"/root/{folder}/install.sh --remove", timeout_s=SLOW_S)
    assert second.run("pidof simple-kv; find /usr /etc/systemd -name 'simple-kv*' -o -name 'kv-cli*'") == ""
    second.run("ls /etc/simple-kv/simple-kv.conf /var/lib/simple-kv/journal*")
    second.run(f"/root/{folder}/install.sh", timeout_s=SLOW_S)
    second.run("systemctl is-enabled simple-kv-gateway && systemctl is-active simple-kv-gateway")
