"""The Cluster client of redis-py increments a counter in one slot of each shard. See README.md."""

import logging
import os
import threading

from redis.cluster import ClusterNode, RedisCluster

from reporting import produce, report

TAGS = ["{bar}", "{foo}", "{c}"]
CA = os.environ.get("CLUSTER_CA")

# redis-py 4.3 logs each redirection as an error.
logging.getLogger("redis.cluster").addFilter(lambda record: record.msg != "MovedError")

kv = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in os.environ["CLUSTER_PORTS"].split()],
                  **({"ssl": True, "ssl_ca_certs": CA} if CA else {}))


def count(tag: str) -> None:
    produce(f"incr{tag}", lambda _: report("counted", f"incr{tag}", kv.incr(f"{tag}redis-py")))


for tag in TAGS:
    threading.Thread(target=count, args=[tag]).start()
