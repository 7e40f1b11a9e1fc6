"""kv-cli.sh moves data from Redis and back; docs/guide/from-redis.md works as it stands."""

import gzip
import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

import pytest

from clitest import CLI, CONNECT, SERVER, USAGE, Cli, fails
from kvtest import BINARY, REPOSITORY, SLOWNESS, eventually, free_ports
from movedkeys import LATER_MS, connect, contents, fill, pipeline, run
from resp import RedisServer

CELERY = """
import os, celery
{app}
app.conf.worker_enable_remote_control = False
@app.task(name="job")
def job(number):
    os.write(1, b"ran %d\\n" % number)
    if number == 2:
        os._exit(0)
"""
PRODUCER = "for number in range(3): job.delay(number)"
WORKER = "app.Worker(pool_cls='solo', quiet=True, without_gossip=True, without_mingle=True).start()"
START_NODES = """./kv-cli.sh secret kv.secret
(umask 027; echo swordfish >app.secret)
export KV_PASSWORD_FILE=$PWD/kv.secret KV_CLIENT_PASSWORD_FILE=$PWD/app.secret REDISCLI_AUTH=swordfish
./kv-cli.sh restart
"""


@pytest.fixture
def start_redis(tmp_path):
    with ExitStack() as stack:
        def start(*options):
            (tmp_path / "redis").mkdir(exist_ok=True)
            server = RedisServer(tmp_path / "redis", *options)
            stack.callback(server.close)
            return server
        yield start


@pytest.fixture
def node(kv):
    return kv.node("a")


@pytest.fixture
def cli(node):
    return Cli([node], KV_BINARY=BINARY)


def tell(server, *words):
    with server.connect() as conn:
        return run(conn, *words)


class Guide:
    """Types a page of the guide into one shell, with other ports. test_round_trip.py runs the containers."""

    def __init__(self, tree, ports, name="from-redis.md", exports=""):
        self.tree, self.exports = tree, exports
        text = re.sub(r"^## Change the image\n.*?(?=^## )", "", (REPOSITORY / "docs/guide" / name).read_text(),
                      flags=re.M | re.S)
        self.page = re.sub(r"\b(6379|8071)\b", lambda port: str(ports[int(port[0])]), text)
        self.blocks = re.findall(r"^```(\w+)\n(.*?)^```", self.page, re.M | re.S)

    def next(self, kind):
        assert self.blocks[0][0] == kind
        return self.blocks.pop(0)[1]

    def run(self, commands):
        shown = self.tree.run(f"export FAKETTY=1 PATH=$PWD/build:$PATH\n{self.exports}{commands}")
        self.exports += "".join(re.findall(r"^export .*\n", commands + "\n", re.M))
        return shown

    def type(self):
        for step in re.split(r"^\$ ", self.next("console"), flags=re.M)[1:]:
            command, shown = step.split("\n", 1)
            assert self.run(command) == shown


def celery(app, action):
    return subprocess.run([sys.executable, "-c", CELERY.format(app=app) + action], check=True, stdout=subprocess.PIPE,
                          text=True, timeout=60 * SLOWNESS).stdout


