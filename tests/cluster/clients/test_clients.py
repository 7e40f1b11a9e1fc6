"""Real Redis clients and tools, against a cluster of three: what they write on one node is read on another.

The node packages are those of tests/clients/package.json; conftest.py installs them.
"""

import json
import os
import pty
import re
import select
import socket
import subprocess
import time

import pytest
import redis

from clientprograms import CLIENTS, DEADLINE_S, HAPROXY_DEFAULTS, HAProxy, run
from gateway import start_gateway
from kvtest import REPOSITORY, SLOWNESS, eventually, free_ports
from leadertest import leader_port, start_cluster, wait_voters
from processes import accepted_socket
from resp import RedisServer, Resp, encode
from securitytest import PASSWORD, SafeLab

LATENCY_MS_MAX = 20 * SLOWNESS  # on average; it is well below 1 where nothing else runs


@pytest.fixture
def trio(kv):
    return kv.cluster(3)


def cli(node, *words, **options):
    return run("redis-cli", "-h", node.host, "-p", node.port, *words, **options)


# --- redis-cli -------------------------------------------------------------------------------------


def test_redis_cli_with_its_command_as_arguments(trio):
    one, other = trio[0], trio[1]
    for version in ("-2", "-3"):
        assert cli(one, version, "SET", "greeting", f"hello {version}") == "OK\n"
        trio.wait_everywhere("greeting", f"hello {version}")
        assert cli(other, version, "GET", "greeting") == f"hello {version}\n"
        assert cli(other, version, "GET", "nothing") == "\n"
        assert cli(other, version, "--no-raw", "MGET", "greeting", "nothing") == \
            f'1) "hello {version}"\n2) (nil)\n'
        assert cli(one, version, "-e", "FROB", status=1) == ""  # the error is on stderr
    assert cli(one, "-x", "SET", "binary", data=b"a\0b\r\n\xff") == "OK\n"
    assert cli(one, "STRLEN", "binary") == "6\n"
    assert cli(one, "-n", "0", "PING") == "PONG\n"
    assert cli(one, "-r", "3", "INCR", "count") == "1\n2\n3\n"
    assert cli(one, "--csv", "MGET", "count", "nothing") == '"3",NULL\n'
    assert "role:master" in cli(one, "INFO", "replication")


class Terminal:
    """A program at a terminal."""

    def __init__(self, *command):
        self.process_id, self.file = pty.fork()
        if self.process_id == 0:
            os.environ.update(TERM="dumb", REDISCLI_HISTFILE="/dev/null")
            os.execvp(command[0], list(map(str, command)))
        self.seen = ""

    def until(self, text):
        """What comes up to that text, and the text."""
        end = time.monotonic() + DEADLINE_S
        while text not in self.seen:
            assert time.monotonic() < end, (text, self.seen)
            if select.select([self.file], [], [], 0.1)[0]:
                self.seen += os.read(self.file, 65536).decode("utf-8", "replace")
        at = self.seen.index(text) + len(text)
        found, self.seen = self.seen[:at], self.seen[at:]
        return found

    def type(self, line):
        os.write(self.file, line.encode() + b"\r")

    def close(self):
        """Its exit status, once it has ended by itself."""
        try:
            while os.read(self.file, 65536):
                pass
        except OSError:  # how a terminal tells that nobody is there any more
            pass
        os.close(self.file)
        return os.waitstatus_to_exitcode(os.waitpid(self.process_id, 0)[1])


def test_redis_cli_at_a_terminal(trio):
    one = trio[0]
    terminal = Terminal("redis-cli", "-h", one.host, "-p", one.port)
    prompt = f"{one.host}:{one.port}> "
    talk = (('set fruit "a ripe apple"', "OK"), ("GET fruit", '"a ripe apple"'), ("get nothing", "(nil)"),
            ("incr count", "(integer) 1"), ("FROB", "(error) ERR unknown command"),
            ("hello 3", "1# \"server\" => \"redis\""), ("multi", "OK"), ("incr count", "QUEUED"),
            ("exec", "1) (integer) 2"), ("select 16", "(error) ERR DB index is out of range"), ("select 0", "OK"),
            ("command docs get", "summary"), ("help get", "summary:"))
    terminal.until(prompt)
    for typed, answer in talk:
        terminal.type(typed)
        terminal.until(answer)
        terminal.until("> ")
    terminal.type("quit")
    assert terminal.close() == 0
    trio.wait_everywhere("fruit", "a ripe apple")


