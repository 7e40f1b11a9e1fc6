"""Compose services that were written for Redis get simple-kv:redis, or the default image and at most one line.

All services are one project, so that they start together. The last test makes three nodes of one, and upgrades
them. The compose files and commands are those of from-redis.md, cache.md and upgrading.md.
"""

import json
import re
import shlex

import pytest

import compose_cluster as kv
from compose_cluster import REDIS_IMAGE
from resp import RedisServer

PROJECT = "simple-kv-instead"
SUBNET = "10.213.44.0/24"  # Docker could choose the addresses that another test needs
TIMEOUT_S = 180
DNS_OF_DOCKER = "0B00007F"  # 127.0.0.11 in /proc/net/tcp
NEXT_IMAGE = f"{REDIS_IMAGE}-next"
NODES = ("redis", "redis2", "redis3")
PATIENCE = {"timeout": "60s", "retries": 90}  # of a health check on a busy machine


def blocks(page, kind):
    return re.findall(rf"^```{kind}\n(.*?)^```", (kv.REPOSITORY / page).read_text(), re.M | re.S)


ONE_NODE, THREE_NODES = blocks("docs/guide/from-redis.md", "yaml")
CLEAN_UP, CREATE_SECRET = blocks("docs/guide/from-redis.md", "sh")
STATUS_OF_ONE, STATUS_OF_THREE = blocks("docs/guide/from-redis.md", "console")[:2]
[CACHE] = blocks("docs/guide/cache.md", "yaml")
[UPGRADE] = [block for block in blocks("docs/guide/upgrading.md", "sh") if "redis2" in block]


def checked(*test):
    return {"test": list(test), "interval": "2s", **PATIENCE}


# name: (the service as it was written for Redis, the one line)
SERVICES = {
    "plain": ({"healthcheck": checked("CMD", "redis-cli", "ping")}, {"command": "redis-server --protected-mode no"}),
    "shell": ({"command": 'sh -c "redis-server --requirepass $$PASSWORD --io-threads 32 --rename-command KEYS \'\'"',
               "environment": {"PASSWORD": "secret"},
               "healthcheck": checked("CMD-SHELL", "redis-cli -a $$PASSWORD --raw incr ping | grep '^[0-9]'")}, {}),
    "valkey": ({"environment": {"VALKEY_EXTRA_FLAGS": "--requirepass secret --maxmemory 64mb"},
                "healthcheck": checked("CMD-SHELL", "valkey-cli ping | grep PONG")}, {"user": "999:999"}),
    "snapshot": ({"command": ["--save", "60", "1", "--requirepass", "secret", "--unixsocket", "/tmp/redis.sock"],
                  "volumes": ["snapshot:/data"],
                  "healthcheck": checked("CMD", "redis-cli", "-s", "/tmp/redis.sock", "ping")}, {"user": "999"}),
}

PING = checked("CMD-SHELL", "redis-cli ping | grep PONG")

# name: (a service for simple-kv:redis, the user that must run its server)
UNCHANGED = {
    "bare": ({"volumes": ["bare:/data"], "read_only": True,
              "cap_drop": ["ALL"], "cap_add": ["SETGID", "SETUID"]}, 1001),
    "any-user": ({"user": "1000:1000", "command": "--loglevel warning", "cap_drop": ["ALL"]}, 1000),
    "new-directory": ({"command": ["sh", "-euc", "docker-entrypoint.sh --save 60 1"], "tmpfs": "/data:mode=755"}, 999),
    # The image of Redis runs this one as root.
    "script": ({"entrypoint": ["sh", "-c",
                               "umask 077; echo dir /old >/a.conf; exec redis-server /a.conf --appendonly yes"],
                "volumes": ["script:/old"]}, 999),
}
VOLUMES = ("data", "snapshot", "bare", "script")

# As with Redis, the health check `redis-cli ping` also succeeds while the server answers LOADING.
APPLICATION = {
    "command": ["sh", "-ec", f"for host in {' '.join(UNCHANGED)}; do redis-cli -e -h $$host SET k v; done; "
                "for host in plain shell valkey snapshot redis; do "
                "while redis-cli -h $$host PING | grep LOADING; do sleep 1; done; "
                "redis-cli -e -h $$host SET k v; export REDISCLI_AUTH=secret; done"],
    "depends_on": {name: {"condition": "service_healthy"} for name in (*SERVICES, *UNCHANGED, "redis")},
}


def fill(volume, directory, *settings, owner=999):
    """A real Redis writes the files, and they get the owner and the modes that its image gives them."""
    directory.mkdir()
    redis = RedisServer(directory, *settings)
    try:
        with redis.connect() as client:
            client.value("RPUSH", "jobs", "first")
            client.value("SAVE")
            client.value("RPUSH", "jobs", "second")
    finally:
        redis.close()
    kv.docker("run", "--rm", "--user=0", "-v", f"{directory}:/from:ro", "-v", f"{PROJECT}_{volume}:/data",
              kv.PROGRAM_IMAGE, "sh", "-c",
              f"cp -r /from/. /data && chown -R {owner}:{owner} /data && chmod -R go= /data && chmod 755 /data")


