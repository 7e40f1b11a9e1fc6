"""The status page: what it says, and how it works in a real browser."""

import os
import re
import signal
import subprocess
import urllib.request
from contextlib import ExitStack

from clitest import Cli
from disktest import fill
from kvtest import REPOSITORY, SLOWNESS, Clock, Cluster, eventually, free_ports
from leadertest import connect
from resp import Resp, encode
from securitytest import Authority
from webtest import Web, page_of, rows_of, shows

HOSTILE = "<script>alert('\"')</script>"  # a valid name of a node, and of a client


MARKS = {"M-7 0l5 5 9-10": "check", "M0-9V3M0 6v3": "alarm", "M-6-6 6 6M6-6-6 6": "cross"}


def marks_of(node):
    """What its page draws for each node."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.options['http_port']}/", timeout=15) as response:
        found = re.findall(r'<g class="\w+"[^>]*><circle[^>]*><path d="([^"]*)"/><text[^>]*>([^<]*)<',
                           response.read().decode())
    return {name: MARKS[path] for path, name in found}


def draws(node, wanted):
    eventually(lambda: marks_of(node) == wanted, 10, f"the page draws {wanted}")


def start(kv, *names):
    """A cluster whose first node has the page."""
    http_port, *ports = free_ports(1 + len(names))
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    nodes = [kv.prepare(port=port, peers=peers) for port in ports]
    for node, name in zip(nodes, names):
        node.options["name"] = name
    nodes[0].options["http_port"] = http_port
    return Cluster([node.start() for node in nodes]).wait_linked()


def test_the_page_names_slow_commands_but_no_keys_or_values(kv):
    node = kv.node(http_port=free_ports(1)[0])
    shows(node, "This node works. It has no peers")
    node.cmd("CONFIG", "SET", "slowlog-log-slower-than", 0)
    node.cmd("CLIENT", "SETNAME", HOSTILE)
    node.cmd("SET", "secret-key", "secret-value")
    page = page_of(node)
    assert re.search(rf"(just now|\d+ s ago) +SET +[\d.]+ [µm]?s +{re.escape(HOSTILE)}", page), page
    assert "secret" not in page


def test_the_page_says_that_a_script_blocks_the_node(kv):
    node = kv.node(http_port=free_ports(1)[0], script_timeout="100ms")
    with Resp(node.host, node.port) as busy:
        busy.send(encode(["EVAL", "while true do end", "0"]))
        shows(node, "This node refuses clients because of a script")
        shows(node, "this node, busy with a script")
        draws(node, {node.name: "alarm"})
        node.cmd("SCRIPT", "KILL")
        shows(node, "This node works")


def test_the_page_marks_the_leader_and_says_why_there_is_none(kv):
    node = kv.prepare("one", http_port=free_ports(1)[0], leader_port=free_ports(1)[0], bootstrap_expect=2).start()
    voter = kv.node("two", http_port=free_ports(1)[0], peers=node.address)
    for one in node, voter:
        shows(one, "Only two nodes vote")
        eventually(lambda one=one: re.findall(r"(\w+) +[\d.:]* +leader ,", page_of(one)) == ["one"], 15, "the mark")
        shows(one, "one, two; no more may fail")
    voter.kill()
    shows(node, "There is no leader")
    shows(node, "reaches only itself; missing: two")
    shows(node, "one, two; they have no leader")


def test_the_page_reports_a_stranger_at_the_address_of_a_member(kv):
    node, member = start(kv, "one", "two")
    member.kill()
    kv.node("cache", port=member.port)
    shows(node, f"An unknown node answers at {member.address}")
    shows(node, "the unknown node cache")


def test_the_page_shows_backticks_of_a_name(kv):
    nodes = start(kv, "one", "t`w`o")
    nodes[1].kill()
    shows(nodes[0], "--name t`w`o")


def test_the_page_says_what_to_do_about_a_full_disk(small_disk, kv):
    node = kv.node(http_port=free_ports(1)[0], data_dir=small_disk / "data", segment_size="64KiB")
    fill(small_disk / "filler")
    eventually(lambda: node.cmd("SET", "key", "v" * 10_000) != "OK", 10, "the disk is full")
    shows(node, "This node refuses writes because of its disk")
    shows(node, f"No space left on device. If it is full, make room on the file system of {small_disk}")
    peer = kv.node(http_port=free_ports(1)[0], peers=node.address)
    shows(peer, f"{node.name} refuses writes because of its disk")
    for one in (node, peer):
        draws(one, {node.name: "alarm", peer.name: "check"})
        shows(one, f"The disk of {node.name} was full, or failed")
    (small_disk / "filler").unlink()
    for one in (node, peer):
        shows(one, "All 2 nodes are connected and up to date")
        draws(one, {node.name: "check", peer.name: "check"})
        shows(one, f"The disk of {node.name} took writes again")


def test_the_page_blames_the_clock_and_not_the_network(kv, tmp_path):
    clocks = [Clock(tmp_path / "wrong", -3600), None, None]
    nodes = [kv.prepare(clock=clock, http_port=port) for clock, port in zip(clocks, free_ports(3))]
    for node in nodes:
        node.options["peers"] = ",".join(other.address for other in nodes)
    wrong, one, _ = [node.start() for node in nodes]
    shows(wrong, "This node refuses writes because of its clock")
    shows(wrong, "One thing needs attention")
    assert marks_of(wrong)[wrong.name] == "alarm"
    shows(one, f"This node and {wrong.name} have different clocks")
    assert "network" not in page_of(one)


def test_the_page_warns_before_something_goes_wrong(kv, tmp_path):
    certificate, key = Authority(tmp_path, "ca").sign("node", days=5)
    node = kv.node(http_port=free_ports(1)[0], bind="0.0.0.0", tls_cert=certificate, tls_key=key,
                   max_memory="10KiB")
    node.cmd("SET", "key", "v" * 9500)
    shows(node, "3 things need attention")
    shows(node, "The memory is almost full")
    shows(node, "Days left: 4")
    shows(node, "Everybody can read and change all data")
    assert Cli(f"a=127.0.0.1:{node.port}").out("status").decode().splitlines()[2:-1] == [
        "a: The memory is almost full", "a: The certificate expires soon", "a: Everybody can read and change all data"]


def test_the_page_says_why_writes_fail(kv):
    node = kv.node(http_port=free_ports(1)[0], max_memory="10KiB", max_value="8KiB", min_acks=2, ack_timeout="100ms")
    shows(node, "Clients get an error for each write")
    draws(node, {node.name: "alarm"})
    keys = (f"key{i}" for i in range(9))
    while "memory is full" not in node.cmd("SET", next(keys), "v" * 8000):
        pass
    node.cmd("SET", next(keys), "v" * 8000)  # one refusal may be an oversized value
    shows(node, "This node refuses writes because its memory is full")
    node.wait_log("refused a write: the memory is full at 10240 bytes")
    assert "the memory is full" in node.info()["state_reason"]
    peer = kv.node(http_port=free_ports(1)[0], peers=node.address)
    shows(peer, f"{node.name} refuses writes because its memory is full")
    draws(peer, {node.name: "alarm", peer.name: "check"})


def test_the_page_says_that_clients_are_refused(kv):
    node = kv.node(http_port=free_ports(1)[0], max_clients=10)
    with ExitStack() as clients:
        for count, text in ((9, "There are almost too many clients"), (1, "This node refuses clients")):
            for _ in range(count):
                clients.enter_context(node.connect())
            shows(node, text)


def test_the_page_reports_a_certificate_that_is_not_valid_yet(kv, tmp_path):
    certificate, key = Authority(tmp_path, "authority").sign("early", clock="+2d")
    shows(kv.node(http_port=free_ports(1)[0], tls_cert=certificate, tls_key=key), "The certificate is not valid yet")


def test_the_page_names_clocks_that_drift(kv, tmp_path):
    peer = kv.node(clock=Clock(tmp_path / "late", -2))
    node = kv.node(http_port=free_ports(1)[0], peers=peer.address)
    shows(node, f"The clocks of this node and {peer.name} differ by 2")


def test_the_page_says_that_peers_cannot_be_looked_up(kv):
    node = kv.prepare(http_port=free_ports(1)[0], discover=f"etcd://127.0.0.1:{free_ports(1)[0]}/kv").start()
    shows(node, "This node cannot look up its peers")


def test_the_page_reports_a_broken_users_file_until_it_is_mended(kv, tmp_path):
    users, secret = tmp_path / "users", tmp_path / "secret"
    users.write_text("")
    secret.write_text("none\n")
    node = kv.node(http_port=free_ports(1)[0], users_file=users, password_file=secret)
    for text, found in (("bob raed abc", "A changed file cannot be used"), ("", "This node works")):
        users.write_text(text)
        node.process.send_signal(signal.SIGHUP)
        shows(node, found)
    users.unlink()
    node.process.send_signal(signal.SIGHUP)
    shows(node, "A changed file cannot be used")
    users.write_text("")
    node.process.send_signal(signal.SIGHUP)
    shows(node, "This node works")


def test_the_page_works_in_a_browser_with_and_without_scripts(kv, node_packages):
    """With a node that is down, and names that try to be scripts."""
    one, _, gone = start(kv, "node1", HOSTILE, "gone")
    shows(one, "All 3 nodes are connected and up to date")
    shows(one, "gone connected")
    eventually(lambda: all(row[1] == "up" and row[3] != "–" for row in rows_of(one, "members")), 10, "all report")
    gone.kill()
    shows(one, "gone is not reachable")
    shows(one, "gone became unreachable")
    program = REPOSITORY / "tests" / "clients" / "page.js"
    done = subprocess.run(["node", program, str(one.options["http_port"]), str(one.port), "connection refused",
                           "One thing needs attention", f"{HOSTILE} connected", "gone became unreachable",
                           f"{HOSTILE}\tup\t", "gone\tdown\t"], capture_output=True, text=True,
                          env={**os.environ, "NODE_PATH": str(node_packages)}, timeout=60 * SLOWNESS)
    assert (done.returncode, done.stdout) == (0, "all right\n"), done.stderr


def test_the_table_shows_each_node_and_the_commands_that_a_follower_forwards(kv):
    def start_node(name, **options):
        return kv.node(name, leader_port=free_ports(1)[0], http_port=free_ports(1)[0], leader_timeout="10s", **options)

    def table():
        return "\n".join("|".join(row[:8]) for row in rows_of(leader, "members"))

    leader = start_node("one")
    follower = start_node("two", peers=leader.address, leader_priority=1)
    eventually(lambda: follower.info()["leader"] == "one", 60, "one leads")
    figures = rf"{leader.info()['version']}\|[1-9][\d,]*\|\d+\|[\d.,]+ \w*B\|[\d.]+ m?s"
    with connect(follower) as conn:
        def shows_load():
            for _ in range(50):
                conn.ask("GET", "key")
            return (re.search(r"[1-9][\d,]* of them forwarded", page_of(follower)) and
                    re.fullmatch(rf"one\|up\|leader\|{figures}\ntwo\|up\|follower\|{figures}", table()))
        eventually(shows_load, 15, "both pages show the load")
    assert not any('command="get"' in name and count for name, count in Web(follower).metrics().items())
    follower.kill()
    eventually(lambda: table().endswith("two|down" + "|–" * 6), 10, "the figures of two are gone")
