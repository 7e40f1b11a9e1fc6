"""HTTP for operators: health checks, metrics, and who may see them."""

import base64
import re
import socket
import subprocess
import time

import pytest

from disktest import fill
from kvtest import BINARY, Stopwatch, eventually, free_ports
from leadertest import wait_leader
from machineprobes import skip_without_ipv6
from resp import Resp, encode
from securitytest import PASSWORD, SafeLab, password_of, user_line
from webtest import Web


def start(lab, name=None, **options):
    return lab.node(name, http_port=free_ports(1)[0], **options)


# --- health ------------------------------------------------------------------------------------


def test_a_node_that_serves_is_alive_and_ready(kv):
    web = Web(start(kv))
    assert web.ask("/livez") == web.ask("/readyz") == web.ask("/readyz?verbose") == (200, "ok\n")
    assert web.ask("/livez", method="HEAD") == (200, "")


def test_a_node_that_converts_the_files_of_redis_is_alive_and_shows_its_progress(kv, tmp_path):
    data = tmp_path / "data"
    data.mkdir()
    slow = encode(["SORT", "list", "ALPHA", "LIMIT", 0, 1, "STORE", "first"])
    (data / "appendonly.aof").write_bytes(encode(["RPUSH", "list", *range(50000)]) + slow * 50000)
    node = kv.prepare(http_port=free_ports(1)[0], data_dir=data)
    web, progress = Web(node), r"replaying an append-only file of Redis: \d+ % of [\d.]+ MiB"
    with open(node.log_path, "ab") as log, subprocess.Popen([BINARY, *node.arguments()], stderr=log) as process:
        try:
            eventually(lambda: web.ask("/livez") == (200, "ok\n"), 10, "the node is alive")
            status, text = web.ask("/readyz?verbose")
            assert status == 503 and re.fullmatch(f"not ready\n{progress}\n", text)
            node.wait_log(progress)
        finally:
            process.kill()
    (data / "appendonly.aof").write_bytes(encode(["SET", "key", 1]))
    node.start()
    eventually(lambda: web.ask("/readyz") == (200, "ok\n"), 10, "the event loop has taken the port over")


def test_a_node_without_a_leader_port_has_no_metric_that_could_raise_its_alert(kv):
    web = Web(start(kv))
    assert web.ask("/readyz/leader?verbose") == (503, "not ready\nthis node has no --leader-port\n")
    metrics = web.metrics()
    assert metrics["simplekv_leader_port"] == 0 and "simplekv_leader_port_ready" not in metrics


def test_the_leader_port_is_ready_while_there_is_a_leader(kv):
    port = free_ports(1)[0]
    node = start(kv, "one", leader_port=port)
    voter, web = start(kv, "two", peers=node.address), Web(node)
    wait_leader([node, voter])
    eventually(lambda: node.info()["leader_nodes_reached"] == "2" and node.info()["is_leader"] == "1", 15, "both vote")
    assert web.ask("/readyz/leader") == (200, "ok\n") and Web(voter).ask("/readyz/leader")[0] == 503
    assert [voter.info()[field] for field in ("is_leader", "leader_changes")] == ["0", "1"]
    wanted = {'leader_info{leader="one"}': 1, "is_leader": 1, "leader_port": port, "leader_port_ready": 1,
              "leader_nodes_reached": 2, "leader_nodes_needed": 2}
    assert {name: web.metrics()["simplekv_" + name] for name in wanted} == wanted
    voter.kill()
    reason = "a leader needs 2 of the 2 nodes, and this one reaches only itself"
    eventually(lambda: web.ask("/readyz/leader?verbose") == (503, f"not ready\n{reason}\n"), 10, "no leader")
    assert node.info()["leader_port_reason"] == reason + "; missing: two"
    assert web.metrics()["simplekv_leader_port_ready"] == 0 and web.ask("/readyz")[0] == 200
    assert web.ask("/readyz?leader&verbose") == (503, f"not ready\n{reason}\n")


