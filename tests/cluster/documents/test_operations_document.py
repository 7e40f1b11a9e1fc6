"""The steps of the guides for operators run as they stand; disk-messages.md explains the log."""

import re
from urllib.request import ProxyHandler, build_opener

from clitest import Cli
from kvtest import REPOSITORY, Conn, eventually

GUIDES = "".join((REPOSITORY / f"docs/guide/{name}.md").read_text() for name in ("deploy", "backups", "runbook"))
MESSAGES = (REPOSITORY / "docs" / "internals" / "disk-messages.md").read_text()
LITERAL = r'"(?:[^"\\\n]|\\.)*"'
RUN = re.compile(rf"{LITERAL}(?:\s*(?:PRI\w+|[A-Z_]+)?\s*{LITERAL})*")
SOURCES = ["src/peer/members/join.c", "src/disk/[fjlmr]*.c", "src/disk/s[nt]*.c",
           "src/server/files/persistence.c", "src/server/files/backups.c", "src/server/files/rdb_saver.c",
           "src/transfer/load/initial_[bc]*.c", "src/server/files/file_disk.c", "src/server/files/directory.c",
           "src/server/files/replace_data.c"]


def steps():
    """{heading: its block of bash}, in order. Blocks of sh need containers, or other machines."""
    found = re.findall(r"^##+ ([^\n]+)\n(?:(?!^#).)*?^```bash\n(.*?)^```", GUIDES, re.M | re.S)
    assert len(dict(found)) == GUIDES.count("```bash\n")
    return dict(found)


def test_every_step_does_what_it_says(tree):
    todo = steps()

    def step(heading):
        return tree.run(todo.pop(heading))

    assert "3 of 3 up" in step("On one machine")
    with Conn("127.0.0.1", tree.ports["node1"]) as conn:
        assert set(conn.pipeline(b"SET key%d old%d" % (i, i) for i in range(2000))) == {b"OK"}
    tree.everywhere("key1999", "old1999")

    step("Restart all nodes without an interruption")
    tree.everywhere("key6", "old6")
    assert "node2 leads" in step("Move the lead")

    assert "2000" in step("Make a backup")
    step("Make backups periodically")
    assert (tree.root / "backups").is_dir() and tree.ask("node3", "GET", "key1") == "old1"

    tree.ask("node2", "DEL", "key1")
    tree.ask("node2", "SET", "key2", "wrong")
    tree.ask("node2", "SET", "since", "kept")
    tree.everywhere("since", "kept")
    assert "OK 2000 keys" in step("Keys were deleted or overwritten by mistake")
    for key, value in (("key1", "old1"), ("key2", "old2"), ("since", "kept")):
        tree.everywhere(key, value)

    tree.ask("node1", "DEL", "key1", "key2")
    tree.everywhere("key2", "NOT_FOUND")
    assert "OK 1111 keys" in step("Restore only some keys")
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


def messages(path):
    """What a source file may say: its texts of several words, their arguments left out."""
    source = re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.S)
    source = re.sub(r"^#.*", "", source, flags=re.M)
    for run in RUN.finditer(source):
        text = re.sub(r'"\s*PRI\w+\s*"', "u", run.group())
        text = re.sub(r'"\s*[A-Z_]+\s*"', "%s", text)
        text = re.sub(r'(?<!\\)"\s*"', "", text)[1:-1].replace('\\"', '"').replace("%%", "\0")
        parts = [part.replace("\0", "%").strip(' "') for part in
                 re.split(r"%[-.\d]*(?:l{0,2}|z)[a-z]", text)]
        if text.count(" ") >= 2:
            yield text, [part for part in parts if len(part) > 3]


def test_every_line_of_the_log_about_the_start_and_the_disk_is_explained():
    told = re.sub(r"\s+", " ", MESSAGES)
    count = 0
    for pattern in SOURCES:
        paths = list(REPOSITORY.glob(pattern))
        assert paths, pattern
        for path in paths:
            for text, parts in messages(path):
                for part in parts:
                    assert re.sub(r"\s+", " ", part) in told, \
                        f"{path.name} can say {text!r}; docs/internals/disk-messages.md lacks {part!r}"
                count += 1
    assert count > 35
