"""docs/guide/kubernetes.md on a real kubelet, in a namespace with the strictest Pod Security Standard."""

import json
import os
import pathlib
import re
import shutil
from contextlib import contextmanager

import pytest
import yaml

import compose_cluster as kv
from chart import sidecar_in
from kubernetes import MACHINE, TIMEOUT_S, Kubernetes
from released import LAST
from upgrades import VERSION, Load, check_out_last_release, finish, watched

MANIFEST = (kv.REPOSITORY / "docker/kubernetes.yml").read_text()
IMAGE = re.search(r"image: (\S+)", MANIFEST).group(1)
GUIDES = "".join((kv.REPOSITORY / f"docs/guide/{name}.md").read_text() for name in ("kubernetes", "gateway"))
GUIDES += (kv.REPOSITORY / "docs/reference/networks.md").read_text().partition("## Kubernetes without Helm")[2]
NODES = ("simple-kv-0", "simple-kv-1", "simple-kv-2")
DOMAIN = "default.svc.cluster.local"
# A kubelet, or kube-proxy, sets these for the whole machine if it may.
KERNEL_SETTINGS = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops",
                   "kernel/keys/root_max*", "net/netfilter/nf_conntrack_max")

pytestmark = pytest.mark.skipif(not os.environ.get("KV_TEST_KUBERNETES"), reason="takes long: tests/run.sh --long")


def example(text):
    """The first block or span of code in the guides that contains the text, without any output."""
    found = next(code for code in map("".join, re.findall(r"```\w*\n(.*?)```|`(.*?)`", GUIDES, re.S)) if text in code)
    return "".join(re.findall(r"^\$ (.*\n)", found, re.M)) or found


def run_the_tools(kubernetes):
    failover = example("simple-kv failover")
    program = failover.partition(" failover")[0]
    kubernetes.shell(f"{program} status\n{failover}\n{program} safe-to-stop simple-kv-2\n")


@pytest.fixture
def kubernetes(image, tmp_path):
    settings = {path: path.read_text() for name in KERNEL_SETTINGS for path in pathlib.Path("/proc/sys").glob(name)}
    for name in "docker", "kv-cli.sh":
        (tmp_path / name).symlink_to(kv.REPOSITORY / name)
    (tmp_path / "values.yaml").write_text(example("repository:"))
    with Kubernetes(tmp_path) as cluster:
        cluster.load(f"{kv.PROGRAM_IMAGE}:latest", IMAGE, f"registry.example.com/{IMAGE}")
        cluster.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        yield cluster
        assert {path: path.read_text() for path in settings} == settings


def set_values(kubernetes, **values):
    path = kubernetes.directory / "values.yaml"
    path.write_text(yaml.dump({**yaml.safe_load(path.read_text()), **values}))


def upgrade(kubernetes, **values):
    set_values(kubernetes, **values)
    kubernetes.shell(example("helm upgrade simple-kv"))


def call(kubernetes, *words, node=NODES[0]):
    return kubernetes.kubectl("exec", node, "--", "kv-cli", "call", *words).strip()


def restart_all(kubernetes):
    kubernetes.shell("kubectl rollout restart statefulset; kubectl rollout status statefulset")


@contextmanager
def writer(kubernetes, service, *words):
    """Yields a dict that gets the results of kubernetes_writer.py at the end."""
    here, results = kubernetes.directory, {}
    process = kubernetes.begin("writer", "/usr/bin/python3", kv.REPOSITORY / "tests/docker/kubernetes_writer.py",
                               f"{service}.{DOMAIN}", *words)
    kv.until("the first write", (here / "begun").exists, TIMEOUT_S)
    yield results
    (here / "end").touch()
    assert process.wait(TIMEOUT_S) == 0
    results.update(json.loads((here / "written.json").read_text()))
    print(results)


