"""kv-cli.sh up, down, restart and logs, in a tree of its own around the program under test."""

import os
import re
import select
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from clitest import CLI, MISSING, USAGE, Cli, fails, nodes_list, ports_for_up, reasons, rows
from disktest import fill
from kvtest import BINARY, REPOSITORY, SLOWNESS, Conn, eventually, free_ports
from leadertest import wait_voters
from shardtest import Shards

NOBODY = 65534
FAKE_TOOLS = {
    "cmake": 'echo "cmake $*" >>"$CALLS"',
    "dpkg-query": '[ "${*##* }" = "$LACKING" ] || printf installed',
    "apt-get": 'echo "apt-get $*" >>"$CALLS"',
    "sudo": 'echo sudo >>"$CALLS"; exec "$@"',
    "id": 'echo "$FAKE_UID"',
    "docker": '[ "$1" = ps ] && echo "$CONTAINER"',
    "docker-compose": '[ -z "$NO_ENGINE" ] || { echo "a page"; echo "$NO_ENGINE"; exit 1; } >&2; '
                      '[ "$1" = ps ] || echo "docker-compose $*" >>"$CALLS"',
}


class Tree(Cli):
    """A source tree with tools that only note how they were called."""

    def __init__(self, directory):
        self.root = directory / "tree"
        (self.root / "build").mkdir(parents=True)
        (self.root / "build" / "simple-kv").symlink_to(BINARY)
        shutil.copy(CLI, self.root)
        for part in "src/cli", "docker":
            shutil.copytree(REPOSITORY / part, self.root / part)
        self.tools = directory / "tools"
        self.tools.mkdir()
        for name, body in FAKE_TOOLS.items():
            tool = self.tools / name
            tool.write_text(f"#!/bin/sh\n{body}\n")
            tool.chmod(0o755)
        self.calls_path = directory / "calls"
        self.calls_path.touch()
        self.ports = ports_for_up(3)
        super().__init__(
            ",".join(f"node{i + 1}=localhost:{port}" for i, port in enumerate(self.ports)),
            script=self.root / "kv-cli.sh", PATH=f"{self.tools}:{os.environ['PATH']}", FAKE_UID="0",
            CALLS=str(self.calls_path))

    def calls(self):
        return self.calls_path.read_text().splitlines()

    def pids(self):
        """Of the nodes whose data is in the run directory."""
        run, found = Path(self.env.get("KV_RUN_DIR") or self.root / ".run"), {}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            try:
                words = path.read_text("utf-8", "replace").split("\0")
            except OSError:
                continue  # it has ended
            for name in "node1", "node2", "node3":
                if str(run / f"{name}.data") in words:
                    found[name] = int(path.parent.name)
        return found


@pytest.fixture
def tree(kv, tmp_path):
    tree = Tree(tmp_path)
    yield tree
    down = tree("down")
    assert (down.returncode, tree.pids()) == (0, {}), down
    for log in (tree.root / ".run").glob("*.log"):
        assert "Sanitizer" not in log.read_text("utf-8", "replace")


def up(tree, *arguments, status=0, **options):
    done = tree("up", *arguments, **options)
    assert done.returncode == status, done.stderr.decode() + done.stdout.decode()
    return done


