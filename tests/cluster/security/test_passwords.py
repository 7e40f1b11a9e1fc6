"""Passwords, users and their rights, and peers that have to know the password."""

import fcntl
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
from contextlib import contextmanager

import pytest

from kvtest import (BINARY, PLAIN_BINARY, REPOSITORY, SLOWNESS, Cluster, Conn, Stopwatch, always, eventually,
                    free_ports, known_keys)
from load import Load
from machineprobes import skip_without_mounts
from resp import Resp, encode, redis_7_4
from securitytest import PASSWORD, Authority, Client, Meddler, SafeLab, password_of, user_line

# The least class that may run each command, as the sample calls have it. Subcommands
# are written as in the errors of Redis.
SAMPLES = re.findall(r'ACCESS_(\w+),\s+"([A-Z_]+) ?([A-Z-]*)', (REPOSITORY / "tests/unit/samples.c").read_text())
WITH_SUBCOMMANDS = {name for _, name, second in SAMPLES if second == "HELP"}
EXPECTED = {(f"{name}|{second}" if name in WITH_SUBCOMMANDS and second else name).lower(): who.lower()
            for who, name, second in SAMPLES}
NEW_PASSWORD = "another-horse-battery"
USERS = ["monitor", "read", "write", "admin"]  # each is named like its class
CLASSES = ["anybody", *USERS]
REFUSED = re.compile(rb"-NOPERM User \S+ has no permissions to run|-NOAUTH Authentication required|-EXECABORT .* NOAUTH ")
FOREIGN_KEY = b"-NOPERM No permissions to access a key\r\n"
NEEDS_ALL_KEYS = b"-NOPERM No permissions to access a key: this command needs all keys (~*)\r\n"
FOR_ALL_KEYS = ["BACKUP", "FLUSHALL", "FLUSHDB", "RANDOMKEY", "RESTORE", "SYNC"]


@pytest.fixture
def kv(tmp_path):
    """See conftest.py; but these nodes have a password."""
    with SafeLab(tmp_path) as lab:
        yield lab


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with SafeLab(tmp_path_factory.mktemp("shared")) as lab:
        yield lab


@pytest.fixture(scope="module")
def node(shared):
    """A node with a user of each class, and users who may only use some keys."""
    return shared.node("shared", users="# users of the tests\n\n" + "".join(
        [user_line(name, name) for name in USERS] +
        [user_line("app", "write", "app:", "shared:"), user_line("chief", "admin", "app:")]))


def client(node, user=None, **options):
    """A client that has logged in as one of the users file, or not at all."""
    return Client(node.host, node.port, login=(user, password_of(user)) if user else (), **options)


def replies(node, user, *requests):
    with client(node, user) as conn:
        return conn.ask_all(*requests)


# --- a password that got lost -----------------------------------------------------------------------


