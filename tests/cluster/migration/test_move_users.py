"""`kv-cli.sh move` brings the users of Redis along, and lets no deleted user return."""

import re
from contextlib import ExitStack

import pytest

from clitest import SERVER, USAGE, Cli
from kvtest import BINARY, Cluster, Node, eventually
from leadertest import ask, followers, prepare_nodes, start_cluster
from movetest import AT_ONCE, World, tell, url
from resp import Resp, conda_server, encode
from securitytest import PASSWORD, SafeLab

APP = "on >hush ~app:* &app:* +@all -@dangerous"


@pytest.fixture
def world(tmp_path):
    with ExitStack() as stack:
        made = World(tmp_path, stack)
        yield made
    for log in filter(lambda path: path.is_file() and path.name.isdigit(), tmp_path.iterdir()):
        assert not re.search("hush|[0-9a-f]{40}", log.read_text()), "a move prints no password or hash"


@pytest.fixture
def node(kv):
    return kv.node("node1")


def with_users(server, **users):
    for name, rules in users.items():
        assert tell(server, f"ACL SETUSER {name} {rules}") == "+OK"
    return server


def names(server):
    with Resp("127.0.0.1", server.port) as conn:
        return {name.decode() for name in conn.value("ACL", "USERS")} - {"default"}


def with_acl_file(kv, text, name="node1"):
    (path := kv.directory / f"{name}.acl").write_text(text)
    return kv.node(name, acl_file=path)


def test_users_reach_all_nodes_as_they_are_at_the_switch(kv, world):
    cluster = start_cluster(kv)
    redis = with_users(world.redis(), app=APP, gone=APP, reader="on >hush (%R~a +get) (~b +set)", idle="off")
    tell(redis, "SET app:1 one")
    move = world.move(redis, followers(cluster)[0], "--watch", "0").follows()
    assert names(cluster[0]) == set()
    tell(with_users(redis, late=APP, app="<hush >hush2"), "ACL DELUSER gone")
    move.switch().ends().says("Users copied")
    for one in cluster:
        eventually(lambda: names(one) == {"app", "idle", "late", "reader"}, 15, f"{one.name} has the users")
        eventually(lambda: tell(one, "AUTH app hush2", "GET app:1").endswith("one"), 15, "the node is open")
        assert tell(one, "AUTH app hush2", "GET other").startswith("-NOPERM")
        assert tell(one, "AUTH reader hush", "GET a") == "$-1"


@pytest.mark.parametrize("program", [("redis-7.4",), ("redis",), ("valkey", "valkey")], ids=lambda words: words[0])
def test_users_of_other_servers_move_in_and_back(world, node, program):
    redis = with_users(world.redis(program=conda_server(*program)), app=APP, replica="on >hush +psync +replconf +ping")
    world.move(redis, node, *AT_ONCE).ends()
    assert tell(node, "AUTH app hush", "SET app:1 1") == "+OK" and names(node) == {"app", "replica"}
    world.move(node, redis, *AT_ONCE).ends()


def test_a_rule_that_simple_kv_refuses_stops_the_move_or_delays_the_switch(world, node):
    valkey = with_users(world.redis(program=conda_server("valkey", "valkey")), app=APP, one=f"{APP} db=1")
    world.move(valkey, node, *AT_ONCE).ends(1).says('user "one" has the rule db=1')
    assert "state:open" in tell(node, "TRANSFER STATUS")
    move = world.move(valkey, node, "--skip-user", "on?", "--watch", "0").follows()
    with_users(valkey, two=f"{APP} db=2")
    move.switch().says('(?s)user "two" has the rule.*Not switched')
    tell(valkey, "ACL DELUSER two")
    move.switch().ends()
    assert names(node) == {"app"}


def test_a_user_that_is_deleted_while_the_writes_wait_does_not_stay(world, node):
    redis = with_users(world.redis(), app=APP, gone=APP)
    wire = world.tripwire(redis, "CLIENT PAUSE")
    move = world.move(wire, node, *AT_ONCE)
    wire.wait()
    assert names(node) == {"app", "gone"}
    tell(redis, "ACL DELUSER gone")
    wire.release()
    move.ends()
    assert names(node) == {"app"}


