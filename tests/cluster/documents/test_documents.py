"""The example sessions and the tables in the documents are true."""

import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from kvtest import BINARY, REPOSITORY, eventually, free_ports
from sourcetree import Tree


def protocol_session():
    session = []
    for sign, text in re.findall(r"^    ([<>]) (.*)$", (REPOSITORY / "docs/reference/line-protocol.md").read_text(),
                                 re.MULTILINE):
        if sign == ">":
            session.append((text, []))
        else:
            session[-1][1].append(text)
    return session


def play(node, session):
    with node.connect() as conn:
        for request, expected in session:
            conn.send(request.encode() + b"\n")
            answer = [conn.line().decode() for _ in expected]
            if request == "PEERS":  # its figures are those of one moment
                answer, expected = ([re.sub(r"=\S+", "=", line) for line in lines]
                                    for lines in (answer, expected))
            if request.startswith("KEYS"):  # in no order
                answer, expected = sorted(answer), sorted(expected)
            assert answer == expected, request
        assert conn.rest() == b""


def typed(page):
    """[(command, what it shows)] of the page's blocks of commands with their output. tests/docker runs Docker's."""
    blocks = re.findall(r"^```console\n(.*?)^```", (REPOSITORY / page).read_text(), re.M | re.S)
    return [tuple(step.split("\n", 1)) for block in blocks for step in re.split(r"^\$ ", block, flags=re.M)
            if step and not block.startswith("$ docker ")]


def security_page():
    """{heading: [(kind, block)]} of both pages. Blocks of sh need containers. A sentence gives the kind "options"."""
    page = "".join((REPOSITORY / "docs" / part / "security.md").read_text() for part in ("guide", "reference"))
    page = re.sub(r"(?m)^\[Give the nodes\]\S+ `(.*?)`.*", r"```options\n\1\n```", page)
    found = {}
    for heading, text in re.findall(r"^##+ (.*)\n((?:(?!^##).*\n)*)", page, re.M):
        blocks = re.findall(r"^```(bash|console|options)\n(.*?)^```", text, re.M | re.S)
        if blocks:
            found[heading] = blocks
    return found


def squeezed(text):
    """With single spaces: a port of another length moves the columns of a table."""
    return re.sub(" +", " ", text)


def without_chance(text):
    """Without what differs between two true tables of `status`: which node leads, the lag, and a terminal's line."""
    text = re.sub(r"(?m)^history: .*\n", "", text)
    return re.sub(r" \d+ ms ", " some ms ", squeezed(text)).replace(" (leads)", "")


@pytest.mark.parametrize("page, at_least", [("README.md", 3), ("docs/guide/guarantees.md", 2)])
def test_commands_show_what_the_page_says(tree, page, at_least):
    """The end of what they show, since progress messages are left out."""
    steps = typed(page)
    assert len(steps) >= at_least
    tree.run("./kv-cli.sh up")
    for command, shown in steps:
        if re.search(r"\bget ", command, re.I):  # on another node, perhaps: it has the write a moment later
            eventually(lambda command=command, shown=shown: tree.type(command).endswith(shown), 10,
                       f"{command} shows {shown}")
        else:
            found = tree.type(command)
            assert without_chance(found).endswith(without_chance(shown)), (command, found, shown)
            assert "(leads)" not in shown or found.count("(leads)") == 1, found


def test_the_commands_for_a_gateway_show_what_the_page_says(tree: Tree) -> None:
    steps = typed("docs/guide/clients.md")
    assert len(steps) >= 2
    tree.run("./kv-cli.sh up")
    port = str(free_ports(1)[0])
    leader_ports = ",".join(f"127.0.0.1:{local - 10}" for local in tree.ports.values())
    with subprocess.Popen([BINARY, "gateway", leader_ports, "--port", port]) as gateway:
        try:
            cli = f"export GATEWAY=$(({int(port):#x})); "  # hexadecimal, because type() replaces documented ports
            eventually(lambda: "nil" in tree.type(cli + "redis-cli -p $GATEWAY GET fruit"), 60, "the gateway serves")
            for command, shown in steps:
                assert tree.type(cli + command.replace("8079", "$GATEWAY")) == shown
        finally:
            gateway.kill()


def test_the_commands_of_the_readme_need_only_one_compose() -> None:
    assert set(re.findall(r"\b(docker[- ]compose) \S", (REPOSITORY / "README.md").read_text())) == {"docker-compose"}


def test_the_readme_undoes_a_flushall(tree):
    [block] = re.findall(r"^```bash\n(.*?)^```", (REPOSITORY / "README.md").read_text(), re.M | re.S)
    tree.run("./kv-cli.sh up && ./kv-cli.sh set greeting hello")
    tree.everywhere("greeting", "hello")
    assert "\nOK 1 key" in tree.type(block.replace("before-flush ", "before-flush --yes "))
    tree.everywhere("greeting", "hello")


def test_the_example_for_sentinel_finds_the_nodes_of_kv_cli_up(tree: Tree) -> None:
    """test_clients.py runs it with the usual name of a cluster."""
    page = (REPOSITORY / "docs/guide/clients.md").read_text()
    example = re.findall(r"^## Sentinel\n.*?^```python\n(.*?)^```", page, re.M | re.S)[0]
    tree.run("./kv-cli.sh up")
    assert tree.type(f"/usr/bin/python3 <<'END'\n{example}END") == "1\n"


