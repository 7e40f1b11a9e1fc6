"""kv-cli.sh import and restore return when most nodes have the keys, or warn."""

from clitest import Cli
from kvtest import BINARY, SLOWNESS, eventually

LINE = b'{"key":"k","value":"v"}\n'


def test_import_waits_for_a_majority_and_warns_without_one(kv):
    first, slow, gone = kv.cluster(3)
    for node in first, slow, gone:
        node.wait_ready()
    cli = Cli([first], KV_BINARY=BINARY)
    gone.kill()
    first.wait_let_go(gone.name)
    (kv.directory / "keys").write_bytes(LINE)

    slow.pause()
    with cli.start("import", kv.directory / "keys") as process:
        eventually(lambda: first.cmd("COUNT") == "1", 15, "the key is written")
        asked = first.number("total_connections_received")
        eventually(lambda: first.number("total_connections_received") > asked + 1, 15, "the script keeps asking")
        slow.resume()
        assert process.communicate(timeout=30 * SLOWNESS) == (b"OK 1 keys\n", b"")
    assert slow.cmd("GET", "k") == first.cmd("GET", "k")

    slow.kill()
    done = cli("import", stdin=LINE)
    assert (done.returncode, done.stdout) == (0, b"OK 1 keys\n")
    assert b"warning: only 1 of the 3 nodes confirmed the keys" in done.stderr