def alive(pid):
    """It runs: a zombie that nobody has waited for does not."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes() != b""
    except OSError:
        return False


def test_up_starts_three_linked_nodes_and_down_stops_them(tree):
    done = up(tree)
    table, summary = rows(done.stdout)
    assert summary == "3 of 3 up"
    assert [table[f"node{i}"][3] for i in (1, 2, 3)] == ["2/2"] * 3
    assert [table[f"node{i + 1}"][7] for i in range(3)] == [str(port - 10) for port in tree.ports]
    assert done.stdout.count(b"(leads)") == 1
    for number, port in enumerate(tree.ports, 1):
        with Conn("127.0.0.1", port - 10) as conn:
            assert conn.cmd("INCR", "ids") == str(number)
    for word in b"Building", b"Starting node1", b"Waiting":
        assert word in done.stderr
    assert any("--build" in call for call in tree.calls())
    tree.out("set", "mykey", "myvalue")
    eventually(lambda: tree("-n", "node3", "get", "mykey").stdout == b"myvalue\n", 10,
               "it replicates")
    pids = tree.pids()
    assert sorted(pids) == ["node1", "node2", "node3"]
    assert tree("down").returncode == 0
    assert not any(alive(pid) for pid in pids.values())
    assert b"not running" in tree("down").stderr


def test_up_leaves_running_nodes_alone_and_replaces_dead_ones(tree):
    up(tree)
    before = tree.pids()
    os.kill(before["node2"], signal.SIGKILL)
    eventually(lambda: not alive(before["node2"]), 10, "node2 has ended")
    done = up(tree)
    after = tree.pids()
    assert b"Starting node2" in done.stderr and b"node1 runs already" in done.stderr
    assert after["node2"] != before["node2"]
    assert [after[name] == before[name] for name in ("node1", "node3")] == [True, True]


def test_two_empty_nodes_wait_only_for_a_third_that_has_data(tree):
    assert b"--bootstrap-expect" not in up(tree, "node1", "node2").stdout
    up(tree, "node3")
    assert tree("down").returncode == 0 and tree("down", "--volumes", "node1", "node2").returncode == 0
    with tree.start("up", "node1", "node2") as two:
        eventually(lambda: b"3 nodes (--bootstrap-expect), and has 2" in tree("status").stdout, 15, "they wait")
        up(tree, "node3")
        two.communicate(timeout=60 * SLOWNESS)


def test_single_nodes_go_down_up_and_restart(tree):
    up(tree)
    before = tree.pids()
    assert tree("down", "node2").returncode == 0
    assert tree("status").returncode == 1 and sorted(tree.pids()) == ["node1", "node3"]
    assert list(rows(up(tree, "node2").stdout)[0]) == ["node2"]
    assert tree("restart", "node3").returncode == 0
    after = tree.pids()
    assert [after[f"node{i}"] == before[f"node{i}"] for i in (1, 2, 3)] == [True, False, False]
    assert rows(tree.out("status"))[1] == "3 of 3 up"


def assert_waits(tree, *arguments, **env):
    """The restart waits for the other nodes, and a Ctrl-C ends it."""
    with Cli("", tree.script, **{**tree.env, **env}).start("restart", *arguments) as restart:
        assert any(b"cannot keep a leader without it" in line for line in restart.stderr)
        os.killpg(restart.pid, signal.SIGINT)


def test_a_restart_leaves_a_needed_node_running(tree, monkeypatch):
    monkeypatch.delenv("SIMPLE_KV_WAITS_SILENTLY", raising=False)
    up(tree)
    assert tree("down", "node3").returncode == 0
    before = tree.pids()
    with tree.start("restart", "node1") as restart:
        assert any(b"cannot keep a leader without it" in line for line in restart.stderr)
        assert tree.pids() == before
        tree("up", "node3")  # its status can show the restart
        restart.communicate(timeout=60 * SLOWNESS)
    assert restart.returncode == 0 and not alive(before["node1"])

    assert tree("down", "node3").returncode == 0
    before = tree.pids()
    fails(tree("restart", "node2", "node1", deadline_s=120), 1, "node2 was not restarted: the other nodes", "--force")
    assert tree.pids() == before
    assert tree("restart", "--force", "node1").returncode == 0 and not alive(before["node1"])
    assert tree("restart", "node3").returncode == 0  # which is down


def test_a_node_that_does_not_answer_restarts_only_if_the_others_can_do_without_it(tree, monkeypatch):
    monkeypatch.delenv("SIMPLE_KV_WAITS_SILENTLY", raising=False)
    tree("secret", tree.root / "right")
    tree("secret", tree.root / "wrong")
    tree.env["KV_PASSWORD_FILE"] = str(tree.root / "right")
    up(tree)
    eventually(lambda: b"1 more may fail" in tree("status").stdout, 30, "all nodes vote")
    assert tree("failover", "node2").returncode == 0
    hanging = tree.pids()["node2"]
    local = tree.root / "src/cli/local.sh"
    local.write_text(re.sub("STOP_SECONDS=10", "STOP_SECONDS=1", local.read_text()))
    os.kill(hanging, signal.SIGSTOP)
    assert tree("restart", "node2").returncode == 0 and not alive(hanging)

    assert tree("down", "node3").returncode == 0
    eventually(lambda: b"no more may fail" in tree("status", "node1").stdout, 30, "node1 misses node3")
    before = tree.pids()
    fails(tree("restart", "node2", env={"KV_PASSWORD_FILE": str(tree.root / "wrong")}), 1,
          "node2 was not restarted", "wrong user name or password", "--force")
    os.kill(before["node2"], signal.SIGSTOP)
    assert_waits(tree, "node2", KV_TIMEOUT="1")
    os.kill(before["node2"], signal.SIGCONT)
    assert tree.pids() == before


@pytest.mark.parametrize("count, leader_port", [(1, ""), (2, ""), (2, "0")])
def test_a_cluster_of_one_or_two_nodes_restarts_without_force(tree, count, leader_port):
    tree.env.update(KV_NODES=",".join(tree.env["KV_NODES"].split(",")[:count]), KV_LEADER_PORT=leader_port)
    up(tree)
    for name, pid in tree.pids().items():
        done = tree("restart", name)
        assert done.returncode == 0 and not alive(pid), done
        assert (b"pauses until" in done.stderr) == (leader_port == ""), done
    tree("down", "node2")
    assert tree("restart", "node1").returncode == 0  # the last copy of the data


def test_a_restart_gives_a_single_node_its_first_password(tree):
    tree.env["KV_NODES"] = f"node1=localhost:{tree.ports[0]}"
    tree("secret", tree.root / "kv.secret")
    up(tree)
    assert tree("restart", env={"KV_PASSWORD_FILE": str(tree.root / "kv.secret")}).returncode == 0


def test_a_restart_with_a_misspelt_variable_stops_nothing(tree):
    up(tree, "node1")
    before = tree.pids()
    fails(tree("restart", "node1", env={"KV_USERSFILE": "/nowhere"}), USAGE, "nothing was restarted", "KV_USERS_FILE?")
    assert tree.pids() == before
    assert tree("restart", "node1", env={"KV_DATADIR": "/nowhere"}).returncode == 0  # the script sets --data-dir


def test_a_restart_does_not_take_the_word_of_another_shard(kv, tree, monkeypatch):
    monkeypatch.delenv("SIMPLE_KV_WAITS_SILENTLY", raising=False)
    shards = Shards(kv, {"a": "0-8191", "b": "8192-16383"}, {"a": 3, "b": 3})
    tree.env["KV_NODES"] = nodes_list(shards.nodes)
    for shard in "ab":
        wait_voters(shards[shard].nodes)
    last, *lost = shards["b"].nodes
    for node in lost:
        node.kill()
    eventually(lambda: (last.info()["leader"], last.number("peers_linked")) == ("-", 0), 30, "b1 is alone")
    assert_waits(tree, "--docker", "b1")
    last.send_signal(signal.SIGSTOP)
    fails(tree("restart", "--docker", "b1", env={"KV_TIMEOUT": "1"}), 1, "b1 was not restarted")
    last.send_signal(signal.SIGCONT)
    assert tree.calls() == ["docker-compose build"] * 2


def test_several_nodes_restart_one_at_a_time(tree):
    up(tree)
    done = tree("restart", "node1", "node2")
    assert done.returncode == 0
    assert re.findall(r"(Stopped|Starting|Waiting for the nodes) ?(node.)?", done.stderr.decode())[:5] == [
        ("Stopped", "node1"), ("Starting", "node1"), ("Waiting for the nodes", ""), ("Stopped", "node2"), ("Starting", "node2")]


def test_a_restart_does_not_wait_if_the_cluster_always_needs_the_node(tree):
    up(tree, "node1")
    assert tree("set", "served", "at once").stdout == b"OK\n"
    up(tree, "node2", "node3", env={"KV_LEADER_PORT": "0"})
    done = tree("restart", "node1")
    assert done.returncode == 0 and b"pauses until node1 is back: no other node has a leader port" in done.stderr


def test_nodes_keep_running_if_a_restart_cannot_build(tree):
    up(tree)
    before = tree.pids()
    (tree.tools / "cmake").write_text("#!/bin/sh\nexit 1\n")
    fails(tree("restart", "node1"), 1, "could not configure the build")
    assert tree.pids() == before


@pytest.mark.parametrize("is_complete", [True, False])
def test_up_uses_a_build_that_was_configured_for_make(tree, is_complete):
    (tree.tools / "cmake").unlink()
    (tree.root / "CMakeLists.txt").write_text("cmake_minimum_required(VERSION 3.22)\nproject(stand-in NONE)\n")
    (tree.tools / "make").write_text("#!/bin/sh\necho make \"$@\" >>\"$CALLS\"\n")
    (tree.tools / "make").chmod(0o755)
    subprocess.run(["cmake", "-B", "build", "-G", "Unix Makefiles", f"-DCMAKE_MAKE_PROGRAM={tree.tools}/make"],
                   cwd=tree.root, env=tree.environment(), check=True, capture_output=True)
    if not is_complete:
        (tree.root / "build" / "Makefile").unlink()
    up(tree)
    assert any(re.fullmatch(r"make -f Makefile (-j\d+ )?simple-kv", call) for call in tree.calls()), tree.calls()


def test_a_restart_fails_if_no_peer_accepts_the_node(tree):
    """So a loop that restarts one node after the other ends there."""
    up(tree)
    done = tree("restart", "node1", env={"KV_CLUSTER": "another"})
    assert done.returncode == 1 and b"no peer accepts it" in done.stdout


def test_up_says_that_running_nodes_lack_a_setting_and_restart_applies_it(tree):
    tree("secret", tree.root / "kv.secret")
    up(tree, "node1", "node2")
    before = tree.pids()
    password = {"KV_PASSWORD_FILE": str(tree.root / "kv.secret")}
    for env, words in (password, "KV_PASSWORD_FILE="), ({"KV_MIN_ACKS": "1"}, "KV_MIN_ACKS=1"), \
            ({"KV_NODES": f"node1=localhost:{free_ports(1)[0]}"}, "without port"):
        fails(up(tree, status=1, env=env), 1, "node1 runs already, but without", words, "restart applies")
    fails(up(tree, "node2", status=1, env=password), 1, "./kv-cli.sh restart node2 applies")
    assert tree.pids() == before
    assert tree("restart", env=password).returncode == 0
    assert rows(up(tree, env=password).stdout)[1] == "3 of 3 up"
    done = up(tree, status=1)  # in another terminal, where the variable is not set
    assert b"node1 keeps KV_PASSWORD_FILE=" in done.stderr and b"3 refused" in done.stdout


def test_no_node_loses_its_password_by_accident(tree):
    """In another terminal, the variable is not set."""
    secret = tree.root / "kv.secret"
    tree("secret", secret)
    password = {"KV_PASSWORD_FILE": str(secret)}
    up(tree, "node1", env=password)
    before = tree.pids()
    fails(tree("restart", "node1"), USAGE, f"nothing was restarted: node1 has KV_PASSWORD_FILE={secret}",
          "KV_PASSWORD_FILE=none")
    assert tree.pids() == before
    assert tree("restart", "node1", env=password).returncode == 0
    assert tree("down").returncode == 0
    for command in "up", "restart":
        fails(tree(command, "node1"), 1, "node1 ended at once", "this node had a password")
    assert tree.pids() == {}
    up(tree, "node1", env={"KV_PASSWORD_FILE": "none"})
    assert tree("restart", "node1").returncode == 0
    assert tree.out("-n", "node1", "keys") == b""


def test_a_restart_takes_users_and_tls_away_only_on_purpose_and_names_other_settings(tree):
    users = tree.root / "users"
    users.touch()
    up(tree, "node1", env={"KV_USERS_FILE": str(users), "KV_MIN_ACKS": "0"})
    before = tree.pids()
    fails(tree("restart", "node1"), USAGE, f"node1 has KV_USERS_FILE={users}, which is not set now")
    assert tree.pids() == before
    done = tree("restart", "node1", env={"KV_USERS_FILE": ""})
    assert done.returncode == 0 and b"node1 loses KV_" in done.stderr and b"KV_MIN_ACKS=0" in done.stderr


def test_a_restart_that_fails_at_the_first_node_leaves_the_others_alone(tree):
    up(tree)
    before = tree.pids()
    short = tree.root / "short"
    short.write_text("short\n")
    for env, reason in (({"KV_USERS_FILE": "/nowhere"}, "No such file"),
                        ({"KV_PASSWORD_FILE": str(short)}, "a password of 5 bytes")):
        fails(tree("restart", env=env), 1, "node1 ended at once, so no other node was restarted", reason)
        assert tree.pids() == {name: pid for name, pid in before.items() if name != "node1"}
    assert tree("restart").returncode == 0
    assert not set(before.values()) & set(tree.pids().values())


def test_up_names_settings_that_it_does_not_use(tree):
    done = up(tree, "node1", env={"KV_DATA_DIR": "/srv/kv", "KV_PORT": "1"})
    for name in "KV_DATA_DIR", "KV_PORT":
        assert f"up does not use {name}" in done.stderr.decode()
    assert "KV_RUN_DIR=" in done.stderr.decode()
    assert b"node1 runs already" in up(tree, "node1", env={"KV_PORT": "2"}).stderr


def test_a_restart_with_a_wrong_setting_stops_nothing(tree):
    up(tree, "node1")
    before = tree.pids()
    for name in "KV_MIN_ACKS", "KV_MAX_VALUE":
        fails(tree("restart", "node1", env={name: "nonsense"}), USAGE, "nothing was restarted", name)
    assert tree.pids() == before


def data_of(tree):
    return sorted(path.name for path in (tree.root / ".run").glob("*.data"))


def test_data_stays_through_down_and_up(tree):
    up(tree)
    tree.out("set", "mykey", "myvalue")
    tree.out("set", "gone", "soon")
    tree.out("del", "gone")
    eventually(lambda: tree.out("-n", "node1", "keys") == b"mykey\n", 30, "node1 has the writes")
    assert tree("down").returncode == 0
    assert data_of(tree) == ["node1.data", "node2.data", "node3.data"]
    up(tree, "node1")  # whose data nobody else can bring back
    assert tree.out("-n", "node1", "get", "mykey") == b"myvalue\n"
    fails(tree("-n", "node1", "get", "gone"), MISSING, "not found")


@pytest.mark.parametrize("flag", ["-v", "--volumes"])
def test_down_removes_the_data_only_when_asked_to(tree, flag):
    up(tree)
    tree.out("set", "mykey", "myvalue")
    assert tree("down", flag, "node2").returncode == 0
    assert data_of(tree) == ["node1.data", "node3.data"]
    done = tree("down", flag)
    assert done.returncode == 0 and b"Removed the data of node1" in done.stderr
    assert data_of(tree) == []
    up(tree)
    fails(tree("get", "mykey"), MISSING, "not found")


def test_only_down_removes_data(tree):
    for command in "up", "restart", "logs":
        fails(tree(command, "-v"), USAGE, f"{command} does not know -v")


def test_up_reports_a_port_that_another_program_uses(tree):
    with socket.create_server(("127.0.0.1", tree.ports[0])):
        fails(up(tree, status=1), 1, "node1 cannot start", "another program", f"{tree.ports[0]}")
    assert tree.pids() == {}


def test_up_reports_a_port_that_a_status_page_needs(tree):
    """Ports of their own, since the default ones may be in use here."""
    script = tree.root / "kv-cli.sh"
    ports = free_ports(1)
    while ports[0] > 65000:
        ports = free_ports(1)
    nodes = f"NODES_DEFAULT=node1=localhost:{ports[0]}"
    script.write_text(re.sub("NODES_DEFAULT=.*", nodes, script.read_text(), count=1))
    with socket.create_server(("127.0.0.1", ports[0] + 10)):
        fails(up(tree, status=1, env={"KV_NODES": ""}), 1, f"port {ports[0] + 10}, which its status page needs")


def test_a_node_starts_without_its_leader_port_only_if_the_user_has_not_asked_for_it(tree):
    taken = tree.ports[1] - 10
    with socket.create_server(("127.0.0.1", taken)):
        fails(up(tree, "node2", status=1, env={"KV_LEADER_PORT": str(taken - 1)}), 1,
              "node2 cannot start", f"another program uses port {taken}")
        fails(up(tree, status=USAGE, env={"KV_LEADER_PORT": "many"}), USAGE, "or 0 for none")
        done = up(tree)
    assert f"node2 gets no leader port: another program uses port {taken}" in done.stderr.decode()
    assert rows(done.stdout)[0]["node2"][7:] == ["-"]
    done = tree("restart", "node1")  # which has its leader port until then
    assert rows(done.stdout)[0]["node1"][7] == str(tree.ports[0] - 10)
    done = tree("restart", "node1", env={"KV_LEADER_PORT": "0"})
    assert done.returncode == 0 and b"LEADER" not in done.stdout


def test_up_reports_a_port_on_which_a_foreign_node_runs(kv, tree):
    node = kv.node(port=tree.ports[0])
    fails(up(tree, status=1), 1, "node1 cannot start", "simple-kv that this script did not start")
    assert node.running


def test_no_node_starts_beside_another_cluster(kv, tree):
    """It would join that cluster, and write its old data into it."""
    kv.node(port=tree.ports[0])
    fails(up(tree, "node2", status=1), 1, "node2 cannot start", "another cluster", f"port {tree.ports[0]}",
          "./kv-cli.sh up --docker node2")
    done = up(tree, "node2", status=1, env={"CONTAINER": "simple-kv-node1"})
    assert b"the container simple-kv-node1 uses port" in done.stderr
    assert tree.pids() == {}
    assert "apt-get" not in tree.calls() and not any("--build" in call for call in tree.calls())


def test_a_container_that_gets_the_port_of_a_local_node_stays_apart(kv, tree):
    """Otherwise test data of the local nodes would replace that of the containers."""
    up(tree)
    tree.out("set", "shop", "a test")
    assert tree("down", "node2").returncode == 0
    container = kv.node(port=tree.ports[1], peers=f"127.0.0.1:{tree.ports[0]}", join_timeout="1s")
    container.wait_log("refused.*cluster name")
    assert container.cmd("GET", "shop") == "NOT_FOUND"


def test_a_node_starts_while_another_program_uses_the_port_of_a_peer(tree):
    up(tree)
    tree.out("set", "mykey", "myvalue")  # a node without data would wait for the peer
    assert tree("down").returncode == 0
    with socket.create_server(("127.0.0.1", tree.ports[0])):
        up(tree, "node2")


def test_down_says_what_runs_instead(kv, tree):
    kv.node(port=tree.ports[0])
    assert tree("down", "node2").returncode == 0
    fails(tree("down", "node1"), 1, "down --docker")
    done = tree("down")
    assert done.returncode == 0
    first, second, _ = done.stderr.decode().splitlines()
    assert first.startswith("node1 is not running; a simple-kv that this script did not start uses port")
    assert first.endswith("; for containers, use ./kv-cli.sh down --docker")
    assert second == "node2 is not running"


def test_up_starts_nothing_when_one_port_is_taken(tree):
    with socket.create_server(("127.0.0.1", tree.ports[2])):
        fails(up(tree, status=1), 1, "node3 cannot start", f"{tree.ports[2]}")
    assert tree.pids() == {}


def test_up_shows_why_a_node_ended(tree):
    done = fails(up(tree, status=1, env={"KV_MAX_VALUE": "nonsense"}), 1, "ended at once")
    assert b"nonsense" in done.stderr
    (tree.root / ".run" / "node1.log").write_text("of yesterday\n")
    done = up(tree, "node1", status=1, env={"KV_MAX_VALUE": "nonsense"})
    assert b"nonsense" in done.stderr and b"yesterday" not in done.stderr


def test_down_never_ends_a_process_that_is_not_a_node(tree):
    data = tree.root / ".run" / "node1.data"
    data.mkdir(parents=True)
    other = subprocess.Popen(["tail", "-f", "/dev/null", data], stderr=subprocess.DEVNULL)
    try:
        eventually(lambda: tree.pids() == {"node1": other.pid}, 5, "it runs")
        assert b"node1 is not running" in tree("down").stderr
        assert other.poll() is None
    finally:
        other.kill()
        other.wait()


@pytest.mark.skipif(os.geteuid() != 0, reason="takes the part of another user")
def test_nodes_of_another_user_are_left_alone_and_named(tree):
    run = tree.root / ".run"
    run.mkdir()
    os.chown(run, NOBODY, NOBODY)
    # root, but without the right to write to and to end what is another's
    mere_user = ["setpriv", "--bounding-set=-kill,-dac_override", tree.script]
    done = subprocess.run([*mere_user, "up"], capture_output=True, env=tree.environment())
    fails(done, 1, "may not write to", "KV_RUN_DIR")
    assert tree.pids() == {}
    theirs = subprocess.Popen(
        ["/usr/bin/python3", "-c", "import time; time.sleep(60)", "simple-kv", "--name", "node1",
         run / "node1.data"], user=NOBODY)
    try:
        eventually(lambda: tree.pids() == {"node1": theirs.pid}, 5, "it runs")
        done = subprocess.run([*mere_user, "down"], capture_output=True, env=tree.environment())
        fails(done, 1, f"may not stop node1 (process {theirs.pid}) of user nobody")
        assert theirs.poll() is None and tree.pids() == {"node1": theirs.pid}
    finally:
        theirs.kill()
        theirs.wait()


def test_up_and_down_on_a_full_disk(tree, small_disk):
    fill(small_disk / "filler")
    tree.env.update(KV_RUN_DIR=str(small_disk / "run"), TMPDIR=str(small_disk))
    done = up(tree, "node1", status=1)
    assert rows(done.stdout)[1] == "0 of 1 up, 1 readonly"
    assert reasons(done.stdout) == {"node1": "the disk takes no writes (No space left on device)"}
    assert b"node1 runs already" in up(tree, "node1", status=1).stderr
    assert list(tree.pids()) == ["node1"]
    assert b"Stopped node1" in tree("down", "node1").stderr
    assert tree.pids() == {}


def test_a_relative_run_directory_is_the_same_from_everywhere(tree):
    up(tree, "node1", env={"KV_RUN_DIR": os.path.relpath(tree.root / ".run")})
    assert b"Stopped node1" in tree("down", "node1").stderr


def test_up_starts_nodes_on_this_machine_only(tree):
    fails(tree("up", env={"KV_NODES": "node1=192.0.2.1:8080"}), USAGE, "this machine only",
          "192.0.2.1")


def test_up_installs_exactly_what_is_missing(tree):
    def installed():
        return [call.split()[-1] for call in tree.calls() if "apt-get install" in call]
    up(tree)
    assert installed() == []
    up(tree, env={"LACKING": "libinih-dev"})
    assert installed() == ["libinih-dev"]
    assert "sudo" not in tree.calls()


def path_without(tree, name):
    bare = tree.root / "bin"
    bare.mkdir()
    for tool in Path("/usr/bin").iterdir():
        if tool.name != name:
            (bare / tool.name).symlink_to(tool)
    return f"{tree.tools}:{bare}"


def test_up_installs_redis_cli_but_starts_without_it(tree):
    (tree.tools / "apt-get").write_text(f"#!/bin/sh\n{FAKE_TOOLS['apt-get']}; [ $1 = update ]\n")
    done = up(tree, env={"LACKING": "redis-tools", "PATH": path_without(tree, "redis-cli")})
    assert tree.calls()[-1].endswith(" redis-tools") and b"Going on without redis-tools" in done.stderr


def test_up_builds_nothing_if_it_is_given_a_program(tree):
    installed, named = tree.tools / "simple-kv", tree.root / "another name"
    (tree.root / "build/simple-kv").rename(installed)
    fails(tree("up", env={"KV_BINARY": str(named)}), 1, "KV_BINARY")
    named.symlink_to(BINARY)
    up(tree, "node1", "node2", env={"LACKING": "uthash-dev"})
    up(tree, "node3", env={"KV_BINARY": str(named)})
    for node, program in ("node1", installed), ("node3", named):
        assert Path(f"/proc/{tree.pids()[node]}/cmdline").read_text().startswith(f"{program}\0")
    assert tree.calls() == []


def test_up_installs_through_sudo_or_says_what_root_has_to_do(tree):
    user = {"LACKING": "uthash-dev", "FAKE_UID": "1000"}
    up(tree, env=user)
    assert "sudo" in tree.calls()
    (tree.tools / "sudo").unlink()
    fails(tree("up", env={**user, "PATH": path_without(tree, "sudo")}), 1, "needs root",
          "apt-get install -y uthash-dev")


def test_logs_of_all_nodes_of_one_and_as_they_grow(tree):
    fails(tree("logs"), 1, "no log")
    up(tree)
    assert tree.out("logs").count(b"listening on") == 3
    assert tree.out("logs", "node2").count(b"listening on") == 1
    follow = tree.start("logs", "-f", "node2")
    try:
        tree("restart", "node2")
        seen = b""
        while seen.count(b"listening on") < 2:
            assert select.select([follow.stdout], [], [], 10 * SLOWNESS)[0], seen
            seen += os.read(follow.stdout.fileno(), 65536)
    finally:
        os.killpg(follow.pid, signal.SIGTERM)
        follow.communicate()
    tree("down", "node2")
    assert b"node2 is not running" in tree("logs").stderr  # so this is not the log of a container


def test_docker_means_compose(kv, tree):
    cluster = kv.cluster(3)
    tree.env["KV_NODES"] = nodes_list(cluster)
    assert rows(up(tree, "--docker").stdout)[1] == "3 of 3 up"
    for arguments in ["up", "--docker", "node2"], ["logs", "--docker", "-f", "node1"], \
            ["down", "--docker", "node3"], ["down", "--docker"], ["down", "--docker", "-v"]:
        assert tree(*arguments).returncode == 0
    fails(tree("down", "--docker", "-v", "node3"), USAGE, "it takes no node")
    assert tree.calls() == [
        "docker-compose " + call for call in (
            "build", "up -d", "build", "up -d kv-node2", "logs --no-color -f kv-node1",
            "stop kv-node3", "down", "down -v")]
    assert tree.pids() == {}


def test_docker_needs_a_file_for_the_word_none(tree):
    fails(tree("up", "--docker", env={"KV_PASSWORD_FILE": "none"}), USAGE, "the word none")
    assert tree.calls() == []


def test_docker_without_an_engine_is_one_line(tree):
    for command in "up", "down", "logs":
        done = fails(tree(command, "--docker", env={"NO_ENGINE": "no engine there"}), 1,
                     "docker-compose cannot work here: no engine there")
        assert done.stderr.count(b"\n") == 1


def test_docker_refuses_while_the_nodes_run_without_it(tree):
    up(tree)
    for arguments in [], ["node2"]:
        fails(tree("up", "--docker", *arguments), 1, "node1 runs without a container")
        tree("down", "node2")
