"""docs/guide/upgrading.md with docker-compose.yml: from the last release and back, while applications write."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

import compose_cluster as kv
from released import LAST
from upgrades import VERSION, Load, check_out_last_release, command, finish, watched

GATEWAY_PORT, BALANCER_PORT = 8079, 8070

pytestmark = pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long")


def type_in(checkout: Path, line: str) -> None:
    line = line.replace("docker compose", " ".join(kv.compose_command()))
    print(kv.run("sh", "-ec", f'exec 2>&1; cd "$0"; {line}', checkout, timeout_s=kv.BUILD_TIMEOUT_S))


def in_node(line: str) -> str:
    return kv.run("docker", "exec", kv.container("node1"), "sh", "-c", f'said=$({line}) && echo "$said"', expect=None)


@pytest.fixture
def last(image: None, tmp_path: Path) -> Iterator[Path]:
    """A checkout in which Compose sees the same project."""
    yield check_out_last_release(tmp_path / kv.REPOSITORY.name)
    kv.compose("--profile", "gateway", "--profile", "balanced", "down", "-v")
    kv.docker("tag", kv.PROGRAM_IMAGE, "simple-kv")


def test_compose_is_upgraded_and_goes_back_under_load(last: Path) -> None:
    type_in(last, "docker compose build; docker compose --profile gateway --profile balanced up -d --build")
    finish(in_node, LAST, 3)
    with (Load([], "127.0.0.1", GATEWAY_PORT, "gateway") as gateway,
          Load([], "127.0.0.1", BALANCER_PORT, "balancer") as balancer):
        for checkout, version in (kv.REPOSITORY, VERSION), (last, LAST):
            type_in(last, "docker compose exec -T kv-node1 simple-kv backup - >all.backup")
            with watched(f"nodes to {version}", [gateway]), watched("meanwhile", [balancer], "disconnected"):
                for node in kv.NODES:
                    type_in(checkout, command("restart --docker").replace("NODE", node))
            with watched(f"gateways to {version}", [gateway, balancer], "disconnected"):
                type_in(checkout, command("kv-gateway"))
                type_in(checkout, command("kv-balancer"))
            finish(in_node, version, 3)
            for load in gateway, balancer:
                load.check_stored(in_node)
            kv.wait_equal()