def test_the_guide_moves_all_data_and_a_queue_to_three_nodes_and_back(tree, start_redis):
    source, [back], leader = start_redis(), free_ports(1), tree.ports["node1"] - 10
    guide = Guide(tree, {6379: source.port, 8071: leader})
    app = f"app = celery.Celery(broker='redis://:swordfish@localhost:{leader}/0')"
    fill(source.port, 2000)
    tell(source, "CONFIG", "SET", "requirepass", "swordfish")
    celery(app.replace(f":{leader}/", f":{source.port}/"), PRODUCER)
    expected = contents(source.port, "swordfish")

    tree.run("./kv-cli.sh up")  # the quick start
    assert "3 of 3 up" in guide.run(START_NODES)
    assert all(tree.ask(name, "COUNT").startswith("ERROR log in first") for name in tree.ports)
    typed, *shown = guide.next("text").splitlines()
    guide.next("sh")  # test_token_url.py moves through a gateway
    moved = guide.run(f"echo switch | {typed[2:]} --watch 0.01").replace(f":{tree.ports['node1']}.", ":8081.")
    assert all(re.sub(r".* ms", "", line) in moved for line in shown if not line.startswith("To switch")), moved
    assert guide.run(f"redis-cli -p {leader} LLEN celery") == "(integer) 3\n"
    guide.run(f"{typed[2:]} --cancel; ./kv-cli.sh call FLUSHALL")
    guide.type()
    for port in tree.ports.values():
        eventually(lambda port=port: contents(port, "swordfish") == expected, 30, "the node has all data")
    cache = Guide(tree, {8071: leader}, "cache.md", guide.exports)
    assert "3 of 3 up" in cache.run("KV_MAX_MEMORY=1GiB KV_MAX_MEMORY_POLICY=allkeys-lfu ./kv-cli.sh restart")
    policy = f"redis-cli -p {tree.ports['node1']} CONFIG GET maxmemory-policy"
    assert "allkeys-lfu" in cache.run(policy)
    cache.blocks = [block for block in cache.blocks if "allkeys-lru" in block[1]]  # test_cache_recipes.py has the rest
    cache.type()
    eventually(lambda: "allkeys-lru" in cache.run(policy), 30, "the node has the page's policy")
    move_back = guide.next("sh").strip()
    try:
        guide.run(guide.next("sh"))
        guide.run(f"redis-server --bind 127.0.0.1 --port {back} --requirepass swordfish "
                  "--daemonize yes --pidfile redis.pid")
        eventually(lambda: contents(back, "swordfish") == expected, 30, "the new Redis has all data")
    finally:
        with suppress(FileNotFoundError):
            os.kill(int((tree.root / "redis.pid").read_text()), signal.SIGKILL)
    assert not guide.blocks
    assert celery(app, WORKER) == "ran 0\nran 1\nran 2\n"
    guide.run(f"redis-cli -p {leader} SET latest write")
    moved = guide.run(f"echo switch | {move_back}")
    assert f"The target is redis://localhost:{source.port}." in moved and "Switched in" in moved
    assert contents(source.port, "swordfish")[0, b"latest"][0] == b"write"


def test_restart_also_starts_nodes_that_have_never_run(tree):
    guide = Guide(tree, {6379: 0, 8071: 0})
    assert "3 of 3 up" in guide.run(START_NODES)


def test_a_file_is_restored_and_imported_unless_it_is_damaged(cli, node, start_redis, tmp_path):
    source, path = start_redis(), tmp_path / "redis" / "dump.rdb"
    fill(source.port)
    tell(source, "SAVE")
    whole = path.read_bytes()
    for damaged in whole[:-20], whole.replace(b"visitors", b"visitorz"):
        fails(cli("import", stdin=damaged), 1, "nothing was written")
        fails(cli("restore", "--yes", "-", stdin=damaged), 1, "nothing was written")
    fails(cli("restore", path), USAGE, "restore writes 32 keys over")
    assert contents(node.port) == {}
    for command in ["restore", "--yes"], ["import"]:
        cli.out("call", "FLUSHALL")
        assert cli.out(*command, path) == b"OK 32 keys\n"
        assert contents(node.port) == contents(source.port)


def test_restore_counts_a_long_stream_as_one_key(cli, node, tmp_path):
    with connect(node.port) as conn:
        pipeline(conn, [("XADD", "stream", "*", "field", i) for i in range(1500)])
    assert cli("backup", tmp_path / "backup").returncode == 0
    fails(cli("restore", tmp_path / "backup"), USAGE, "restore writes 1 keys over")