def test_a_node_that_is_busy_with_a_script_is_not_ready(kv, tmp_path):
    reason = "a script runs for longer than --script-timeout"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(15)
        node = start(kv, script_timeout="100ms", env={"NOTIFY_SOCKET": str(tmp_path / "notify")})
        web = Web(node)
        with Resp(node.host, node.port) as busy, Resp(node.host, node.port) as other:
            busy.send(encode(["EVAL", "while true do end", "0"]))
            eventually(lambda: other.ask("GET", "a").raw.startswith(b"-BUSY"), 10, "other clients get BUSY")
            assert web.ask("/readyz?verbose") == (503, f"not ready\n{reason}\n")
            assert web.ask("/livez") == (200, "ok\n")
            assert web.metrics()["simplekv_ready"] == 0
            assert other.ask("PING").raw.startswith(b"-BUSY")
            check = kv.run("--healthcheck", "--port", node.port)
            assert check.returncode == 1 and reason in check.stderr
            eventually(lambda: f"STATUS={reason}" in systemd.recv(1000).decode(), 10, "systemd gets the reason")
            assert other.value("SCRIPT", "KILL") and busy.reply().is_error
    assert web.ask("/readyz") == (200, "ok\n")
    assert kv.run("--healthcheck", "--port", node.port).returncode == 0


def test_options_and_head_get_the_status_of_get(small_disk, kv):
    """HAProxy's health check sends OPTIONS, unless its configuration names a method."""
    node = start(kv, data_dir=small_disk / "data", segment_size="64KiB")
    web = Web(node)
    for path, status in ("/", 200), ("/livez", 200), ("/readyz", 200), ("/metrics", 200), ("/nothing", 404):
        assert [web.ask(path, method=method)[0] for method in ("GET", "HEAD", "OPTIONS")] == [status] * 3, path
    fill(small_disk / "ballast")
    eventually(lambda: node.cmd("SET", "key", "x" * 10_000) != "OK", 10, "the disk refuses a write")
    assert web.ask("/readyz", method="OPTIONS") == web.ask("/readyz") == (503, "not ready\n")


def test_a_joining_node_is_alive_but_not_ready_and_says_why(kv):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        node = kv.prepare(http_port=free_ports(1)[0], join_timeout="1h",
                          peers=f"127.0.0.1:{silent.getsockname()[1]}").start()
        web = Web(node)
        assert web.ask("/livez") == (200, "ok\n")
        assert web.ask("/readyz") == (503, "not ready\n")
        status, text = web.ask("/readyz?verbose")
        assert status == 503 and text.startswith("not ready\nthis node is joining: ")
        assert web.metrics()['simplekv_state{state="joining"}'] == 1


@pytest.mark.parametrize("wrong", [{"cluster": "other"}, {"name": "taken"}, {"password": PASSWORD}])
def test_a_node_that_no_peer_accepts_is_not_ready(kv, tmp_path, wrong):
    """Its clients would read old values, so a load balancer must not choose it."""
    if "password" in wrong:
        (tmp_path / "secret").write_text(wrong["password"])
        wrong = {"password_file": tmp_path / "secret"}
    peer = kv.node("taken")
    node = kv.node_with_data(http_port=free_ports(1)[0]).stop()
    node.options.update(peers=peer.address, join_timeout="1s", **wrong)
    node.start().wait_ready()
    web = Web(node)
    eventually(lambda: web.ask("/readyz?verbose")[1].startswith(
        "not ready\nthis node serves alone, because no peer accepts it: "), 15, "the node is not ready")
    assert node.cmd("SET", "key", "value") in ("OK", "ERROR log in first: AUTH [user] password")
    peer.stop()
    eventually(lambda: web.ask("/readyz")[0] == 200, 15, "it is only alone, and ready")


def test_a_node_whose_disk_is_full_is_not_ready_until_there_is_room(small_disk, kv):
    node = start(kv, data_dir=small_disk / "data", segment_size="64KiB")
    web = Web(node)
    ballast = small_disk / "ballast"
    fill(ballast)
    eventually(lambda: node.cmd("SET", "key", "x" * 10_000) != "OK", 10, "the disk refuses a write")
    status, text = web.ask("/readyz?verbose")
    assert status == 503 and "the disk takes no writes (No space left on device)" in text
    assert web.metrics()["simplekv_disk_writable"] == web.metrics()["simplekv_ready"] == 0
    ballast.unlink()
    eventually(lambda: web.ask("/readyz")[0] == 200, 10, "the node is ready again")


def test_a_full_memory_is_no_reason_to_be_not_ready(kv):
    node = start(kv, max_memory="1MiB", max_value="100KiB")
    while node.cmd("SET", f"key{node.number('keys')}", "x" * 50_000) == "OK":
        pass
    assert Web(node).ask("/readyz") == (200, "ok\n")


