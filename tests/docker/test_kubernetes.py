"""docker/kubernetes.yml and the chart's rewind job in a real Kubernetes, with the commands of
docs/guide/kubernetes.md."""

import json
import os
import re
import shlex
import shutil

import pytest

import compose_cluster as kv
from kubernetes import GATEWAY, Kubernetes

PROGRAMS = os.environ.get("KV_TEST_KUBERNETES")  # set by tests/run.sh --long
MANIFEST = kv.REPOSITORY / "docker/kubernetes.yml"
DOCUMENT = (kv.REPOSITORY / "docs/guide/kubernetes.md").read_text()
NODES = ("simple-kv-0", "simple-kv-1", "simple-kv-2")
ROLL_TIMEOUT_S = 180

VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {{name: disk{number}}}
spec: {{capacity: {{storage: 10Gi}}, accessModes: [ReadWriteOnce], hostPath: {{path: {path}}}}}
---
"""

# Sets one key after another through the service, until the file "end" exists. Prints how many were acknowledged.
WRITER = """
import os, redis, sys
host, secret, end = sys.argv[1:]
client = redis.Redis(host, 8080, password=open(secret).read().strip(), socket_timeout=3)
count = 0
while not os.path.exists(end):
    try:
        client.set(f"key{count}", count)
        count += 1
    except redis.RedisError:
        pass
print(count)
"""

pytestmark = pytest.mark.skipif(not PROGRAMS, reason="takes long: tests/run.sh --long")


@pytest.fixture
def kubernetes(image, tmp_path):
    with Kubernetes(PROGRAMS, tmp_path) as cluster:
        tagged = re.search(r"image: (\S+)", MANIFEST.read_text()).group(1)
        kv.docker("tag", "simple-kv", tagged)
        cluster.load(tagged)
        volumes = ""
        for number in range(len(NODES)):
            path = tmp_path / f"disk{number}"
            path.mkdir()
            path.chmod(0o777)  # a real volume is given to fsGroup
            volumes += VOLUME.format(number=number, path=path)
        cluster.kubectl("apply", "-f", "-", stdin=volumes)
        cluster.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        yield cluster


def follow(text, kubernetes, secret):
    """Runs the commands in the manifest's first lines."""
    commands = re.findall(r"^#   (\S.*)$", text, re.MULTILINE)
    assert [command.split()[0] for command in commands] == ["./kv-cli.sh", "kubectl", "kubectl"]
    for command in commands:
        program, *words = command.replace("kv.secret", str(secret)).split()
        kv.cli(*words) if program == "./kv-cli.sh" else kubernetes.kubectl(*words)


def roll(kubernetes):
    kubernetes.kubectl("rollout", "status", "statefulset/simple-kv", f"--timeout={ROLL_TIMEOUT_S}s",
                       timeout_s=ROLL_TIMEOUT_S + 10)


def addresses(kubernetes):
    """{name of a node: its IP address}"""
    words = kubernetes.kubectl("get", "pods", "-l", "app=simple-kv", "-o",
                               "jsonpath={range .items[*]}{.metadata.name}={.status.podIP} {end}").split()
    return dict(word.split("=") for word in words)


def count_keys(kubernetes, secret, node):
    return int(kubernetes.run("env", f"REDISCLI_AUTH={secret.read_text().strip()}", "redis-cli", "-h",
                              addresses(kubernetes)[node], "-p", "8080", "dbsize"))


def test_nodes_are_replaced_one_by_one_while_clients_write(kubernetes, tmp_path):
    secret = tmp_path / "kv.secret"
    follow(MANIFEST.read_text(), kubernetes, secret)
    roll(kubernetes)
    nodes = ",".join(f"{name}={address}:8080" for name, address in addresses(kubernetes).items())
    assert ", 0 failed" in kubernetes.run("env", f"KV_NODES={nodes}", f"KV_PASSWORD_FILE={secret}",
                                          "./kv-cli.sh", "test")
    kubernetes.begin("forward", PROGRAMS + "/bin/kubectl", "--kubeconfig", tmp_path / "config", "port-forward",
                     "service/simple-kv", "8080")
    kv.until("a node to answer at localhost", lambda: "1 of 1 up" in kubernetes.run(
        "env", "KV_NODES=localhost:8080", f"KV_PASSWORD_FILE={secret}", "./kv-cli.sh", "status", expect=None))
    service = kubernetes.kubectl("get", "service", "simple-kv", "-o", "jsonpath={.spec.clusterIP}")
    assert "is_leader:1" in kubernetes.run("env", f"REDISCLI_AUTH={secret.read_text().strip()}", "redis-cli", "-h",
                                           service, "INFO")
    writer = kubernetes.begin("writer", "/usr/bin/python3", "-c", WRITER, service, secret,
                              tmp_path / "end")
    def count(node):
        return count_keys(kubernetes, secret, node)
    kv.until("the writer to write", lambda: count(NODES[0]) > 1000)
    kubernetes.kubectl("rollout", "restart", "statefulset/simple-kv")
    roll(kubernetes)
    before = count(NODES[0])
    kv.until("the writer to write on", lambda: count(NODES[0]) > before + 1000)
    (tmp_path / "end").touch()
    assert writer.wait(kv.COMMAND_TIMEOUT_S) == 0
    acknowledged = int((tmp_path / "writer.log").read_text())
    for node in NODES:  # the last write may have arrived without its answer
        kv.until(f"{node} to have everything", lambda node=node: count(node) in (acknowledged, acknowledged + 1))

    forget = re.search(r"^kubectl (exec .*?)\n```", DOCUMENT, re.MULTILINE | re.DOTALL).group(1)
    forget = forget.replace("\\\n", "").replace("simple-kv-4", "simple-kv-2")
    assert kubernetes.kubectl(*shlex.split(forget)) == "OK\nOK\n+OK\n"  # of AUTH, FORGET and QUIT
    kubernetes.kubectl("scale", "statefulset/simple-kv", "--replicas=2")
    kubernetes.kubectl("wait", "--for=delete", "pod/simple-kv-2")
    assert "voters_count:2" in kubernetes.run("env", f"REDISCLI_AUTH={secret.read_text().strip()}", "redis-cli", "-h",
                                              addresses(kubernetes)[NODES[0]], "-p", "8080", "INFO", "all")


