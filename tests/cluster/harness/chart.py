"""The Helm chart in docker/chart, and nodes that start from its output.

    render(values)      {"Kind/name": object}, as `helm template` prints them
    Release             a release that Helm installs and upgrades in a stand-in for the API server
    Pods                stands in for the kubelet and the DNS of Kubernetes
"""

import base64
import json
import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from apiserver import ApiServer
from gateway import WITHOUT_NODE_VARIABLES
from kvtest import REPOSITORY, Conn, Node, eventually
from securitytest import PASSWORD, Client, replace_text

CHART = REPOSITORY / "docker/chart"
MANIFEST = REPOSITORY / "docker/kubernetes.yml"
DOCUMENT = REPOSITORY / "docs/guide/kubernetes.md"
HELM = shutil.which("helm", path=os.environ.get("KV_TEST_PROGRAMS"))
COMMAND_TIMEOUT_S = 300
NAMESPACE = "shop"
DOCKERFILE = (REPOSITORY / "Dockerfile").read_text()
IMAGE_VARIABLES = dict(word.split("=") for line in re.findall(r"^ENV (KV_.*)", DOCKERFILE, re.M)
                       for word in line.split())

needs_helm = pytest.mark.skipif(not HELM, reason="needs helm (from conda-forge), in the PATH or in KV_TEST_PROGRAMS")


class Refused(Exception):
    """The message with which Helm has failed."""


def helm(*words, values=None, config=os.devnull):
    """Helm sees only the Kubernetes in `config`, never one of the person who runs the tests."""
    done = subprocess.run([HELM, *map(str, words), *([] if values is None else ["--values", "-"])],
                          input=json.dumps(values), capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S,
                          env={"KUBECONFIG": str(config), "KUBECACHEDIR": os.devnull, "HOME": "/nonexistent",
                               "GOGC": "off"})
    if done.returncode != 0:
        raise Refused(done.stderr)
    return done.stdout


def objects_in(text):
    found = [item for item in yaml.safe_load_all(text) if item]
    objects = {f"{item['kind']}/{item['metadata']['name']}": item for item in found}
    assert len(objects) == len(found), "two objects have the same name"
    return objects


def render(values=None, release="simple-kv", chart=CHART):
    return objects_in(helm("template", release, chart, "--namespace", NAMESPACE, values=values))


class Release(ApiServer):
    """Unlike `helm template`, an upgrade sees the objects and the values of the earlier revisions.
    install and upgrade return the objects afterwards, and keep Helm's output in `notes`."""

    def __init__(self, directory, name="simple-kv"):
        if helm("version", "--short").startswith("v3."):
            pytest.skip("needs Helm 4, which sends whole objects instead of patches")
        super().__init__(directory)
        self.name = name

    def _run(self, command, chart, *words, values):
        self.notes = helm(command, self.name, chart, *words, "--namespace", NAMESPACE, "--disable-openapi-validation",
                          "--no-hooks", values=values, config=self.config)
        return {name: item for name, item in self.objects.items() if not name.startswith("Secret/sh.helm.")}

    def install(self, chart, values=None):
        return self._run("install", chart, values=values)

    def upgrade(self, *words, chart=CHART, values=None):
        # The API server of the tests cannot delete old revisions.
        return self._run("upgrade", chart, "--history-max=0", *words, values=values)


def pod_of(item):
    """The spec of a pod, or of the pods of a StatefulSet or job."""
    return item["spec"].get("template", item)["spec"]


def sidecar_in(notes: str) -> dict:
    """The lines that the chart's notes print for the spec of an application's pod."""
    return yaml.safe_load(re.search(r"^  initContainers:\n(  .*\n)+", notes, re.M)[0])


def readiness_of(stateful_set):
    path = pod_of(stateful_set)["containers"][0]["readinessProbe"]["httpGet"]["path"]
    return {"/readyz": "local", "/readyz?leader": "leader"}[path]


def variables_of(stateful_set, pod_name=None, namespace=NAMESPACE):
    fields = {"metadata.name": pod_name, "metadata.namespace": namespace}
    return {item["name"]: item["value"] if "value" in item else fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
            for item in pod_of(stateful_set)["containers"][0]["env"]}


def secret(files):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {},
            "data": {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}}


def files_of(source):
    """{key: text} of a Secret or ConfigMap."""
    if source["kind"] == "ConfigMap":
        return source["data"]
    return {key: base64.b64decode(text).decode() for key, text in source["data"].items()}


