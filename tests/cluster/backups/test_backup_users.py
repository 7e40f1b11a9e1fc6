"""`backup` saves the stored users, and `restore --with-users` adds them unless the cluster may have deleted them."""

from hashlib import sha256
from pathlib import Path

import pytest

from backuptest import restore
from clitest import Cli, fails
from kvtest import BINARY, Cluster, Lab, Node, eventually
from leadertest import ask, followers, prepare_nodes, start_cluster
from olddata import backup_of
from shardbackuptest import HALVES, ONLY_A, Installation

RULES = ("on", ">example", "~*", "+@all")
HASH = sha256(b"example").hexdigest()
REFUSED = 4
POLICY, EVENTS = "maxmemory-policy", "notify-keyspace-events"


def run(node: Node, *words: object, **env: object) -> str:
    done = Cli([node], KV_BINARY=BINARY, **env)(*words)
    assert done.returncode == 0 and HASH.encode() not in done.stderr, done
    return str(done.stderr.decode())


def logs_in(node: Node) -> bool:
    with node.connect() as conn:
        return bool(conn.cmd("AUTH", "app", "example") == "OK")


@pytest.fixture
def old(kv: Lab) -> Node:
    node = kv.node("old")
    assert node.cmd("ACL", "SETUSER", "app", *RULES) == node.cmd("SET", "key", "value") == "OK"
    return node


@pytest.fixture
def saved(old: Node, tmp_path: Path) -> Path:
    assert "lacks" not in run(old, "backup", "--with-users", tmp_path / "all.backup")
    return tmp_path / "all.backup"


def test_the_reply_to_backup_has_no_users_and_restore_says_so(kv: Lab, old: Node, tmp_path: Path) -> None:
    (path := tmp_path / "plain").write_bytes(backup_of(old))
    assert HASH.encode() not in path.read_bytes()
    assert "Stored users may be missing" in run(kv.node(), "restore", "--yes", path)
    assert "users" not in run(old, "restore", "--yes", path)


def test_users_come_back_only_once(kv: Lab, saved: Path) -> None:
    assert saved.stat().st_mode & 0o777 == 0o600
    nodes = start_cluster(kv)
    node = followers(nodes)[0]
    assert "come back, and stay after an undo: app\n" in run(node, "restore", "--with-users", "--try", saved)
    assert not logs_in(node)
    run(node, "restore", "--with-users", "--yes", saved)
    eventually(lambda: all(map(logs_in, nodes)), 20, "all nodes have the user")
    assert "come back" not in run(node, "restore", "--with-users", "--yes", saved)
    assert ask(node, "ACL", "DELUSER", "app") == 1
    assert "do not come back: app\n" in run(node, "restore", "--with-users", "--yes", saved)
    assert not logs_in(node)


@pytest.mark.parametrize("way", ["restore", "rewind"])
def test_a_later_cluster_takes_what_it_lacks_and_keeps_what_it_has(kv: Lab, tmp_path: Path, way: str) -> None:
    old, earlier = kv.node("old", data_dir=tmp_path / "old"), kv.node("earlier")
    for command in (("CONFIG", "SET", POLICY, "allkeys-lru", EVENTS, "gE"), ("ACL", "SETUSER", "app", *RULES),
                    ("ACL", "SETUSER", "both", *RULES), ("SET", "key", "value")):
        assert old.cmd(*command) == "OK"
    run(old, "backup", backup := tmp_path / "all.backup")
    old.stop()
    words: list[object] = ["restore", "--yes", backup]
    if way == "rewind":
        words = ["rewind", "--yes", "latest", "--from", tmp_path / "old", "--save", tmp_path / "undo"]
    later = kv.node("later")
    for node in earlier, later:
        for command in ("ACL", "SETUSER", "both"), ("ACL", "SETUSER", "both", "on"), ("CONFIG", "SET", EVENTS, "xE"):
            assert node.cmd(*command) == "OK"
    both = later.lines("ACL", "STORED")

    def settings(node: Node) -> list[str]:
        return [node.lines("CONFIG", "GET", name)[1] for name in (POLICY, EVENTS)]

    assert "left out: app\n" in run(later, *words, "--try")
    said = run(later, *words, "--with-users")
    for part in "after an undo: app\n", f"after an undo: {POLICY} allkeys-lru\n", f"are: {EVENTS} gE\n", "are: both\n":
        assert part in said
    assert logs_in(later) and settings(later) == ["allkeys-lru", "xE"] and later.lines("ACL", "STORED")[1:] == both

    (tmp_path / "undo").unlink(missing_ok=True)
    assert "do not come back: app\n" in run(earlier, *words, "--with-users")
    assert not logs_in(earlier) and settings(earlier) == ["noeviction", "xE"]


