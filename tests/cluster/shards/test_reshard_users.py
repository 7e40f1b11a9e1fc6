"""`kv-cli.sh reshard` gives a new shard the stored users, and no shard a user that it has deleted."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from clitest import Cli, fails
from kvtest import BINARY
from leadertest import ask, leader_port
from movetest import Tripwire
from reshardtest import FROM_A, NEW, OLD, UNFINISHED
from shardtest import Shards, leader_address

RULES = "on", ">hush", "~*", "+@all"


@pytest.fixture
def shards(kv):
    made = Shards(kv, OLD)
    made.path = kv.directory / "new.map"
    tell(made, "ab", "ACL", "SETUSER", "app", *RULES)
    tell(made, "ab", "ACL", "SETUSER", "gone", *RULES)
    tell(made, "a", "SET", FROM_A, "1")
    return made


def tell(shards, names, *words):
    return [ask(shards[name][0], *words) for name in names]


def reshard(shards, text=None):
    shards.path.write_text(text or shards.text(NEW))
    return Cli(shards.nodes, KV_BINARY=str(BINARY), KV_TIMEOUT="60")("reshard", "--max-pause", "60", shards.path)


def reshard_around_pause(shards, change):
    node = shards["a"][0]
    with ThreadPoolExecutor() as pool, closing(Tripwire(leader_port(node), "RESHARD PAUSE")) as wire:
        done = pool.submit(reshard, shards, shards.text(NEW).replace(leader_address(node), f"127.0.0.1:{wire.port}"))
        wire.wait()
        change()
        wire.release()
        return done.result()


def test_a_new_shard_gets_the_users_as_they_are_at_the_hand_over(shards):
    done = reshard_around_pause(shards, lambda: tell(shards, "ab", "ACL", "DELUSER", "gone"))
    assert done.returncode == 0, done
    assert tell(shards, "abc", "ACL", "USERS") == [[b"app", b"default"]] * 3
    assert tell(shards, "c", "AUTH", "app", "hush") == [b"OK"]


def test_a_user_that_the_new_shard_deletes_meanwhile_does_not_return(shards):
    fails(reshard_around_pause(shards, lambda: tell(shards, "c", "ACL", "DELUSER", "gone")), UNFINISHED, "users: gone.")
    fails(reshard(shards), UNFINISHED, "a and c differ in these stored users: gone.")
    assert tell(shards, "c", "ACL", "USERS") == [[b"app", b"default"]]
    tell(shards, "ab", "ACL", "DELUSER", "gone")
    assert reshard(shards).returncode == 0


def test_a_user_that_only_one_source_has_deleted_stops_the_run_before_it_changes_anything(shards):
    tell(shards, "b", "ACL", "DELUSER", "gone")
    tell(shards, "b", "ACL", "SETUSER", "app", ">other")
    fails(reshard(shards), UNFINISHED, "b and a differ in these stored users: app gone.")
    assert tell(shards, "c", "ACL", "USERS") == [[b"default"]] and tell(shards, "a", "GET", FROM_A) == [b"1"]
