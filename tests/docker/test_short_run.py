"""The short run of tests/run.sh as root in a container without privileges."""

import os
from pathlib import Path

import pytest

import compose_cluster as kv


@pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long")
def test_the_short_run_passes_in_a_container_and_leaves_only_its_logs(tmp_path: Path) -> None:
    kv.run("sh", "-c", 'git ls-files -z | tar -c --null -T - | tar -x -C "$0"', tmp_path)
    before = set(tmp_path.iterdir())
    kv.run(tmp_path / "tests/run.sh", "--docker", timeout_s=kv.BUILD_TIMEOUT_S)
    assert set(tmp_path.iterdir()) - before == {tmp_path / "build-test"}
    assert " passed" in (tmp_path / "build-test/logs/cluster-short.log").read_text()
