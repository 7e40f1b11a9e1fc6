"""Options: flags, environment, configuration file, their order, and what bad ones are told."""

import json

import pytest

from kvtest import eventually, free_ports
from machineprobes import skip_without_ipv6


def refused(result, *named, status=2):
    """The program ended with this status and one line that names all of these."""
    assert result.returncode == status, result
    assert result.stdout == ""
    assert result.stderr.endswith("\n") and result.stderr.count("\n") == 1, result.stderr
    for word in named:
        assert word in result.stderr, (word, result.stderr)


def test_a_bad_value_is_named_with_its_option(kv):
    refused(kv.run("--port", "80x"), "--port", "80x")


def test_flag_comes_before_environment_before_file_before_default(kv, tmp_path):
    config = tmp_path / "kv.ini"
    config.write_text("# a comment\n; another\n\nname = from-file\ncluster=from-file\n"
                      "ack-timeout = 100ms\nmin-acks = 1\n")
    node = kv.prepare("log", config=config, env={"KV_CLUSTER": "from-environment"})
    del node.options["name"]
    info = node.start().info()
    assert (info["name"], info["cluster"]) == ("from-file", "from-environment")
    assert "of 1 peers confirmed within 100 ms" in node.cmd("SET", "k", "v")
    node.stop()
    node.env["KV_NAME"] = "from-environment"
    node.options["cluster"] = "from-flag"
    info = node.start().info()
    assert (info["name"], info["cluster"]) == ("from-environment", "from-flag")
    node.stop()
    del node.options["config"], node.options["cluster"]
    node.env.clear()
    info = node.start().info()
    assert (info["name"].rpartition(":")[2], info["cluster"]) == (str(node.port), "simple-kv")


def test_the_configuration_file_may_be_named_in_the_environment(kv, tmp_path):
    config = tmp_path / "kv.ini"
    config.write_text("cluster = from-file\n")
    assert kv.node(env={"KV_CONFIG": str(config)}).info()["cluster"] == "from-file"


def test_version_is_that_of_info(kv):
    result = kv.run("--version")
    assert result.returncode == 0 and result.stderr == "" and result.stdout.count("\n") == 1
    assert kv.node().info()["version"] in result.stdout


def test_a_port_in_use_is_one_clear_line_and_status_1(kv):
    node = kv.node()
    result = kv.run("--port", node.port)
    refused(result, str(node.port), status=1)
    assert "in use" in result.stderr
    assert node.cmd("PING") == "+PONG"


def test_an_address_that_is_not_ours_is_one_clear_line_and_status_1(kv):
    refused(kv.run("--port", 0, "--bind", "192.0.2.1", "--password-file", "none"), "192.0.2.1", status=1)


def test_port_0_takes_any_free_port(kv):
    one, two = kv.node(port=0), kv.node(port=0)
    assert 0 not in (one.port, two.port) and one.port != two.port
    assert one.cmd("PING") == two.cmd("PING") == "+PONG"


def test_an_ipv6_address_works_as_any_other(kv):
    port = free_ports(1)[0]
    skip_without_ipv6()
    node = kv.node(host="::1", port=port)
    other = kv.node(host="::1", peers=f"[::1]:{port}")
    node.cmd("SET", "k", "v")
    eventually(lambda: other.cmd("GET", "k") == "v", 10, "the peers link up")
    assert kv.run("--healthcheck", "--bind", "::1", "--port", port).returncode == 0


def test_the_node_listens_only_where_it_was_told(kv):
    node = kv.node()
    assert node.cmd("PING") == "+PONG"
    node.host = "127.0.0.2"
    with pytest.raises(ConnectionRefusedError):
        node.connect()
    anywhere = kv.node(bind="0.0.0.0", password_file="none")
    for host in ("127.0.0.1", "127.0.0.2"):
        anywhere.host = host
        with anywhere.connect() as conn:
            assert conn.cmd("PING") == "+PONG"


