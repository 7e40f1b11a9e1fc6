"""The containers of the Helm chart that are no nodes: the off-site sidecar, and those of the rewind job.

They run as processes beside chart.Pods. Each sees only its own volumes, and cannot write to the read-only ones.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import yaml

from chart import CHART, COMMAND_TIMEOUT_S, DOCUMENT, NAMESPACE, files_of, helm, pod_of
from kvtest import BINARY, REPOSITORY


def render_jobs(values, options=""):
    """The jobs of the document's shell function `rewind`, which gets these options."""
    words = shlex.split(re.search(r'^ *helm (template .*) "\$@"', DOCUMENT.read_text(), re.M).group(1)
                        .replace("docker/chart", str(CHART)).replace("--values values.yaml", ""))
    text = helm(*words, *shlex.split(options), "--namespace", NAMESPACE, values=values)
    return [job for job in yaml.safe_load_all(text) if job]


def undo_in(log):
    """The options of `rewind` that a job has printed."""
    options, = re.findall(r"^To undo.*?: rewind (.*)$", log, re.M)
    return options


class Containers:
    """objects: those of the release, and the user's secrets."""

    def __init__(self, pods, objects):
        self.pods, self.objects, self.directory = pods, objects, pods.lab.directory
        ours, alpine = (self.directory / name for name in ("image", "rclone-image"))
        for path in ours / "bin", ours / "share/simple-kv", alpine:
            path.mkdir(parents=True)
        subprocess.run([REPOSITORY / "src/package/generate.sh", BINARY, ours / "share/simple-kv"], check=True)
        (ours / "share/simple-kv/kv-cli").rename(ours / "bin/kv-cli")
        (ours / "bin/simple-kv").symlink_to(os.path.abspath(BINARY))
        subprocess.run(["busybox", "--install", "-s", alpine], check=True)
        (alpine / "rclone").symlink_to(shutil.which("rclone"))
        self.paths = {"simple-kv": f"{ours}/bin:/usr/bin:/bin", "rclone": alpine}
        self.prefixes = {"simple-kv": [], "rclone": []}  # of the commands in each image

    def _volumes(self, spec):
        """{name: directory}"""
        found, own = {}, Path(tempfile.mkdtemp(dir=self.directory))
        for volume in spec["volumes"]:
            claim = volume.get("persistentVolumeClaim", {}).get("claimName")
            path = own / volume["name"] if not claim else self.directory / claim
            if claim and claim.startswith("data-"):
                path = self.pods[claim.removeprefix("data-")].root / "data"
            path.mkdir(exist_ok=True)
            source = volume.get("secret")
            if source:
                for key, text in files_of(self.objects["Secret/" + source["secretName"]]).items():
                    (path / key).write_text(text)
            found[volume["name"]] = path
        return found

    def _start(self, container, volumes, pod_name, output):
        root, mounts = tempfile.mkdtemp(dir=self.directory), ""
        for mount in container["volumeMounts"]:
            os.makedirs(root + mount["mountPath"])
            mode = "ro" if mount.get("readOnly") else "rw"
            mounts += f"mount --bind -o {mode} {volumes[mount['name']]} {root}{mount['mountPath']} && "
        # Kubernetes reads $$ as $.
        variables = {item["name"]: item.get("value", pod_name).replace("$$", "$") for item in container["env"]}
        assert not any(name.endswith("ENV_AUTH") for name in variables), "rclone would look for credentials"
        variables = {name: root + value if value.startswith("/") else value for name, value in variables.items()}
        image = "rclone" if "rclone" in container["image"] else "simple-kv"
        command = [*self.prefixes[image], "env", "-i", f"PATH={self.paths[image]}", "ASAN_OPTIONS=detect_leaks=0",
                   *map("=".join, variables.items()), *(word.replace("$$", "$") for word in container["command"])]
        with self.pods.client_host.entered():
            return subprocess.Popen([*self.pods.prefix, "sh", "-c", mounts + 'exec "$@"', "sh", *command], text=True,
                                    stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)

    @contextmanager
    def sidecar(self, name):
        """Runs beside this pod's node. It must run until SIGTERM, and then end. Yields the path of its log."""
        pod, log = self.pods[name], self.directory / f"{name}-offsite.log"
        spec = pod_of(pod.stateful_set)
        volumes = self._volumes(spec)
        volumes.update({mount["name"]: pod.root / mount["mountPath"][1:] for mount in pod.container["volumeMounts"]
                        if "subPath" not in mount})
        with open(log, "w") as output:
            process = self._start(spec["containers"][1], volumes, name, output)
        try:
            yield log
            assert process.poll() is None, log.read_text()
            process.terminate()
            assert process.wait(COMMAND_TIMEOUT_S) == 0
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def run(self, job):
        """The exit status of the job, and what `kubectl logs` shows."""
        spec = pod_of(job)
        volumes = self._volumes(spec)
        for container in spec.get("initContainers", []) + spec["containers"]:
            with tempfile.TemporaryFile("w+") as output:
                status = self._start(container, volumes, "", output).wait(COMMAND_TIMEOUT_S)
                output.seek(0)
                log = output.read()
            print(log)
            if status != 0:
                break
        return status, log