def test_redis_cli_reads_commands_from_its_input(trio):
    out = cli(trio[0], data=b"SET a 1\nINCR a\nPING hello\nNOSUCH\n")
    assert out.splitlines()[:3] == ["OK", "2", "hello"]
    assert "ERR unknown command" in out


@pytest.mark.parametrize("end", (b"", b"\r\n"))
def test_redis_cli_pipe_loads_many_keys(trio, end):
    data = b"".join(encode(["SET", f"key:{i}", f"value {i}"]) for i in range(20000)) + end
    out = cli(trio[0], "--pipe", data=data)
    assert "errors: 0, replies: 20000" in out, out
    trio.wait_everywhere("key:19999", "value 19999", 30)
    assert trio.wait_equal() == 20000


def fill(trio, count):
    with Resp(trio[0].host, trio[0].port) as conn:
        conn.send(b"".join(encode(["SET", f"key:{i}", "v" * (i % 50)]) for i in range(count)))
        assert all(conn.reply().raw == b"+OK\r\n" for _ in range(count))
        conn.value("SET", "large", "v" * 30000)
    trio.wait_everywhere("large", "v" * 30000)
    assert trio.wait_equal() == count + 1


def test_redis_cli_scan_bigkeys_and_memkeys(trio):
    fill(trio, 3000)
    other = trio[1]
    keys = cli(other, "--scan").splitlines()
    assert set(keys) == {"large", *(f"key:{i}" for i in range(3000))}
    assert sorted(set(cli(other, "--scan", "--pattern", "key:29*9").splitlines())) == \
        sorted({f"key:{i}" for i in range(3000) if re.fullmatch("29.*9", str(i))})
    big = cli(other, "--bigkeys")
    assert "Sampled 3001 keys" in big and re.search(r'Biggest string found .*large.* has 30000 bytes', big)
    memory = cli(other, "--memkeys")
    assert "Sampled 3001 keys" in memory and re.search(r'Biggest string found .*large.* has 3\d{4} bytes',
                                                       memory)


def test_redis_cli_stat_shows_a_line_again_and_again(trio):
    fill(trio, 10)
    one = trio[0]
    watch = subprocess.Popen(["redis-cli", "-h", one.host, "-p", str(one.port), "--stat", "-i", "0.1"],
                             stdout=subprocess.PIPE, text=True)
    try:
        lines = [watch.stdout.readline() for _ in range(5)]
    finally:
        watch.terminate()
        watch.communicate(timeout=DEADLINE_S)
    assert lines[0].startswith("------- data") and lines[1].split()[:3] == ["keys", "mem", "clients"]
    for line in lines[2:]:
        assert re.match(r"11 +[0-9.]+[KMG]? +\d+ +\d+ +\d+ \(\+\d+\) +\d+", line), line


def test_redis_cli_latency_stays_within_a_bound(trio):
    # Not at a terminal it ends after the interval, with one line: least, most, average, samples.
    out = cli(trio[0], "--latency", "-i", "1", "--raw")
    least, _, average, samples = map(float, out.split())
    assert least <= average <= LATENCY_MS_MAX and samples >= 10, out


# --- redis-benchmark, and libraries of Debian's ------------------------------------------------------


@pytest.mark.parametrize("options", ((), ("-P", "16"), ("-3",)))
def test_redis_benchmark(trio, options):
    one = trio[0]
    out = run("redis-benchmark", "-h", one.host, "-p", one.port, "-t", "ping,set,get,incr,mset", "-n",
              "3000", "-c", "20", "-r", "1000", "-q", *options)
    tests = re.findall(r"^([A-Z_]+)(?: \(.*\))?: [0-9.]+ requests per second", out.replace("\r", "\n"), re.M)
    assert tests == ["PING_INLINE", "PING_MBULK", "SET", "GET", "INCR", "MSET"], out
    assert "rror" not in out
    count = trio.wait_equal()
    assert count > 900


