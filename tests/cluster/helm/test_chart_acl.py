"""The Helm chart takes a secret with an ACL file."""

import signal

import pytest

from chart import Pods, Release, needs_helm, pod_of, render, secret, variables_of
from kvtest import eventually
from released import COMMITS, unpack_release
from securitytest import PASSWORD, password_of

pytestmark = needs_helm

NODES = "StatefulSet/simple-kv"
ACL = {"acl": {"existingSecret": "rights"}}


def test_nodes_follow_the_secret_and_keep_their_probes_and_metrics(network, kv):
    objects = render({**ACL, "nodes": 1, "password": PASSWORD,
                      "serviceMonitor": {"enabled": True, "password": password_of("metrics")}})
    pods, name = Pods(kv, network), "simple-kv-0"
    pods.apply({**objects, "Secret/rights": secret({"users.acl": "user default off\nuser old on >hush ~* +@all\n"})})
    assert pods.ask(name, "SET", "fruit", "apple", login=("old", "hush")) == b"OK"

    pods.apply({**objects, "Secret/rights": secret({"users.acl": "user default off\nuser new on >hush +info\n"})})
    pods[name].send_signal(signal.SIGHUP)
    eventually(lambda: b"new" in pods.ask(name, "ACL", "USERS"), 30, "the node reads the new secret")
    assert pods.ask(name, "ACL", "USERS") == [b"default", b"metrics", b"new"]
    for login in "new:hush", f"metrics:{password_of('metrics')}":
        assert "simplekv_credentials_valid 1" in pods.get(pods[name], "http", "/metrics", login)


def test_prometheus_may_be_a_user_of_the_acl_file_and_null_means_no_file():
    render({**ACL, "serviceMonitor": {"enabled": True, "existingSecret": "metrics"}})
    assert render({"acl": None}) == render({"acl": {"existingSecret": None}}) == render()


@pytest.mark.parametrize("version", COMMITS)
def test_a_release_of_an_earlier_chart_gets_the_secret_with_reuse_values(tmp_path, version):
    (tree := tmp_path / "released").mkdir()
    unpack_release(version, tree, "docker/chart")
    with Release(tmp_path) as release:
        release.install(tree / "docker/chart")
        assert "KV_ACL_FILE" not in variables_of(release.upgrade("--reuse-values")[NODES])
        for values in ACL, None:
            nodes = release.upgrade("--reuse-values", values=values)[NODES]
            assert "KV_ACL_FILE" in variables_of(nodes) and "rights" in str(pod_of(nodes)["volumes"])
