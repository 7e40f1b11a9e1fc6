"""BACKUP and RESTORE of the line protocol, and keys to back up."""

from kvtest import eventually

KEYS = 20000


def ready(node):
    eventually(lambda: node.cmd("PING") == "+PONG", 20, f"{node.name} has loaded its data")
    return node


def backup_of(node):
    with node.connect(timeout_s=60) as conn:
        conn.send(b"BACKUP\n")
        return conn.rest()


def restore(node, data, timeout_s=60):
    """The one line that answers it."""
    with node.connect(timeout_s=timeout_s) as conn:
        try:
            conn.send(b"RESTORE\n" + data)
            conn.half_close()
        except ConnectionError:
            pass  # it has refused before all was sent, and says why
        reply = conn.line().decode()
        assert conn.rest() == b"", "the answer is one line, and the connection ends"
        return reply


def fill(node, keys=KEYS, value="value"):
    node.write_many(((f"key{i}", f"{value}{i}") for i in range(keys)))