def test_a_node_that_stops_is_not_ready(kv):
    node = start(kv, shutdown_timeout="30s")
    with node.connect() as owed:
        owed.send(b"WAIT 1 3000\n")  # keeps the node from ending
        eventually(lambda: node.number("blocked_clients") == 1, 10, "the client waits")
        node.send_signal(15)
        eventually(lambda: Web(node).ask("/readyz?verbose") == (503, "not ready\nthis node is stopping\n"),
                   10, "the node is not ready")
        assert Web(node).metrics()['simplekv_state{state="stopping"}'] == 1
    assert node.wait() == 0


# --- metrics -----------------------------------------------------------------------------------


def test_metrics_count_what_happens(kv):
    begun = time.monotonic()
    node = start(kv)
    web = Web(node)
    node.write_many((f"key{i}", "value") for i in range(1000))
    assert [node.cmd("GET", "key1"), node.cmd("GET", "nothing")] == ["value", "NOT_FOUND"]
    assert node.cmd("SET", "key1").startswith("ERROR") and node.cmd("INCR", "key1").startswith("ERROR")
    found = web.metrics()
    assert found["simplekv_keys"] == 1000
    assert found['simplekv_commands_total{command="set",outcome="ok"}'] == 1000
    assert found['simplekv_commands_total{command="set",outcome="refused"}'] == 1
    assert found['simplekv_commands_total{command="incr",outcome="error"}'] == 1
    assert (found["simplekv_key_hits_total"], found["simplekv_key_misses_total"]) == (1, 1)
    assert found['simplekv_command_duration_seconds_count{command="set"}'] >= 900  # estimated
    assert found["simplekv_request_duration_seconds_count"] >= 1000
    mean = found["simplekv_request_duration_seconds_sum"] / found["simplekv_request_duration_seconds_count"]
    assert 0 < mean < time.monotonic() - begun
    assert found["process_open_fds"] >= 5 and found["process_resident_memory_bytes"] > 1 << 20


def test_buckets_of_histograms_only_grow(kv):
    node = start(kv)
    node.write_many((f"key{i}", "value") for i in range(1000))
    text = Web(node).ask("/metrics")[1]
    buckets = re.findall(r'^simplekv_request_duration_seconds_bucket\{le="(.*)"\} (\d+)$', text, re.M)
    assert buckets[-1][0] == "+Inf" and len(buckets) == 24
    assert [float(bound) for bound, _ in buckets] == sorted(float(bound) for bound, _ in buckets)
    assert [int(count) for _, count in buckets] == sorted(int(count) for _, count in buckets)


def test_metrics_of_peers_say_who_is_missing(kv):
    ports = free_ports(3)
    one, two = [kv.prepare(name, port=port, http_port=free_ports(1)[0],
                           peers=",".join(f"127.0.0.1:{port}" for port in ports)).start()
                for name, port in (('we"ird\\', ports[0]), ("two", ports[1]))]
    eventually(lambda: Web(one).metrics().get('simplekv_peer_up{peer="two"}') == 1, 20, "two is up")
    found = Web(two).metrics()
    assert found[f'simplekv_peer_up{{peer="127.0.0.1:{ports[2]}"}}'] == 0  # it has never been there
    assert 'simplekv_peer_up{peer="we\\"ird\\\\"}' in found
    one.wait_ready()
    two.pause()
    assert one.cmd("SET", "key", "value") == "OK"
    assert Web(one).metrics()['simplekv_peer_lag_records{peer="two"}'] == 1
    eventually(lambda: Web(one).metrics()['simplekv_peer_lag_seconds{peer="two"}'] > 0.1, 4, "two lags")
    two.kill()
    found = eventually(lambda: (found := Web(one).metrics())['simplekv_peer_up{peer="two"}'] == 0 and found,
                       20, "two is down")
    assert not [name for name in found if "lag" in name]  # it could have got the write through another node


# --- who may ask -------------------------------------------------------------------------------


@pytest.fixture
def safe(tmp_path):
    with SafeLab(tmp_path) as lab:
        yield lab


