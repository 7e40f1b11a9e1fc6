"""ACL SETUSER and DELUSER: a change reaches all nodes and survives restarts, and a deleted user never returns."""

import hashlib
import shutil
import signal

import pytest

from backuptest import backup_of, restore
from kvtest import eventually
from leadertest import ask, connect, followers, leader_port, prepare_nodes, start_cluster, wait_leader, wait_voters
from likeredis import like_redis
from resp import Resp, encode
from securitytest import PASSWORD, replace_text, user_line

SECRET = "a-password-that-shows-nowhere"
RULES = ("on", f">{SECRET}", "~*", "+@all")


def local(node):
    return Resp(node.host, node.port)


def tell(node, *words):
    with local(node) as conn:
        return conn.ask(*words).plain()


def users(node):
    return {name.decode() for name in tell(node, "ACL", "USERS")} - {"default"}


def wait_users(nodes, *names):
    eventually(lambda: all(users(node.wait_ready()) == set(names) for node in nodes), 30, f"the users are {names}")


def create(node, *names):
    for name in names:
        assert ask(node, "ACL", "SETUSER", name, *RULES) == b"OK"


def logged_in(node, name):
    conn = local(node)
    conn.value("AUTH", name, SECRET)
    return conn


def wipe(node, backup=None):
    shutil.rmtree(node.options["data_dir"])
    node.options["data_dir"].mkdir()
    if backup:
        (node.options["data_dir"] / "all.backup").write_bytes(backup)
    return node


def test_a_change_holds_from_the_next_command_on_and_after_a_crash_of_all_nodes(kv):
    cluster = start_cluster(kv)
    assert f"send this command to port {leader_port(cluster[0])}".encode() in tell(cluster[0], "ACL", "SETUSER", "a")
    for node in cluster:
        with connect(node) as conn:
            conn.send(b"".join(map(encode, [("ACL", "SETUSER", node.name, *RULES), ("AUTH", node.name, SECRET),
                                            ("ACL", "SETUSER", node.name, "-get"), ("GET", "app:1")])))
            assert [conn.reply().raw[:7] for _ in range(4)] == [b"+OK\r\n"] * 3 + [b"-NOPERM"]
        logged_in(node, node.name).close()
    wait_users(cluster, "node1", "node2", "node3")
    guests = [logged_in(node, "node1") for node in cluster]
    with connect(followers(cluster)[0]) as conn:
        conn.value("AUTH", "node1", SECRET)
        assert conn.value("ACL", "DELUSER", "node1", "nobody") == 1
        assert conn.rest() == b""
    for guest in guests:
        with guest:
            assert guest.rest() == b""
    for node in cluster:
        node.kill()
    wait_users([cluster[0].start()], "node2", "node3")
    wait_users([cluster[1].start(), cluster[2].start()], "node2", "node3")
    assert b"WRONGPASS" in tell(cluster[1], "AUTH", "node1", SECRET)


def test_a_delete_is_whole_or_absent_when_the_leader_dies(kv):
    cluster = start_cluster(kv)
    create(cluster[0], "answered", "unanswered")
    leader = wait_leader(cluster)
    others = followers(cluster)
    assert ask(others[0], "ACL", "DELUSER", "answered") == 1
    leader.kill()
    wait_users(others, "unanswered")
    wait_users([leader.start()], "unanswered")

    leader = wait_voters(cluster.nodes)
    others = followers(cluster)
    with connect(leader) as conn, logged_in(leader, "unanswered") as guest:
        conn.value("PING")
        for node in others:
            node.kill()
        conn.send(encode(["ACL", "DELUSER", "unanswered"]))
        assert not conn.rest().startswith(b":")
        assert guest.value("ACL", "WHOAMI") == b"unanswered"
    leader.kill()
    wait_users([leader.start()], "unanswered")  # its journal may have the delete, but no commit
    for node in others:
        node.start()
    wait_voters(cluster.nodes)
    left = {name.decode() for name in ask(leader, "ACL", "USERS")} - {"default"}
    wait_users(cluster, *left)


def test_a_node_that_was_away_accepts_no_stored_user_until_it_has_joined(kv):
    cluster = start_cluster(kv)
    create(cluster[0], "gone", "stays")
    wait_users(cluster, "gone", "stays")
    away = followers(cluster)[0].stop()
    others = [node for node in cluster if node is not away]
    assert ask(others[0], "ACL", "DELUSER", "gone") == 1
    away.options["join_timeout"] = "10m"
    for node in others:
        node.pause()
    away.start()
    for name in "gone", "stays", "unknown":
        assert tell(away, "AUTH", name, SECRET).startswith(b"LOADING")
    for node in others:
        node.resume()
    wait_users(cluster, "stays")


def test_a_backup_has_no_users_and_a_node_that_starts_from_it_gets_those_of_its_cluster(kv):
    cluster = start_cluster(kv)
    create(cluster[0], "gone")
    assert ask(cluster[0], "SET", "k", "v") == b"OK"
    cluster.wait_everywhere("k", "v")
    backup = backup_of(cluster[0])
    assert b"gone" not in backup
    wipe(cluster[2].stop(), backup).start()
    wait_users(cluster, "gone")
    wait_voters(cluster.nodes)
    create(cluster[0], "stays")
    assert ask(cluster[0], "ACL", "DELUSER", "gone") == 1
    assert not restore(cluster[0], backup).startswith("ERR")
    assert ask(cluster[0], "FLUSHALL") == b"OK"
    wait_users(cluster, "stays")


@pytest.mark.parametrize("deleted, has_keys", [("before the backup", True), ("after the backup", True),
                                               ("after the backup", False)])