def test_what_is_not_supported_is_named_and_can_be_skipped(cli, node, start_redis, tmp_path):
    source = start_redis()
    tell(source, "SET", "key", "value")
    tell(source, "SET", "k" * 65536, "value")
    tell(source, "SAVE")
    for command in ["restore", "--yes", tmp_path / "redis/dump.rdb"], ["import", f"redis://127.0.0.1:{source.port}"]:
        fails(cli(*command), 1, "65535 bytes", "--skip-unsupported", "nothing was written")
        assert contents(node.port) == {}
        done = cli(*command, "--skip-unsupported")
        assert done.returncode == 0 and b"65535 bytes" in done.stderr, done
        assert cli.out("del", "key") == b"1\n"


def test_a_user_with_few_rights_copies_from_a_service_without_sync(cli, node, start_redis):
    """Without PEXPIRETIME, too, like Redis 6.2."""
    source, password = start_redis("--rename-command", "PEXPIRETIME", ""), "p@ss:/ '\"\\%41$x"
    tell(source, "SET", "key", "value", "PXAT", LATER_MS)
    page = (REPOSITORY / "docs/guide/from-redis.md").read_text()
    rights = re.search(r"the Redis user needs `(.*?)`", page)[1].replace("\\", "")
    tell(source, "ACL", "SETUSER", "a@b", "on", f">{password}", *rights.split())
    address = f"127.0.0.1:{source.port}"
    told = f"1 key came; redis://{address} has 1\n".encode()
    assert cli("import", f"redis://a%40b:{quote(password, safe='@:/')}@{address}").stdout == told
    assert cli("import", f"redis://a%40b:@{address}/", env={"REDIS_PASSWORD": password}).stdout == told
    value, expiry = contents(node.port)[0, b"key"]
    assert value == b"value" and abs(expiry - LATER_MS) < 60000
    tell(source, "ACL", "SETUSER", "a@b", "-dump")
    fails(cli("import", f"redis://a%40b:@{address}", env={"REDIS_PASSWORD": password}), SERVER, "NOPERM", rights)


def info_number(server, field):
    return int(re.search(rb"^%s:(\d+)" % field.encode(), tell(server, "INFO"), re.M)[1])


@pytest.mark.parametrize("options", [(), ("--rename-command", "MEMORY", "")], ids=["sizes", "no sizes"])
def test_a_cache_that_is_almost_full_keeps_its_keys(cli, node, start_redis, options):
    source = start_redis("--maxmemory-policy", "allkeys-lru", *options)
    with source.connect() as conn:
        pipeline(conn, [("SET", f"small:{i}", i) for i in range(200)])
        for i in range(60):
            run(conn, "SET", f"page:{i}", os.urandom(80000))
    tell(source, "CONFIG", "SET", "maxmemory", info_number(source, "used_memory") + (1 << 20))
    done = cli("import", f"redis://127.0.0.1:{source.port}")
    assert done.stdout.startswith(b"260 keys came") and b"evicted" not in done.stderr, done
    assert tell(source, "DBSIZE") == 260


def test_keys_that_the_source_evicts_during_the_copy_are_counted(cli, start_redis):
    source = start_redis("--maxmemory-policy", "volatile-lru")

    def evict(*keys):
        for key in keys:
            tell(source, "SET", key, "value", "EX", 3600)
        tell(source, "CONFIG", "SET", "maxmemory", 1)
        eventually(lambda: tell(source, "DBSIZE") == 1, 20, "Redis has evicted the keys")
        tell(source, "CONFIG", "SET", "maxmemory", 0)

    def interfere(data):
        if b"precious" in data:
            evict("b", "c")
        return data

    tell(source, "SET", "key", "precious")
    evict("a")
    with relay(source.port, interfere) as port:
        done = cli("import", f"redis://127.0.0.1:{port}")
    assert done.returncode == 0 and b"has evicted 2 keys during the copy" in done.stderr, done


def test_writes_to_the_source_during_the_copy_get_a_warning(cli, start_redis):
    source = start_redis("--save", "")

    def interfere(data):
        if b"precious" in data:
            tell(source, "SET", "late", "value")
        return data

    tell(source, "SET", "key", "precious")
    quiet = cli("import", f"redis://127.0.0.1:{source.port}")
    with relay(source.port, interfere) as port:
        busy = cli("import", f"redis://127.0.0.1:{port}")
    assert [(done.returncode, b"may lack writes" in done.stderr) for done in (quiet, busy)] == [(0, False), (0, True)]