def python_client(node, **options):
    return redis.Redis(node.host, node.port, **options)


def test_python3_redis(trio):
    one, other = python_client(trio[0]), python_client(trio[1], client_name="other", db=0)
    assert one.ping() and other.client_getname() == "other"
    assert one.set("greeting", "hello wide world") is True
    binary = bytes(range(256))
    assert one.set("binary", binary, px=100000)
    eventually(lambda: other.get("greeting") == b"hello wide world", 10, "the other node has it")
    eventually(lambda: other.get("binary") == binary, 10, "binary values")
    assert 0 < other.pttl("binary") <= 100000
    assert one.set("greeting", "x", nx=True) is None and one.get("nothing") is None
    assert one.incr("count", 42) == 42 and one.incrbyfloat("float", 0.5) == 0.5
    assert one.mset({"a": 1, "b": 2}) and one.mget("a", "nothing", "b") == [b"1", None, b"2"]
    assert one.pipeline().set("in", "multi").get("in").incr("count").execute() == [True, b"multi", 43]
    assert one.pipeline(transaction=False).get("in").strlen("in").execute() == [b"multi", 5]

    def double(pipe):
        value = int(pipe.get("count"))
        pipe.multi()
        pipe.set("count", value * 2)
    assert one.transaction(double, "count") == [True] and one.get("count") == b"86"
    with one.pipeline() as pipe:
        pipe.watch("count")
        one.set("count", "changed meanwhile")
        pipe.multi()
        pipe.get("count")
        with pytest.raises(redis.WatchError):
            pipe.execute()
    with pytest.raises(redis.ResponseError, match="not an integer"):
        one.incr("greeting")
    with pytest.raises(redis.ResponseError, match="unknown command"):
        one.execute_command("FROB")
    with one.pipeline(transaction=False) as pipe:
        for i in range(1000):
            pipe.set(f"many:{i}", i)
        assert all(pipe.execute())
    assert set(one.scan_iter("many:*", count=100)) == {b"many:%d" % i for i in range(1000)}
    assert one.type("in") == b"string" and one.expire("in", 100) and one.persist("in")
    assert one.info()["role"] == "master" and one.info("server")["redis_mode"] == "standalone"
    assert one.config_get("appendonly") and one.dbsize() > 1000 and one.time()[0] > 1600000000
    assert {client["name"] for client in other.client_list()} >= {"other"}
    assert other.client_info()["name"] == "other"
    assert one.delete("greeting", "nothing") == 1
    eventually(lambda: not other.exists("greeting"), 10, "the other node has deleted it")
    assert one.flushall()
    eventually(lambda: other.dbsize() == 0, 10, "FLUSHALL deletes everywhere")


def test_hiredis(trio, tmp_path):
    program = tmp_path / "hiredis"
    run("cc", "-Wall", "-Wextra", "-Werror", CLIENTS / "hiredis.c", "-o", program, "-lhiredis")
    assert run(program, trio[0].port, trio[1].port) == "all right\n"
    trio.wait_everywhere("count", "42")


# --- node ------------------------------------------------------------------------------------------


NODE_PROGRAMS = ["redis.js redis", "redis.js redis 2", "redis.js redis 3", "redis.js redis5 3",
                 "redis.js redis4", "ioredis.js ioredis", "ioredis.js ioredis6", "ioredis.js iovalkey",
                 "glide.js 2", "glide.js 3", "sessions.js", "cache.js"]


@pytest.mark.parametrize("program", NODE_PROGRAMS)
def test_node_packages(trio, node_packages, program):
    script, *words = program.split()
    out = run("node", CLIENTS / script, trio[0].port, trio[2].port, *words,
              env={"NODE_PATH": str(node_packages)})
    assert out.endswith("all right\n"), out
    trio.wait_equal()


