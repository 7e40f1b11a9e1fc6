"""The names that docs/reference/security.md demands of a certificate, for clients that learn addresses from the nodes.

test_gateway_security.py has the names for a gateway, and test_local_node.py those for the tools.
"""

from unittest import mock

import pytest
import redis

from kvtest import eventually, free_ports
from securitytest import PASSWORD, Authority, SafeLab

GIVEN, NAMED, UNNAMED = "127.0.0.1", "127.0.0.2", "127.0.0.3"  # the certificate has the first two


def direct_client(port, options):
    return redis.Redis(GIVEN, port, **options)


def sentinel_client(port, options):
    """The client has only a weak reference to its sentinels."""
    sentinels = redis.Sentinel([(GIVEN, port)], sentinel_kwargs=options, **options)
    client = sentinels.master_for("simple-kv")
    client.sentinels = sentinels
    return client


def cluster_client(port, options):
    """Its connection to the only shard, which does not retry. redis-py 4.3 would drop the option that checks names."""
    with mock.patch("redis.cluster.REDIS_ALLOWED_KEYS", (*redis.cluster.REDIS_ALLOWED_KEYS, "ssl_check_hostname")), \
            mock.patch("redis.cluster.CommandsParser"):  # it would retry COMMAND for seconds, and hide the error
        return redis.RedisCluster(GIVEN, port, **options).get_primaries()[0].redis_connection


@pytest.mark.parametrize("learned", [NAMED, UNNAMED])
@pytest.mark.parametrize("connect, source", [(sentinel_client, "advertise"), (cluster_client, "cluster-enabled"),
                                             (cluster_client, "shards")])
def test_the_certificate_must_name_the_host_that_a_client_learns(tmp_path, connect, source, learned):
    authority, (port, leader_port) = Authority(tmp_path, "ca"), free_ports(2)
    certificate, key = authority.sign("node")
    (tmp_path / "map").write_text(f"a 0-16383 {learned}:{leader_port}\n")
    settings = {"advertise": {"advertise": f"{learned}:{port}"},
                "cluster-enabled": {"advertise": f"{learned}:{port}", "cluster_enabled": "yes"},
                "shards": {"shards": tmp_path / "map", "shard": "a"}}[source]
    options = {"password": PASSWORD, "socket_timeout": 60, "ssl": True, "ssl_check_hostname": True,
               "ssl_ca_certs": str(authority.certificate)}
    with SafeLab(tmp_path) as lab:
        lab.node(bind="0.0.0.0", port=port, leader_port=leader_port, data_dir=tmp_path / "data", tls_cert=certificate,
                 tls_key=key, **settings)

        def write():
            try:
                return direct_client(leader_port, options).set("fruit", "apple")
            except redis.RedisError as error:
                print(error)

        eventually(write, 60, "a client with one address writes")
        if learned == NAMED:
            assert connect(leader_port, options).get("fruit") == b"apple"
        else:
            with pytest.raises(redis.ConnectionError, match=f"not valid for '{UNNAMED}'"):
                connect(leader_port, options).get("fruit")