class Reader:
    """Types the blocks of docs/guide/security.md into one shell: what is exported stays."""

    def __init__(self, tree):
        self.tree, self.exports, self.page = tree, "", security_page()

    def run(self, commands):
        return self.tree.run(self.exports + commands)

    def follow(self, *headings: str, restart: str = "./kv-cli.sh restart") -> None:
        for kind, block in (block for heading in headings for block in self.page[heading]):
            if kind == "bash":
                self.run(block)
                self._keep_exports(block)
            elif kind == "options":
                self.give_files(block)
                self.run(restart)
            else:
                self.type(block)

    def give_files(self, options: str) -> None:
        for option, name in re.findall(r"--(\S+) (\S+)", options):
            self.exports += f"export KV_{option.upper().replace('-', '_')}=$PWD/{name}\n"

    def _keep_exports(self, commands):
        self.exports += "".join(re.findall(r"^export .*\n", commands, re.M))

    def type(self, block):
        for step in re.split(r"^\$ ", block, flags=re.M)[1:]:
            command, shown = step.split("\n", 1)
            found = self.tree.type(self.exports + command)
            assert squeezed(found).endswith(squeezed(shown)), (command, found, shown)
            self._keep_exports(command + "\n")

    def replace_password(self):
        """Follows the steps, and lets the nodes read the file after each. They stay linked."""
        steps = self.page["Replace the password"]
        assert len(steps) == 3
        for _, block in steps:
            self.run(block)
            self._let_nodes_read()
            eventually(lambda: "3 of 3 up\n" in self.run("./kv-cli.sh status"), 20, "all are linked")

    def _let_nodes_read(self):
        directory = self.tree.root / ".run"
        before = {path: path.read_text().count("using the new content") for path in directory.glob("*.log")}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            if os.fsencode(directory) in read_or_nothing(path):
                os.kill(int(path.parent.name), signal.SIGHUP)
        eventually(lambda: all(path.read_text().count("using the new content") > count
                               for path, count in before.items()), 15, "all nodes have read the file")


def read_or_nothing(path):
    try:
        return path.read_bytes()
    except OSError:  # the process has ended
        return b""


OTHER_LOGINS = """$ ./kv-cli.sh get tree
an old oak
$ (echo "AUTH $(cat kv.secret)"; echo "GET tree") | nc -N localhost 8081
OK
an old oak
$ echo "GET tree" | nc -N localhost 8081
ERROR log in first: AUTH [user] password
"""
READS_OVER_TLS = """$ export KV_CA=$PWD/node.crt
$ ./kv-cli.sh get tree
an old oak
"""
BOB_READS = """$ ./kv-cli.sh set app:color green
OK
$ KV_USER=bob KV_PASSWORD_FILE=bob.secret ./kv-cli.sh get app:color
green
"""


def test_the_security_page_protects_a_cluster(tree):
    reader = Reader(tree)
    reader.run("./kv-cli.sh secret kv.secret")
    reader.give_files("--password-file kv.secret")
    reader.run("./kv-cli.sh up")
    reader.follow("Log in")
    reader.type(OTHER_LOGINS)
    reader.follow("Keep the password of your applications", "Encrypt the connections of clients")
    reader.type(READS_OVER_TLS)
    reader.follow("Which names a certificate needs", "Add users", "Replace a certificate")
    reader.type(BOB_READS)
    reader.run("cp kv.secret old.secret")
    reader.replace_password()
    assert "WRONGPASS" in tree.type("REDISCLI_AUTH=$(cat old.secret) redis-cli -p 8081 GET tree")


def test_the_security_page_protects_a_cluster_that_is_running(tree):
    reader = Reader(tree)
    reader.run("./kv-cli.sh up; ./kv-cli.sh set tree 'an old oak'")
    reader.follow("Protect a cluster that is running",
                  restart="for node in node1 node2 node3; do ./kv-cli.sh restart $node; done")
    assert tree.ask("node2", "GET", "tree") == "an old oak"
    reader.replace_password()
    assert tree.ask("node2", "GET", "tree").startswith("ERROR log in first")
    assert reader.run("./kv-cli.sh -n node2 get tree") == "an old oak\n"


def test_the_session_with_nc(kv):
    play(kv.node(), [("SET fruit a ripe apple", ["OK"]), ("GET fruit", ["a ripe apple"]),
                     ("SETEX session 60 token-1234", ["OK"]), ("TTL session", ["60"]), ("DEL fruit nothing", ["1"]),
                     ("GET fruit", ["NOT_FOUND"]), ("KEYS s*", ["1", "session"]),
                     ("FROB", ["ERROR unknown command 'FROB'; HELP lists the commands"]), ("QUIT", ["+OK"])])


def test_a_session_with_kv_cli(tree: Tree) -> None:
    tree.run("./kv-cli.sh up")
    assert tree.type("./kv-cli.sh set greeting hello wide world --ttl 60") == "OK\n"
    eventually(lambda: tree.type("./kv-cli.sh -n node2 get greeting") == "hello wide world\n", 10, "node2 has the key")
    assert tree.type("./kv-cli.sh zadd scores 1.5 Ann 20 Bob") == "2\n"
    assert tree.type("./kv-cli.sh call ZRANGE scores 0 -1 REV") == "Bob\nAnn\n"


def test_the_session_of_the_protocol(kv):
    session = protocol_session()
    assert len(session) >= 15 and session[-1][0] == "QUIT"
    play(kv.cluster(2)[0], session)
