"""Nodes that are started like a Redis, and applications that keep their password."""

import subprocess

import pytest

from kvtest import eventually, free_ports
from likeredis import like_redis
from resp import Resp
from securitytest import PASSWORD, Authority, Client, replace_text


def logged_in(port, password):
    return Client("127.0.0.1", port, login=[password])


def secret(path, *lines):
    replace_text(path, "".join(f"{line}\n" for line in lines))
    path.chmod(0o600)
    return path


def test_the_command_line_of_the_image_of_redis(kv, tmp_path):
    words = "redis-server --requirepass x --maxmemory 256mb --save 60 1 --appendonly yes --hz 20".split()
    node = like_redis(kv, *words, "--dir", tmp_path / "data")
    with Resp(node.host, node.port) as stranger:
        assert stranger.ask("GET", "k").raw.startswith(b"-NOAUTH")
    with logged_in(node.port, "x") as client:
        client.value("SET", "k", "v")
        assert b"268435456" in client.ask("CONFIG", "GET", "maxmemory").raw
        assert client.ask("CONFIG", "SET", "requirepass", "").is_error
    assert node.log().count("Redis setting hz has no effect") == 1
    node.stop().start().wait_ready()
    with logged_in(node.port, "x") as client:
        assert client.ask("GET", "k").raw == b"$1\r\nv\r\n"


def test_newer_settings_stop_the_start_only_if_they_matter(kv, tmp_path):
    tuning = {"search-workers": 4, "search.reader-threads": 2, "ts-num-threads": 3, "hash-min-template-entries": 8,
              "repl-compression": "yes", "repl-rdb-channel": "no", "backupdirname": "backupdir"}
    conf = tmp_path / "redis.conf"
    conf.write_text(f'dir {tmp_path}\npreload-file ""\n' + "".join(f"{name} {tuning[name]}\n" for name in tuning))
    node = like_redis(kv, conf, "--bf-error-rate", "0.1")
    for name in *tuning, "bf-error-rate":
        assert f"Redis setting {name} has no effect" in node.log()
    with Resp(node.host, node.port) as client:
        assert client.value("CONFIG", "SET", "search-workers", 2) == b"OK"
        for name in "search-", "search-a\nb", "searchworkers":
            assert client.ask("CONFIG", "SET", name, 2).is_error
    done = kv.run("redis-server", conf, "--preload-file", "rdb:other.rdb")
    assert done.returncode == 2 and "put the dump" in done.stderr


def test_a_file_that_redis_has_rewritten(kv, tmp_path):
    conf, socket = tmp_path / "redis.conf", tmp_path / "s"
    conf.write_text(f"port 0\nunixsocket s\ndir {tmp_path}\nrequirepass 'a b'\nsave ''\n")
    with subprocess.Popen(["redis-server", conf], stdout=subprocess.DEVNULL) as redis:
        try:
            eventually(socket.exists, 10, "Redis listens")
            subprocess.run(["redis-cli", "-s", "s", "-a", "a b", "CONFIG", "REWRITE"], cwd=tmp_path, check=True,
                           capture_output=True, timeout=30)
        finally:
            redis.terminate()
    assert "user default" in conf.read_text()
    conf.write_text(conf.read_text().replace("unixsocket", "# unixsocket"))
    logged_in(like_redis(kv, conf).port, "a b").close()


def test_a_node_without_a_password_names_the_settings_of_redis(kv):
    done = kv.run("redis-server", "--bind", "0.0.0.0", "--save", "", deadline_s=60)
    assert done.returncode == 1 and "--requirepass PASSWORD" in done.stderr and "--protected-mode no" in done.stderr
    assert "KV_" not in done.stderr


def test_rename_command_turns_commands_off(kv):
    node = like_redis(kv, "--rename-command", "flushall", "", "--rename-command", "KEYS", '""',
                      '--rename-command FLUSHBD ""')
    with Resp(node.host, node.port) as client:
        client.value("SET", "k", "v")
        for words in ["FLUSHALL"], ["KEYS", "*"], ["EVAL", "return redis.call('FLUSHALL')", "0"]:
            assert b"unknown" in client.ask(*words).raw.lower()
        assert b"flushall" not in client.ask("COMMAND", "LIST").raw
        assert client.value("DBSIZE") == 1
    assert "there is no command FLUSHBD" in node.log()


def test_the_tls_settings_of_redis(kv, tmp_path):
    authority, port = Authority(tmp_path, "ca"), free_ports(1)[0]
    pair = authority.sign("node")
    like_redis(kv, "--port", 0, "--tls-port", port, "--tls-cert-file", pair[0], "--tls-key-file", pair[1],
               "--tls-ca-cert-file", authority.certificate, "--requirepass", "x")
    Client("127.0.0.1", port, tls=authority.trust(pair), login=["x"]).close()
    with pytest.raises((OSError, EOFError)):
        Client("127.0.0.1", port, tls=authority.trust(), login=["x"])


def test_applications_keep_a_short_password_in_a_cluster(kv, tmp_path):
    short, long = secret(tmp_path / "app.secret", "x"), secret(tmp_path / "kv.secret", PASSWORD)
    ports = free_ports(4)
    peers = f"127.0.0.1:{ports[0]},127.0.0.1:{ports[1]}"
    nodes = [kv.prepare(port=ports[i], leader_port=ports[2 + i], peers=peers, password_file=long,
                        env={"KV_CLIENT_FILE" if i else "KV_CLIENT_PASSWORD_FILE": str(short)}).start() for i in (0, 1)]
    for node in nodes:
        node.wait_ready()
    for port in ports:
        with logged_in(port, "x") as client:
            client.value("SET", f"k{port}", "v")
    with logged_in(ports[1], PASSWORD) as admin, logged_in(ports[1], "x") as application:
        eventually(lambda: admin.value("DBSIZE") == 4, 10, "the nodes replicate")
        for lines, logged in ((), "it is empty"), (("x", "y"), "using the new content of --client-password-file"):
            secret(short, *lines)
            nodes[1].send_signal(1)
            nodes[1].wait_log(logged)
            application.value("DBSIZE")
        secret(short, "y")
        nodes[1].send_signal(1)
        assert application.rest() == b""
        admin.value("DBSIZE")
    logged_in(ports[1], "y").close()


def test_no_node_joins_one_that_has_only_a_password_of_clients(kv, tmp_path):
    alone = kv.prepare(requirepass=PASSWORD).start().wait_ready()
    for options in {}, {"password_file": secret(tmp_path / "kv.secret", PASSWORD)}:
        kv.prepare(peers=alone.address, **options).start().wait_log("password")
    with logged_in(alone.port, PASSWORD) as client:
        assert b"peers_linked:0" in client.ask("INFO", "everything").raw


@pytest.mark.parametrize("words, said", [(["--peers", "127.0.0.1:{port}"], "need a long one"),
                                         (["--password-file", "none"], "lets anybody connect"),
                                         (["--client-password-file", "{file}"], "one of them")])
def test_a_password_of_clients_that_would_protect_nothing_stops_the_start(kv, tmp_path, words, said):
    values = {"port": free_ports(1)[0], "file": secret(tmp_path / "app.secret", "y")}
    done = kv.run("--port", 0, "--requirepass", "tiger", *(word.format(**values) for word in words))
    assert done.returncode == 1 and said in done.stderr and "tiger" not in done.stderr
