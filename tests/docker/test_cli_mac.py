"""kv-cli.sh on an imitated Mac, where it runs itself in a container."""

import shutil

import pytest

import compose_cluster as kv
from oldshell import like_a_mac


@pytest.fixture
def mac(cluster, tmp_path):
    variables = [f"{name}={value}" for name, value in like_a_mac(tmp_path / "bin", "docker").items()]

    def run(words, expect=0, stdin=""):
        return kv.run("sh", "-c", f'env "$@" {words} 2>&1', "sh", *variables, expect=expect, stdin=stdin,
                      timeout_s=3 * kv.COMMAND_TIMEOUT_S)
    return run


def test_the_quick_start_and_a_node_that_fails(mac):
    kv.wait_leader()
    shown = mac("./kv-cli.sh status")
    assert "localhost:8083" in shown and " 8073" in shown and "3 of 3 up" in shown
    shown = mac("./kv-cli.sh test")
    assert " 0 failed" in shown and "the leader answers at port 8073" in shown
    assert mac("./kv-cli.sh set mykey -", stdin="my value") == "OK\n"
    kv.wait_value("node3", "mykey", "my value")
    assert "node3 leads" in mac("./kv-cli.sh failover node3")
    kv.compose("stop", "kv-node2")
    assert "node2 is safe to stop" in mac("./kv-cli.sh safe-to-stop node2")
    assert mac("./kv-cli.sh -n node3 get mykey") == "my value\n"
    assert "no node runs there; docker compose up -d" in mac("./kv-cli.sh -n node2 get mykey", expect=3)
    assert mac("./kv-cli.sh del mykey") == "1\n"
    kv.compose("down")
    assert "0 of 3 up" in mac("./kv-cli.sh status", expect=1)


def test_the_password_reaches_the_container(mac, tmp_path, monkeypatch):
    tree, secret = tmp_path / "tree", tmp_path / "kv.secret"
    shutil.copytree(kv.REPOSITORY / "src/cli", tree / "src/cli")
    script = shutil.copy(kv.REPOSITORY / "kv-cli.sh", tree)
    kv.cli("secret", secret)
    secret.chmod(0o644)
    kv.compose("down", "-v")
    with monkeypatch.context() as patch:
        patch.setenv("KV_PASSWORD_FILE", str(secret))
        kv.cli("up", "--docker", timeout_s=kv.BUILD_TIMEOUT_S)
        assert mac(f"{script} set mykey secret").endswith("OK\n")  # a note comes first if the election is slow
    assert "log in first" in mac(f"{script} get mykey", expect=4)
    shutil.copy(secret, tree)
    for path in secret, "./kv.secret":
        (tree / ".env").write_text(f"KV_PASSWORD_FILE={path}\n")
        assert mac(f"{script} get mykey") == "secret\n"