def test_an_export_for_redis_says_when_redis_ignores_the_file(cli, tmp_path):
    for name, is_for_redis in ("dump.rdb", True), ("all.jsonl", False):
        done = cli("export", tmp_path / name)
        assert (done.returncode, b'"appendonly yes", Redis ignores' in done.stderr) == (0, is_for_redis), done


def test_a_replica_without_its_link_is_refused_until_it_is_promoted(cli, node, start_redis):
    source = start_redis()
    tell(source, "SET", "key", "old")
    tell(source, "REPLICAOF", "127.0.0.1", free_ports(1)[0])
    address = f"redis://127.0.0.1:{source.port}"
    fails(cli("import", address), SERVER, "link to its primary is down", "REPLICAOF NO ONE", "nothing was written")
    assert contents(node.port) == {}
    tell(source, "REPLICAOF", "NO", "ONE")
    assert cli.out("import", address).startswith(b"1 key came")


def test_protected_data_does_not_get_into_an_open_node_unnoticed(cli, node, start_redis, tmp_path):
    source, secret = start_redis(), tmp_path / "kv.secret"
    tell(source, "SET", "key", "value")
    tell(source, "CONFIG", "SET", "requirepass", "hush")
    secret.write_text("a password that the node lacks\n")
    address = f"redis://:hush@127.0.0.1:{source.port}"
    fails(cli("import", address, env={"KV_PASSWORD_FILE": secret}), 1, "restart the nodes", "nothing was written")
    assert contents(node.port) == {}
    done = cli("import", address)
    assert done.returncode == 0 and b"has none" in done.stderr, done


def test_an_address_can_name_one_database(cli, node, start_redis):
    source = start_redis()
    fill(source.port)
    expected = {}
    for database, keys, others in (1, 5, 27), (0, 22, 10):
        done = cli("import", f"redis://127.0.0.1:{source.port}/{database}")
        assert done.stdout.decode() == f"{keys} keys came; redis://127.0.0.1:{source.port} has {keys}\n", done.stderr
        assert f"The other databases have {others} keys" in done.stderr.decode()
        expected.update({key: value for key, value in contents(source.port).items() if key[0] == database})
        assert contents(node.port) == expected


def test_import_takes_a_gzipped_dump_and_names_the_key_at_which_it_stops(kv, start_redis, tmp_path):
    source, node = start_redis(), kv.node("a", max_value="1KiB")
    cli, packed = Cli([node], KV_BINARY=BINARY), tmp_path / "dump.rdb.gz"
    for size in 2000, 9 << 20, 1000:  # a node does not wait for all of the second value
        tell(source, "SET", b"long\033", b"x" * size)
        tell(source, "SAVE")
        packed.write_bytes(gzip.compress((tmp_path / "redis/dump.rdb").read_bytes()))
        if size > 1024:
            fails(cli("import", str(packed)), SERVER, 'stopped at the key "long\\x1b" in database 0')
    assert cli("import", str(packed)).stdout == b"OK 1 keys\n"
    tell(source, "ACL", "SETUSER", "default", "-dump")
    fails(cli("import", f"redis://127.0.0.1:{source.port}"), SERVER, 'stopped at the key "long\\x1b" in database 0')


