"""Nodes that start like a Redis: with its arguments, from its dumps, or from its append-only files."""

import subprocess

from kvtest import BINARY, SLOWNESS, clean_environment
from redisdumps import contents
from resp import Resp


def like_redis(kv, *words):
    """A node with exactly these arguments, and a port."""
    node = kv.prepare()
    node.arguments = lambda: [*map(str, words), *([] if "--tls-port" in words else ["--port", str(node.port)])]
    return node.start().wait_ready()


def convert(dump, *options):
    done = subprocess.run([BINARY, "--import", *options], input=dump, capture_output=True,
                          env=clean_environment(), timeout=20 * SLOWNESS)
    assert done.returncode in (0, 1) and b"Sanitizer" not in done.stderr, done.stderr
    return done.returncode, done.stdout, done.stderr.decode()


def directory_with(path, files):
    for name, content in files.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(content)
    return path


def data_of(node):
    with Resp(node.host, node.port) as conn:
        return contents(conn)


def dump_of(keys, **facts):
    """keys: {name: a string, or a list of them}; all are short."""
    def text(word):
        return bytes([len(word)]) + word.encode()
    parts = [b"\xfa" + text(name.replace("_", "-")) + text(value) for name, value in facts.items()]
    for name, value in keys.items():
        if isinstance(value, str):
            parts.append(b"\x00" + text(name) + text(value))
        else:
            parts.append(b"\x01" + text(name) + bytes([len(value)]) + b"".join(map(text, value)))
    return b"REDIS0009" + b"".join(parts) + b"\xff" + bytes(8)


def values_of(node):
    with Resp(node.host, node.port) as conn:
        return {key.decode(): conn.value("GET", key) if conn.value("TYPE", key) == b"string"
                else conn.value("LRANGE", key, "0", "-1") for key in conn.value("KEYS", "*")}


def commands(*lines):
    return b"".join(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
                    for words in (line.encode().split(b" ") for line in lines))