def test_metrics_need_a_user_if_there_is_a_password(safe):
    web = Web(start(safe, bind="0.0.0.0", http_bind="0.0.0.0", users=user_line("watcher", "monitor")))
    watcher = ("watcher", password_of("watcher"))
    assert web.ask("/metrics")[0] == web.ask("/metrics", login=("watcher", "wrong"))[0] == 401
    assert web.ask("/metrics", login=("nobody", PASSWORD))[0] == 401
    assert web.ask("/metrics", login=watcher)[0] == web.ask("/metrics", login=watcher, source="127.0.0.2")[0] == 200
    assert web.ask("/metrics", login=("default", PASSWORD))[0] == 200
    answer = web.ask("/metrics", login=("default", PASSWORD), source="127.0.0.2")
    assert answer[0] == 403 and "use a user of --users-file" in answer[1]
    # The answer does not tell whether a guess was right.
    assert web.ask("/metrics", login=("default", "wrong"), source="127.0.0.2") == answer
    assert web.ask("/livez", source="127.0.0.2")[0] == web.ask("/readyz", source="127.0.0.2")[0] == 200


def test_a_wrong_password_delays_only_its_connection_and_is_logged(safe):
    node = start(safe)
    guess = base64.b64encode(b"default:guess").decode()
    request = f"GET /metrics HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {guess}\r\n\r\n".encode()
    web, begin, watch = Web(node), time.monotonic(), Stopwatch(node)
    with socket.create_connection((web.host, web.port), 15) as first, \
            socket.create_connection((web.host, web.port)) as gone:
        first.sendall(request)
        gone.sendall(request)
        node.wait_log("refused a login from 127.0.0.1 over HTTP")
        gone.close()
        assert web.ask("/metrics", login=("default", PASSWORD))[0] == 200
        assert watch.elapsed_s < 0.9
        assert first.recv(12) == b"HTTP/1.1 401" and time.monotonic() - begin >= 1
        first.sendall(request)
        assert web.ask("/livez")[0] == 200  # by now, the node has read the request
        node.stop()  # although an answer still waits


def test_a_web_page_that_points_its_name_to_this_machine_gets_nothing(kv):
    web = Web(start(kv, advertise="Kv-Node1:8080"))
    for host in ("evil.example", "evil.example:80", "localhost.evil.example", "1.2.3.4.evil.example", "a" * 300):
        assert web.ask("/metrics", Host=host)[0] == 403, host
        assert web.ask("/readyz", Host=host)[0] == 200, host
    for host in ("localhost", "LOCALHOST:8091", "127.0.0.1:8091", "10.1.2.3", "[::1]:8091", "kv-node1:8090"):
        assert web.ask("/metrics", Host=host)[0] == 200, host


def test_http_changes_nothing(kv):
    web = Web(start(kv))
    assert web.ask("/livez", method="POST")[0] == web.ask("/metrics", method="DELETE")[0] == 405
    assert web.ask("/FLUSHALL")[0] == 404


def test_other_machines_need_a_password_or_the_node_does_not_start(kv):
    done = kv.run("--port", 0, "--http-port", free_ports(1)[0], "--http-bind", "0.0.0.0")
    assert done.returncode == 1 and "read the node's state without a password" in done.stderr
    assert "--http-bind 127.0.0.1" in done.stderr or "KV_PUBLISH=127.0.0.1" in done.stderr  # in a container


def test_a_taken_port_is_an_error_that_names_the_option(kv):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = kv.run("--port", 0, "--http-port", taken.getsockname()[1])
    assert done.returncode == 1
    assert "for HTTP: Address already in use; choose another --http-port" in done.stderr


def test_clients_that_send_nothing_hold_nobody_up(kv):
    node = start(kv)
    web = Web(node)
    silent = [socket.create_connection((web.host, web.port)) for _ in range(100)]  # more than it accepts
    assert node.cmd("SET", "key", "value") == "OK"
    eventually(lambda: web.ask("/livez")[0] == 200, 20, "the silent ones are closed")
    for conn in silent:
        conn.close()


def test_http_works_with_ipv6(kv):
    skip_without_ipv6()
    node = start(kv, http_bind="::1")
    assert Web(node, host="::1").ask("/metrics")[0] == 200


def test_a_node_is_safe_to_stop_while_the_others_can_keep_a_leader(kv):
    assert Web(kv.node("plain", http_port=free_ports(1)[0])).ask("/safe-to-stop") == (200, "ok\n")
    node = kv.node("one", http_port=free_ports(1)[0], leader_port=free_ports(1)[0])
    assert Web(node).ask("/safe-to-stop")[0] == 503
    others = [kv.node(name, peers=node.address, leader_port=free_ports(1)[0]) for name in ("two", "three")]
    eventually(lambda: Web(node).ask("/safe-to-stop") == (200, "ok\n"), 15, "three nodes vote")
    others[0].kill()
    eventually(lambda: Web(node).ask("/safe-to-stop")[0] == 503, 15, "the node is needed")