def test_the_manifest_is_restarted_under_load_shrunk_and_taken_over(kubernetes):
    kubernetes.shell("\n".join(re.findall(r"^#   (\S.*)$", MANIFEST, re.M)) + "\nkubectl rollout status statefulset")
    kubernetes.begin("forward", *example("port-forward").split())
    kv.until("a node to answer at localhost", lambda: "PONG" in kubernetes.shell(
        example("KV_NODES=") + " ./kv-cli.sh call PING", expect=None))
    with writer(kubernetes, "simple-kv", "8080") as written:
        restart_all(kubernetes)
    assert written["errors"] == []
    for node in NODES:
        kv.until(f"{node} to have everything",
                 lambda node=node: int(call(kubernetes, "DBSIZE", node=node)) == written["count"])

    kubernetes.shell(example("forget").replace("simple-kv-4", NODES[2]))
    kubernetes.kubectl("apply", "-f", "-", stdin=re.sub(r'(replicas: |count: ")3', r"\g<1>2", MANIFEST))
    kubernetes.kubectl("wait", "--for=delete", f"pod/{NODES[2]}", "--timeout=120s")
    set_values(kubernetes, nodes=2, image={}, resources={})  # as in the manifest, so that no pod restarts
    kubernetes.shell(example("--take-ownership"))
    assert "2 of 2 nodes are linked, 2 vote" in kubernetes.shell(example("helm test"))


