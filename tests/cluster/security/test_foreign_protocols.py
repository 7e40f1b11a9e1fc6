"""Programs that speak another protocol to a node, with commands in what a stranger has chosen: a web page
makes a browser connect, and must not write to the store."""

import http.client
import ssl
import struct
import subprocess

import pytest

POISON = b"\nSET poison x\n"
TLS_ALERT = b"\x15\x03\x01\x00\x02\x02\x28"  # fatal: handshake failure
HTTP_ERROR = b"ERROR this is not an HTTP server; the connection ends here\n"


def client_hello(ticket):
    """What a TLS client sends first, with a session ticket that an earlier server has given to it."""
    context = ssl.create_default_context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    sent = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), sent, server_hostname="localhost").do_handshake()
    hello = bytearray(sent.read())
    at = hello.index(b"\x00\x23\x00\x00")  # the extension session_ticket, empty
    hello[at:at + 4] = struct.pack(">HH", 0x23, len(ticket)) + ticket
    extensions = 43 + 1 + hello[43]  # behind the session's id …
    extensions += 2 + struct.unpack_from(">H", hello, extensions)[0]  # … the ciphers …
    extensions += 1 + hello[extensions]  # … and the compressions
    for offset, form in ((3, ">H"), (7, ">H"), (extensions, ">H")):  # record, handshake, extensions
        struct.pack_into(form, hello, offset, struct.unpack_from(form, hello, offset)[0] + len(ticket))
    return bytes(hello)


def assert_ends_with(node, pieces, answer):
    """The connection ends in order, with that answer, and nothing was written."""
    with node.connect() as conn:
        for piece in pieces:
            conn.send(piece)
        assert conn.rest() == answer
    assert node.cmd("COUNT") == "0"


def test_a_tls_client_is_not_served_whatever_its_session_ticket_holds(kv):
    node = kv.node()
    hello = client_hello(POISON)
    assert hello[0] == 0x16 and POISON in hello
    assert_ends_with(node, [hello], TLS_ALERT)
    assert_ends_with(node, [hello + POISON, POISON], TLS_ALERT)
    assert_ends_with(node, [hello[i:i + 1] for i in range(len(hello))], TLS_ALERT)
    for cut in range(1, len(hello)):
        assert_ends_with(node, [hello[:cut], hello[cut:]], TLS_ALERT)


def test_tls_clients_show_an_error_and_the_log_says_once_what_to_do(kv):
    node = kv.node()
    with node.connect() as conn, pytest.raises(ssl.SSLError, match="HANDSHAKE_FAILURE"):
        ssl.create_default_context().wrap_socket(conn.sock, server_hostname="localhost")
    shown = subprocess.run(["openssl", "s_client", "-connect", node.address], input=POISON,
                           capture_output=True, timeout=20, check=False)
    assert shown.returncode != 0 and b"alert handshake failure" in shown.stderr, shown.stderr
    shown = subprocess.run(["curl", "-sS", f"https://{node.address}/"], capture_output=True,
                           timeout=20, check=False)
    assert shown.returncode == 35 and b"handshake failure" in shown.stderr, shown.stderr
    assert "closed a TLS connection from 127.0.0.1" in node.wait_log("has no certificate")
    assert node.cmd("PING") == "+PONG"
    assert sum("TLS" in line for line in node.log_lines()) == 1


def test_a_tls_client_too_many_is_told_so_in_its_protocol(kv):
    node = kv.node(max_clients=1)
    with node.connect() as first:
        assert first.cmd("PING") == "+PONG"
        with node.connect() as conn:
            conn.send(client_hello(POISON))
            assert conn.rest() == TLS_ALERT


@pytest.mark.parametrize("method", ["GET", "POST", "PUT", "OPTIONS", "SET"])
def test_http_clients_write_nothing(kv, method):
    node = kv.node()
    client = http.client.HTTPConnection(node.host, node.port, timeout=10)
    with pytest.raises(http.client.BadStatusLine, match="not an HTTP server"):
        client.request(method, "/poison", POISON, {"X": "SET poison x"})
        client.getresponse()
    client.close()
    shown = subprocess.run(["curl", "-sS", "-X", method, "--data-binary", "@-",
                            f"http://{node.address}/poison"], input=POISON * 10000,
                           capture_output=True, timeout=20, check=False)
    assert shown.returncode != 0 and shown.stdout == b"", shown
    assert node.cmd("COUNT") == "0"


@pytest.mark.parametrize("request_bytes", [
    b"SET /poison HTTP/1.1\r\nHost: x\r\n\r\n" + POISON,
    b"\r\nPOST / HTTP/1.0\r\n\r\n" + POISON])
def test_an_http_request_writes_nothing_wherever_it_is_cut(kv, request_bytes):
    node = kv.node()
    assert_ends_with(node, [request_bytes[i:i + 1] for i in range(len(request_bytes))], HTTP_ERROR)
    for cut in range(1, len(request_bytes)):
        assert_ends_with(node, [request_bytes[:cut], request_bytes[cut:]], HTTP_ERROR)


def test_http_with_a_malformed_first_line_ends_at_its_host_header(kv):
    node = kv.node()
    for first in (b"POST / HTTP/1.1\n", b"POST /a b HTTP/1.1\r\n", b"PING\n"):
        with node.connect() as conn:
            conn.send(first + b"Host: evil.example\r\n" + POISON)
            assert conn.rest().endswith(HTTP_ERROR)
    assert node.cmd("COUNT") == "0"


def test_a_binary_protocol_writes_nothing(kv):
    """As browsers send it to a TCP candidate of WebRTC: its length, a STUN request, a name from the page."""
    stun = b"\x00\x01\x00\x14\x21\x12\xa4\x42" + b"t" * 12 + b"\x00\x06\x00\x10" + POISON + b"\0\0"
    assert_ends_with(kv.node(), [struct.pack(">H", len(stun)) + stun],
                     b"ERROR a command begins with a printable word; the connection ends here\n")