def test_glide_outlives_the_leader_behind_a_gateway(kv, node_packages):
    cluster = start_cluster(kv, leader_timeout="20s")
    leader, gateway = wait_voters(cluster), start_gateway(kv, cluster)
    with subprocess.Popen(["node", CLIENTS / "gateway-glide.js", str(gateway.port)], text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, env={**os.environ, "NODE_PATH": str(node_packages)}) as glide:
        print("count", file=glide.stdin, flush=True)
        assert glide.stdout.readline() == "1\n"
        leader.kill()
        assert glide.communicate("count\n", DEADLINE_S)[0] == "2\nall right\n"


# The server closes the connection, as in a failover. Without a handler for 'error', this ends a Node.js program.
LOSE_THE_CONNECTION = """
const reconnected = new Promise(resolve => kv.once('ready', resolve));
await kv.sendCommand(['CLIENT', 'KILL', 'ID', String(await kv.clientId()), 'SKIPME', 'no']);
await reconnected;
"""

# For each library: its interpreter, code that adds a job, and the list that then holds the job.
QUEUES = {
    "Sidekiq": (["ruby", "-rsidekiq"], "Sidekiq::Client.push('class' => 'Job', 'args' => [])", "queue:default"),
    "Celery": (["/usr/bin/python3"], "assert app.send_task('job').state == 'PENDING'", "celery"),
    "BullMQ": (["node"], "await queue.add('job', {}); process.exit();", "bull:mail:wait"),
}
QUEUE_SECTION = rf"(?ms)^### ({'|'.join(QUEUES)})\n(.*?)(?=^##)"


def test_the_examples_of_the_document(kv, node_packages, tmp_path):
    """Those of docs/guide/clients.md run as they stand, in their order, but with other ports."""
    text = (REPOSITORY / "docs/guide/clients.md").read_text()
    text = re.sub(QUEUE_SECTION, "", text)
    trio = start_cluster(kv, leader_timeout="20s")
    ports = {"8081": trio[0].port, "8082": trio[1].port, "8079": start_gateway(kv, trio).port,
             **{f"807{i}": leader_port(node) for i, node in enumerate(trio, 1)}}
    text = re.sub("|".join(ports), lambda found: str(ports[found[0]]), text)
    python, script, lock, channel, cached, sentinel = re.findall(r"^```(?:bash|python|js)\n(.*?)^```", text,
                                                                 re.M | re.S)
    shell = "".join(re.findall(r"^\$ (redis-cli .*\n)", text, re.M))
    assert run("bash", "-e", "-c", shell) == "OK\na ripe apple\n"
    trio.wait_everywhere("fruit", "a ripe apple")
    run("/usr/bin/python3", "-c", python)
    trio.wait_everywhere("session", "token-1234")
    (tmp_path / "node_modules").symlink_to(node_packages)
    program = tmp_path / re.match(r"// (\S+\.mjs)\b", script).group(1)
    for source, output in (script, "token-1234\n"), (cached, "a ripe apple\n" * 2):
        for variant in source, source.replace("\nconsole.log(", LOSE_THE_CONNECTION + "console.log(", 1):
            program.write_text(variant)
            assert run("node", program) == output
    assert run("/usr/bin/python3", "-c", sentinel) == "1\n"
    subscribe, publish = channel.splitlines()
    with subprocess.Popen(["bash", "-c", f"exec {subscribe}"], stdout=subprocess.PIPE, text=True) as subscriber:
        eventually(lambda: run("bash", "-c", publish) == "1\n", 10, "the message has a subscriber")
        assert "hello\n" in (subscriber.stdout.readline() for _ in range(6))
        subscriber.terminate()
    for _ in range(2):  # the first time releases the lock
        assert run("/usr/bin/python3", "-c", lock) == "only this program does the job now\n"
    assert cli(trio[0], data=b'SET text "a b" EX 60\n') == "OK\n" and cli(trio[0], "GET", "text") == "a b\n"