@pytest.mark.parametrize("options", [[], ["--flush"]])
def test_the_logins_of_a_gateway_token_stay(world: World, node: Node, options: list[str]) -> None:
    logins = {"token-0123abcd-app": APP, "token-0123abcd-gateway": "on >hush +gateway"}
    world.move(with_users(world.redis(), app=APP), with_users(node, **logins), *options, *AT_ONCE).ends()
    assert names(node) == {"app", *logins}


def test_a_second_run_replaces_stored_users_only_with_flush(world, node):
    redis = with_users(world.redis(), same=APP, changed=APP, gone=APP)
    wire = world.tripwire(redis, "CLIENT PAUSE")
    with_users(node, ours=APP)
    move = world.move(wire, node, "--skip-user", "ours", *AT_ONCE)
    wire.wait()
    move.kill()
    world.move(wire, node, "--cancel").ends().says(r"keeps its stored users \(4\)")
    tell(with_users(redis, changed="-get"), "ACL DELUSER gone")
    move = world.move(redis, node, *AT_ONCE).ends(1)
    assert set(re.findall(r'its user "(\w+)"', move.path.read_text())) == {"changed", "gone", "ours"}
    world.move(redis, node, "--flush", "--skip-user=ours", *AT_ONCE).ends().says("changes stored users: 2")
    assert names(node) == {"same", "changed", "ours"}
    assert tell(node, "AUTH changed hush", "GET app:1").startswith("-NOPERM")


def test_a_user_of_a_file_that_differs_gets_a_warning(kv, world):
    rules = dict.fromkeys(("same", "wider", "narrow", "other"), APP)
    rules["mixed"] = "on >hush ~a ~b +@read +@write -@dangerous"  # Redis 7.0 lists other rules
    redis = with_users(world.redis(), **rules)
    rules.update(wider="on >hush ~* &* +@all", narrow=f"{APP} -set", other=f"{APP} resetpass >hush2")
    node = with_acl_file(kv, "".join(f"user {name} {text}\n" for name, text in rules.items()))
    move = world.move(redis, node, *AT_ONCE).ends().says('"narrow" of .* lacks rights')
    move.says('"other" of .* lacks a password').says('Warning: the user "wider"')
    assert not re.search('"same"|"mixed"', move.path.read_text())
    assert tell(node, "ACL STORED") == "*0"
    world.move(node, redis, *AT_ONCE).ends().says('Warning: the user "wider" of .* lacks rights')


@pytest.mark.parametrize("theirs, ours, warning", [
    ("hush", None, "answers AUTH with an error"), (None, PASSWORD, "needs a password"),
    ("hush", PASSWORD, "lacks a password")])
def test_another_password_gets_a_warning(tmp_path, world, kv, theirs, ours, warning):
    redis = world.redis()
    if theirs:
        tell(redis, f"CONFIG SET requirepass {theirs}")
    address = url(redis).replace("//", f"//:{theirs}@" if theirs else "//")
    with SafeLab(tmp_path) as lab:
        node = lab.node("strict") if ours else kv.node("node1")
        login = {"KV_PASSWORD_FILE": node.password_path} if ours else {}
        world.move(address, node, *AT_ONCE, **login).ends().says(f'Warning: the user "default" of .* {warning}')


def test_the_same_password_gets_no_warning(tmp_path, world, node):
    redis, protected = world.redis(), world.redis()
    tell(protected, "CONFIG SET requirepass hush")
    address = url(protected).replace("//", "//:hush@")
    world.move(with_users(world.redis(), default="-keys"), node, *AT_ONCE).ends().says('Warning: the user "default"')
    (clients := tmp_path / "clients").write_text("hush\n")
    with SafeLab(tmp_path) as lab:
        strict, kind = lab.node("strict"), lab.node("kind", client_password_file=clients)
        login = {"KV_PASSWORD_FILE": strict.password_path}
        assert "Warning" not in world.move(address, kind, *AT_ONCE, **login).ends().path.read_text()
        world.move(kind, address, *AT_ONCE, **login).ends()
        tell(with_users(redis, app=APP), f"CONFIG SET requirepass {PASSWORD}")
        address = url(redis).replace("//", f"//:{PASSWORD}@")
        assert "Warning" not in world.move(address, strict, *AT_ONCE, **login).ends().path.read_text()
        world.move(strict, address, *AT_ONCE, **login).ends()


