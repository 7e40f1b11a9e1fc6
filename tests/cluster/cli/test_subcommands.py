"""simple-kv backup, export, check, gateway and healthcheck, without kv-cli.sh; and the --help that lists them."""

import json
import os
import re
import stat
import subprocess

from backupfile import File
from clitest import SERVER, Cli, fails, nodes_list
from gateway import prepare_gateway
from kvtest import BINARY, REPOSITORY, free_ports
from leadertest import leader_port, wait_leader


def subcommands(kv):
    names = re.findall(r"^  ([a-z][-a-z]+)  ", kv.run("--help").stdout, re.M)
    assert {"backup", "export", "check", "gateway", "healthcheck", "safe-to-stop", "help"} <= set(names)
    return names


def test_the_help_lists_subcommands_first_and_no_task_flags(kv):
    text = kv.run("--help").stdout
    assert text.index("\n  backup ") < text.index("\n  --data-dir ") < text.index("\n  --segment-size ")
    assert not re.search(r"^  --(check|export|gateway|healthcheck|rewind|route) ", text, re.M)
    for name in subcommands(kv):
        done = kv.run(name, "--help")
        assert done.returncode == 0 and done.stdout.startswith(f"Usage: simple-kv {name} "), done
        assert kv.run("help", name).stdout == done.stdout
    assert kv.run("help").stdout == text
    assert kv.run("help", "bakup").returncode == kv.run("help", "backup", "check").returncode == 2


def test_the_entry_point_of_the_images_passes_each_subcommand_on(kv, tmp_path):
    (tmp_path / "simple-kv").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "simple-kv").chmod(0o755)
    for name in subcommands(kv):
        for image in {}, {"SIMPLE_KV_REDIS_IMAGE": "1"}:
            done = subprocess.run(["/bin/sh", REPOSITORY / "docker/entrypoint.sh", name, "x"], capture_output=True,
                                  text=True, env={"PATH": str(tmp_path), **image})
            assert done.stdout == f"{name} x\n", done


def test_variables_start_no_task_beside_the_flags_of_a_node(kv, tmp_path):
    node = kv.node(env={"KV_CHECK": str(tmp_path), "KV_RESHARD": "copy"})
    assert node.cmd("SET", "key", "value") == "OK"
    for name in "KV_CHECK", "KV_RESHARD":
        node.wait_log(f"{name} has no effect")


def test_backup_export_and_check(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    node.cmd("SET", "key", "value")
    env, link, path = {"KV_NODES": nodes_list([node])}, tmp_path / "latest", tmp_path / "all"
    link.symlink_to("all")
    assert kv.run("backup", link, env=env).returncode == 0 and link.is_symlink()
    assert File(path.read_bytes()).live().keys() == {b"key"} and stat.S_IMODE(path.stat().st_mode) & ~0o640 == 0
    assert json.loads(kv.run("export", env=env).stdout) == {"key": "key", "value": "value"}
    assert kv.run("export", "-n", node.name, tmp_path / "dump.RDB.zst", env=env).returncode == 0
    assert "dump.rdb " in kv.run("check", tmp_path / "dump.RDB.zst").stdout
    os.mkfifo(tmp_path / "pipe")
    for words in [], [tmp_path], [tmp_path / "pipe"]:
        assert kv.run("backup", *words, env=env).returncode == 2
    node.stop()
    for whole in path, tmp_path / "data":
        done = kv.run("check", whole)
        assert done.returncode == 0 and "damage     none" in done.stdout, done
    os.truncate(path, path.stat().st_size - 1)
    assert kv.run("check", path).returncode == 1
    for words in [], [path, path], ["--fast", path], [tmp_path / "none"], ["--repair-tail", path]:
        assert kv.run("check", *words).returncode == 2


def test_gateway_and_healthcheck(kv):
    node = wait_leader([kv.node(leader_port=free_ports(1)[0])])
    leaders = f"{node.host}:{leader_port(node)}"
    for name, words, env in ("by-word", [leaders], {}), ("by-variable", [], {"KV_GATEWAY": leaders}):
        gateway = prepare_gateway(kv, [], name, gateway=None, env=env)
        gateway.prefix = ["sh", "-c", f'exec "$0" gateway {" ".join(words)} "$@"']
        with gateway.start().wait_ready().client() as client:
            client.value("SET", name, "yes")
        assert node.cmd("GET", name) == "yes"
    for words in [], ["--port", "0"], [leaders, "--data-dir", "x"]:
        assert kv.run("gateway", *words).returncode == 2
    assert kv.run("healthcheck", "--port", node.port).returncode == 0
    assert kv.run("healthcheck", env={"KV_PORT": str(free_ports(1)[0])}).returncode == 1


def test_get_says_how_to_read_a_stream(kv):
    node = kv.node()
    node.cmd("XADD", "events", "*", "a", "b")
    fails(Cli([node])("get", "events"), SERVER, "events is a stream", "XRANGE")


def test_kv_nodes_may_have_white_space(kv):
    address = kv.node().address
    for nodes in f"{address}\n", f" a={address} , b=\t{address},\n", f"a={address},\n\tb={address}\n":
        assert Cli(nodes, KV_BINARY=BINARY).out("backup", "-") and Cli(nodes, script=BINARY).out("backup", "-")
    assert Cli(f"{address}\n# the script reads one line", KV_BINARY=BINARY).out("backup", "-")