def test_the_queue_settings_of_the_document(kv, node_packages, tmp_path):
    """Each library adds a job through a gateway, and one through Sentinel."""
    trio = start_cluster(kv, leader_timeout="20s")
    leader = wait_voters(trio)
    ports = {"6379": start_gateway(kv, trio).port, **{f"807{i}": leader_port(node) for i, node in enumerate(trio, 1)}}
    text = "".join((REPOSITORY / "docs" / page).read_text() for page in ("guide/clients.md", "reference/networks.md"))
    text = re.sub("|".join(ports), lambda found: str(ports[found[0]]), text)
    sections = dict(re.findall(QUEUE_SECTION, text))
    (tmp_path / "node_modules").symlink_to(node_packages)
    program = tmp_path / "example.mjs"  # only Node.js cares about the suffix
    for name, (interpreter, add_job, key) in QUEUES.items():
        [with_gateway] = re.findall(r"^```\w+\n(.*?)^```", sections[name], re.M | re.S)
        [cell] = re.findall(rf"^\| {name} \| (.*?) \|", text, re.M)
        lines = with_gateway.splitlines() + re.findall("`(.*?)`", cell)
        by_variable = {line.partition(" = ")[0]: line for line in lines}  # the table's lines replace the example's
        with_sentinel = "\n".join(by_variable.values()) + "\n"
        assert str(ports["6379"]) not in with_sentinel
        for settings in with_gateway, with_sentinel:
            program.write_text(settings + add_job)
            run(*interpreter, program)
            assert run("redis-cli", "-h", leader.host, "-p", leader_port(leader), "DEL", key) == "1\n", settings


HELPING_PACKAGES = {"axe-core", "express-session", "playwright-core", "socket.io", "socket.io-client"}
DEBIAN_LIBRARIES = {"redis-py": "python3-redis", "rq": "python3-rq", "redis-rb": "ruby-redis",
                    "sidekiq": "ruby-sidekiq", "phpredis": "php-redis", "laravel": "php-laravel-framework",
                    "hiredis": "libhiredis-dev", "rails": "ruby-railties"}


def test_the_document_lists_the_versions_of_the_tested_libraries():
    text = (REPOSITORY / "docs/reference/versions.md").read_text().split("### Tested libraries")[1].split("\n#")[0]
    listed = {(name.lower(), version) for name, versions in re.findall(r"([\w-]+) ((?:\d+\.\d+(?:, | and )?)+)", text)
              for version in re.findall(r"\d+\.\d+", versions)}
    packages = json.loads((CLIENTS / "package.json").read_text())["dependencies"]
    tested = {(re.sub(r"^redis$", "node-redis", re.sub(r"^.*/|\d$", "", name)), version)
              for name, version in packages.items() if name not in HELPING_PACKAGES}
    tested |= {(name, run("dpkg-query", "-W", "-f", "${Version}", package)) for name, package in DEBIAN_LIBRARIES.items()}
    tested |= set(re.findall(r" (celery|django|redis-py)=(\S+)", (REPOSITORY / "tests/run.sh").read_text()))
    assert listed == {(name, re.search(r"\d+\.\d+", version)[0]) for name, version in tested}


def test_every_node_package_is_used():
    named = set(re.findall(r'^ +"([^"]+)": "(?:npm:\S+@)?\d+\.\d+\.\d+"',
                           (CLIENTS / "package.json").read_text(), re.M))
    programs = "\n".join(path.read_text() for path in CLIENTS.glob("*.js"))
    used = set(re.findall(r"require\('([^.'][^']*)'\)", programs) + re.findall(r"NODE_PATH}/([^/]+)/", programs)) | \
        {word for program in NODE_PROGRAMS for word in program.split()[1:]}
    assert named and named <= used, named - used


# --- HAProxy ---------------------------------------------------------------------------------------


