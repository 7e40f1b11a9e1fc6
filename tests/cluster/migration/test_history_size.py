"""A node that replaces Redis keeps only a small history, whatever the size of its disk."""

import re
import shutil
from contextlib import closing

from kvtest import BINARY, eventually
from resp import RedisServer

MIB = 1 << 20


def test_as_redis_server_the_history_takes_at_most_a_gibibyte(tmp_path):
    (tmp_path / "redis-server").symlink_to(BINARY)
    server = RedisServer(tmp_path, "--appendonly", "yes", program=str(tmp_path / "redis-server"))
    with closing(server), server.connect() as conn:
        def number(field):
            return int(re.search(rf"^{field}:(\d+)", conn.value("INFO", "all").decode(), re.M)[1])
        for _ in range(1300):
            conn.value("SET", "key", bytes(MIB))
        eventually(lambda: number("history_short") == 1, 60, "the history is shortened")
        eventually(lambda: number("history_bytes") <= 1024 * MIB, 60, "the history is within its limit")
    shutil.rmtree(tmp_path / "history")
