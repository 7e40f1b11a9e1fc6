"""The first screen of the status page: the cause of a problem, the nodes that have it, and harmless advice."""

import re
import shlex
import struct
from contextlib import ExitStack, suppress

from documentpeer import REFUSED, Link, Peer, text
from kvtest import Cluster, Lab, Node, eventually, free_ports
from leadertest import connect, prepare_nodes, wait_voters
from securitytest import PASSWORD, SafeLab
from sentineltest import PATIENT
from setuptest import Machine, Site, begin, site_fixture  # noqa: F401
from webtest import Web, page_of, problems_in, problems_of, rows_of, source_of

REFUSED_LOADING = 7
PODS = [f"sessions-production-eu-west-{zone}-simple-kv-{number}" for zone, number in ("a0", "a1", "b0")]


def advice_under(node: Node, title: str) -> str:
    return eventually(lambda: problems_of(node).get(title), 60, f"{node.name} has the problem: {title}")


def test_the_page_names_each_node_that_has_a_problem_and_its_error(kv: Lab) -> None:
    (kv.directory / "file").touch()
    (kv.directory / "loop").symlink_to("loop")
    n1 = kv.node("n1", http_port=free_ports(1)[0], backup_dir=kv.directory / "file", max_clients=10)
    n2, n3 = (kv.node(name, http_port=free_ports(1)[0], peers=n1.address, **options)
              for name, options in (("n2", {"backup_dir": kv.directory / "loop"}), ("n3", {})))
    for node in n2, n3:
        advice = advice_under(node, "The last backup failed (reported by n1, n2)")
        assert re.search("n1: .*/file: Not a directory n2: .*/loop: Too many levels", advice) and "full" not in advice
    with ExitStack() as clients:
        for _ in range(10):
            clients.enter_context(n1.connect())
        advice_under(n2, title := "n1 refuses clients, because there are too many")
        assert next(iter(problems_of(n2))) == title  # before the warning of the page's own node
        assert "This node refuses" not in page_of(n2)


def test_nodes_of_different_clusters_are_listed_once_and_the_network_is_not_blamed(kv: Lab) -> None:
    nodes = [kv.node(name, leader_port=free_ports(1)[0], http_port=free_ports(1)[0], data_dir=kv.directory / name)
             for name in ("one", "two")]
    peers = ",".join(node.address for node in nodes)
    for node in nodes:
        assert node.cmd("SET", "key", node.name) == "OK"
        node.stop().options.update(peers=peers, bootstrap_expect=2)
    one, two = (node.start() for node in nodes)
    eventually(lambda: "outsider warning" in str(one.info()), 60, "two has dialled, too")
    eventually(lambda: one.info()["state"] == two.info()["state"] == "up", 60, "both serve alone")
    advice_under(one, f"{two.address} has the data of another cluster")
    problems = problems_of(one)
    assert sum("began separately" in title + advice for title, advice in problems.items()) == 1, problems
    assert "repair the network" not in str(problems)

    def status() -> str:
        done = kv.run("status", env={"KV_NODES": peers}, deadline_s=60)
        assert done.returncode == 1
        return done.stdout + done.stderr
    said = eventually(lambda: (said := status()).count("not linked to") == 3 and said, 60, "both are refused")
    assert re.findall(r"^(\S+) +127\.0\.0\.1:\d+ ", said, re.M) == ["one", "two"] and "2 of 2 up" in said
    assert "repair the network" not in said


def test_the_page_advises_to_wait_for_a_node_that_loads_its_data(kv: Lab) -> None:
    with Peer() as loading:
        node = kv.prepare(http_port=free_ports(1)[0], peers=loading.address).start()
        early = problems_of(node)
        assert "no answer yet. " not in str(early), early  # an open dial is no reason to call the peer missing

        def refuse_and_look() -> dict[str, str]:
            with suppress(OSError), Link(loading.listener.accept()[0]) as link:
                link.exactly(4)
                link.receive()
                link.send(REFUSED, struct.pack("<H", REFUSED_LOADING) + text(b"") + text(b"slow"))
            return problems_of(node)
        problems = eventually(lambda: f"{loading.address} is still starting" in (found := refuse_and_look()) and found,
                              60, "the page knows that the peer loads")
    assert "Wait" in problems[f"{loading.address} is still starting"]
    assert not re.search("restart it|join --replace|forget", str(problems))


