"""The tour of docs/guide/deploy.md, from three bare machines to a complete cluster, as it is typed."""

import json
import re

import pytest

import compose_cluster as kv
from machines import Machine, build_image, build_package

NETWORK = "simple-kv-tour"
DOCUMENTED, USED = "10.0.0.", "172.21.0."
NODES = [Machine(f"simple-kv-tour-{number}") for number in (1, 2, 3)]
DESK = Machine("simple-kv-tour-desk")  # where the commands are typed
TREE = "/root/simple-kv"


def commands():
    """The blocks of the tour. The package is already built, as in test_package.py."""
    page = (kv.REPOSITORY / "docs/guide/deploy.md").read_text()
    tour = page[page.index("## On several machines"):page.index("## Production checklist")]
    return re.findall(r"^```sh\n(.*?)^```", tour, re.M | re.S)


@pytest.fixture(scope="module", autouse=True)
def machines(image):
    package = build_package("0.8.0")
    build_image()
    kv.run("docker", "network", "create", "--subnet", f"{USED}0/24", "--gateway", f"{USED}254", NETWORK, expect=None)
    for number, machine in enumerate([*NODES, DESK], 1):
        machine.start("--network", NETWORK, "--ip", f"{USED}{number}")
    for machine in (*NODES, DESK):
        machine.wait_up()
    # What the reader has: this repository, and a way to log in.
    DESK.copy_tree(TREE)
    DESK.run(f"mkdir {TREE}/build")
    DESK.copy(package, f"{TREE}/build/")
    DESK.copy(package.parent / "simple-kv", f"{TREE}/build/")
    key = DESK.run("ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub && "
                   "echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config")
    for machine in NODES:
        machine.run(f"mkdir -p -m 700 /root/.ssh && echo '{key.strip()}' >/root/.ssh/authorized_keys")
    yield
    for machine in (*NODES, DESK):
        machine.remove()
    kv.run("docker", "network", "rm", NETWORK, expect=None)


def healthy_targets():
    """Empty while Prometheus starts: it refuses connections, and then answers 503."""
    answer = DESK.run("curl -s --fail localhost:9090/api/v1/targets", expect=None)
    targets = json.loads(answer)["data"]["activeTargets"] if answer else []
    return [target["labels"]["instance"] for target in targets if target["health"] == "up"]


# A person goes on when the status shows that all nodes are linked and one leads. The script has to wait for that.
STATUS = "./kv-cli.sh status\n"
COMPLETE = """timeout 60 bash -c "until ./kv-cli.sh status | tee /dev/stderr | grep -qz 'leads.*3 of 3 up'
do sleep .1; done"
"""


def test_the_tour_leads_to_a_complete_cluster():
    script = "\n".join(["set -e", f"cd {TREE}", *commands()]).replace(DOCUMENTED, USED)
    assert STATUS in script
    # The first node has served alone before.
    script = script.replace(f"ssh root@{USED}1 simple-kv init --tls",
                            f"ssh root@{USED}1 kv-cli set early bird\nssh root@{USED}1 simple-kv init --tls")
    output = DESK.run(script.replace(STATUS, COMPLETE), timeout_s=600)
    assert output.count("a ripe apple") == 2  # from node3, and through HAProxy
    assert DESK.run(f"cd {TREE} && KV_NODES=localhost:6379 KV_PASSWORD_FILE=secrets/kv.secret "
                    "KV_CA=secrets/cluster.crt ./kv-cli.sh incr ids") == "1\n"  # a leader port, through HAProxy
    assert "ripe" in DESK.run(f"cd {TREE} && build/simple-kv --export <all.backup.zst")
    kv.until("Prometheus to reach all nodes", lambda: len(healthy_targets()) == 3, kv.SCRAPE_TIMEOUT_S)
    # Nobody gets in without a password, and nothing is sent in the clear.
    assert "this node needs TLS" in DESK.run(f"echo GET fruit | nc -N {USED}1 8080")
    assert "log in" in DESK.run(f"curl -s {USED}1:8090/metrics")


def test_the_token_changes_no_member_and_replaces_a_dead_machine() -> None:
    join = f"echo {NODES[1].run('simple-kv init --token').strip()} | simple-kv join"
    process = "systemctl show -p MainPID simple-kv"
    before = NODES[2].run(process)
    NODES[2].run(join)
    assert NODES[2].run(process) == before
    assert "use sudo" in NODES[2].run("runuser -u nobody simple-kv join 2>&1", 1)
    NODES[2].run(f"dpkg --purge simple-kv && dpkg -i /root/simple-kv_*.deb && {join}")
    kv.until("the new node to have the keys", lambda: NODES[2].run("kv-cli get early", None) == "bird\n")
    kv.until("the new node to vote", lambda: "1 more may fail" in NODES[2].run("simple-kv status", None))