class Project:
    def __init__(self, directory):
        self.directory, self.exit_code = directory, None
        services = {name: {**old, **line} for name, (old, line) in SERVICES.items()} | {"app": APPLICATION}
        services |= {name: {**old, "healthcheck": PING, "image": REDIS_IMAGE} for name, (old, _) in UNCHANGED.items()}
        (directory / "others.json").write_text(json.dumps({
            "services": {name: {"image": kv.PROGRAM_IMAGE, **service} for name, service in services.items()},
            "networks": {"default": {"ipam": {"config": [{"subnet": SUBNET}]}}},
            "volumes": {name: {} for name in VOLUMES if name != "data"}}))
        self.command = [*kv.compose_command(), "-p", PROJECT]
        for name in "redis.yml", "redis.json", "cache.yml", "cache.json", "others.json":
            self.command += ["-f", str(directory / name)]
        self.write("redis", ONE_NODE)
        self.write("cache", CACHE)

    def write(self, name, text, image=REDIS_IMAGE):
        """The printed file must be valid alone. A second file sets the image under test, and the checks' patience."""
        printed = self.directory / f"{name}.yml"
        printed.write_text(text)
        assert re.findall(r"image: (\S+)", text) == ["simple-kv:redis"]
        services = kv.compose("-f", str(printed), "config", "--services").split()
        changes = {"image": image} | ({"healthcheck": PATIENCE} if "healthcheck" in text else {})
        printed.with_suffix(".json").write_text(json.dumps({"services": dict.fromkeys(services, changes)}))

    def compose(self, *words):
        return kv.run(*self.command, *words, timeout_s=TIMEOUT_S)

    def type(self, commands, expect=0):
        """Runs commands of the guide beside the compose file, without a terminal. A container stands in for sudo."""
        commands = re.sub(r"compose exec (?!-T)", "compose exec -T ", commands)
        commands = commands.replace("docker compose", shlex.join(self.command))
        commands = commands.replace("sudo", f'docker run --rm --network=none -u 0 -v "$PWD:/data" {kv.PROGRAM_IMAGE}')
        return kv.run("env", "-C", str(self.directory), "sh", "-ec", commands, expect=expect, timeout_s=2 * TIMEOUT_S)

    def wait_for_status(self, example):
        """Until it has the example's columns, names of nodes and last line."""
        def outline(status):
            return status.split()[:9], set(re.findall(r"^redis\S+", status, re.M)), status.splitlines()[-1:]

        command, shown = example.removeprefix("$ ").split("\n", 1)
        kv.until("the guide's status", lambda: outline(self.type(command, expect=None)) == outline(shown), TIMEOUT_S)

    @staticmethod
    def container(service):
        return kv.docker("ps", "-aq", "-f", f"label=com.docker.compose.project={PROJECT}",
                         "-f", f"label=com.docker.compose.service={service}").strip()

    def ask(self, service, *words):
        """Runs redis-cli in the container of a service."""
        return kv.run("docker", "exec", "-e", "REDISCLI_AUTH=secret", self.container(service), "redis-cli", *words,
                      expect=None).split()


@pytest.fixture(scope="module")
def project(redis_image, tmp_path_factory):
    directory = tmp_path_factory.mktemp("project")
    made = Project(directory)
    try:
        fill("data", directory / "data", "--appendonly", "yes")
        fill("snapshot", directory / "snapshot")
        fill("bare", directory / "bare", owner=1001)
        fill("script", directory / "script", "--appendonly", "yes", owner=0)
        made.compose("up", "-d")
        made.exit_code = kv.docker("wait", made.container("app"), timeout_s=TIMEOUT_S).strip()
        yield made
    finally:
        print(made.compose("logs", "--no-color", "--tail=40"))
        made.compose("down", "-v", "-t", "0", "--remove-orphans")
        kv.run("docker", "volume", "rm", "-f", *(f"{PROJECT}_{name}" for name in VOLUMES))
        kv.run("docker", "rmi", NEXT_IMAGE, expect=None)


def test_the_application_starts_after_all_health_checks_and_can_write(project):
    assert project.exit_code == "0"


def test_the_old_volumes_are_loaded(project):
    assert project.ask("redis", "LRANGE", "jobs", "0", "-1") == ["first", "second"]
    assert project.ask("snapshot", "-s", "/tmp/redis.sock", "LRANGE", "jobs", "0", "-1") == ["first"]
    assert project.ask("bare", "LRANGE", "jobs", "0", "-1") == ["first"]
    assert project.ask("script", "LRANGE", "jobs", "0", "-1") == ["first", "second"]


@pytest.mark.parametrize("service", UNCHANGED)
def test_the_server_is_not_root_and_opens_only_the_port_of_redis(project, service):
    container = project.container(service)
    text = kv.docker("exec", container, "sh", "-c", "cat /proc/1/status /proc/net/tcp*; redis-cli -e SAVE")
    status = {name: value.split() for name, value in re.findall(r"^(\w+):(.*)", text, re.M)}
    assert status["Uid"] == status["Gid"] == [str(UNCHANGED[service][1])] * 4
    assert "0" not in status["Groups"] and int(status["CapPrm"][0], 16) == 0
    listening = re.findall(r"(\w+):(\w+) 0+:0000 0A", text)
    assert {int(port, 16) for address, port in listening if address != DNS_OF_DOCKER} == {6379}
    assert "port 6379 needs no password" in kv.run("sh", "-c", f"docker logs {container} 2>&1")


