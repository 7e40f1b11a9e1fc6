"""A node that does not know cache-keys never gets a policy under which it would evict other keys."""

from kvtest import BINARY, Lab, Node, always, eventually
from leadertest import ask, prepare_nodes, wait_voters
from released import LAST, released_program

PAGES = [(f"cache:{number}", "v" * 8000) for number in range(1500)]
JOBS = [f"job:{number}" for number in range(200)]


def policy_of(node: Node) -> str:
    return str(node.info()["maxmemory_policy"])


def test_an_older_member_gets_no_policy_and_loses_no_job(kv: Lab) -> None:
    nodes = prepare_nodes(kv, max_memory="4MiB")
    new, _, old = nodes
    old.binary = released_program(LAST)
    wait_voters([node.start() for node in nodes])
    assert new.cmd("MSET", *(word for job in JOBS for word in (job, "v"))) == "OK"
    assert new.cmd("CONFIG", "SET", "cache-keys", "cache:*") == "OK"
    assert f"{old.name} runs an older version" in new.cmd("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
    assert policy_of(new) == "noeviction"

    old.stop().binary = BINARY
    wait_voters([*nodes[:2], old.start()])
    eventually(lambda: new.cmd("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu") == "OK", 10, "all are linked")
    new.write_many(PAGES)
    assert new.number("evicted_keys") > 0

    late = kv.node("late", binary=released_program(LAST), peers=new.address, max_memory="4MiB")
    eventually(lambda: late.cmd("EXISTS", *JOBS) == str(len(JOBS)), 20, "a further older node has joined")
    always(lambda: policy_of(late) == "noeviction", 0.5, "it evicts nothing")
    assert ask(old, "EXISTS", *JOBS) == len(JOBS)