def test_a_node_that_has_lost_its_password_does_not_start_unless_that_is_on_purpose(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")

    def start_with(*passwords):
        if node.running:
            node.stop()
        node.password_path.unlink()
        node.set_passwords(*passwords)
        node.start()

    for _ in range(2):
        with pytest.raises(RuntimeError, match="this node had a password, and has none now"):
            start_with()
        assert node.wait() == 1
    start_with(PASSWORD)
    start_with("none")
    start_with()


# --- who may run what ------------------------------------------------------------------------------


def subcommands_of(node, name):
    """Those that NAME HELP lists."""
    text = replies(node, "admin", [name, "HELP"])
    listed = set(re.findall(r"^\+([A-Z-]+)", text.decode(), re.M)) if b"Subcommands are:" in text else set()
    return sorted(listed - {name.upper()})


@pytest.fixture(scope="module")
def commands(node):
    """The node's own table: {name: (arity, first key, last key, step)}."""
    with client(node, "monitor") as conn:
        return {name.decode(): (arity, *keys) for name, arity, _, *keys in
                (command[:6] for command in conn.value("COMMAND"))}


@pytest.fixture(scope="module")
def calls(node, commands):
    """{command or subcommand: calls of it, of which one has the right number of words}."""
    found = {name: [[name, *["x"] * (abs(arity) - 1)]] for name, (arity, *_) in commands.items()}
    for name in commands:
        for subcommand in subcommands_of(node, name):
            found[f"{name}|{subcommand.lower()}"] = [[name, subcommand, *["x"] * more] for more in range(4)]
            if name != "command":  # the only one that may stand alone
                found.pop(name, None)
    found["auth"] = [["auth", "more", "words", "than", "allowed"]]  # a wrong password would take a second
    found["shutdown"] = [["shutdown", "x"]]  # the node must go on
    return found


def classes_by(answers, calls):
    """{call: the lowest class to which the node does not refuse it}."""
    return {name: next((who for who in CLASSES if not REFUSED.search(answers(who, requests))), "nobody")
            for name, requests in calls.items()}


def differences(found, expected):
    return [f"{name}: {found.get(name, 'no such command')} may run it; tests/unit/samples.c says "
            f"{expected.get(name, 'admin')}" for name in sorted({*found, *expected})
            if found.get(name) != expected.get(name, "admin")]


def test_every_command_runs_for_its_class_and_those_above(node, calls):
    found = classes_by(lambda who, requests: replies(node, who if who in USERS else None, *requests), calls)
    assert not differences(found, EXPECTED)
    for name, first in found.items():
        for who in CLASSES[CLASSES.index(first) + 1:]:
            assert not REFUSED.search(replies(node, who, *calls[name])), (who, name)


def test_every_command_runs_for_the_same_classes_inside_multi(node, calls):
    def answers(who, requests):
        return replies(node, who if who in USERS else None, ["MULTI"], *requests)
    expected = {name: "monitor" if who == "anybody" else who for name, who in EXPECTED.items()}
    assert not differences(classes_by(answers, calls), expected)


def test_a_command_that_is_refused_inside_multi_fails_the_whole_transaction(node):
    with client(node, "read") as conn:
        assert [conn.ask(*words).raw.split()[0] for words in
                (["MULTI"], ["GET", "k"], ["SET", "k", "v"], ["EXEC"])] == \
            [b"+OK", b"+QUEUED", b"-NOPERM", b"-EXECABORT"]


def test_rights_are_checked_again_when_exec_runs(kv):
    own = kv.node(users=user_line("app", "write"))
    with client(own, "app") as conn:
        conn.value("MULTI")
        conn.value("SET", "k", "v")
        own.users_path.write_text(user_line("app", "read"))
        own.read_files()
        reply = conn.ask("EXEC")
    assert b"NOPERM" in reply.raw, reply
    assert own.cmd("EXISTS", "k") == "0"


def with_keys(name, arity, first, last, step):
    """Calls of a command with only permitted keys, and then with one foreign key at each position."""
    size = abs(arity) + (2 * step if last < 0 else 0)
    words = [name, *["app:x"] * (size - 1)]
    yield words
    for position in range(first, last + 1 + (size if last < 0 else 0), step):
        yield [*words[:position], "other:x", *words[position + 1:]]


def test_a_user_with_key_prefixes_is_refused_every_foreign_key(node, commands):
    calls = [list(with_keys(name, *row)) for name, row in commands.items() if row[1] > 0]
    calls += [[[*name.split("|"), "app:x"], [*name.split("|"), "other:x"]]
              for name in EXPECTED if re.match(r"memory\|usage|object\|(?!help)", name)]
    assert len(calls) > 50
    for permitted, *foreign in calls:
        assert foreign and b"NOPERM" not in replies(node, "app", permitted), permitted
        for words in foreign:
            assert replies(node, "app", words) == FOREIGN_KEY, words
            assert FOREIGN_KEY in replies(node, "app", ["MULTI"], words), words


def test_a_key_has_to_begin_with_the_whole_prefix(node):
    with client(node, "app") as conn:
        for key, permitted in (("app:", True), ("shared:k", True), ("app", False), ("", False),
                               ("APP:k", False), ("x:app:", False)):
            assert (conn.ask("GET", key).raw != FOREIGN_KEY) == permitted, key


def test_a_user_with_key_prefixes_sees_no_other_keys(node):
    own = {b"app:1", b"shared:2"}
    with client(node, "admin") as conn:
        for key in [*own, "other:3", "app"]:
            conn.value("SET", key, "v")
    with client(node, "app") as conn:
        assert set(conn.value("KEYS", "*")) == own and conn.value("KEYS", "other*") == []
        assert set(conn.value("SCAN", "0", "COUNT", "1000")[1]) == own
        for words in (["RANDOMKEY"], ["FLUSHALL"]):
            assert conn.ask(*words).raw.startswith(b"-NOPERM "), words
    with Conn(node.host, node.port) as conn:
        assert conn.cmd("AUTH", "app", password_of("app")) == "OK"
        assert {key.encode() for key in conn.lines("KEYS", "*")} == own
    for name in FOR_ALL_KEYS:
        assert replies(node, "chief", [name]) == NEEDS_ALL_KEYS, name
    assert b"+OK" in replies(node, "chief", ["SET", "app:1", "w"], ["CONFIG", "RESETSTAT"])


# --- the texts of Redis ----------------------------------------------------------------------------

TALKS = [
    [["GET", "k"]], [["GET"]], [["FROB", "x"]], [["MULTI"]], [["EXEC"]], [["ECHO", "x"]], [["CONFIG", "GET", "x"]],
    [["CONFIG", "FROB"]], [["ACL", "WHOAMI"]], [["SELECT", "x"]], [["RESET"], ["GET", "k"]], [["QUIT"]],
    [["HELLO"]], [["HELLO", "3"]], [["HELLO", "4"]], [["HELLO", "x"]], [["HELLO", "3", "SETNAME", "x"]],
    [["HELLO", "3", "AUTH", "default"]], [["HELLO", "3", "AUTH", "default", "wrong"]], [["HELLO", "3", "FROB"]],
    [["HELLO", "3", "AUTH", "nobody", PASSWORD, "SETNAME", "x"], ["GET", "k"]],
    [["AUTH"]], [["AUTH", "wrong"]], [["AUTH", "default", "wrong"], ["GET", "k"]], [["AUTH", "nobody", PASSWORD]],
    [["AUTH", ""]], [["AUTH", "a", "b", "c"]], [["AUTH", PASSWORD], ["ACL", "WHOAMI"], ["RESET"], ["GET", "k"]],
    [["AUTH", "read", password_of("read")], ["ACL", "WHOAMI"], ["SET", "k", "v"], ["CONFIG", "SET", "x", "y"],
     ["FLUSHALL"], ["SET"], ["MULTI"], ["SET", "k", "v"], ["EXEC"], ["ACL", "USERS"]],
    [["AUTH", "app", password_of("app")], ["SET", "other", "v"], ["MGET", "app:1", "other"], ["COPY", "app:1", "b"],
     ["MULTI"], ["GET", "other"], ["EXEC"], ["OBJECT", "ENCODING", "other"], ["MEMORY", "USAGE", "other"]],
]
RAW_TALKS = [b"*11\r\n", b"*1000000\r\n", b"*2\r\n$3\r\nGET\r\n$16385\r\n", b"*x\r\n", b"*1\r\n$x\r\n"]
RIGHTS = {  # in Redis, of the node's users
    "read": ["~*", "+@all", "-set", "-config", "-flushall", "-acl", "+acl|whoami"],
    "app": ["~app:*", "~shared:*", "+@all"],
}


@pytest.fixture(scope="module")
def redis(tmp_path_factory):
    server = redis_7_4(tmp_path_factory.mktemp("redis"))
    with server.connect() as conn:
        for name, rights in RIGHTS.items():
            conn.value("ACL", "SETUSER", name, "on", f">{password_of(name)}", *rights)
        conn.value("ACL", "SETUSER", "default", "resetpass", f">{PASSWORD}")
    yield server
    server.close()


def test_replies_about_logins_and_rights_are_those_of_redis(node, redis):
    talks = [b"".join(map(encode, talk)) for talk in TALKS] + RAW_TALKS
    conns = []
    for talk in talks:
        conns.append((Client(node.host, node.port), Client(redis.host, redis.port)))
        for conn in conns[-1]:
            conn.send(talk)
            conn.sock.shutdown(socket.SHUT_WR)
    different = []
    for talk, pair in zip(talks, conns):  # all were sent before: each wrong password takes a second
        ours, theirs = (conn.rest() for conn in pair)
        if ours != theirs:
            different.append(f"{talk}:\n  ours   {ours}\n  theirs {theirs}")
        for conn in pair:
            conn.close()
    assert not different, "\n".join(different)


def test_a_wrong_login_in_a_pipeline_is_answered_and_keeps_the_user(node):
    """Redis 7.4 leaves out the error if earlier replies are unsent."""
    with client(node, "read") as conn:
        conn.send(b"".join(map(encode, (["PING"], ["AUTH", "wrong"], ["ACL", "WHOAMI"]))))
        assert [conn.reply().raw for _ in range(3)] == [
            b"+PONG\r\n", b"-WRONGPASS invalid username-password pair or user is disabled.\r\n", b"$4\r\nread\r\n"]


def test_a_login_inside_multi_is_refused(node):
    """On purpose: Redis would switch the user in the middle of EXEC."""
    for words in (["AUTH", PASSWORD], ["HELLO", "3", "AUTH", "default", PASSWORD]):
        with client(node, "read") as conn:
            conn.value("MULTI")
            assert conn.ask(*words).raw == b"-ERR Command not allowed inside a transaction\r\n"
            assert conn.ask("EXEC").raw.startswith(b"-EXECABORT ")
            assert conn.value("ACL", "WHOAMI") == b"read"


# --- logins ----------------------------------------------------------------------------------------


def test_a_wrong_password_delays_only_its_connection_and_the_fifth_ends_it(node):
    with client(node) as guesser, client(node, "read") as other:
        begin, watch = time.monotonic(), Stopwatch(node)
        guesser.send(b"".join(encode(["AUTH", f"guess {i}"]) for i in range(9)))
        assert other.value("PING") == b"PONG"
        with client(node, "read"):  # its address is not locked out
            pass
        assert watch.elapsed_s < 0.9
        assert guesser.rest().count(b"-WRONGPASS ") == 5
        assert time.monotonic() - begin > 0.9


def test_the_line_protocol_asks_for_a_login(node):
    with Conn(node.host, node.port) as conn:
        assert conn.cmd("PING") == "+PONG"
        assert conn.cmd("GET", "k") == "ERROR log in first: AUTH [user] password"
        assert conn.cmd("AUTH", "read", password_of("read")) == "OK"
        assert conn.cmd("GET", "nothing") == "NOT_FOUND"
        assert "user 'read' is read; this command needs write" in conn.cmd("SET", "k", "v")


def test_a_client_that_does_not_log_in_is_closed(kv):
    own = kv.node(login_timeout=f"{SLOWNESS}s")  # the member must log in within this time
    with client(own) as stranger, own.connect() as member:
        assert stranger.value("PING") == b"PONG"
        assert stranger.rest() == b""
        assert member.cmd("PING") == "+PONG"


def test_passwords_do_not_appear_in_the_slow_log_the_log_or_the_list_of_clients(kv):
    own = kv.node(users=user_line("read", "read"), log_level="debug")
    own.cmd("CONFIG", "SET", "slowlog-log-slower-than", "0")
    right, wrong = password_of("read"), "mistyped-password"
    logins = [["AUTH", PASSWORD], ["auth", "read", right], ["HELLO", "3", "AUTH", "read", right], ["AUTH", wrong],
              ["AUTH", "read", right, "more"], ["AUTH", "read", wrong], ["HELLO", "3", "AUTH", "read", wrong],
              ["AUTH", right, "read"], [PASSWORD], ["AUTHENTICATE", right]]
    conns = []
    for i, words in enumerate(logins):  # each from an address of its own: a node logs only one a minute of each
        for j, data in enumerate((encode(words), " ".join(words).encode() + b"\n",
                                  encode(["AUTH", PASSWORD]) + encode(["MULTI"]) + encode(words) + encode(["EXEC"]))):
            conns.append(client(own, source=f"127.0.{i}.{j + 2}"))
            conns[-1].send(data)
    told = "\n".join(own.lines("CLIENT", "LIST"))
    for conn in conns:
        conn.sock.shutdown(socket.SHUT_WR)
        conn.rest()
        conn.close()
    with Client(own.host, own.port, login=[PASSWORD]) as conn:
        slow = str(conn.value("SLOWLOG", "GET", "-1"))
        assert "slowlog-log-slower-than" in slow
        told += slow + str(conn.value("INFO", "everything")) + own.log()
    assert "refused a login" in told
    assert not [line for line in told.splitlines() if any(secret in line for secret in (PASSWORD, right, wrong))]


def test_monitor_sees_the_slow_log_without_arguments(node):
    with client(node, "admin") as admin, client(node, "monitor") as monitor, client(node, "app") as app:
        admin.value("CONFIG", "SET", "slowlog-log-slower-than", "0")
        admin.value("SET", "a-key", "v")
        admin.value("CONFIG", "SET", "slowlog-log-slower-than", "10000")
        words = [[entry[3] for entry in conn.value("SLOWLOG", "GET", "2")] for conn in (admin, monitor, app)]
        admin.value("SLOWLOG", "RESET")
    assert [b"SET", b"a-key", b"v"] in words[0]
    assert words[1] == words[2] == [[entry[0]] for entry in words[0]]


# --- changed files ---------------------------------------------------------------------------------

UNUSABLE = {  # what the log says of each
    "password_path": {"short\n": "a password of 5 bytes", f"{PASSWORD}\n{NEW_PASSWORD}\nnone\n": "more than 2 lines",
                      "": "it is empty", "a password with a\ttab\n": "control characters",
                      f"{PASSWORD} \n": "begins or ends with a blank",
                      f"\ufeff{PASSWORD}\n": "a byte order mark"},
    "users_path": {"app write\n": "line 1: expected: name class sha256-of-password",
                   "# comment\n" + user_line("app", "root"): "line 2: the second word is no class",
                   user_line("app", "read") * 2: "line 2: user 'app' exists already",
                   user_line("default", "read"): "line 1: user 'default' exists already",
                   "app write secret\n": "line 1: the third word is no SHA-256"},
}


def test_a_file_that_cannot_be_used_is_logged_and_the_old_one_stays_in_use(kv):
    own = kv.node(users=user_line("app", "write"))
    for name, texts in UNUSABLE.items():
        path = getattr(own, name)
        valid = path.read_text()
        for text, reason in texts.items():
            path.write_text(text)
            assert reason in own.read_files("cannot be used"), (text, own.log())
            with client(own, "app") as conn, own.connect():
                assert conn.value("SET", "k", "v") == b"OK"
        path.write_text(valid)
        own.read_files()


def test_an_error_in_one_file_does_not_delay_a_change_of_another_one(kv):
    """The old password may have been stolen."""
    own = kv.node(users=user_line("app", "write"))
    own.users_path.write_text("app write\n")
    own.read_files("cannot be used")
    own.set_passwords(NEW_PASSWORD)
    assert own.read_files().endswith("using the new content of --password-file")
    own.connect(password=NEW_PASSWORD).close()
    with client(own, "app") as conn, Conn(own.host, own.port) as thief:
        assert conn.value("SET", "k", "v") == b"OK"
        assert thief.cmd("AUTH", PASSWORD) == "ERROR wrong user name or password"
    own.password_path.write_text("short\n")
    own.read_files("a password of 5 bytes")
    own.users_path.write_text(user_line("app", "read"))
    own.read_files("new content of --users-file")
    with client(own, "app") as conn:
        assert conn.ask("SET", "k", "v").raw.startswith(b"-NOPERM")


def outside_of_a_container(directory):
    """The machine of the test may be a container: a root directory with all folders but /run, and no files,
    hides this from the node."""
    skip_without_mounts()
    script = """mount -t tmpfs none "$0" && for folder in /*/; do
            [ $folder = /run/ ] || { mkdir "$0$folder" && mount --rbind $folder "$0$folder"; } || exit
        done; exec chroot "$0" "$@" """
    directory.mkdir()
    return ["unshare", "--mount", "sh", "-c", script, str(directory)]


def test_a_node_warns_of_a_password_that_every_user_can_read(kv, tmp_path):
    own = kv.prepare(prefix=outside_of_a_container(tmp_path / "root"))
    for mode, warned in ((0o640, False), (0o604, True)):
        own.password_path.chmod(mode)
        own.start()
        assert ("every user of this machine can open the file --password-file" in own.log()) == warned
        own.stop()


def test_an_emptied_password_file_does_not_open_a_node_to_other_machines(kv):
    """A full disk can leave one, or a tool that writes the file in two steps."""
    own = kv.node(bind="0.0.0.0")
    own.password_path.write_text("")
    own.read_files("changed")
    with Conn("127.0.0.2", own.port) as conn:
        assert conn.cmd("GET", "k") == "ERROR log in first: AUTH [user] password"


def test_a_node_does_not_start_with_a_password_file_without_a_password(kv):
    """Only the word "none" opens a node, even if no other machine can reach it."""
    own = kv.prepare()
    for text, reason in {"": "it is empty; write the password into it, or the line \"none\"", " \n": "it is empty",
                         "\r\n\n": "it is empty", "\ufeff": "of 3 bytes", "# secret": "of 8 bytes"}.items():
        own.password_path.write_text(text)
        with pytest.raises(RuntimeError, match=f"cannot start: --password-file .*{reason}"):
            own.start()
        assert own.wait() == 1


def test_outside_of_a_container_a_published_address_does_not_open_a_node(tmp_path):
    """KV_PUBLISH may still be set from a docker-compose command."""
    done = subprocess.run([*outside_of_a_container(tmp_path / "root"), BINARY, "--port", "0", "--bind", "0.0.0.0"],
                          env={**os.environ, "KV_PUBLISH": "127.0.0.1"}, capture_output=True, text=True,
                          timeout=10 * SLOWNESS, check=False)
    assert done.returncode == 1
    for way_out in ("--password-file FILE", "--bind 127.0.0.1", "--password-file none"):
        assert way_out in done.stderr


def test_users_need_a_password_for_the_peers_but_an_empty_users_file_does_not(kv):
    """docker-compose.yml names both files even if there are none."""
    own = kv.node(passwords=[], users="")
    assert own.cmd("SET", "k", "v") == "OK"
    own.stop()
    own.users_path.write_text(user_line("app", "write"))
    with pytest.raises(RuntimeError, match="users-file .*: it needs --password-file FILE, too"):
        own.start()
    assert own.wait() == 1


def test_a_user_is_disconnected_once_removed_or_given_another_password(kv):
    own = kv.node(users=user_line("kept", "read") + user_line("removed", "read") + user_line("changed", "read"))
    with client(own, "kept") as kept, client(own, "removed") as removed, client(own, "changed") as changed:
        digest_of_another = user_line("another", "read").split()[-1]
        own.users_path.write_text(user_line("kept", "read") + f"changed read {digest_of_another}\n")
        own.read_files()
        assert removed.rest() == changed.rest() == b""
        assert kept.value("ACL", "WHOAMI") == b"kept"


def test_a_new_password_takes_effect_even_if_another_file_was_missing_meanwhile(kv):
    own = kv.node(users=user_line("app", "write"))
    users = own.users_path.read_text()
    own.users_path.unlink()
    own.set_passwords(NEW_PASSWORD)
    own.read_files("cannot be used")
    own.users_path.write_text(users)
    own.read_files()
    own.connect(password=NEW_PASSWORD).close()


def test_a_password_may_come_from_a_pipe(kv, tmp_path):
    """It can be read only once, and the node must not wait for more."""
    node = kv.prepare()
    node.options["password_file"] = tmp_path / "pipe"
    os.mkfifo(tmp_path / "pipe")
    writer = threading.Thread(target=(tmp_path / "pipe").write_text, args=[PASSWORD])
    writer.start()
    node.start()
    writer.join()
    node.send_signal(signal.SIGHUP)
    always(lambda: node.cmd("PING") == "+PONG", 0.5, "it answers")


def test_a_file_that_the_node_may_not_read_is_named_with_the_user_id(kv):
    # Without these capabilities, root may not read every file either.
    as_others = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
    own = kv.node(prefix=as_others if os.geteuid() == 0 else [])
    reason = f"user ID {os.geteuid()}, as which the node runs, must be able to read it"
    own.password_path.chmod(0)
    assert reason in own.read_files("--password-file has changed, but cannot be used")
    own.connect().close()
    own.stop()
    with pytest.raises(RuntimeError, match=f'cannot start: --password-file "{own.password_path}": .*{reason}'):
        own.start()
    assert own.wait() == 1


# --- peers -----------------------------------------------------------------------------------------


def test_nodes_without_the_password_are_refused_until_they_have_it(kv):
    member = kv.node("member")
    others = [kv.node_with_data("another", passwords=[NEW_PASSWORD], peers=member.address, join_timeout="100ms"),
              kv.node_with_data("none", passwords=[], peers=member.address, join_timeout="100ms")]
    member.cmd("SET", "of-member", "v")
    for node in others:
        node.cmd("SET", f"of-{node.name}", "v")
        node.wait_log("WARN .*--password-file")
        eventually(lambda node=node: "password" in node.peers()[0]["reason"], 5, "PEERS tells the reason")
    for reason in ("another password", "the peer uses none"):
        member.wait_log(f"refused a link from 127.0.0.1: .*{reason}")
    always(lambda: [node.cmd("COUNT") for node in kv.nodes] == ["1", "1", "1"], 0.3, "nothing is merged")
    for node in others:
        node.set_passwords(PASSWORD)
        node.read_files()
        node.wait_log("began separately", 30)  # the password fits, but the node has data of its own
        shutil.rmtree(node.stop().options["data_dir"])
        node.start()
    eventually(lambda: [node.cmd("GET", "of-member") for node in kv.nodes] == ["v", "v", "v"], 30,
               "they link with the same password")


@contextmanager
def withheld_key(directory):
    """Meanwhile, a node with known_keys(directory) does not finish deriving its key."""
    with next(directory.iterdir()).open() as key:
        fcntl.flock(key, fcntl.LOCK_EX)
        yield


def test_a_node_that_needs_longer_for_its_key_than_it_waits_for_peers_serves_no_deleted_key(kv, tmp_path):
    (tmp_path / "keys").mkdir()
    options = {"binary": PLAIN_BINARY, "env": known_keys(tmp_path / "keys")}
    peer = kv.node("peer", **options)
    assert peer.cmd("SET", "k", "deleted") == "OK"
    late = kv.node("late", peers=peer.address, data_dir=tmp_path / "data", **options)
    assert late.cmd("EXISTS", "k") == "1"
    late.stop()
    assert peer.cmd("DEL", "k") == "1"
    with withheld_key(tmp_path / "keys"):
        late.start()
        always(lambda: "LOADING" in late.cmd("EXISTS", "k"), 7, "the node waits beyond --join-timeout")
    assert late.wait_ready().cmd("EXISTS", "k") == "0"


def test_a_new_node_without_its_key_blames_no_peer_and_answers_over_tls(kv, tmp_path):
    (tmp_path / "keys").mkdir()
    options = {"binary": PLAIN_BINARY, "env": known_keys(tmp_path / "keys")}
    authority = Authority(tmp_path, "authority")
    certificate, key = authority.sign("new", ip="127.0.0.1")
    peer = kv.node("peer", **options)
    kv.node("linked", peers=peer.address, **options)
    with withheld_key(tmp_path / "keys"):
        new = kv.prepare("new", peers=peer.address, tls_cert=certificate, tls_key=key, **options).start()
        with Client(new.host, new.port, tls=authority.trust(), login=(PASSWORD,)) as client:
            always(lambda: re.fullmatch(rb"-LOADING [^(]*looking for [\d.:]+\r\n", client.ask("GET", "k").raw), 7,
                   "it names no fault of the peer, even after the time of a handshake")
    new.wait_ready()
    assert "FORGET" not in new.log() and "cannot reach" not in new.log()


def test_a_peer_is_disconnected_once_its_password_is_removed(kv):
    cluster = kv.cluster(2)
    cluster[0].set_passwords(NEW_PASSWORD)
    cluster[0].read_files()
    eventually(lambda: [node.number("peers_linked") for node in cluster] == [0, 0], 5, "the links end")
    cluster[1].cmd("SET", "k", "v")
    always(lambda: cluster[0].cmd("EXISTS", "k") == "0", 0.3, "nothing is merged")


def test_a_handshake_with_a_password_that_is_removed_meanwhile_fails(kv):
    answered, released = threading.Event(), threading.Event()

    def hold(pieces):
        """What the dialling node says after the first answer has to wait."""
        if not pieces[0].startswith(b"\0KVS"):
            answered.set()
        elif answered.is_set():
            released.wait()
        return pieces[-1]

    victim, door = kv.node("victim"), free_ports(1)[0]
    kv.node("witness", peers=victim.address)
    with Meddler() as front:
        front.change = hold
        front.listen(door, victim.port)
        kv.prepare("thief", peers=f"127.0.0.1:{door}", join_timeout="100ms").start()
        assert answered.wait(20)
        victim.set_passwords(NEW_PASSWORD)
        victim.read_files()
        victim.wait_log("witness .* ended: the password has changed")
        released.set()
        victim.wait_log("refused a link from .*another password")
        assert [peer["name"] for peer in victim.peers()] == ["witness"]


@pytest.fixture(scope="module")
def front(shared):
    """A proxy through which the nodes of `pair` reach each other."""
    with Meddler() as meddler:
        yield meddler


@pytest.fixture(scope="module")
def pair(shared, front):
    ports, doors = free_ports(2), free_ports(2)
    for port, door in zip(ports, doors):
        front.listen(door, port)
    return Cluster([shared.prepare(name, port=port, advertise=f"127.0.0.1:{door}",
                                   peers=f"127.0.0.1:{doors[0]}").start()
                    for name, port, door in zip("ab", ports, doors)]).wait_linked()


# What is sent instead of the last piece. A piece can have several records of TLS, so the first one is harmed, after its
# header of 5 bytes. If only one byte were missing, the next piece could by chance begin with it.
MEDDLING = {
    "altered": lambda pieces: pieces[-1][:5] + bytes(byte ^ 1 for byte in pieces[-1][5:6]) + pieces[-1][6:],
    "shortened": lambda pieces: pieces[-1][:5] + pieces[-1][13:],
    "replayed": lambda pieces: pieces[-2:][0],
}


@pytest.mark.parametrize("change", MEDDLING)
def test_nothing_is_merged_from_traffic_that_was(pair, front, change):
    with front.changing(MEDDLING[change]):
        assert pair[0].cmd("SET", change, "v") == "OK"
        eventually(lambda: pair[1].number("peers_linked") == 0, 5, "the link ends")
        always(lambda: pair[1].cmd("EXISTS", change) == "0", 0.2, "nothing is merged")
    pair.wait_everywhere(change, "v")
    pair.wait_linked()


def test_what_nodes_send_is_encrypted_and_cannot_be_replayed_to_another_one(pair, front, kv):
    value = "visible-value" * 1000
    pair[0].cmd("SET", "visible-key", value)
    pair.wait_everywhere("visible-key", value)
    passed = [b"".join(pieces) for pieces in front.passed]
    assert max(map(len, passed)) > len(value)
    assert not [data for data in passed if b"visible" in data]
    victim = kv.node("victim")
    for data in passed:
        if data.startswith(b"\0KVS"):
            with Resp(victim.host, victim.port) as conn:
                conn.send(data)
                conn.sock.shutdown(socket.SHUT_WR)
                conn.rest()
    assert (victim.cmd("COUNT"), victim.peers()) == ("0", [])


def test_an_impostor_with_a_certificate_but_without_the_password_gets_nothing(kv, tmp_path):
    """The node trusts that certificate in every way it can be told to: for clients, and by the system."""
    authority = Authority(tmp_path, "authority")
    certificate = authority.sign("impostor")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*certificate)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        own = kv.prepare(peers="localhost:%d" % listener.getsockname()[1], tls_cert=certificate[0],
                         tls_key=certificate[1], tls_ca=authority.certificate, join_timeout="100ms",
                         env={"SSL_CERT_FILE": str(authority.certificate)}).start()
        conn, _ = listener.accept()
        with conn:
            assert conn.recv(4, socket.MSG_WAITALL) == b"\0KVS"
            with pytest.raises(ssl.SSLError):
                context.wrap_socket(conn, server_side=True).recv(1)
    own.wait_ready()
    with socket.create_connection((own.host, own.port)) as conn:
        conn.sendall(b"\0KVS")
        with pytest.raises((ssl.SSLError, ConnectionError)):
            authority.trust(certificate).wrap_socket(conn, server_hostname="localhost").recv(1)
    own.wait_log("refused a link .*password")