def test_a_server_that_cannot_give_up_root_does_not_start(redis_image):
    said = kv.run("docker", "run", "--rm", "--network=none", "--cap-drop=ALL", REDIS_IMAGE, "sh", "-c",
                  "redis-server 2>&1", expect=1)
    assert "cap_add: [CHOWN, SETGID, SETUID]" in said


def test_links_in_the_volume_give_no_other_files_away(redis_image):
    script = ("touch own; ln -s /etc/passwd link; ln -s /etc appendonlydir; redis-server --protected-mode yes; "
              "stat -c %u own /etc /etc/passwd")
    assert kv.docker("run", "--rm", "--network=none", REDIS_IMAGE, "sh", "-c", script).split() == ["999", "0", "0"]


def test_the_settings_take_effect(project):
    assert project.ask("valkey", "CONFIG", "GET", "maxmemory") == ["maxmemory", str(64 << 20)]
    assert "unknown" in project.ask("shell", "KEYS", "*")


def test_the_server_gets_the_signals_in_spite_of_sh(project):
    assert kv.docker("exec", project.container("shell"), "cat", "/proc/1/comm") == "redis-server\n"


@pytest.mark.parametrize("mode", ["755", "1777"])
def test_without_the_line_user_the_node_names_it_and_changes_nothing(image, mode):
    script = (f"touch dump.rdb; chmod 600 dump.rdb; chown -R 999:999 .; chmod {mode} .; "
              "setpriv --reuid 10001 --regid 10001 --clear-groups redis-server --requirepass x 2>&1; ls -A")
    said = kv.docker("run", "--rm", "--network=none", "--user=0", kv.PROGRAM_IMAGE, "sh", "-c", script)
    assert 'add the line user: "999"' in said and said.endswith(")\ndump.rdb\n")


@pytest.mark.parametrize("dump_mode", ["600", "644"])
def test_the_default_image_names_both_missing_lines_at_once(image, dump_mode):
    script = (f"touch dump.rdb; chmod {dump_mode} dump.rdb; chown -R 999:999 .; chmod 755 .; "
              "setpriv --reuid 10001 --regid 10001 --clear-groups redis-server 2>&1")
    said = kv.run("docker", "run", "--rm", "--network=none", "--user=0", kv.PROGRAM_IMAGE, "sh", "-c", script, expect=1)
    assert 'add the line user: "999"' in said and "--protected-mode no" in said


def test_the_readme_has_no_untested_compose_file():
    assert set(blocks("README.md", "yaml")) <= {ONE_NODE}


def test_the_status_needs_no_password(project):
    project.wait_for_status(STATUS_OF_ONE)


def test_the_cache_writes_no_files(project):
    kv.until("the cache to accept a write", lambda: project.ask("cache", "SET", "k", "v") == ["OK"], TIMEOUT_S)
    assert "data is in memory only" in project.compose("logs", "cache")
    assert kv.docker("exec", project.container("cache"), "ls", "/data") == ""


def test_one_node_becomes_three_that_are_upgraded_and_then_one_may_fail(project):
    def is_ready(service):
        return {"leader_port_ready:1", "voters_may_fail:1"} <= set(project.ask(service, "-p", "8080", "INFO", "all"))

    def jobs_seen_from(service):
        return project.ask(service, "-h", "redis", "LRANGE", "jobs", "0", "-1")

    def files_of_redis():
        return re.findall(r"appendonly.*|.*\.kept", kv.docker("exec", project.container("redis"), "ls", "/data"))

    jobs = ["first", "second", "third"]
    assert project.ask("redis", "RPUSH", "jobs", "third") == ["3"]
    project.type(CREATE_SECRET)
    project.write("redis", THREE_NODES)
    project.compose("up", "-d", *NODES)
    kv.until("the new nodes to be ready", lambda: is_ready("redis2") and is_ready("redis3"), TIMEOUT_S)
    project.wait_for_status(STATUS_OF_THREE)

    assert "appendonlydir" in files_of_redis()
    project.type(CLEAN_UP)
    assert not files_of_redis()

    kv.docker("tag", REDIS_IMAGE, NEXT_IMAGE)
    project.write("redis", THREE_NODES, NEXT_IMAGE)
    assert re.findall(r"(\S+) is safe to stop", project.type(UPGRADE)) == ["redis2:8080", "redis3:8080"]
    assert kv.docker("inspect", "-f", "{{.Config.Image}}", *map(project.container, NODES)).split() == [NEXT_IMAGE] * 3
    kv.until("the upgraded nodes to be ready", lambda: all(map(is_ready, NODES)), TIMEOUT_S)

    kv.docker("kill", project.container("redis"))
    kv.until("the other nodes to answer", lambda: jobs_seen_from("snapshot") == jobs, TIMEOUT_S)
