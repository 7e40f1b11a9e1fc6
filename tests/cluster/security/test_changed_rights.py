"""A starting node warns of the users whose rules had another effect in 0.5.0."""

import re

from clitest import Cli
from kvtest import BINARY
from securitytest import Client

CHANGED = {"shop": "~app:* +@all", "nightly": "~* +@all -sync -psync", "nested": "~* +get (~app:* +acl)"}
UNCHANGED = {"admin": "~* +@all", "app": "~app:* +@all -@dangerous", "wide": "~* +@all -@admin", "gone": "off +@all",
             "no-backup": "~* +@all -sync -backup", "both": "~app:* +@all (~* +@all)",
             "mended-shop": CHANGED["shop"] + " -@admin", "mended-nightly": CHANGED["nightly"] + " +backup"}
ADVICE = {("shop", "-@admin", "rules"), ("nightly", "+backup", "rules"), ("nested", "-@admin", "selector 1")}


def advice(node):
    return set(re.findall(r"WARN .*the user '(.*)' .* add (\S+) at the end of its (.*)", "\n".join(node.log_lines())))


def test_the_log_names_each_user_of_a_file_and_a_rule_that_helps(kv, tmp_path):
    acl, password = tmp_path / "users.acl", tmp_path / "password"
    acl.write_text("".join(f"user {name} on >tiger {rules}\n" for name, rules in (UNCHANGED | CHANGED).items()))
    password.write_text("tiger\n")
    node = kv.node(acl_file=acl)
    node.wait_log("'nested'")
    assert advice(node) == ADVICE
    assert Cli([node], script=BINARY, KV_USER="mended-nightly", KV_PASSWORD_FILE=str(password)).out("backup", "-")
    with Client(node.host, node.port, login=("mended-shop", "tiger")) as conn:
        assert conn.ask("ACL", "SETUSER", "other").plain().startswith(b"NOPERM")


def test_the_log_names_stored_users_too(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    for name, rules in (UNCHANGED | CHANGED).items():
        assert node.cmd("ACL", "SETUSER", name, "on", ">tiger", *rules.split()) == "OK"
    node.stop()
    node.start()
    for name in CHANGED:
        node.wait_log(f"'{name}'.*0.5.0")
    assert advice(node) == ADVICE