HAPROXY_TALK = """
    tcp-check send PING\\r\\n
    tcp-check expect string +PONG
    tcp-check send info\\ replication\\r\\n
    tcp-check expect string role:master
    tcp-check send QUIT\\r\\n
    tcp-check expect string +OK
"""
HAPROXY = HAPROXY_DEFAULTS + """
listen by_option
    bind 127.0.0.1:{option_port}
    option redis-check
    server one 127.0.0.1:{one}
    server other 127.0.0.1:{other} backup
listen by_talk
    bind 127.0.0.1:{talk_port}
    server one 127.0.0.1:{one}
    server other 127.0.0.1:{other} backup
    option tcp-check
    tcp-check connect
""" + HAPROXY_TALK


def test_haproxy_checks_nodes_both_ways(trio, tmp_path):
    one, other = trio[0], trio[1]
    option_port, talk_port = free_ports(2)
    text = HAPROXY.format(one=one.port, other=other.port, option_port=option_port, talk_port=talk_port)
    checks = {("by_option", "one"): "L7OK", ("by_talk", "one"): "L7OK",
              ("by_option", "other"): "L7OK", ("by_talk", "other"): "L7OK"}
    with HAProxy(tmp_path, text) as proxy:
        proxy.wait(option_port)
        eventually(lambda: {key: state for key, state in proxy.states().items() if key in checks} ==
                   {key: ("UP", check) for key, check in checks.items()}, 30, "all checks pass")
        for port in option_port, talk_port:
            assert redis.Redis("127.0.0.1", port).set(f"through {port}", "x")
        one.stop()
        eventually(lambda: all(proxy.states()[name, "one"][0] == "DOWN"
                               for name in ("by_option", "by_talk")), 30, "it is down")
        for port in option_port, talk_port:
            eventually(lambda port=port: redis.Redis("127.0.0.1", port).get(f"through {port}") == b"x", 30,
                       "the other node answers")


HAPROXY_WITH_LOGIN = HAPROXY_DEFAULTS + """
backend by_http
    option httpchk /readyz
    server one 127.0.0.1:{port} port {http_port}
backend by_talk
    server one 127.0.0.1:{port}
    option tcp-check
    tcp-check connect
    tcp-check send AUTH\\ {password}\\r\\n
    tcp-check expect string +OK
""" + HAPROXY_TALK


def test_haproxy_checks_a_node_with_a_password(tmp_path):
    with SafeLab(tmp_path) as lab:
        node = lab.node(http_port=free_ports(1)[0])
        text = HAPROXY_WITH_LOGIN.format(port=node.port, password=PASSWORD,
                                         http_port=node.options["http_port"])
        with HAProxy(tmp_path, text) as proxy:
            eventually(proxy.socket_path.exists, 30, "HAProxy runs")
            for name, passed in ("by_talk", "L7OK"), ("by_http", "L7OK"):
                eventually(lambda name=name, passed=passed: proxy.states()[name, "one"] == ("UP", passed), 30,
                           f"{name} passes; {proxy.log_path.read_text()}")
            node.stop()
            eventually(lambda: {proxy.states()[name, "one"][0] for name in ("by_talk", "by_http")} == {"DOWN"},
                       30, "it is down")


# --- idle connections ------------------------------------------------------------------------------


@pytest.mark.parametrize("io_threads", (0, 2))
def test_an_idle_connection_outlives_a_short_loss_of_the_network_as_with_redis(kv, tmp_path, io_threads):
    """The kernel drops an idle client only after 300 s and 3 unanswered probes, 100 s apart."""
    options = (socket.SO_KEEPALIVE, socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT,
               socket.TCP_USER_TIMEOUT)
    found = []
    server = RedisServer(tmp_path)
    for one in server, kv.node(io_threads=io_threads):
        with Resp(one.host, one.port) as conn:
            assert conn.ask("PING").raw == b"+PONG\r\n"
            with accepted_socket(one, conn) as end:
                found.append([end.getsockopt(socket.SOL_SOCKET if option == socket.SO_KEEPALIVE else
                                             socket.IPPROTO_TCP, option) for option in options])
    server.close()
    assert found[0] == found[1] == [1, 300, 100, 3, 0]