def test_an_older_backup_adds_no_user_after_a_restore(kv: Lab, old: Node, saved: Path, tmp_path: Path) -> None:
    assert old.cmd("ACL", "SETUSER", "web") == "OK" and old.cmd("ACL", "DELUSER", "app") == "1"
    run(old, "backup", tmp_path / "newer")
    new = kv.node("new")
    assert new.cmd("ACL", "SETUSER", "metrics") == "OK"
    assert "after an undo: web\n" in run(new, "restore", "--with-users", "--yes", tmp_path / "newer")
    assert "do not come back: app\n" in run(new, "restore", "--with-users", "--yes", saved)
    assert not logs_in(new)


def test_a_backup_without_users_keeps_those_of_an_older_one_out(kv: Lab, old: Node, saved: Path) -> None:
    assert old.cmd("ACL", "DELUSER", "app") == "1"
    run(old, "backup", newer := saved.with_name("newer"))
    new = kv.node("new")
    run(new, "restore", "--yes", newer)
    assert new.cmd("ACL", "SETUSER", "metrics") == "OK"
    assert "do not come back: app\n" in run(new, "restore", "--with-users", "--yes", saved)
    assert not logs_in(new)


def test_a_repeated_restore_brings_the_users_that_the_first_has_not(kv: Lab, saved: Path) -> None:
    new = kv.node("new")
    assert new.cmd("ACL", "SETUSER", "metrics") == "OK"
    assert "left out: app\n" in run(new, "restore", "--yes", saved)
    run(new, "restore", "--with-users", "--yes", saved)
    assert logs_in(new)


def test_a_copy_of_the_users_does_not_keep_the_saved_ones_out_of_a_new_shard(kv: Lab, saved: Path) -> None:
    shards = Installation(kv, ONLY_A)
    shards.must("call", "ACL", "SETUSER", "metrics")
    shards.reshard(HALVES)
    since = [shards.run(shard, "TRANSFER", "STATUS").split(b"users_added_since_ms:")[1].split()[0] for shard in "ab"]
    assert since[0] == since[1] != b"0"
    shards.must("restore", "--with-users", "--yes", saved)
    assert all(map(logs_in, shards.nodes))


def test_a_rewind_of_all_keys_brings_users(kv: Lab, saved: Path, tmp_path: Path) -> None:
    new = kv.node()
    run(new, "rewind", saved, "--with-users", "--yes", "--match", "k*", "--save", tmp_path / "first")
    run(new, "rewind", saved, "--with-users", "--yes", "--database", "0", "--save", tmp_path / "database")
    assert not logs_in(new)
    run(new, "rewind", saved, "--with-users", "--yes", "--save", tmp_path / "second")
    assert logs_in(new)


def test_many_users_pass_a_pipe_and_a_small_max_value(kv: Lab, old: Node) -> None:
    for i in range(1000):
        assert old.cmd("ACL", "SETUSER", f"user{i}", *RULES) == "OK"
    new = kv.node(max_value="1KiB")
    data = Cli([old], script=BINARY).out("backup", "-")
    done = Cli([new], script=BINARY)("restore", "--with-users", "--yes", "-", stdin=data)
    assert done.returncode == 0 and all(b" user%d" % i in done.stderr for i in range(1000)), done
    assert new.lines("ACL", "LIST") == old.lines("ACL", "LIST")