def test_an_old_node_brings_no_deleted_user_into_a_restored_cluster(kv, deleted, has_keys):
    first, second, old = cluster = start_cluster(kv)
    create(first, "gone", "other")
    if has_keys:
        assert ask(first, "SET", "k", "v") == b"OK"
        cluster.wait_everywhere("k", "v")
    wait_users(cluster, "gone", "other")
    old.stop()
    wait_leader([first, second])
    backup = backup_of(first)
    assert ask(first, "ACL", "DELUSER", "gone") == 1
    if deleted == "before the backup":
        backup = backup_of(first)
    first.stop(), second.stop()
    if deleted == "before the backup":  # the old node runs first, so it counts as the cluster
        old.start().wait_ready()
        wait_users([wipe(first, backup).start(), old])
    else:
        wait_voters([wipe(first, backup).start(), wipe(second).start()])
        eventually(lambda: "the restored data is in use" in first.log() + second.log(), 20, "it is in use")
        old.start().wait_log("have data of clusters that began separately|have logs that have forked", 30)
        wait_users([first, second])


def test_a_single_node_shares_its_users_with_new_peers_but_does_not_replace_those_of_a_cluster(kv):
    nodes = prepare_nodes(kv, 2)
    nodes[0].options["peers"], nodes[1].options["peers"] = None, nodes[0].address
    assert tell(nodes[0].start().wait_ready(), "ACL", "SETUSER", "first", *RULES) == b"OK"
    nodes[1].start()
    wait_voters(nodes)
    create(nodes[1], "second")
    single = kv.node("single", data_dir=kv.directory / "single.data")
    for _ in range(3):
        assert tell(single, "ACL", "SETUSER", "own", *RULES) == b"OK"
    single.stop().options["peers"] = nodes[0].address
    single.start().wait_log("have data of clusters that began separately", 30)
    shutil.rmtree(single.stop().options["data_dir"])
    wait_users([single.start(), *nodes], "first", "second")
    assert b"--leader-port" in tell(single, "ACL", "DELUSER", "first")


def test_files_win_and_a_hidden_user_can_be_deleted(kv):
    path = kv.directory / "users"
    path.write_text(user_line("filed", "read"))
    passwords = kv.directory / "passwords"
    passwords.write_text(f"none\n{PASSWORD}\n")
    node = kv.node(users_file=path, password_file=passwords)
    assert b"configuration of each node" in tell(node, "ACL", "DELUSER", "filed")
    assert tell(node, "ACL", "SETUSER", "both", *RULES) == b"OK"
    assert b"cannot be removed" in tell(node, "ACL", "DELUSER", "both", "default")
    logged_in(node, "both").close()
    replace_text(path, user_line("both", "read"))
    node.send_signal(signal.SIGHUP)
    wait_users([node], "both")
    assert tell(node, "ACL", "SAVE") == b"OK"
    assert [line.split()[:3] for line in tell(node, "ACL", "STORED")] == [[b"user", b"both", b"on"]]
    assert b"'both' can still log in" in tell(node, "ACL", "DELUSER", "both")
    replace_text(path, "")
    node.send_signal(signal.SIGHUP)
    wait_users([node])


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_save_answers_ok_only_if_a_restart_keeps_the_users(kv, tmp_path, appendonly):
    (data := tmp_path / "data").mkdir()
    (conf := tmp_path / "redis.conf").write_text(f'dir {data}\nsave ""\nappendonly {appendonly}\n')
    node, saves = like_redis(kv, conf), [("ACL", "SAVE"), ("CONFIG", "REWRITE")]
    assert tell(node, "ACL", "SETUSER", "app", *RULES) == tell(node, "CONFIG", "SET", "timeout", "77") == b"OK"
    for words in saves:
        assert (b"OK" if appendonly == "yes" else b"this node has no journal") in tell(node, *words)
    assert "timeout 77" in conf.read_text() and tell(node, "SAVE") == b"OK"
    assert tell(node, "ACL", "DELUSER", "app") == 1
    assert [tell(node, *words) for words in saves] == [b"OK"] * 2
    assert users(node.kill().start().wait_ready()) == set()


def test_passwords_show_nowhere(kv):
    node = kv.node(data_dir=kv.directory / "data")
    with local(node) as monitor, local(node) as conn:
        conn.value("CONFIG", "SET", "slowlog-log-slower-than", 0)
        monitor.value("MONITOR")
        calls = [("ACL", "SETUSER", "app", *RULES), ("ACL", "SETUSER", "app", f"<{SECRET}x"),
                 ("ACL", "SETUSER", "app", SECRET), ("ACL", "SETUSER", "app", f"#{SECRET}"),
                 ("ACL", "SETUSER", "app", f"(>{SECRET}"), ("ACL", "SETUSER", "app", f"(+get >{SECRET})")]
        replies = [conn.ask(*call).raw for call in calls]
        assert [reply[:1] for reply in replies] == [b"+"] + [b"-"] * 5
        del replies[2]  # to the node, that word is a misspelled rule
        slow = conn.ask("SLOWLOG", "GET").raw
        assert b"SETUSER" in slow
        conn.value("ECHO", "end")
        shown = [monitor.reply().raw]
        while b'"end"' not in shown[-1]:
            shown.append(monitor.reply().raw)
    stored = b"".join(path.read_bytes() for path in node.stop().options["data_dir"].iterdir() if path.is_file())
    assert hashlib.sha256(SECRET.encode()).hexdigest().encode() in stored
    assert SECRET.encode() not in b"".join([*replies, *shown, slow, stored, node.log().encode()])
