"""The two logins of a gateway token: what they may do, and that they do not keep saved users from returning."""

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path

import pytest

import olddata
from clitest import Cli
from gateway import start_gateway
from kvtest import BINARY, REPOSITORY, Lab, Node, free_ports
from leadertest import ask, connect, followers, start_cluster, wait_leader, wait_voters
from resp import Resp, encode
from rewindcli import Rewinder
from securitytest import PASSWORD, SafeLab

HEADER = (REPOSITORY / "include/kv/client/token_logins.h").read_text()
RULES = {role.lower(): re.findall(r'[^\s\\"]+', rules)
         for role, rules in re.findall(r'#define TOKEN_(\w+)_RULES((?:[\s\\]+".*")+)', HEADER)}
SECRET = "the-password-of-the-token"
LOGIN = ("on", "#" + sha256(SECRET.encode()).hexdigest())


def logins(*tokens: int) -> set[str]:
    return {f"token-{token:08x}-{role}" for token in tokens for role in RULES}


def add_tokens(node: Node, *tokens: int, password: str = "") -> None:
    with connect(node) as conn:
        if password:
            conn.value("AUTH", password)
        for name in logins(*tokens):
            conn.value("ACL", "SETUSER", name, *LOGIN, *RULES[name.split("-")[2]])


def users(node: Node) -> set[str]:
    return {name.decode() for name in ask(node, "ACL", "USERS")} - {"default"}


def single(kv: Lab, name: str, **options: object) -> Node:
    node = kv.node(name, data_dir=kv.directory / name, leader_port=free_ports(1)[0], **options)
    wait_leader([node])
    return node


@pytest.fixture
def safe(tmp_path: Path) -> Iterator[Lab]:
    with SafeLab(tmp_path) as lab:
        yield lab