class Pod(Node):
    """A node with only the arguments of its container, and the variables of the container and the image."""

    def __init__(self, directory, name, stateful_set, namespace=NAMESPACE, **options):
        self.stateful_set, self.root = stateful_set, directory / name
        self.container = pod_of(stateful_set)["containers"][0]
        assert "command" not in self.container or stateful_set["kind"] != "StatefulSet"
        variables = {**IMAGE_VARIABLES, **variables_of(stateful_set, name, namespace)}
        # Every path leads into a directory that has only the volumes of this pod.
        variables = {key: f"{self.root}{value}" if value.startswith("/") else value for key, value in variables.items()}
        variables["ASAN_OPTIONS"] = f"{os.environ.get('ASAN_OPTIONS', '')}:detect_leaks=0"  # saves time
        super().__init__(directory, name, env=variables, **options)

    def arguments(self):
        return self.container.get("args", [])

    def shares_keys(self):
        return True

    def mount(self, objects):
        """Writes the files of the volumes, also while the node runs."""
        claims = self.stateful_set["spec"].get("volumeClaimTemplates", [])
        volumes = {claim["metadata"]["name"]: {} for claim in claims}
        volumes.update({volume["name"]: volume for volume in pod_of(self.stateful_set)["volumes"]})
        for mount in self.container["volumeMounts"]:
            volume, path = volumes[mount["name"]], self.root / mount["mountPath"].lstrip("/")
            path.mkdir(parents=True, exist_ok=True)
            files = {}
            if "secret" in volume:
                files = files_of(objects["Secret/" + volume["secret"]["secretName"]])
                files = {item["path"]: files[item["key"]] for item in volume["secret"].get("items", [])} or files
            elif "configMap" in volume:
                if self.process and "ConfigMap/" + volume["configMap"]["name"] not in objects:
                    continue  # a running pod keeps the files of a deleted ConfigMap
                files = files_of(objects["ConfigMap/" + volume["configMap"]["name"]])
            for key, text in files.items():
                replace_text(path / key, text)

    def execute(self, command, stdin=""):
        """As `kubectl exec` runs a list of words."""
        variables = {**self.env, "PATH": f"{self.root.parent}/bin:{os.path.dirname(self.binary)}:{os.environ['PATH']}"}
        with self.inside():
            return subprocess.run([*self.prefix, *command], input=stdin, capture_output=True, text=True,
                                  env=variables, timeout=COMMAND_TIMEOUT_S)

    def terminate(self):
        assert self.execute(self.container["lifecycle"]["preStop"]["exec"]["command"]).returncode == 0
        self.stop()

    def port_named(self, name):
        if isinstance(name, int):
            return name
        return next(port["containerPort"] for port in self.container["ports"] if port["name"] == name)


