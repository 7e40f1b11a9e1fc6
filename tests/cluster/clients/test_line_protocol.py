"""Clients of the line protocol that end their input, or go away: nc, and probes of the port."""

import subprocess

from kvtest import eventually


def ask_all(node, data):
    """Everything the server says to this input, which ends with a half-close."""
    with node.connect() as conn:
        conn.send(data)
        conn.half_close()
        return conn.rest()


def test_a_deep_pipeline_is_answered_in_order(kv):
    node = kv.node()
    count = 50_000
    with node.connect(timeout_s=60) as conn:
        replies = conn.pipeline((line for i in range(count)
                                 for line in (b"SET k %d" % i, b"GET k")), window=20_000)
    assert replies[0::2] == [b"OK"] * count
    assert replies[1::2] == [b"%d" % i for i in range(count)]


def test_the_last_line_needs_a_newline_only_if_it_writes(kv):
    """A client that breaks off has sent half a value, or of the key user:12 only user:1."""
    node = kv.node()
    node.cmd("SET", "k", "value")
    for line in b"SET k val", b"SETEX k 10 val", b"DEL k", b"append k x":
        answer = ask_all(node, line)
        assert answer.startswith(b"ERROR a write must end with a newline"), answer
    assert ask_all(node, b"PING\nGET k") == b"+PONG\nvalue\n"


def test_a_half_closed_client_gets_every_answer_and_then_the_end(kv):
    node = kv.node()
    node.cmd("SET", "big", "x" * 500_000)
    whole = ask_all(node, b"GET big\n" * 40) == (b"x" * 500_000 + b"\n") * 40
    assert whole


def test_a_half_closed_client_gets_an_answer_that_has_to_wait(kv):
    node = kv.node(min_acks=1, ack_timeout="300ms")
    assert b"ERROR 0 of 1 peers confirmed within 300 ms" in ask_all(node, b"SET k v\n")


def test_port_probes_leave_no_line_in_the_log(kv):
    node = kv.node()
    before = node.log_lines()
    for _ in range(100):
        node.connect().close()
    for _ in range(100):
        node.connect().reset()
    for _ in range(20):
        subprocess.run(["nc", "-z", node.host, str(node.port)], check=True)
    assert node.cmd("PING") == "+PONG"
    eventually(lambda: node.number("clients") == 1, 5, "all probes are forgotten")
    assert node.log_lines() == before


def test_nc_that_half_closes_ends_by_itself(kv):
    node = kv.node()
    nc = ["nc", "-N", node.host, str(node.port)]
    for request, answer in ((b"SET manual_key manual_value\n", b"OK\n"),
                            (b"GET manual_key\n", b"manual_value\n"),
                            (b"GET manual_key", b"manual_value\n"),
                            (b"GET manual_key\nGET none\n", b"manual_value\nNOT_FOUND\n")):
        done = subprocess.run(nc, input=request, capture_output=True, timeout=5)
        assert (done.returncode, done.stdout) == (0, answer)


def test_nc_that_does_not_half_close_gets_its_answer_at_once(kv):
    node = kv.node()
    node.cmd("SET", "k", "v")
    with subprocess.Popen(["nc", node.host, str(node.port)], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as nc:
        try:
            nc.stdin.write(b"GET k\n")
            nc.stdin.close()
            assert nc.stdout.readline() == b"v\n"
            assert nc.poll() is None
        finally:
            nc.kill()
