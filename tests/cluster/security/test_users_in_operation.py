"""Users beside other habits of operators: renamed commands, names that move into a file, and restored dumps."""

import pytest

from kvtest import eventually
from resp import Resp

SECRET = "a-password-that-shows-nowhere"
RULES = ("on", f">{SECRET}", "~*", "+@all")


def tell(node, *words):
    with Resp(node.host, node.port) as conn:
        return conn.ask(*words).plain()


def test_renamed_commands_show_no_password(kv):
    renamed = {f"rename-command {name} x{name}": True for name in ("ACL", "AUTH", "HELLO", "CONFIG")}
    node = kv.node(slowlog_log_slower_than=0, **renamed)
    with Resp(node.host, node.port) as monitor, Resp(node.host, node.port) as conn:
        monitor.value("MONITOR")
        conn.value("xACL", "SETUSER", "app", *RULES)
        conn.value("xACL", "DRYRUN", "app", "xAUTH", SECRET)
        conn.value("xCONFIG", "SET", "masterauth", SECRET)
        conn.value("xAUTH", "app", SECRET)
        conn.value("xHELLO", "2", "AUTH", "app", SECRET)
        shown = monitor.reply().raw + monitor.reply().raw + conn.ask("SLOWLOG", "GET").raw
    assert b"xHELLO" in shown and b"SETUSER" in shown and SECRET.encode() not in shown


def test_the_slow_log_shows_no_users_of_a_move(kv):
    node = kv.node(slowlog_log_slower_than=0)
    with Resp(node.host, node.port) as conn:
        assert conn.value("TRANSFER", "USERS", "0", f"app on >{SECRET}\n") > 0
        shown = conn.ask("SLOWLOG", "GET").raw
    assert b"TRANSFER" in shown and SECRET.encode() not in shown


def test_a_category_lists_a_renamed_command(kv):
    node = kv.node(**{"rename-command FLUSHALL hidden": True})
    with Resp(node.host, node.port) as conn:
        names = conn.value("ACL", "CAT", "dangerous")
    assert b"flushall" in names and b"hidden" not in names


def test_the_log_names_a_stored_user_that_a_file_hides_or_uncovers(kv):
    path = kv.directory / "acl"
    path.write_text("")
    node = kv.node(acl_file=path, data_dir=kv.directory / "data")
    hides = "hides the stored user 'app'"
    assert tell(node, "ACL", "SETUSER", "app", *RULES) == b"OK"
    path.write_text("user app off\n")
    assert tell(node, "ACL", "LOAD") == b"OK"
    node.wait_log(hides)
    node.stop().start().wait_ready()
    eventually(lambda: node.log().count(hides) == 2, 30, "the next start warns again")
    path.write_text("")
    assert tell(node, "ACL", "LOAD") == b"OK"
    node.wait_log("the user 'app' has left the configuration, but its stored passwords")


def test_setuser_refuses_an_empty_name(kv):
    node = kv.node()
    assert b"can't be empty" in tell(node, "ACL", "SETUSER", "", *RULES)


def stopped_with_earlier_dump(kv):
    """The snapshot has the users "gone" and "stays". The journal deletes the first, and changes the key."""
    path = kv.directory / "data"
    node = kv.node(data_dir=path, save="")
    for name in "gone", "stays":
        assert tell(node, "ACL", "SETUSER", name, *RULES) == b"OK"
    assert tell(node, "ACL", "SETUSER", "stays", "&" + "x" * 9000) == b"OK"  # so the table has pages
    assert tell(node, "SET", "k", "saved") == tell(node, "SAVE") == b"OK"
    dump = (path / "dump.rdb").read_bytes()
    assert tell(node, "SET", "k", "newer") == tell(node, "SAVE") == b"OK"
    eventually(lambda: any(path.glob("snapshot-*")), 30, "there is a snapshot")
    assert tell(node, "SET", "k", "newest") == b"OK"
    assert tell(node, "ACL", "DELUSER", "gone") == 1
    node.stop()
    (path / "dump.rdb").write_bytes(dump)
    return node, path


def test_a_dump_that_replaces_the_keys_leaves_the_stored_users(kv):
    node, _ = stopped_with_earlier_dump(kv)
    assert tell(node.start().wait_ready(), "GET", "k") == b"saved"
    assert tell(node, "ACL", "USERS") == [b"default", b"stays"]
    assert tell(node, "ACL", "SETUSER", "later", *RULES) == b"OK"
    node.stop().start().wait_ready()
    peer = kv.node(peers=node.address)
    eventually(lambda: tell(peer, "ACL", "USERS") == [b"default", b"later", b"stays"], 30, "a new peer has the users")
    assert tell(peer, "AUTH", "stays", SECRET) == b"OK"


@pytest.mark.parametrize("fault", ["damaged", "missing"])
def test_a_dump_over_a_journal_with_a_hole_brings_no_deleted_user_back(kv, fault):
    node, path = stopped_with_earlier_dump(kv)
    dump = (path / "dump.rdb").rename(kv.directory / "dump.rdb")
    assert tell(node.start().wait_ready(), "SET", "other", "v") == b"OK"  # in a further segment
    node.stop()
    (path / "dump.rdb").write_bytes(dump.read_bytes())
    segment, = [file for file in path.glob("journal-*") if b"newest" in file.read_bytes()]
    if fault == "damaged":
        segment.write_bytes(segment.read_bytes().replace(b"newest", b"broken"))
    else:
        segment.unlink()
    assert tell(node.start().wait_ready(), "ACL", "USERS") == [b"default"]
    node.wait_log("the node keeps no stored users")


def test_a_user_that_may_not_list_users_sees_no_stored_ones(kv):
    node = kv.node()
    assert tell(node, "ACL", "SETUSER", "app", *RULES, "-acl|list") == b"OK"
    with Resp(node.host, node.port) as conn:
        conn.value("AUTH", "app", SECRET)
        assert conn.ask("ACL", "STORED").raw.startswith(b"-NOPERM")
