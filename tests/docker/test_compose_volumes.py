"""The volumes of docker-compose.yml are cloned, moved and restored."""

from collections.abc import Iterator

import pytest

import compose_cluster as kv

CLONE, STORE = "simple-kv-tests-clone", "simple-kv-tests-archives"
VOLUME_OF = dict(zip(kv.NODES, kv.VOLUMES))


@pytest.fixture(autouse=True)
def leftovers(cluster: None) -> Iterator[None]:
    yield
    kv.run("docker", "rm", "-f", "-v", CLONE, expect=None)
    kv.run("docker", "volume", "rm", "-f", CLONE, STORE, expect=None)


def in_volume(volume: str, script: str) -> None:
    kv.docker("run", "--rm", "--user", "0", "-v", f"{volume}:/data", "-v", f"{STORE}:/store", "-w", "/data",
              "--entrypoint", "sh", kv.PROGRAM_IMAGE, "-ec", script)


def save(node: str) -> None:
    in_volume(VOLUME_OF[node], f"tar -cf /store/{node}.tar .")


def restore(node: str, volume: str) -> None:
    in_volume(volume, f"find . -mindepth 1 -delete; tar -xf /store/{node}.tar")


def write(value: str) -> None:
    kv.wait_leader()
    assert kv.ask(kv.LEADER_PORTS["node1"], f"SET order {value}") == "OK"
    for node in kv.NODES:
        kv.wait_value(node, "order", value)


def start_and_expect(value: str, own_id: str) -> None:
    kv.compose("start")
    kv.wait_linked()
    kv.wait_leader()
    assert [kv.ask(port, "GET order") for port in kv.LEADER_PORTS.values()] == [value] * 3
    assert {kv.info(node)["cluster_id"] for node in kv.NODES} == {own_id}


def test_a_flushed_clone_never_gets_the_seat_of_its_original() -> None:
    write("paid")
    own_id = kv.info("node1")["cluster_id"]
    kv.compose("stop", kv.service("node3"))
    save("node3")
    start_and_expect("paid", own_id)
    restore("node3", CLONE)
    kv.docker("run", "-d", "--name", CLONE, "--network", kv.NETWORK, "-v", f"{CLONE}:/data", "-e", "KV_NAME=node3",
              "-e", "KV_PASSWORD_FILE=none", "-e", "KV_PEERS=simple-kv-node1:8080,simple-kv-node2:8080",
              kv.PROGRAM_IMAGE)
    kv.until("the status to name the clone", lambda: "is refused: node3 (1 key) and" in kv.cli("status", expect=None))
    kv.until("the clone to be flushed", lambda: kv.run("docker", "exec", CLONE, "redis-cli", "-p", "8080", "FLUSHALL",
                                                       expect=None) == "OK\n")
    kv.compose("stop", kv.service("node3"))
    kv.until("the clone to be refused for its data",
             lambda: "clusters that began separately" in kv.cli("status", expect=None))
    start_and_expect("paid", own_id)


def test_one_restored_volume_catches_up_and_all_bring_the_old_data_back() -> None:
    write("saved")
    own_id = kv.info("node1")["cluster_id"]
    kv.compose("stop")
    for node in kv.NODES:
        save(node)
    start_and_expect("saved", own_id)
    write("later")
    kv.compose("stop", kv.service("node2"))
    restore("node2", VOLUME_OF["node2"])
    start_and_expect("later", own_id)
    kv.compose("stop")
    for node in kv.NODES:
        restore(node, VOLUME_OF[node])
    start_and_expect("saved", own_id)