def test_errors_say_what_is_wrong_and_show_no_password(cli, start_redis):
    source, cluster = start_redis(), start_redis("--cluster-enabled", "yes", "--cluster-port", str(free_ports(1)[0]))
    without_auth = start_redis("--rename-command", "AUTH", "")
    tell(source, "CONFIG", "SET", "requirepass", "right")
    for address, status, told in (
            (f"redis://:hush@127.0.0.1:{source.port}", SERVER, "wrong user name or password"),
            (f"redis://hush@127.0.0.1:{source.port}", SERVER, "wrong user name or password"),
            (f"redis://127.0.0.1:{source.port}", SERVER, "it needs a password"),
            (f"redis://127.0.0.1:{cluster.port}", SERVER, f"{cluster.port} is a node of a Redis Cluster"),
            (f"redis://:hush@127.0.0.1:{without_auth.port}", SERVER, "unknown command"),
            (f"redis://:hush@127.0.0.1:{free_ports(1)[0]}", CONNECT, "no server listens"),
            (f"redis://:hush@127.0.0.1:{source.port + 65536}", USAGE, "the port should be from 1 to 65535"),
            (f"redis://:hush@127.0.0.1:{source.port}/x", USAGE, "[/DATABASE]"),
            (f"redis://127.0.0.1:{source.port}?password=hush", USAGE, "the address should be"),
            (f"--from=redis://:hush@127.0.0.1:{source.port}", USAGE, "does not know")):
        assert b"hush" not in fails(cli("import", address), status, told).stderr
    assert b"hush" not in fails(cli("export", f"redis://:hush@127.0.0.1:{source.port}"), USAGE, "only import").stderr


@pytest.fixture
def tls_redis(start_redis, tmp_path):
    """The TLS port of a filled Redis. Its certificate is redis.crt; it wants the same one from clients: client.pem."""
    certificate, key, [port] = tmp_path / "redis.crt", tmp_path / "redis.key", free_ports(1)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=redis", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key,
                    "-out", certificate], check=True, capture_output=True)
    (tmp_path / "client.pem").write_bytes(certificate.read_bytes() + key.read_bytes())
    source = start_redis("--tls-port", str(port), "--tls-cert-file", certificate, "--tls-key-file", key,
                         "--tls-ca-cert-file", certificate)
    fill(source.port)
    tell(source, "CONFIG", "SET", "requirepass", "hush")
    return port


def test_tls_verifies_the_server(cli, tls_redis, tmp_path):
    address = f"rediss://:hush@127.0.0.1:{tls_redis}"
    files = {"REDIS_CA": tmp_path / "redis.crt", "REDIS_CERT": tmp_path / "client.pem"}
    fails(cli("import", address), CONNECT, "REDIS_CA")
    fails(cli("import", address.replace("rediss", "redis")), CONNECT, "rediss://")
    fails(cli("import", address.replace("127.0.0.1", "localhost"), env=files), CONNECT, "hostname mismatch")
    fails(cli("import", address, env={**files, "REDIS_CERT": ""}), CONNECT, "REDIS_CERT")
    fails(cli("import", address, env={**files, "REDIS_CERT": tmp_path / "redis.crt"}), CONNECT, "with its key")
    fails(cli("import", address, env={"REDIS_CA": tmp_path / "missing"}), USAGE, "REDIS_CA: cannot read")
    assert cli("import", address, env=files).stdout.startswith(b"32 keys came")


DOCKER = """#!/bin/bash
# Gives the program only the variables that the options name, and fails unless their files are mounted.
case $1 in
    inspect) echo image ;;
    info) echo "${{SYSTEM-Debian}}" ;;
    exec) while [[ $1 != simple-kv && $1 != true ]]; do shift; done; [[ $1 == true ]] || exec {program} "${{@:2}}" ;;
    run)
        all=" $* " variables=()
        [[ $all == *' --network host '* && $all != *hush* ]] || exit 125
        while (($# > 0)); do
            case $1:$2 in
                image:*) echo "$3" >address && cd / && exec env -i "${{variables[@]}}" {program} "${{@:2}}" ;;
                -e:*=*) variables+=("$2") && [[ $all == *" -v ${{2#*=}}:${{2#*=}}:ro "* ]] || exit 125 ;;
                -e:*) variables+=("$2=${{!2}}") ;;
            esac
            shift
        done ;;
esac
"""


