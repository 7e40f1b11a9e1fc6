"""The steps of the guides for operators run as they stand."""

import re
from urllib.request import ProxyHandler, build_opener

from clitest import Cli
from kvtest import REPOSITORY, Conn, eventually

GUIDES = "".join((REPOSITORY / f"docs/guide/{name}.md").read_text() for name in ("deploy", "backups", "runbook"))


def steps():
    """{heading: its block of bash}, in order. Blocks of sh need containers, or other machines."""
    found = re.findall(r"^##+ ([^\n]+)\n(?:(?!^#).)*?^```bash\n(.*?)^```", GUIDES, re.M | re.S)
    assert len(dict(found)) == GUIDES.count("```bash\n")
    return dict(found)


def test_every_step_does_what_it_says(tree):
    todo = steps()

    def step(heading):
        return tree.run(todo.pop(heading).replace("before-flush\n", "before-flush --yes\n"))

    assert "3 of 3 up" in step("On one machine")
    with Conn("127.0.0.1", tree.ports["node1"]) as conn:
        assert set(conn.pipeline(b"SET key%d old%d" % (i, i) for i in range(2000))) == {b"OK"}
    tree.everywhere("key1999", "old1999")

    step("Restart all nodes without an interruption")
    tree.everywhere("key6", "old6")
    assert "node2 leads" in step("Move the lead")

    tree.ask("node1", "FLUSHALL")
    tree.everywhere("key7", "NOT_FOUND")
    assert "OK 2000 keys" in step("Undo an accident")
    tree.everywhere("key7", "old7")

    assert "2000" in step("Make a backup")
    step("Make backups periodically")
    assert (tree.root / "backups").is_dir() and tree.ask("node3", "GET", "key1") == "old1"

    tree.ask("node2", "DEL", "key1")
    tree.ask("node2", "SET", "key2", "wrong")
    tree.ask("node2", "SET", "since", "kept")
    tree.everywhere("since", "kept")
    assert "OK 2000 keys" in step("Restore all keys")
    for key, value in (("key1", "old1"), ("key2", "old2"), ("since", "kept")):
        tree.everywhere(key, value)

    tree.ask("node1", "DEL", "key1", "key2")
    tree.everywhere("key2", "NOT_FOUND")
    assert "OK 1 key" in step("Restore only some keys")
    tree.everywhere("key1", "old1")
    assert tree.ask("node1", "GET", "key2") == "NOT_FOUND"
    tree.ask("node1", "SET", "key2", "old2")

    step("Move all data to another cluster or program")
    assert len((tree.root / "all.jsonl").read_text().splitlines()) == 2001

    step("One node has lost its disk")
    tree.everywhere("key3", "old3")

    assert "3 of 3 up" in step("All nodes have lost their disks")
    tree.everywhere("key4", "old4")
    tree.everywhere("since", "NOT_FOUND")

    assert "keys" in step("The machine has lost power")
    tree.everywhere("key5", "old5")

    assert not todo, f"steps that this test does not run: {list(todo)}"


def test_a_grown_cluster_has_the_ports_that_the_next_steps_ask(net, kv):
    text = re.search(r"### Grow from one node.*?```ini\n(.*?)```", GUIDES, re.S)[1]
    options = {name.replace("-", "_"): value for name, value in re.findall(r"(\S+) = (\S+)", text)}
    secret, hosts = kv.directory / "kv.secret", list(net.hosts.values())
    Cli([])("secret", secret)
    del options["name"]
    options.update(password_file=secret, peers=",".join(f"{host.address}:8080" for host in hosts))
    nodes = [kv.prepare(f"node{i}", host=host.address, port=8080, net=host, data_dir=kv.directory / f"{i}.data",
                        **options).start() for i, host in enumerate(hosts, 1)]
    cli, browser = Cli(nodes, KV_PASSWORD_FILE=str(secret)), build_opener(ProxyHandler({}))
    with hosts[0].entered():
        eventually(lambda: cli("status").stdout.endswith(b"voters: all 3 nodes; 1 more may fail\n3 of 3 up\n"), 30,
                   "the status is that of the runbook")
        for node in nodes:
            assert cli("safe-to-stop", node.name).returncode == 0
            eventually(lambda: browser.open(f"http://{node.host}:8090/readyz/leader").read(), 15, "HAProxy's check")