def test_the_healthcheck_tells_a_live_node_from_none(kv):
    node = kv.node()
    before = node.log_lines()
    for _ in range(5):
        assert kv.run("--healthcheck", "--port", node.port).returncode == 0
    assert kv.run("--healthcheck", env={"KV_PORT": str(node.port)}).returncode == 0
    assert kv.run("--healthcheck", "--port", node.port, "--bind", "0.0.0.0").returncode == 0
    assert node.log_lines() == before
    result = kv.run("--healthcheck", "--port", free_ports(1)[0])
    assert result.returncode == 1 and result.stderr.count("\n") == 1


def test_the_healthcheck_fails_on_a_node_that_hangs(kv):
    node = kv.node()
    node.pause()
    try:
        result = kv.run("--healthcheck", "--port", node.port, deadline_s=8)
    finally:
        node.resume()
    assert result.returncode == 1 and result.stderr.count("\n") == 1


def test_json_logs_are_one_object_a_line(kv):
    node = kv.node("json", log_format="json", peers="127.0.0.1:1", log_level="debug",
                   cluster='quo"te\\')
    with node.connect() as conn:
        conn.send(b"\x00KVP garbage \xff\x00\n")
        conn.half_close()
        conn.rest()
    eventually(lambda: len(node.log_lines()) >= 2, 5, "some log lines")
    node.stop()
    entries = [json.loads(line) for line in node.log_lines()]
    assert all({"time", "level", "message"} <= set(entry) for entry in entries)
    assert {entry["level"] for entry in entries} <= {"debug", "info", "warn", "error"}
    assert any("listening on" in entry["message"] for entry in entries)


def test_the_log_level_silences_what_is_below_it(kv):
    node = kv.prepare("quiet", log_level="error")
    node._listening = lambda: True
    node.start()
    eventually(lambda: node.cmd("PING") == "+PONG", 10, "the quiet node answers")
    node.stop()
    assert node.log() == ""


def test_the_log_names_a_variable_that_has_no_effect(kv):
    node = kv.node(env={"KV_MAX_MEMROY": "1GiB", "KV_PORT": "tcp://10.0.0.1:80", "KV_USER": "bob"})
    warnings = [line for line in node.log_lines() if "WARN" in line]
    assert len(warnings) == 1 and "did you mean KV_MAX_MEMORY?" in warnings[0], warnings


def test_variables_like_those_of_a_new_option_do_not_stop_the_start(kv):
    node = kv.node(env={"KV_DATABASE": "x", "KV_SCRIPT_TIMEOUT": "never"})
    node.wait_log("KV_DATABASE has no effect: did you mean KV_DATABASES?")
    node.wait_log("KV_SCRIPT_TIMEOUT has no effect")


def test_a_node_does_not_start_with_a_password_that_it_ignores(kv):
    refused(kv.run("--port", 0, env={"KV_PASSWORD": "0123456789abcdef"}), "KV_PASSWORD", "KV_PASSWORD_FILE")


def test_a_node_without_a_directory_for_its_data_says_so(kv, tmp_path):
    """Also if the setting is empty, as after a script whose variable was not set."""
    (tmp_path / "kv.ini").write_text("data-dir =\n")
    for options in ({}, {"config": tmp_path / "kv.ini"}, {"env": {"KV_DATA_DIR": ""}}):
        kv.node(**options).wait_log("no --data-dir: data is in memory only")
    assert "in memory only" not in kv.node(data_dir=tmp_path / "data").log()


def test_a_voter_without_a_directory_for_its_data_warns(kv, tmp_path):
    warning = "the leader port can lose acknowledged writes"
    first = kv.node(leader_port=free_ports(1)[0])
    with_disk = kv.node(leader_port=free_ports(1)[0], peers=first.address, data_dir=tmp_path / "data")
    kv.node(leader_port=free_ports(1)[0], peers=first.address).wait_log(f"WARN .*{warning}; give each node")
    assert warning not in first.log() + with_disk.log()


def test_a_node_finds_its_data_although_a_comment_was_added(kv, tmp_path):
    config = tmp_path / "kv.ini"
    config.write_text(f"data-dir = {tmp_path}/data\n")
    node = kv.node(config=config)
    node.cmd("SET", "k", "v")
    node.stop()
    config.write_text(f"data-dir = '{tmp_path}/data'   # the fast disk\r\n")
    assert node.start().wait_ready().cmd("GET", "k") == "v"