def test_a_later_backup_shows_that_the_users_are_outdated(kv: Lab, old: Node, saved: Path, tmp_path: Path) -> None:
    assert old.cmd("ACL", "SETUSER", "app", "off") == "OK"
    (tmp_path / "later").write_bytes(backup_of(old))
    new = kv.node()
    assert "may be missing" in run(new, "restore", "--with-users", "--yes", tmp_path / "later", saved)
    assert not logs_in(new)


def test_hashes_need_the_rights_of_acl(kv: Lab, saved: Path, tmp_path: Path) -> None:
    (tmp_path / "acl").write_text("".join(f"user no-{right} on #{HASH} ~* +@all -acl|{right}\n"
                                          for right in ("list", "setuser")))
    (tmp_path / "secret").write_text("example")
    node, login = kv.node(acl_file=tmp_path / "acl"), {"KV_PASSWORD_FILE": tmp_path / "secret"}
    fails(Cli([node], script=BINARY, KV_USER="no-list", **login)("backup", "--with-users", "-"), REFUSED, "+acl|list")
    said = run(node, "restore", "--with-users", "--yes", saved, KV_USER="no-setuser", **login)
    assert "do not come back: app" in said
    assert restore(node, saved.read_bytes()) == "OK 1 keys"
    assert not logs_in(node)


def test_a_cluster_starts_from_the_file(kv: Lab, saved: Path, tmp_path: Path) -> None:
    (tmp_path / "node1.data").mkdir()
    saved.rename(tmp_path / "node1.data" / saved.name)
    nodes = start_cluster(kv)
    eventually(lambda: all(map(logs_in, nodes)), 20, "all nodes have the user")
    assert ask(nodes[0], "ACL", "DELUSER", "app") == 1
    eventually(lambda: not any(map(logs_in, nodes)), 20, "no node has the user")
    nodes.wait_equal()


def test_a_late_node_with_the_same_file_joins(kv: Lab, saved: Path, tmp_path: Path) -> None:
    for name in "node1.data", "node3.data":
        (tmp_path / name).mkdir()
        (tmp_path / name / saved.name).write_bytes(saved.read_bytes())
    first, second, late = prepare_nodes(kv)
    first.start()
    second.start()
    assert first.wait_ready().cmd("SET", "new", "value") == "OK"
    first.wait_log("the restored data is in use")
    Cluster([first, second, late.start()]).wait_linked().wait_equal()


def test_each_shard_gets_its_own_users(kv: Lab, tmp_path: Path) -> None:
    lost = Installation(kv, HALVES)
    lost.fill("v")
    assert b"users" not in lost.must("restore", "--with-users", "--try", "-",
                                     stdin=lost.back_up("none").read_bytes()).stderr
    assert lost.run("b", "ACL", "SETUSER", "app", *RULES) == b"OK"
    (tmp_path / "plain").write_bytes(backup_of(lost["b"][0]))
    path = lost.back_up("all.zst")
    single = kv.node("single", max_value=64)
    run(single, "restore", "--with-users", "--yes", path)
    assert logs_in(single) and single.number("keys") == lost.stored()
    (tmp_path / "new").mkdir()
    lab = Lab(tmp_path / "new")
    try:
        new = Installation(lab, {"a": "0-5000", "b": "5001-10000", "c": "10001-16383"})
        said = new.must("restore", "--with-users", "--try", "--partial", tmp_path / "plain").stderr
        assert b"may be missing on shard b" in said
        for words, having in (["--shard", "b"], ["b"]), ([], ["b", "c"]):
            assert b"missing" not in new.must("restore", "--with-users", "--yes", *words, path).stderr
            assert [shard for shard in "abc" if logs_in(new[shard][0])] == having
        assert new.values() == {b"v"}
    finally:
        lab.close()


def test_one_node_names_the_users_of_a_shard_that_it_does_not_get(kv: Lab) -> None:
    lost = Installation(kv, HALVES)
    lost.fill("v")
    for shard in "ab":
        assert lost.run(shard, "ACL", "SETUSER", f"of-{shard}", *RULES) == b"OK"
    said = run(kv.node("single"), "restore", "--with-users", "--yes", lost.back_up("all"))
    assert "of-a" in said and "of-b" in said and said.count("do not come back") == 1