def test_the_logins_serve_an_application_and_change_no_users(safe: Lab, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(SECRET)
    (tmp_path / "usual").write_text(usual := "the-usual-password")
    node = single(safe, "node", client_password_file=tmp_path / "usual")
    add_tokens(node, 1, password=PASSWORD)
    app, of_gateway = sorted(logins(1))
    gateway = start_gateway(safe, [node], gateway_user=of_gateway, gateway_password_file=tmp_path / "secret")
    with gateway.client() as conn:
        conn.value("AUTH", app, SECRET)
        for command in "SET a b", "CLIENT LIST", "FLUSHDB", "FLUSHALL", "EVAL return(1) 0", "PUBLISH a b", "ROLE":
            conn.value(*command.split())
        assert not {usual.encode(), PASSWORD.encode()} & set(conn.value("CONFIG", "GET", "*"))
        for password in usual, PASSWORD:
            assert conn.value("AUTH", password) == conn.value("SET", "a", "b") == b"OK"
    for name in app, of_gateway:
        with connect(node) as conn:
            conn.value("AUTH", name, SECRET)
            for command in ("ACL SETUSER x on", f"ACL DELUSER {app}", "ACL LOAD", "ACL LIST", "ACL STORED", "SYNC",
                            "CONFIG SET requirepass x", "CONFIG REWRITE", "TRANSFER USERS 0 x", "RESHARD", "MONITOR",
                            "REPLICAOF NO ONE", "FORGET x", "SHUTDOWN", "SLOWLOG RESET", "LATENCY RESET"):
                assert conn.ask(*command.split()).raw.startswith(b"-NOPERM"), command
                assert conn.ask("EVAL", "return redis.call(unpack(ARGV))", 0, *command.split()).is_error, command
        for command in "BACKUP", "RESTORE":
            with node.connect() as line:
                assert line.cmd("AUTH", name, SECRET) == "OK" and "no permissions" in line.cmd(command)


def test_only_the_password_of_an_application_logs_in_alone(safe: Lab) -> None:
    node, (app, of_gateway), (off, _) = single(safe, "node"), sorted(logins(1)), sorted(logins(2))
    others = [of_gateway, off, "bob", "token-0000000G-app", "token-00000001-apps"]
    with ExitStack() as stack:
        admin, conn = stack.enter_context(connect(node)), stack.enter_context(connect(node))
        admin.value("AUTH", PASSWORD)
        for name in app, *others, *logins(3), *(f"user{i}" for i in range(40)):  # the table grows meanwhile
            admin.value("ACL", "SETUSER", name, "off" if name == off else "on", f">of-{name}", *RULES["app"])
        admin.value("ACL", "SETUSER", min(logins(4)), "on", "nopass")
        for name in app, min(logins(3)):
            for form in "AUTH", "AUTH default", "HELLO 2 AUTH default":
                conn.value("RESET")
                conn.value(*form.split(), f"of-{name}")
                assert conn.value("ACL", "WHOAMI") == name.encode()
        attempts = [*([f"of-{name}"] for name in others), ["wrong"], ["bob", f"of-{app}"], [of_gateway, f"of-{app}"]]
        strangers = [stack.enter_context(connect(node)) for _ in attempts]
        for stranger, words in zip(strangers, attempts):  # all at once, because each refusal takes a second
            stranger.send(encode(["AUTH", *words]))
        for stranger, words in zip(strangers, attempts):
            assert stranger.reply().raw.startswith(b"-WRONGPASS"), words


def test_a_password_alone_outlives_the_leader_but_not_its_token(safe: Lab, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(SECRET)
    nodes, (app, of_gateway) = start_cluster(safe), sorted(logins(1))
    leader = wait_voters(nodes)
    add_tokens(leader, 1, password=PASSWORD)
    gateway = start_gateway(safe, nodes, gateway_user=of_gateway, gateway_password_file=tmp_path / "secret")
    with gateway.client(timeout_s=60) as conn, gateway.client(timeout_s=60) as admin:
        conn.value("AUTH", SECRET)
        admin.value("AUTH", PASSWORD)
        wait_leader(nodes).kill()
        assert conn.value("INCR", "n") == 1 and conn.value("ACL", "WHOAMI") == app.encode()
        assert conn.ask("ACL", "USERS").raw.startswith(b"-NOPERM")
        admin.value("ACL", "DELUSER", app)
        with pytest.raises(ConnectionError):
            conn.ask("INCR", "n")
        assert admin.ask("AUTH", SECRET).raw.startswith(b"-WRONGPASS")


def test_the_slow_log_shows_an_application_no_secret(safe: Lab) -> None:
    node = single(safe, "node")
    add_tokens(node, 1, password=PASSWORD)
    table = (REPOSITORY / "src/options/redis_table.c").read_text()
    settings = " ".join(re.findall(r'{"([^"]+)"[^{}]*is_secret = true', table)).split()
    assert "masterauth" in settings
    with connect(node) as conn:
        conn.value("AUTH", PASSWORD)
        conn.value("CONFIG", "SET", "slowlog-log-slower-than", 0, "latency-monitor-threshold", 1)
        for command in ("ACL SETUSER bob on >hush ~* +@all", "ACL SETUSER >hush", "ACL SETUSR bob >hush",
                        "AUTH bob hush", "HELLO 2 AUTH bob hush", "ACL DRYRUN bob AUTH hush", "AUTHH hush",
                        *(f"CONFIG SET {name} hush" for name in (*settings, "requirepass", "requirepas")),
                        "CONFIG SET timeout 0 requirepass hush", "CONFIG SET requirepass=hush",
                        f"MIGRATE {node.host} {node.port} key 0 1 AUTH hush", "SENTINEL SET simple-kv auth-pass hush",
                        "TRANSFER USERS 0 hush", "RESHARD PLAN hush", "MULTI", "CONFIG SET masterauth hush", "EXEC"):
            conn.ask(*command.split())
        conn.value("AUTH", SECRET)
        entries = [b" ".join(entry[3]).decode() for entry in conn.value("SLOWLOG", "GET", -1)]
        assert "CONFIG SET requirepass (redacted)" in entries
        assert [entry for entry in entries if re.search(f"hush|{SECRET}", entry)] == []
        for command in "SLOWLOG LEN", "LATENCY LATEST", "LATENCY HISTORY command", "LATENCY DOCTOR", "MODULE LIST":
            assert "hush" not in str(conn.value(*command.split()))


class Saved:
    """The keys and users of a node, as a backup or as a copy of its data directory."""

    def __init__(self, node: Node, way: str, directory: Path) -> None:
        self.way, self.directory, self.path = way, directory, directory / "saved"
        assert ask(node, "SET", "key", "value") == b"OK"
        if way == "restore":
            self.path.write_bytes(Cli([node], script=BINARY).out("backup", "--with-users", "-"))
        else:
            shutil.copytree(node.stop().options["data_dir"], self.path)
            wait_leader([node.start().wait_ready()])

    def bring_to(self, *nodes: Node, option: str = "--yes") -> str:
        if self.way == "rewind":
            return str(Rewinder(nodes, self.directory).rewind("latest", "--from", self.path, "--with-users", option))
        done = Cli(nodes, script=BINARY)("restore", "--with-users", option, self.path)
        assert done.returncode == 0, done
        return str(done.stderr.decode())


both_ways = pytest.mark.parametrize("way", ["restore", "rewind"])


def lose_a_node(kv: Lab, way: str) -> Saved:
    """It had the users shop and web, and token 2."""
    lost = single(kv, "lost")
    add_tokens(lost, 2)
    for name in "shop", "web":
        assert ask(lost, "ACL", "SETUSER", name, *LOGIN, "~*", "+get") == b"OK"
    return Saved(lost, way, kv.directory)


@both_ways
def test_saved_users_join_the_tokens_of_a_new_cluster(kv: Lab, way: str) -> None:
    saved, cluster = lose_a_node(kv, way), start_cluster(kv)
    add_tokens(cluster[0], 1, 3)
    wait_voters(cluster)
    Cli(cluster, script=BINARY).out("failover")
    node = followers(cluster)[0]
    nodes = sorted(cluster, key=lambda one: one is not node)
    add_tokens(node, 4)
    assert ask(node, "ACL", "DELUSER", *logins(4)) == 2
    with connect(node) as conn:
        conn.value("AUTH", min(logins(1)), SECRET)
        assert f"undo: shop {' '.join(sorted(logins(2)))} web\n" in saved.bring_to(*nodes, option="--try")
        assert users(node) == logins(1, 3)
        assert "not come back" not in saved.bring_to(*nodes)
        assert users(node) == logins(1, 2, 3) | {"shop", "web"}
        assert conn.value("GET", "key") == b"value", "the connection of the new token stays logged in"
        for name in users(node):
            conn.value("AUTH", name, SECRET)


@both_ways
def test_a_saved_login_replaces_that_of_the_token_but_no_changed_one(kv: Lab, way: str) -> None:
    lost, app = single(kv, "lost"), min(logins(1))
    add_tokens(lost, 1)
    assert ask(lost, "ACL", "SETUSER", app, "resetpass", ">second") == b"OK"
    saved = Saved(lost, way, kv.directory)
    untouched, changed = single(kv, "untouched"), single(kv, "changed")
    for node in untouched, changed:
        add_tokens(node, 1)
    assert ask(changed, "ACL", "SETUSER", app, "resetpass", ">third") == b"OK"
    before = ask(changed, "ACL", "LIST")
    assert f"after an undo: {app}\n" in saved.bring_to(untouched)
    assert ask(untouched, "ACL", "STORED") == ask(lost, "ACL", "STORED")
    assert "stay as they are" in saved.bring_to(changed) and ask(changed, "ACL", "LIST") == before


@both_ways
def test_a_revoked_token_does_not_return(kv: Lab, way: str) -> None:
    node = single(kv, "node")
    add_tokens(node, 1, 2)
    saved = Saved(node, way, kv.directory)
    assert ask(node, "ACL", "DELUSER", *logins(1)) == 2 and ask(node, "ACL", "SETUSER", min(logins(2)), "off") == b"OK"
    before = ask(node, "ACL", "LIST")
    wait_leader([node.kill().start().wait_ready()])
    assert "it has revoked these logins" in saved.bring_to(node)
    assert ask(node, "ACL", "LIST") == before


@pytest.mark.parametrize("way", ["restore", "rewind"])
def test_a_deleted_user_does_not_return_beside_tokens(kv: Lab, way: str) -> None:
    saved, node = lose_a_node(kv, way), single(kv, "node")
    add_tokens(node, 1)
    wait_leader([node.stop().start().wait_ready()])
    assert ask(node, "ACL", "SETUSER", "shop") == b"OK" and ask(node, "ACL", "DELUSER", "shop") == 1
    assert "may have deleted these" in saved.bring_to(node, option="--try")
    wait_leader([node.stop().start().wait_ready()])
    add_tokens(node, 3)
    assert "may have deleted these" in saved.bring_to(node)
    assert users(node) == logins(1, 3)


def test_a_backup_without_users_says_so_only_to_another_cluster(kv: Lab, tmp_path: Path) -> None:
    old, new = single(kv, "old"), single(kv, "new")
    add_tokens(old, 1, 2)
    add_tokens(new, 3)
    assert ask(old, "SET", "key", "value") == b"OK"
    (tmp_path / "plain").write_bytes(olddata.backup_of(old))
    for node in old, new:
        done = Cli([node], script=BINARY)("restore", "--yes", tmp_path / "plain")
        assert done.returncode == 0 and (b"users may be missing" in done.stderr) == (node is new), done


@pytest.mark.parametrize("source", ["directory", "backup"])
@pytest.mark.parametrize("old", ["0.9.0", "0.10.0", "0.11.0", "0.12.0"])
def test_the_logins_in_the_files_of_a_release_work(kv: Lab, source: str, old: str) -> None:
    files, data = olddata.DATA / f"format7-{old}", kv.directory / "data"
    if source == "directory":
        shutil.copytree(files, data, ignore=shutil.ignore_patterns("backup", "*.json*", "members"))
    else:
        data.mkdir()
        shutil.copy(files / "backup", data / "all.backup")
    node = kv.node(data_dir=data)
    for name in logins(1, 2):
        assert node.cmd("AUTH", name, "cherries" if name.endswith("app") else "plums") == "OK"
    with Resp(node.host, node.port) as conn:
        conn.value("CONFIG", "SET", "requirepass", "another")
        conn.value("AUTH", "cherries")
        assert conn.value("ACL", "WHOAMI").endswith(b"-app")


@pytest.mark.parametrize("old", ["0.9.0", "0.10.0", "0.11.0", "0.12.0"])
def test_a_token_that_a_release_has_revoked_stays_revoked(kv: Lab, old: str) -> None:
    files = olddata.DATA / f"tokens-{old}"
    shutil.copytree(files, kv.directory / "node1", ignore=shutil.ignore_patterns("backup"))
    node = single(kv, "node1")
    assert users(node) == logins(3) and ask(node, "DEL", "lone") == 1
    for backup in files / "backup", olddata.DATA / f"format7-{old}/backup":
        done = Cli([node], KV_BINARY=BINARY)("restore", "--yes", "--with-users", backup)
        assert done.returncode == 0, done
    assert users(node) == {"shop", *logins(1, 3)} and ask(node, "EXISTS", "lone") == 1