@pytest.mark.parametrize("how", ["forbidden", "renamed"])
def test_a_redis_that_hides_its_users_moves_without_them(world, node, how):
    redis = world.redis(*(["--rename-command", "ACL", ""] if how == "renamed" else []))
    tell(redis, "ACL SETUSER default -acl")
    world.move(redis, node, "--skip-user").ends(USAGE)
    world.move(redis, node, *AT_ONCE).ends().says("Warning: .* forbids ACL LIST")
    with_users(node, app=APP)
    world.move(node, redis, *AT_ONCE).ends(SERVER).says("ACL LIST")


def test_a_cluster_that_cannot_store_users_is_refused_before_it_changes(kv, world):
    nodes = prepare_nodes(kv, 2, leader_port=None)
    Cluster([one.start() for one in nodes]).wait_linked()
    redis = with_users(world.redis(), app=APP)
    move = world.move(redis, nodes[0], *AT_ONCE)
    assert move.process.wait(120) in (1, SERVER)
    move.says("--leader-port")
    assert "state:open" in tell(nodes[0], "TRANSFER STATUS")
    world.move(redis, nodes[0], "--skip-user", "app", *AT_ONCE).ends()


def test_the_way_back_names_the_users_that_would_return_or_be_missing(world, node):
    redis = with_users(world.redis(), same=APP, gone=APP, rotated=APP, limited=APP, late=APP)
    world.move(redis, node, *AT_ONCE).ends()
    tell(with_users(node, rotated=">hush2 <hush", limited="-set", new=APP), "ACL DELUSER gone")
    move = world.move(node, redis, *AT_ONCE).ends(1).says('"gone" can log in').says('"new" is missing')
    assert set(re.findall(r'its user "(\w+)"', move.path.read_text())) == {"gone", "rotated", "limited", "new"}
    tell(with_users(redis, rotated=">hush2 <hush", limited="-set", new=APP), "ACL DELUSER gone")
    wire = world.tripwire(node, "TRANSFER FENCE")
    move = world.move(wire, redis, *AT_ONCE)
    wire.wait()
    tell(node, "ACL DELUSER late")
    wire.release()
    move.ends(1).says('"late" can log in')
    assert tell(node, "SET open 1") == "+OK"
    world.move(node, redis, "--skip-user", "late", *AT_ONCE).ends()


def test_import_says_that_it_leaves_the_users(world, node):
    redis, cli = world.redis(), Cli([node], KV_BINARY=BINARY)
    tell(redis, "SET key 1")
    assert b"users" not in cli("import", url(redis)).stderr
    with_users(redis, reader="on >hush +@read +info +select +function|dump ~*")
    for address in url(redis), url(redis).replace("//", "//reader:hush@"):
        done = cli("import", address)
        assert done.returncode == 0 and b"an import copies none" in done.stderr, done


def test_a_connection_to_the_local_port_can_continue_at_the_leader(kv):
    for node in start_cluster(kv, 2):
        with Resp("127.0.0.1", node.port) as conn:
            conn.send(encode(["TRANSFER", "LEADER"]) + encode(["ACL", "SETUSER", node.name]))
            assert [conn.reply().raw, conn.reply().raw] == [b"+OK\r\n"] * 2
            assert conn.value("ACL", "DELUSER", node.name) == 1


def test_the_table_is_replaced_only_whole_in_time_and_by_a_user_that_may(kv):
    cluster = start_cluster(kv, 1)
    node, = cluster

    def replace(version, lines):
        return ask(node, "TRANSFER", "USERS", str(version), lines)
    for lines in "b on\na on\n", "a on\na on\n", "a on", "a on\nb +nothing\n", " on\n":
        assert replace(0, lines).startswith(b"ERR")
    version = replace(0, "a on >hush ~* &* +@all -acl\nb off\n")
    assert b"meanwhile" in replace(0, "") and names(node) == {"a", "b"}
    assert tell(node, "AUTH a hush", "TRANSFER USERS").startswith("-NOPERM")
    assert tell(node, "AUTH a hush", f"TRANSFER USERS {version} x").startswith("-NOPERM")
    assert tell(node, "TRANSFER LEADER", "TRANSFER LEADER").startswith("-ERR")
    assert replace(version, "") > version and names(node) == set()
