"""kubernetes_writer.py HOST PORT [cluster]: sets one key after another until the file "end" exists.

After its first write, it creates the file "begun". At the end, written.json gets the number of acknowledged writes,
the errors, and the longest time without an acknowledgement.
"""

import json
import sys
import time
from pathlib import Path

import redis

host, port, *is_cluster = sys.argv[1:]
options = {"password": Path("kv.secret").read_text().strip(), "socket_timeout": 5, "socket_connect_timeout": 1}
if Path("tls.crt").exists():
    options.update(ssl=True, ssl_ca_certs="tls.crt", ssl_check_hostname=True)
client, count, errors, pause_s, last = None, 0, [], 0.0, time.monotonic()
while not Path("end").exists():
    try:
        if not (is_cluster and client):  # only a new connection shows where a service leads
            client = (redis.RedisCluster if is_cluster else redis.Redis)(host, int(port), **options)
        client.set(f"key{count}", count)
        count, pause_s, last = count + 1, max(pause_s, time.monotonic() - last), time.monotonic()
        Path("begun").touch()
    except Exception as error:  # the cluster client of redis-py 4.3 also fails with IndexError
        errors.append(repr(error))
        client = None
    time.sleep(0.05)
pause_s = max(pause_s, time.monotonic() - last)
Path("written.json").write_text(json.dumps({"count": count, "errors": errors, "pause_s": pause_s}))