class Pods:
    """Runs each pod on a host of a netns.Network, which must have a further host "client". A file of hosts has the
    names that the headless services give."""

    def __init__(self, lab, network):
        self.lab, self.pods = lab, {}
        self.client_host = network["client"]
        self.free_hosts = [host for host in network.hosts.values() if host is not self.client_host]
        (lab.directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        (lab.directory / "bin").mkdir()  # no service needs time here, so scripts sleep only briefly
        (lab.directory / "bin/sleep").write_text(f"#!/bin/sh\necho $1 >>{lab.directory}/sleeps; exec /bin/sleep 0.1\n")
        (lab.directory / "bin/sleep").chmod(0o755)
        mounts = " && ".join(f"mount --bind {lab.directory}/{name} /etc/{name}" for name in ("resolv.conf", "hosts"))
        self.prefix = ["unshare", "-m", "sh", "-c", f'{mounts} && exec "$@"', "sh"]

    def __getitem__(self, name):
        return self.pods[name]

    def apply(self, objects, rolls=False, binary=None):
        """As `helm upgrade --wait`. rolls: pods may be replaced."""
        if self.pods and any(item["kind"] == "Job" for item in objects.values()):
            self.run_hook(objects)
        wanted = {f"{item['metadata']['name']}-{number}": item for item in objects.values()
                  if item["kind"] == "StatefulSet" for number in range(item["spec"]["replicas"])}
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.delete, self.pods.keys() - wanted.keys()))
        self.start(objects, {name: item for name, item in wanted.items() if name not in self.pods}, binary)
        for name in reversed(wanted):
            if self[name].stateful_set["spec"]["template"] != wanted[name]["spec"]["template"]:
                assert rolls, f"Kubernetes would restart {name}"
                self.delete(name)
                self.start(objects, {name: wanted[name]}, binary)
            self.wait_ready(name)

    def run_hook(self, objects):
        job, = (item for item in objects.values() if item["kind"] == "Job")
        assert "pre-upgrade" in job["metadata"]["annotations"]["helm.sh/hook"]
        self._run_to_end(job, objects)

    def run_test(self, objects, is_patient=True):
        """As `helm test --logs`. is_patient: its pauses have their real length, which outlasts an election."""
        test, = (item for item in objects.values() if item["kind"] == "Pod")
        assert test["metadata"]["annotations"]["helm.sh/hook"] == "test"
        return self._run_to_end(test, objects, ["env", f"PATH={os.environ['PATH']}"] if is_patient else [])

    def _run_to_end(self, hook, objects, prefix=()):
        pod = Pod(self.lab.directory, hook["metadata"]["name"], hook, net=self.client_host, prefix=self.prefix)
        pod.mount(objects)
        done = pod.execute([*prefix, *pod.container["command"]])
        if done.returncode != 0:
            raise Refused(done.stdout + done.stderr)
        return done.stdout

    def start(self, objects, new, binary=None):
        """Starts pods, and updates the files of the others. new: {name: StatefulSet}."""
        for name, stateful_set in new.items():
            host = self.free_hosts.pop(0)
            self.pods[name] = Pod(self.lab.directory, name, stateful_set, host=host.address, net=host,
                                  prefix=self.prefix, binary=binary)
            self.lab.nodes.append(self[name])
        self._write_hosts(objects)
        for pod in self.pods.values():
            pod.mount(objects)
            if not pod.process:
                pod.start()

    def start_sidecar(self, notes: str, objects: dict) -> Pod:
        """Runs the gateway of the notes on the client's host, and waits for its probes and a leader."""
        spec = sidecar_in(notes)
        item = {"kind": "Pod", "spec": {**spec, "containers": spec["initContainers"]}}
        pod = Pod(self.lab.directory, "app", item, host=self.client_host.address, net=self.client_host,
                  prefix=self.prefix)
        pod.env.update(WITHOUT_NODE_VARIABLES)
        self.lab.nodes.append(pod)
        pod.mount(objects)
        pod.start().wait_log("the leader is at")
        for probe in "startupProbe", "livenessProbe":
            eventually(lambda: self.get(pod, **pod.container[probe]["httpGet"]).startswith("HTTP/1.1 200"), 60, probe)
        return pod

    def delete(self, name):
        if self[name].running:
            self[name].terminate()
        self.free_hosts.append(self.pods.pop(name).net)

    def passes(self, name, probe):
        return self.get(self[name], **self[name].container[probe]["httpGet"]).startswith("HTTP/1.1 200")

    def wait_ready(self, name):
        for probe in ("livenessProbe", "readinessProbe"):
            eventually(lambda: self.passes(name, probe), 60, f"the {probe} of {name} passes")

    def wait_voters(self, **options):
        def is_settled(name):
            info = self.info(name, **options)
            # A restarted pod knows the voters from its disk, even before it has a link.
            return (sorted(info["voters"].split(",")) == sorted(self.pods) and info["voters_state"] == "settled"
                    and info["leader_port_ready"] == "1")

        eventually(lambda: all(map(is_settled, self.pods)), 60, "all pods have a leader, and are the only voters")

    def info(self, name, **options):
        text = self.ask(name, "INFO", "all", port="kv", **options).decode()
        return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)

    def _write_hosts(self, objects):
        lines = []
        for pod in self.pods.values():
            service = pod.stateful_set["spec"]["serviceName"]
            spec = objects["Service/" + service]["spec"]
            assert spec["clusterIP"] == "None"
            assert spec["selector"].items() <= pod.stateful_set["spec"]["template"]["metadata"]["labels"].items()
            names = service, f"{pod.name}.{service}", f"{pod.name}.{service}.{NAMESPACE}.svc.cluster.local"
            names += (f"{pod.stateful_set['metadata']['name']}.{NAMESPACE}",)  # the service for clients
            lines += [f"{pod.host} {name}\n" for name in names]
        (self.lab.directory / "hosts").write_text("".join(lines))

    def get(self, pod, port, path, login=None):
        """The answer to an HTTP request from another host. login: "user:password"."""
        header = f"Authorization: Basic {base64.b64encode(login.encode()).decode()}\r\n" if login else ""
        with self.client_host.entered():
            conn = Conn(pod.host, pod.port_named(port))
        with conn:
            conn.send(f"GET {path} HTTP/1.1\r\nHost: {pod.host}\r\nConnection: close\r\n{header}\r\n".encode())
            return conn.rest().decode()

    def ask(self, name, *words, port="leader", login=(PASSWORD,), tls=None):
        """The reply to a client on another host, or the error with which its login has failed."""
        with self.client_host.entered():
            client = Client(self[name].host, self[name].port_named(port), tls=tls)
        with client:
            if login and (reply := client.ask("AUTH", *login)).is_error:
                return reply.plain()
            return client.ask(*words).plain()