# --- replacing the password ------------------------------------------------------------------------


def test_a_node_that_gets_its_first_password_lets_peers_wait_until_it_has_the_keys(kv):
    node = kv.node(passwords=("none",))
    node.set_passwords("none", "a-password-whose-key-no-test-has-derived")
    node.read_files()
    with socket.create_connection((node.host, node.port)) as conn:
        conn.sendall(b"\0KVS")
        conn.settimeout(0.2)
        with pytest.raises(TimeoutError):
            raise AssertionError(conn.recv(100))
    assert "has none" not in node.log()


@pytest.mark.parametrize("old", ["none", "the-old-password-of-all"], ids=["none", "another"])
def test_a_password_is_replaced_under_load_without_a_failed_request(kv, old):
    """Only clients that still use the old one are disconnected, and only in the last step."""
    cluster = kv.cluster(3, passwords=(old,), min_acks=1)
    def seen_by(password):
        return [node.seen_by(None if password == "none" else password) for node in cluster]
    def change_to(*passwords):
        for node in cluster:
            node.set_passwords(*passwords)
            node.read_files()
            cluster.wait_linked()
    with Load(seen_by(old), rate=500, prefix="old", strict=True) as early:
        change_to(old, PASSWORD)
        with Load(seen_by(PASSWORD), rate=500, prefix="new", strict=True) as late:
            change_to(PASSWORD, old)
            eventually(lambda: min(early.confirmed + late.confirmed) > 100, 10, "all of them write")
            assert not early.failures
            change_to(PASSWORD)
            eventually(lambda: len(early.failures) == 3, 5, "the old password's clients are disconnected")
            written = late.writes
            eventually(lambda: late.writes > written, 5, "the others continue")
    assert not late.failures
    assert all("Closed" in failure or "Connection" in failure for failure in early.failures), early.failures
    cluster.wait_equal()