def test_without_the_program_a_new_container_copies(node, tls_redis, tmp_path, monkeypatch):
    shutil.copy(CLI, tmp_path)
    shutil.copytree(REPOSITORY / "src/cli", tmp_path / "src/cli")
    (tmp_path / "docker").write_text(DOCKER.format(program=BINARY))
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    cli = Cli([node], script=tmp_path / "kv-cli.sh", PATH=f"{tmp_path}:{os.environ['PATH']}",
              REDIS_CA="redis.crt", REDIS_CERT="client.pem")
    done = cli("import", f"rediss://:hush@127.0.0.1:{tls_redis}")
    assert done.stdout.startswith(b"32 keys came"), done
    (tmp_path / "docker").write_text(DOCKER.format(program="true"))
    cli("import", f"rediss://:hush@localhost:{tls_redis}", env={"SYSTEM": "Docker Desktop"})
    assert (tmp_path / "address").read_text().endswith(f"host.docker.internal:{tls_redis}\n")


def test_a_silent_server_is_given_up(cli):
    with socket.create_server(("127.0.0.1", 0)) as server:
        for scheme, told in ("redis", "no answer within 2 s; KV_TIMEOUT"), ("rediss", "no connection within 2 s"):
            address = f"{scheme}://127.0.0.1:{server.getsockname()[1]}"
            fails(cli("import", address, env={"KV_TIMEOUT": "2"}), CONNECT, told)


@contextmanager
def relay(target, change):
    """Passes connections on to the port `target`, and replies through `change`; None ends the connection."""
    def pump(source, sink, change):
        with suppress(OSError):
            while (data := source.recv(1 << 16)) and (data := change(data)):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def serve():
        with suppress(OSError):
            while True:
                with server.accept()[0] as client, socket.create_connection(("127.0.0.1", target)) as redis:
                    requests = threading.Thread(target=pump, args=(client, redis, bytes))
                    requests.start()
                    pump(redis, client, change)
                    requests.join()

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        yield server.getsockname()[1]
        server.shutdown(socket.SHUT_RDWR)


def test_a_copy_that_is_cut_off_or_damaged_writes_nothing(cli, node, start_redis):
    source = start_redis()
    tell(source, "MSET", "a", "1", "key", "precious")
    for change, told in ((lambda data: None if b"precious" in data else data, "ended early"),
                         (lambda data: data.replace(b"precious", b"previous"), "damaged")):
        with relay(source.port, change) as port:
            fails(cli("import", f"redis://127.0.0.1:{port}"), CONNECT, told, "nothing was written")
    assert contents(node.port) == {}


def test_a_key_that_scan_repeats_comes_once_and_a_deleted_one_not_at_all(cli, node, start_redis):
    source, name = start_redis(), b"$4\r\nlist\r\n"
    tell(source, "RPUSH", "list", "a", "b")
    with relay(source.port, lambda data: data.replace(b"*1\r\n" + name, b"*3\r\n$4\r\ngone\r\n" + name * 2)) as port:
        assert cli.out("import", f"redis://127.0.0.1:{port}").startswith(b"1 key came")
    assert contents(node.port) == contents(source.port)


def test_a_terminal_shows_the_progress_and_the_process_list_no_password(cli, start_redis):
    source, password, command_lines = start_redis(), f"hush{os.getpid()}x", []
    fill(source.port)
    tell(source, "CONFIG", "SET", "requirepass", password)

    def look(data):
        if b"key:1" in data or b"redis_version" in data:
            for path in Path("/proc").glob("[0-9]*/cmdline"):
                with suppress(OSError):
                    command_lines.append(path.read_bytes())
        return data

    screen, terminal = pty.openpty()
    with relay(source.port, look) as port:
        subprocess.run([cli.script, "import", f"redis://:{password}@127.0.0.1:{port}"], env=cli.environment(),
                       stdout=terminal, stderr=terminal, check=True, timeout=60 * SLOWNESS)
    os.close(terminal)
    shown = b""
    with suppress(OSError), open(screen, "rb", buffering=0) as file:
        while data := file.read(4096):
            shown += data
    assert b": 32 of 32 keys" in shown and shown.endswith(b"has 32\r\n")
    assert any(b"@127.0.0.1:%d" % port in line for line in command_lines)
    assert not any(password.encode() in line for line in command_lines)
