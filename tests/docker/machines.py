"""Machines with systemd, on which the Debian package can be installed: containers whose process 1 is
systemd."""

import os

import compose_cluster as kv

IMAGE = "simple-kv-tests/machine"
BUILD = kv.REPOSITORY / "build-test" / "package"

# systemd needs its control groups to be writable. Docker mounts them read-only, unless the container
# has privileges that not every machine can give.
DOCKERFILE = """
FROM {base}
RUN apt-get update && DEBIAN_FRONTEND=noninteractive \
    apt-get install -y --no-install-recommends systemd-sysv bash-completion openssl sudo curl \
        rclone {packages} && \
    apt-get install -y --no-install-recommends --download-only haproxy prometheus && \
    rm -f /etc/apt/apt.conf.d/docker-clean
CMD mount -o remount,rw /sys/fs/cgroup; exec /sbin/init
"""


class Machine:
    def __init__(self, name):
        self.name = name

    def start(self, *options):
        self.remove()
        kv.docker("run", "-d", "--name", self.name, "--cap-add=SYS_ADMIN", "--cgroupns=private",
                  "--security-opt=apparmor=unconfined", "--tmpfs=/run", *options, IMAGE)

    def run(self, script, expect=0, timeout_s=kv.COMMAND_TIMEOUT_S):
        return kv.run("docker", "exec", "-i", self.name, "bash", "-c", script, expect=expect, timeout_s=timeout_s)

    def copy(self, path, to):
        kv.docker("cp", str(path), f"{self.name}:{to}")

    def copy_tree(self, to):
        """This repository, without what was built."""
        self.run(f"mkdir -p {to}")
        kv.run("sh", "-c", f"git ls-files -z | tar -c --null -T - | docker exec -i {self.name} tar -x -C {to}")

    def wait_up(self):
        kv.until("systemd to be up", lambda: "running" in self.run("systemctl is-system-running", None))

    def remove(self):
        kv.run("docker", "rm", "-f", "-v", self.name, expect=None)


def build_image():
    """It already has what the package needs, so that installing it is quick."""
    needed = (kv.REPOSITORY / "docker/packages-run.txt").read_text().split()
    kv.run("docker", "build", "-t", IMAGE, "-", timeout_s=kv.BUILD_TIMEOUT_S,
           stdin=DOCKERFILE.format(base=os.environ["BASE_IMAGE"], packages=" ".join(needed)))


def build_package(version):
    """A package of this tree, with the program that the image contains."""
    kv.run("cmake", "-S", ".", "-B", BUILD, "-G", "Ninja")
    container = kv.docker("create", kv.PROGRAM_IMAGE).strip()
    kv.docker("cp", f"{container}:/usr/local/bin/simple-kv", str(BUILD))
    kv.docker("rm", container)
    return pack(BUILD, version)


def pack(build, version):
    kv.run("sh", "-c", 'umask 027 && cpack "$@"', "sh", "--config", build / "CPackConfig.cmake", "-B", build,
           "-D", f"CPACK_PACKAGE_VERSION={version}", timeout_s=600)
    return next(build.glob(f"simple-kv_{version}_*.deb"))
