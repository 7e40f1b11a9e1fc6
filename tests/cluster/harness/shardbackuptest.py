"""Shards with kv-cli.sh, for the tests of their backups."""

from clitest import Cli
from kvtest import BINARY
from leadertest import connect
from shardtest import Shards, slot_of

HALVES = {"a": "0-8191", "b": "8192-16383"}
UNEVEN = {"a": "0-12000", "b": "12001-16383"}
ONLY_A = {"a": "0-16383", "b": "-"}
KEYS = [f"k{i}" for i in range(100)]
OF_A, OF_B = ([key for key in KEYS if slot_of(key) // 8192 == half] for half in (0, 1))
REFUSED = 1


class Installation(Shards):
    def __init__(self, kv, slots, size=None, **options):
        super().__init__(kv, slots, size, **options)
        self.directory = kv.directory
        self.cli = Cli(self.nodes, KV_BINARY=str(options.get("binary", BINARY)), KV_TIMEOUT="60")

    def must(self, *words, **options):
        done = self.cli(*words, **options)
        assert done.returncode == 0, done
        return done

    def run(self, shard, *words):
        with connect(self[shard][0]) as client:
            reply = client.ask(*words)
        return reply.raw if reply.is_error else reply.plain()

    def ask(self, *words):
        """As a cluster client: on the first shard that does not redirect."""
        replies = (self.run(shard, *words) for shard in self.shards)
        return next(reply for reply in replies if not (isinstance(reply, bytes) and reply.startswith(b"-MOVED")))

    def fill(self, value):
        assert {self.ask("SET", key, value) for key in KEYS} == {b"OK"}

    def values(self, keys=KEYS):
        return {self.ask("GET", key) for key in keys}

    def stored(self):
        return sum(self[shard][0].number("keys") for shard in self.shards)

    def flush(self):
        for shard in self.shards:
            self.run(shard, "FLUSHALL")
            self.run(shard, "FUNCTION", "FLUSH")

    def reshard(self, slots):
        path = self.directory / "new.map"
        path.write_text(self.text(slots))
        self.must("reshard", "--max-pause", "60", path)

    def back_up(self, name, *words):
        self.must("backup", *words, self.directory / name)
        return self.directory / name

    def back_up_each(self, name):
        return [self.back_up(f"{name}.{shard}", "-n", f"{shard}1") for shard in self.shards]


class HandOver:
    """Takes the steps of `reshard` that move the slots of a to b."""

    def __init__(self, shards):
        shards.reshard(UNEVEN)  # so that a map is stored
        shards.reshard(HALVES)
        self.a, self.b = self.both = [connect(shards[shard][0]) for shard in "ab"]
        for client in self.both:
            client.ask("RESHARD")
            client.value("RESHARD", "RUN", "1")
        version, *rest, _, _ = self.a.ask("RESHARD", "MAP").plain().split(b"\n")
        self.map = b"\n".join([b"%d 9 0 " % (int(version.split()[0]) + 1), *rest, b"1 16384 ", b""])
        for client in self.both:
            client.value("RESHARD", "PLAN", self.map)

    def give(self):
        self.a.value("RESHARD", "PAUSE", "60000")
        assert self.a.value("RESHARD", "GIVE") == 1

    def close(self):
        for client in self.both:
            client.close()
