"""The volumes of the chart's pods are cloned and restored."""

import shutil
from pathlib import Path

from chart import Pods, needs_helm, render
from kvtest import eventually
from securitytest import PASSWORD

pytestmark = needs_helm

NAMES = [f"simple-kv-{number}" for number in range(3)]


def put(pods, value):
    assert pods.ask(NAMES[0], "SET", "order", value) == b"OK"
    for name in NAMES:
        eventually(lambda name=name: pods.ask(name, "GET", "order", port="kv") == value, 30, f"{name} has the key")


def volume(pods, name):
    return Path(pods[name].env["KV_DATA_DIR"])


def restore(pods, name, saved):
    shutil.rmtree(volume(pods, name))
    shutil.copytree(saved, volume(pods, name))


def start_and_expect(pods, names, value):
    for name in names:
        pods[name].start()
    for name in names:
        pods.wait_ready(name)
    pods.wait_voters()
    assert [pods.ask(name, "GET", "order") for name in NAMES] == [value] * 3
    own, = {pods.info(name)["cluster_id"] for name in NAMES}
    return own


def test_volumes_are_restored_one_and_all_and_a_clone_of_another_pod_serves_as_its_own(network, kv):
    pods = Pods(kv, network)
    pods.apply(render({"password": PASSWORD}))
    pods.wait_voters()
    put(pods, b"saved")
    for name in NAMES:
        pods[name].stop()
        shutil.copytree(volume(pods, name), kv.directory / f"saved-{name}")
    own = start_and_expect(pods, NAMES, b"saved")
    put(pods, b"later")
    for source in NAMES[2], NAMES[1]:
        pods[NAMES[2]].stop()
        restore(pods, NAMES[2], kv.directory / f"saved-{source}")
        assert start_and_expect(pods, NAMES[2:], b"later") == own
    for name in NAMES:
        pods[name].stop()
    for name in NAMES:
        restore(pods, name, kv.directory / f"saved-{name}")
    assert start_and_expect(pods, NAMES, b"saved") == own