def load_rclone(kubernetes, directory):
    """Stands in for the public image, which needs a registry."""
    directory.mkdir()
    shutil.copy(shutil.which("rclone"), directory)
    (directory / "Dockerfile").write_text(f"FROM {os.environ['BASE_IMAGE']}\nCOPY rclone /usr/bin/\n")
    kv.run("docker", "build", "-q", "-t", "localhost/rclone:1", str(directory), timeout_s=kv.BUILD_TIMEOUT_S)
    kubernetes.load("localhost/rclone:1")
    return "localhost/rclone:1"


def test_jobs_of_the_chart_undo_a_flush_from_a_disk_and_from_the_bucket(kubernetes, tmp_path):
    values, bucket = tmp_path / "values.yaml", tmp_path / "bucket"
    values.write_text(json.dumps({
        "password": "sixteen-or-more-letters", "options": {"history": "10m"},
        "resources": {"limits": {"memory": "256Mi"}},
        "backup": {"remote": "far:kv", "existingSecret": "rclone",
                   "image": load_rclone(kubernetes, tmp_path / "image")}}))
    bucket.mkdir()
    kubernetes.begin("bucket", "rclone", "serve", "webdav", "--config=/dev/null", f"--addr={GATEWAY}:9000", bucket)
    kubernetes.kubectl("create", "secret", "generic", "rclone",
                       f"--from-literal=rclone.conf=[far]\ntype = webdav\nurl = http://{GATEWAY}:9000\n")
    function = re.search(r"^rewind\(\) \{.*?^\}", DOCUMENT, re.MULTILINE | re.DOTALL).group()

    def shell(command):
        path = f"{PROGRAMS}/bin:{os.environ['KV_TEST_PROGRAMS']}:{os.environ['PATH']}"
        return kubernetes.run("env", f"PATH={path}", f"KUBECONFIG={tmp_path}/config", "bash", "-ec",
                              f"{function}\n{command}".replace("values.yaml", str(values)))

    def rewind(options, outcome="Complete"):
        job = shell(f"rewind {options}").split()[0]
        ended = kv.until("the job to end", lambda: re.search("Complete|Failed", kubernetes.kubectl(
            "get", job, "-o", "jsonpath={.status.conditions[*].type}")), ROLL_TIMEOUT_S)
        log = kubernetes.kubectl("logs", job)
        print(log)
        assert ended.group() == outcome
        return log

    def call(*words):
        return kubernetes.kubectl("exec", NODES[0], "--", "kv-cli", "call", *words).strip()

    shell("helm install simple-kv docker/chart --values values.yaml")
    roll(kubernetes)
    call("SET", "fruit", "apple")
    call("FLUSHALL")
    assert "before-flush" in rewind("")
    log = rewind("--set rewind.to=before-flush,rewind.confirm=true")
    assert call("GET", "fruit") == "apple"
    restore = "--set rewind.from=bucket,rewind.to=before-flush,rewind.confirm=true"
    assert "rewind.overwrite" in rewind(restore, "Failed")
    rewind(re.search(r"^To undo.*?: rewind (.*)", log, re.MULTILINE).group(1))
    assert call("DBSIZE") == "0"

    now = int(call("TIME").split()[0])
    kv.until("the flush to be in the bucket",
             lambda: int(re.search(r"last_offsite_copy:(\d+)", call("INFO", "all")).group(1)) > now + 10,
             ROLL_TIMEOUT_S)
    rewind(restore)
    assert call("GET", "fruit") == "apple"
    kubernetes.kubectl("delete", "pod", NODES[2], "--timeout=60s", timeout_s=70)  # the grace period is 300 s
