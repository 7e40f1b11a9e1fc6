"""docs/reference/tools.md names all that the help of kv-cli.sh names, and its examples run."""

import json
import re
import subprocess

from clitest import Cli
from kvtest import BINARY, REPOSITORY, SLOWNESS, eventually
from leadertest import leader_port, start_cluster, wait_voters
from sentineltest import PATIENT

REFERENCE = REPOSITORY / "docs/reference"
PAGE = (REFERENCE / "tools.md").read_text()
# Continues the examples of the page.
SESSION = """\
$ ./kv-cli.sh del fruit
1
$ simple-kv safe-to-stop node3
node3 is safe to stop
$ simple-kv failover node2
node2 leads
$ simple-kv restore --yes all.backup
Keys that are overwritten: 1; for example "greeting" in database 0
Keys whose values were replaced: 1
To undo this, and all later writes: …simple-kv rewind @…
OK 1 keys
$ simple-kv export all.jsonl
all.jsonl: 35 bytes
$ cat all.jsonl
{"key":"greeting","value":"hello"}
$ simple-kv import all.jsonl
Keys that are overwritten: 1; for example "greeting" in database 0
Keys whose values were replaced: 1
To undo this, and all later writes: …simple-kv rewind @…
OK 1 keys
$ redis-cli -p 8071 FLUSHALL
OK
$ simple-kv rewind
The history of node…:
history    … to now
flush      …  databases 0-15  (before-flush)
…
$ simple-kv rewind before-flush --yes
…
Keys that come back: 1 ("greeting")
…
OK 1 keys
To undo the rewind: …simple-kv rewind …/before-rewind-….backup
$ simple-kv healthcheck --port 8081 && echo ready
ready
$ simple-kv --export <all.backup
{"key":"greeting","value":"hello"}
$ simple-kv forget node3
node3 no longer votes, but still runs; you can stop it now
the cluster has forgotten node3
"""


def section(heading, page=PAGE):
    return re.search(rf"^## {heading}\n(.*?)(?=^## |\Z)", page, re.M | re.S)[1]


def options(text):
    return set(re.findall(r"(?<![\w-])(?:--[a-z][a-z-]+|-[a-z]\b)", text))


def variables(text):
    return set(re.findall(r"\b(?:KV|REDIS|NO)_[A-Z_]+", text))


def test_the_page_names_the_commands_and_options_of_the_script():
    usage = Cli([]).out("help").decode()
    commands = set(re.findall(r"^  ([a-z][a-z-]+)(?:  | [A-Z[])", usage, re.M))
    assert len(commands) >= 45 and commands <= set(re.findall(r"(?:`|\n  )([a-z-]+)[ `]", section("kv-cli")))
    assert options(usage) - {"--tls-ca"} <= options(PAGE)  # an option of the nodes
    assert variables(usage) <= variables(PAGE)


def missing_lines(shown, output):
    """The output may have further lines: on a busy machine, a tool says what it waits for. It lists the voters in the
    order in which they have joined."""
    output = re.sub(r"(?<=voters: )[^;]*", lambda names: ", ".join(sorted(names[0].split(", "))), output)
    lines = [" ".join(line.split()) for line in output.splitlines()]
    patterns = [re.escape(" ".join(line.split())).replace("…", ".*") for line in shown.splitlines()]
    return [pattern for pattern in patterns if not any(re.fullmatch(pattern, line) for line in lines)]


def test_the_examples_show_what_the_page_says(kv, tmp_path):
    nodes = start_cluster(kv, bootstrap_expect=3, **PATIENT)
    cli = Cli(nodes, script=BINARY, KV_TIMEOUT="60")
    ports = {f"808{i}": str(node.port) for i, node in enumerate(nodes, 1)}
    ports.update({f"807{i}": str(leader_port(node)) for i, node in enumerate(nodes, 1)})

    def settle():
        wait_voters(nodes, 60)
        eventually(lambda: all(node.number("safe_to_stop") and node.number("leader_port_ready") for node in nodes),
                   60, "any node may stop")
        eventually(lambda: len({node.info()["digest"] for node in nodes}) == 1, 60, "the nodes have the same data")

    def run(command, shown):
        command = re.sub(r"^simple-kv", str(BINARY), command).replace("./kv-cli.sh", str(REPOSITORY / "kv-cli.sh"))
        done = subprocess.run(command, shell=True, cwd=tmp_path, env=cli.environment(), stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120 * SLOWNESS)
        print(f"$ {command}\n{done.stdout}")
        return done.returncode, missing_lines(shown, done.stdout)

    settle()
    assert cli("failover", "node1").returncode == 0
    assert nodes[0].cmd("SET greeting hello") == "OK"
    eventually(lambda: all(node.number("history_oldest_ms") for node in nodes), 60, "each node has a history")
    status = json.loads(cli("status", "--json").stdout)
    assert {*status, *status["members"][0]} <= set(re.findall(r"`(\w+)`", section("status")))

    text = "".join(re.findall(r"^```console\n(.*?)^```", PAGE, re.M | re.S)) + SESSION
    steps = re.split(r"^\$ ", re.sub(r"\b80[78][123]\b", lambda port: ports[port[0]], text), flags=re.M)[1:]
    assert len(steps) >= 15
    for step in steps:
        command, shown = step.split("\n", 1)
        settle()
        if command in ("simple-kv status", "simple-kv rewind"):  # they only read, and their figures can lag
            eventually(lambda: run(command, shown) == (0, []), 60, f"{command} shows {shown}")
        else:
            assert run(command, shown) == (0, []), command
