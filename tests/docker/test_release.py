"""The files that .ci/release makes, used as by a stranger: without the checkout. Those for arm64 run in qemu-user."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

import compose_cluster as kv
from machines import Machine

VERSION = re.search(r"^project\(simple-kv VERSION (\S+)", (kv.REPOSITORY / "CMakeLists.txt").read_text(), re.M)[1]
TAG = f"v{VERSION}"
IMAGE_REPOSITORY = "registry.invalid/someone/simple-kv"
PATH = os.pathsep.join(filter(None, [os.environ.get("KV_TEST_PROGRAMS"), os.environ["PATH"]]))
COMPILED_IN = {"liblua5.1-0-dev", "lua-cjson-dev", "lua-bitop-dev", "libjansson-dev", "uthash-dev", "libxxhash-dev"}
ARCHITECTURES = (os.environ.get("ARCHITECTURE") or "amd64 arm64").split()  # .ci/release reads the variable, too
USUAL_NAMES = {"simple-kv:latest": 0, f"simple-kv:{VERSION}": 0, f"{IMAGE_REPOSITORY}:{VERSION}": 0,
               "simple-kv:redis": 1, f"simple-kv:{VERSION}-redis": 1}  # with their index in `images`
SLOW_S = 900  # for one step in qemu

pytestmark = [
    pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long"),
    pytest.mark.skipif(not shutil.which("helm", path=PATH) or not shutil.which("syft", path=PATH),
                       reason="needs helm and syft (from conda-forge), in the PATH or in KV_TEST_PROGRAMS")]


def git(checkout, *arguments):
    kv.run("git", "-C", checkout, "-c", "user.name=Test", "-c", "user.email=test@simple-kv.invalid", *arguments)


def make_checkout(directory):
    """Commits this tree, as it is now, to a new repository, and tags it."""
    kv.run("sh", "-c", f"git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t {directory}")
    for arguments in ["init"], ["add", "."], ["commit", "-m", "all"], ["tag", "-a", "-m", TAG, TAG]:
        git(directory, *arguments)
    return directory


def release(checkout, *arguments, **variables):
    return subprocess.run([checkout / ".ci/release", *arguments], env={**os.environ, "PATH": PATH, **variables},
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)


def ids_of(names):
    return {name: kv.docker("images", "-q", name).strip() for name in names}


@pytest.fixture(scope="module")
def bases():
    if "arm64" not in ARCHITECTURES:
        return {"amd64": os.environ["BASE_IMAGE"], "arm64": ""}
    engine = pathlib.Path(__file__).with_name("engine.sh")
    exports = kv.run("env", "KV_TEST_ARCH=arm64", engine, "start", timeout_s=2 * SLOW_S)
    return {"amd64": os.environ["BASE_IMAGE"], "arm64": re.search(r"^export BASE_IMAGE=(.*)$", exports, re.M)[1]}


@pytest.fixture(scope="module")
def files(bases, tmp_path_factory):
    """The directory of a release. Its checkout is gone."""
    checkout, downloads = make_checkout(tmp_path_factory.mktemp("checkout")), tmp_path_factory.mktemp("downloads")
    before = ids_of(USUAL_NAMES)
    done = release(checkout, TAG, BASE_IMAGE_ARM64=bases["arm64"], IMAGE_REPOSITORY=IMAGE_REPOSITORY)
    assert done.returncode == 0, done.stdout[-5000:]
    assert ids_of(USUAL_NAMES) == before
    (checkout / "build-release").replace(downloads)
    shutil.rmtree(checkout)
    return downloads


@pytest.fixture(scope="module", params=ARCHITECTURES)
def arch(request):
    return request.param


def file_of(files, arch, ending):
    return files / f"simple-kv_{VERSION}_{arch}.{ending}"


@pytest.fixture(scope="module")
def images(files, arch):
    """The default image and the one for services of Redis, loaded from their file."""
    names = f"simple-kv:{VERSION}-{arch}", f"simple-kv:{VERSION}-redis-{arch}"
    kv.docker("rmi", "--no-prune", *names)
    before = ids_of(USUAL_NAMES)
    kv.docker("load", "-i", file_of(files, arch, "images.tar.gz"), timeout_s=SLOW_S)
    yield names
    for name, image in before.items():
        kv.docker(*(("tag", image) if image else ("rmi",)), name)
    kv.docker("rmi", "--no-prune", *names)


@pytest.fixture(scope="module")
def machine(files, bases, arch):
    """A bare Debian, on which apt has installed the package."""
    made = Machine("simple-kv-test-release")
    made.remove()
    kv.docker("run", "-d", "--init", "--ulimit=core=0", "--name", made.name, bases[arch], "sleep", "infinity")
    try:
        made.copy(file_of(files, arch, "deb"), "/tmp")
        made.run("apt-get update && apt-get install -y --no-install-recommends systemd-standalone-sysusers /tmp/*.deb",
                 timeout_s=SLOW_S)
        yield made
    finally:
        made.remove()


@pytest.mark.parametrize("change, tag, reason", [
    ("echo >>README.md", TAG, "not clean; commit or remove these changes:\n M README.md"),
    ("touch src/new.c", TAG, "not clean; commit or remove these changes:\n?? src/new.c"),
    ("git tag v9.9.9", "v9.9.9", f"needs the tag {TAG}"),
    (f"git tag -d {TAG}", TAG, f"does not have the tag {TAG}")], ids=["changed", "new", "other version", "no tag"])
def test_a_wrong_checkout_is_refused(tmp_path, change, tag, reason):
    subprocess.run(change, shell=True, cwd=make_checkout(tmp_path), check=True)
    done = release(tmp_path, tag)
    assert done.returncode == 1 and reason in done.stdout
    assert not (tmp_path / "build-release").exists()


def test_an_unknown_processor_is_refused():
    done = release(kv.REPOSITORY, ARCHITECTURE="x86")
    assert done.returncode == 1 and "expected amd64 or arm64" in done.stdout


def test_the_images_load_under_the_names_of_compose_the_chart_and_the_readme(images):
    loaded = ids_of(images)
    assert ids_of(USUAL_NAMES) == {name: loaded[images[target]] for name, target in USUAL_NAMES.items()}


def test_each_file_has_its_checksum(files):
    expected = {f"simple-kv-{VERSION}.tgz", *(file_of(files, arch, ending).name for arch in ARCHITECTURES
                                              for ending in ("deb", "debug", "images.tar.gz", "spdx.json",
                                                             "linux.tar.gz", "linux.spdx.json"))}
    assert {path.name for path in files.iterdir()} == {*expected, "SHA256SUMS"}
    assert set((files / "SHA256SUMS").read_text().splitlines()) == {
        f"{hashlib.sha256((files / name).read_bytes()).hexdigest()}  {name}" for name in expected}


def test_the_chart_names_the_published_image(files):
    rendered = kv.run(shutil.which("helm", path=PATH), "template", "kv", files / f"simple-kv-{VERSION}.tgz")
    assert set(re.findall(r'\bimage: "?([^"\s]+)', rendered)) == {f"{IMAGE_REPOSITORY}:{VERSION}"}


def test_the_sbom_has_what_is_linked_and_what_is_compiled_in(files, arch):
    packages = {package["name"]: package for package in json.loads(file_of(files, arch, "spdx.json").read_text())[
        "packages"]}
    linked = (kv.REPOSITORY / "docker/packages-run.txt").read_text().split()
    assert packages.keys() >= {*COMPILED_IN, *linked}
    assert packages["simple-kv"]["versionInfo"] == VERSION
    assert packages["liblua5.1-0-dev"]["versionInfo"].startswith("5.1.")
    assert f"arch={arch}" in json.dumps(packages["liblua5.1-0-dev"])


@pytest.mark.parametrize("target", [0, 1], ids=["default", "redis"])
def test_an_image_runs_a_node(images, arch, target):
    assert kv.docker("image", "inspect", "--format", "{{.Architecture}}", images[target]).strip() == arch
    node = kv.docker("run", "-d", "-e", "KV_PUBLISH=127.0.0.1", images[target]).strip()
    try:
        kv.until("the node to answer", lambda: kv.run("docker", "exec", node, "redis-cli", "PING", expect=None)
                 == "PONG\n", timeout_s=SLOW_S)
        assert kv.docker("exec", node, "redis-cli", "EVAL", "return redis.call('INCR', 'n')", "0") == "1\n"
    finally:
        kv.docker("rm", "-f", "-v", node)


def start_node(machine, port):
    """Returns its process id. It logs to /tmp/PORT.log."""
    pid = machine.run(f"simple-kv --port {port} >/tmp/{port}.log 2>&1 & echo $!").strip()
    kv.until("the node to be ready", lambda: "ready: " in machine.run(f"cat /tmp/{port}.log", None), timeout_s=SLOW_S)
    return pid


def test_the_package_runs_a_node(machine, arch):
    assert machine.run("dpkg-query -W -f '${Architecture} ${Version}' simple-kv") == f"{arch} {VERSION}"
    start_node(machine, 8080)
    assert machine.run("kv-cli set fruit apple && kv-cli get fruit", timeout_s=SLOW_S) == "OK\napple\n"
    assert set(machine.run("find /usr/share/simple-kv/notices -type f -printf '%f '").split()) == COMPILED_IN


def test_the_tarball_runs_and_its_sbom_lists_what_it_bundles(files: pathlib.Path, machine: Machine, arch: str) -> None:
    machine.copy(file_of(files, arch, "linux.tar.gz"), "/opt")
    assert VERSION in machine.run("cd /opt && tar -xf *.tar.gz && */usr/bin/simple-kv --version", timeout_s=SLOW_S)
    bundled = machine.run("sed -n 's/^Package: //p' /opt/*/usr/share/simple-kv/notices/PACKAGES").split()
    listed = json.loads(file_of(files, arch, "linux.spdx.json").read_text())["packages"]
    assert {package["name"] for package in listed} == {"simple-kv", *bundled} >= {"libssl3", *COMPILED_IN}


def build_id(path):
    return re.search(r"Build ID: (\w+)", kv.run("readelf", "--notes", path))[1]


def test_the_package_and_the_images_have_the_program_of_the_symbols(files, machine, images, arch, tmp_path):
    program = tmp_path / "simple-kv"
    kv.docker("cp", f"{machine.name}:/usr/bin/simple-kv", program)
    for image in images:
        checksum = kv.docker("run", "--rm", image, "sha256sum", "/usr/local/bin/simple-kv").split()[0]
        assert checksum == hashlib.sha256(program.read_bytes()).hexdigest()
    assert build_id(program) == build_id(file_of(files, arch, "debug"))
    assert not re.search(r"\.symtab|\.debug_", kv.run("readelf", "--sections", program))


def test_the_symbols_resolve_the_backtrace_of_a_crash(files, machine, arch):
    """With the command that the log names."""
    symbols = file_of(files, arch, "debug")
    machine.run(f"kill -SEGV {start_node(machine, 8081)}")
    kv.until("the report", lambda: "addr2line -fipe SYMBOLS" in machine.run("cat /tmp/8081.log"), timeout_s=SLOW_S)
    log = machine.run("cat /tmp/8081.log")
    assert f"build id {build_id(symbols)}" in log
    frames = kv.run("addr2line", "-fipe", symbols, *re.findall(r"#\d+ simple-kv\+(0x\w+)", log))
    name, path, line = re.search(r"(\w+) at /simple-kv/(src/server/\S+\.c):(\d+)", frames).groups()
    assert re.search(r"\bmain at /simple-kv/src/main\.c:\d+", frames), frames
    before = "\n".join((kv.REPOSITORY / path).read_text().splitlines()[:int(line)])
    assert re.findall(r"^\w.*?(\w+)\(", before, re.M)[-1] == name, frames
