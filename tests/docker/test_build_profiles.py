"""The images of the profiles `balanced` and `monitoring` can be built.

The tests with the cluster take longest. So these builds run beside them, and leave their layers in the cache.
"""

import os

import pytest

import compose_cluster as kv


@pytest.mark.xdist_group("machines")
@pytest.mark.parametrize("context", ["docker/haproxy", "docker/monitoring"])
def test_the_image_can_be_built(context):
    kv.docker("build", "--build-arg", f"BASE_IMAGE={os.environ['BASE_IMAGE']}", context, timeout_s=kv.BUILD_TIMEOUT_S)