def start_gateway(kubernetes, notes):
    pod = sidecar_in(notes)
    pod["containers"] = [{"name": "app", "image": IMAGE, "command": ["sleep", "infinity"],
                          "securityContext": pod["initContainers"][0]["securityContext"]}]
    kubernetes.kubectl("create", "-f", "-", stdin=json.dumps(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": pod}))
    kubernetes.kubectl("wait", "--for=condition=Ready", "pod/app", "--timeout=120s")


def test_a_release_is_installed_operated_shrunk_and_removed(kubernetes):
    kubernetes.shell(example("gateway: {password"))
    notes = kubernetes.shell(example("helm install"))
    kubernetes.shell(example("helm test"))
    assert "3 of 3 up" in kubernetes.shell(notes.split("to test them:")[1])
    run_the_tools(kubernetes)
    assert "is_leader:1" in call(kubernetes, "INFO", "all", node=NODES[1])
    kubernetes.shell(example("get secret simple-kv-gateway") + example("secret generic acl"))
    upgrade(kubernetes, acl={"existingSecret": "acl"})
    start_gateway(kubernetes, notes)
    assert kubernetes.shell('kubectl exec app -- env "REDISCLI_AUTH=$(cat kv.secret)" redis-cli INCR n') == "1\n"

    # More than the 64 MiB of /dev/shm.
    kubernetes.shell('export REDISCLI_AUTH=$(cat kv.secret); for key in $(seq 100); do '
                     f'head -c 1M /dev/urandom | redis-cli -e -h simple-kv.{DOMAIN} -x SET $key >/dev/null; done')
    backup, restore = example("simple-kv backup - >"), example("restore --yes")
    kubernetes.shell(backup + restore.replace("--yes", "--try"))
    for program in "simple-kv", "kv-cli":
        call(kubernetes, "FLUSHALL")
        kubernetes.shell(restore.replace("-- simple-kv", f"-- {program}"))

    upgrade(kubernetes, nodes=1, persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"})
    kubernetes.kubectl("delete", "pod", NODES[0], "--timeout=120s")  # its file still counts three nodes
    assert "1 of 1 nodes" in kubernetes.shell("kubectl rollout status statefulset\n" + example("helm test"))
    assert call(kubernetes, "DBSIZE") == "101"
    kubernetes.shell("helm uninstall simple-kv")
    assert re.findall(r'"data-(.*?)"', kubernetes.shell(example("delete pvc"))) == [NODES[0]]


def load_last_release(kubernetes, directory):
    check_out_last_release(directory)
    image = f"registry.example.com/simple-kv:{LAST}"
    kv.run("docker", "build", "-q", "-t", image, str(directory), timeout_s=kv.BUILD_TIMEOUT_S)
    kubernetes.load(image)


def test_the_last_release_is_upgraded_and_goes_back_without_an_error_on_the_local_service(kubernetes, tmp_path):
    def versions():
        return {re.search(r"^version:(\S+)", call(kubernetes, "INFO", node=node), re.M).group(1) for node in NODES}

    load_last_release(kubernetes, tmp_path / "last")
    set_values(kubernetes, readiness="local")
    kubernetes.shell(example("helm install").replace("docker/chart", "last/docker/chart"))
    with writer(kubernetes, "simple-kv-local", "8080") as written:
        kubernetes.shell("helm upgrade simple-kv docker/chart --reuse-values --wait")
        assert versions() == {IMAGE.partition(":")[2]}
        kubernetes.shell(example("helm test"))
        kubernetes.shell(example("helm upgrade simple-kv").replace("docker/chart", "last/docker/chart"))
        assert versions() == {LAST}
    assert written["errors"] == []
    kv.until("all writes to be there", lambda: int(call(kubernetes, "DBSIZE")) == written["count"])
    kubernetes.shell(example("helm test"))


def test_the_last_release_is_upgraded_and_goes_back_without_an_error_behind_a_sidecar(kubernetes, tmp_path):
    def ask(line):
        return kubernetes.shell(f'said=$(kubectl exec {NODES[0]} -- {line}) && echo "$said"', expect=None)

    load_last_release(kubernetes, tmp_path / "last")
    kubernetes.shell(example("gateway: {password"))
    start_gateway(kubernetes, kubernetes.shell(example("helm install").replace("docker/chart", "last/docker/chart")))
    place = [*kubernetes.script, "run", "kubectl", "exec", "-i", "app", "-c", "app", "--"]
    with Load(place, "127.0.0.1", 6379, "sidecar", (tmp_path / "kv.secret").read_text().strip()) as load:
        for chart, version in ("docker/chart", VERSION), ("last/docker/chart", LAST):
            with watched(f"nodes to {version}", [load]):
                kubernetes.shell(example("helm upgrade simple-kv").replace("docker/chart", chart))
            with watched(f"sidecar to {version}", [load], "disconnected"):
                kubernetes.kubectl("set", "image", "pod/app", f"gateway=registry.example.com/simple-kv:{version}")
                finish(ask, version, 3)
            load.check_stored(ask)
    kubernetes.shell(example("helm test"))


def test_a_running_release_gets_tls_scheduled_backups_and_a_new_certificate(kubernetes):
    def is_valid_here():
        return "Verification: OK" in kubernetes.shell(
            f"openssl s_client -CAfile tls.crt -verify_hostname simple-kv simple-kv.{DOMAIN}:6379", expect=None)

    kubernetes.shell(example("helm install"))
    call(kubernetes, "SET", "fruit", "apple")
    kubernetes.shell(example("openssl req"))
    upgrade(kubernetes, **yaml.safe_load(example("tls:") + example("backup-dir:")))
    assert example("nodes are linked") in kubernetes.shell(example("helm test"))
    kv.until("3 of 3 up", lambda: "3 of 3 up" in kubernetes.shell(example("KV_CA="), expect=None), TIMEOUT_S)
    assert "needs TLS" in kubernetes.shell(f"redis-cli -h simple-kv.{DOMAIN} PING")
    assert is_valid_here()

    kubernetes.shell(example("openssl req").split("kubectl")[0])
    assert not is_valid_here()
    kubernetes.shell(example("--dry-run=client"))
    kv.until("the new certificate", lambda: all("using the new content" in kubernetes.kubectl("logs", node)
                                                for node in NODES), TIMEOUT_S)
    assert is_valid_here()

    kv.until("a scheduled backup", lambda: kubernetes.shell(example("ls -t") + "echo copied", expect=None), TIMEOUT_S)
    call(kubernetes, "FLUSHALL")
    kubernetes.shell(example("restore --yes"))
    assert call(kubernetes, "GET", "fruit") == "apple"


def test_shards_with_tls_are_split_operated_and_restarted_under_load(kubernetes):
    names = ",".join(f"DNS:{name}.{DOMAIN},DNS:*.{name}-nodes.{DOMAIN}" for name in ("simple-kv", "simple-kv-b"))
    kubernetes.shell("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=nodes "
                     f"-addext 'subjectAltName={names}' -keyout tls.key -out tls.crt\n"
                     "kubectl create secret tls nodes --cert tls.crt --key tls.key")
    set_values(kubernetes, tls={"existingSecret": "nodes"}, shards=yaml.safe_load(example("{a: 0-16383")))
    kubernetes.shell(example("helm install") + example("helm test"))
    kubernetes.shell(example(">new.conf") + "\nsed -i 's/^a 0-16383/a 0-8191/; s/^b -/b 8192-16383/' new.conf")
    kubernetes.shell(example("simple-kv reshard"))
    upgrade(kubernetes, **yaml.safe_load(example("shards:")))
    run_the_tools(kubernetes)
    assert "6 of 6 up" in kubernetes.kubectl("exec", "simple-kv-b-0", "--", "simple-kv", "status")

    with writer(kubernetes, "simple-kv", "6379", "cluster") as written:
        restart_all(kubernetes)
        kubernetes.shell(example("helm test"))
    assert written["pause_s"] < 15  # DNS keeps an old address for up to 30 s

    firsts = NODES[0], "simple-kv-b-0"
    backup, restore = example("simple-kv backup - >"), example("restore --yes")
    kubernetes.shell(backup)
    call(kubernetes, "--yes", "FLUSHALL")
    kubernetes.shell(restore)
    kv.until("all writes to be back",
             lambda: sum(int(call(kubernetes, "DBSIZE", node=node)) for node in firsts) >= written["count"])


def load_rclone(kubernetes, directory):
    """Stands in for the public image, which needs a registry."""
    directory.mkdir()
    shutil.copy(shutil.which("rclone"), directory)
    (directory / "Dockerfile").write_text(f"FROM {os.environ['BASE_IMAGE']}\nCOPY rclone /usr/bin/\n")
    kv.run("docker", "build", "-q", "-t", "localhost/rclone:1", str(directory), timeout_s=kv.BUILD_TIMEOUT_S)
    kubernetes.load("localhost/rclone:1")
    return "localhost/rclone:1"


def test_jobs_of_the_chart_undo_a_flush_from_a_disk_and_from_the_bucket(kubernetes, tmp_path):
    set_values(kubernetes, options={"history": "10m"}, backup={
        "remote": "far:kv", "existingSecret": "rclone", "image": load_rclone(kubernetes, tmp_path / "image")})
    bucket = tmp_path / "bucket"
    bucket.mkdir()
    kubernetes.begin("bucket", "rclone", "serve", "webdav", "--config=/dev/null", f"--addr={MACHINE}:9000", bucket)
    kubernetes.kubectl("create", "secret", "generic", "rclone",
                       f"--from-literal=rclone.conf=[far]\ntype = webdav\nurl = http://{MACHINE}:9000\n")
    function = re.search(r"^rewind\(\) \{.*?^\}", GUIDES, re.MULTILINE | re.DOTALL).group()

    def rewind(options, outcome="Complete"):
        job = kubernetes.shell(f"{function}\nrewind {options}").split()[0]
        ended = kv.until("the job to end", lambda: re.search("Complete|Failed", kubernetes.kubectl(
            "get", job, "-o", "jsonpath={.status.conditions[*].type}")), TIMEOUT_S)
        log = kubernetes.kubectl("logs", job)
        assert ended.group() == outcome
        return log

    kubernetes.shell(example("helm install"))
    call(kubernetes, "SET", "fruit", "apple")
    call(kubernetes, "FLUSHALL")
    assert "before-flush" in rewind("")
    log = rewind("--set rewind.to=before-flush,rewind.confirm=true")
    assert call(kubernetes, "GET", "fruit") == "apple"
    restore = "--set rewind.from=bucket,rewind.to=before-flush,rewind.confirm=true"
    assert "rewind.overwrite" in rewind(restore, "Failed")
    rewind(re.search(r"^To undo.*?: rewind (.*)", log, re.MULTILINE).group(1))
    assert call(kubernetes, "DBSIZE") == "0"

    now = int(call(kubernetes, "TIME").split()[0])
    kv.until("the flush to be in the bucket", lambda: now + 10 < int(
        re.search(r"last_offsite_copy:(\d+)", call(kubernetes, "INFO", "all")).group(1)), TIMEOUT_S)
    rewind(restore)
    assert call(kubernetes, "GET", "fruit") == "apple"
    kubernetes.kubectl("delete", "pod", NODES[2], "--timeout=60s")  # the grace period is 300 s
    for command in "helm uninstall", "delete job", "delete pvc":
        kubernetes.shell(example(command))
    assert kubernetes.kubectl("get", "job,pvc", "-o", "name").split() == []
