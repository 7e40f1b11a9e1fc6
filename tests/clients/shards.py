"""The cluster client of redis-py writes to all shards. shards.js works in the same way.

    shards.py HOST:PORT...        the leader ports

The program writes new keys until stdin ends, and prints "wrote KEY" for each answered write. After an error it goes on
with the next key. The tags are in the first and in the second half of the slots.
"""

import itertools
import select
import sys

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisError

TAGS = ["{bar}", "{foo}"]


def connect() -> RedisCluster:
    addresses = (word.rpartition(":") for word in sys.argv[1:])
    return RedisCluster(startup_nodes=[ClusterNode(host, int(port)) for host, _, port in addresses])


def main() -> None:
    kv = None
    for number in itertools.count():
        if select.select([sys.stdin], [], [], 0.1)[0]:
            break
        name = f"python-{number}"
        key = TAGS[number % 2] + name
        try:
            kv = kv or connect()
            kv.set(key, name)
            print("wrote", key, flush=True)
        except Exception as error:
            print(repr(error), file=sys.stderr)
            if not isinstance(error, RedisError):  # redis-py 4.3 cannot fetch the map again
                kv = None
    print("finished", flush=True)


if __name__ == "__main__":
    main()
