"""redis-py finds the leader through Sentinel. The other sentinel* programs here work in the same way.

    sentinel.py HOST:PORT...        the addresses of the sentinels

For each line on stdin, the program increments the key that the line names, and prints the new value and the address
that has taken the connection. After an error, it tries again, as an application would. It exits at the end of stdin.
If the cluster has a password, set REDISCLI_AUTH.
"""

import os
import sys
import time

import redis


def main() -> None:
    password = os.environ.get("REDISCLI_AUTH")
    addresses = [(host, int(port)) for host, _, port in (word.rpartition(":") for word in sys.argv[1:])]
    sentinel = redis.Sentinel(addresses, sentinel_kwargs={"password": password, "socket_timeout": 5})
    kv = sentinel.master_for("simple-kv", password=password, socket_timeout=5)
    for line in sys.stdin:
        while True:
            try:
                print(kv.incr(line.strip()), kv.client_info()["laddr"], flush=True)
                break
            except (redis.ConnectionError, redis.TimeoutError) as error:
                print(repr(error), file=sys.stderr)
                time.sleep(0.1)


if __name__ == "__main__":
    main()