def test_a_follower_shows_the_limits_the_evictions_and_the_names_of_all_pods(kv: Lab) -> None:
    nodes = prepare_nodes(kv, max_memory="1MiB", max_memory_policy="allkeys-lru", **PATIENT)
    for node, name in zip(nodes, PODS):
        node.name = name
        node.options.update(name=name, http_port=free_ports(1)[0])
    leader = wait_voters(Cluster([node.start() for node in nodes]).wait_linked(), 60)
    follower = next(node for node in nodes if node is not leader)
    with connect(leader) as conn:
        for key in range(150):
            conn.value("SET", key, "v" * 10_000)

    def shows_evictions() -> bool:
        evicted = sum(node.number("evicted_keys") for node in nodes)
        return evicted > 0 and f" {evicted} keys evicted by all nodes" in page_of(follower)
    eventually(shows_evictions, 60, "the follower counts the leader's evictions")
    memory = re.compile(r"[\d.,]+ [KM]iB, \d\d+ % of 1 MiB")
    eventually(lambda: all(memory.fullmatch(row[6]) for row in rows_of(follower, "members")), 60, "the limits show")
    labels = re.findall(r'<text y="-?\d+">([^<]*)</text>', source_of(follower).partition("</svg>\n<ul>")[0])
    assert len(set(labels)) == 3 and max(map(len, labels)) <= 18, labels


def test_a_browser_may_log_in_again_if_its_user_may_not_see_the_page(tmp_path) -> None:
    with SafeLab(tmp_path) as safe:
        node = safe.node(http_port=free_ports(1)[0])
        assert node.cmd("ACL", "SETUSER", "app", "on", ">tiger", "+get") == "OK"
        web = Web(node)
        status, said = web.ask("/", login=("app", "tiger"))
        assert status == 401 and "add +info" in said
        assert web.ask("/", login=("default", PASSWORD), source="127.0.0.2")[0] == 401
        assert web.ask("/", login=("app", "tiger"), **{"X-Simple-Kv-Refresh": "1"})[0] == 403
        assert web.ask("/metrics", login=("app", "tiger"))[0] == 403
        assert "wrong user name or password" not in node.log()


def follow_advice(member: Machine, title: str, new: Machine) -> None:
    """Types the advice's two commands: one on the member, and one on the new machine."""
    web = Web.at(member.host, 8090)
    advice = eventually(lambda: problems_in(web.ask("/", login=("viewer", "tiger"))[1]).get(title), 60, title)
    init, join = map(shlex.split, re.findall("`sudo simple-kv (.*?)`", advice))
    new.run(*join, token=member.run(*init).stdout)
    new.start()


def test_each_advice_that_names_join_works_as_it_is_written(site: Site) -> None:
    first, dead, second, third, successor = site.machines(5)
    begin([first, dead])
    with first.client() as client:
        client.execute_command("ACL", "SETUSER", "viewer", "on", ">tiger", "+info")
        client.set("fruit", "apple")
    dead.kill()
    eventually(lambda: first.tool("forget", "--force", "node2") and first.info().get("voters_count") == 1, 60,
               "one node is left")
    follow_advice(first, "Only one node is left", second)
    first.wait_whole(2)
    follow_advice(second, "Only two nodes vote", third)
    first.wait_whole(3)
    first.kill()
    follow_advice(third, "node1 is not reachable", successor)
    successor.wait_whole(3)
    assert successor.setting("name") == "node1" and successor.client().get("fruit") == b"apple"
