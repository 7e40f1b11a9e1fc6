"""An operator who takes random steps with kv-cli.sh on real nodes, some of them by mistake, and a ledger of what
clients must read. After each step, the tool has either refused and changed nothing, or done all of its job."""

import random
import shutil
from collections import Counter
from functools import cached_property

from clitest import Cli
from kvtest import BINARY, SANITIZER_REPORT, eventually
from leadertest import connect, start_cluster, wait_leader, wait_voters
from movetest import Move
from resp import RedisServer
from shardtest import Shards, give_map, leader_address, slot_of

SLOTS = 16384
KEYS = [f"{kind}:{number}" for kind in ("text", "list", "hash") for number in range(50)]
READS = {"text": ("GET",), "list": ("LRANGE", 0, -1), "hash": ("HGETALL",)}
PATIENT = "--max-pause", "60"
AT_ONCE = "--switch", "--watch", "0", *PATIENT


def read_key(conn, key):
    """None if it does not exist."""
    command, *rest = READS[key[:4]]
    value = conn.value(command, key, *rest)
    return (dict(zip(value[::2], value[1::2])) if key.startswith("hash") else value) or None


def read_all(conn, keys):
    found = {key: value for key in keys if (value := read_key(conn, key))}
    assert conn.value("DBSIZE") == len(found), set(conn.value("KEYS", "*")) - set(map(str.encode, found))
    return found


def write_key(conn, data, key, rng):
    """Changes the key at the server, and in `data`. It replaces the value, which copies of `data` share."""
    word, field = b"%d" % rng.getrandbits(32), b"f%d" % rng.randrange(4)
    if rng.random() < 0.2:
        conn.value("DEL", key)
        data.pop(key, None)
    elif key.startswith("text"):
        conn.value("SET", key, word)
        data[key] = word
    elif key.startswith("list"):
        conn.value("RPUSH", key, word)
        data[key] = [*data.get(key, []), word]
    else:
        conn.value("HSET", key, field, word)
        data[key] = {**data.get(key, {}), field: word}


class Operator:
    """The steps that suit each installation. A subclass has `clusters`: {name: nodes}, and names the owner of a key."""

    STEPS = {"write": 4, "backup": 3, "flush": 1, "restore": 4, "import_": 2, "wipe": 1, "replace_node": 1}

    def __init__(self, kv, stack, seed):
        self.directory, self.stack, self.rng = kv.directory, stack, random.Random(seed)
        self.data, self.backups, self.story, self.outcomes = {}, [], [f"KV_SEED={seed}"], Counter()
        self.taken = set()  # the names of steps
        self.variables = {"KV_BINARY": BINARY, "KV_TIMEOUT": "60"}  # of the tools

    @cached_property
    def foreign(self):
        return self.start_redis("foreign")

    def start_redis(self, name):
        (self.directory / name).mkdir()
        server = RedisServer(self.directory / name)
        self.stack.callback(server.close)
        return server

    def new_path(self, suffix):
        return self.directory / f"{len(self.story)}{suffix}"

    def part_of(self, data, name):
        return {key: value for key, value in data.items() if self.owner(key) == name}

    def client(self, name):
        return connect(self.rng.choice([node for node in self.clusters[name] if node.running]))

    def steps(self):
        return self.STEPS

    def run(self, count):
        """Takes each step about as often as its weight says."""
        names = ["write", "backup"]
        try:
            for _ in range(count):
                names = [name for name in names if name in self.steps()] or self.shuffled_steps()
                self.story.append(names[0])
                self.taken.add(names[0])
                getattr(self, names.pop(0))()
                self.check()
        finally:
            print(*self.story, self.outcomes, sep="\n")

    def shuffled_steps(self):
        names = list(Counter(self.steps()).elements())
        return self.rng.sample(names, len(names))

    def tool(self, nodes, *words, succeeds):
        """nodes: one, or a list. succeeds: None = it may also refuse. Returns whether it has succeeded."""
        nodes, words = nodes if isinstance(nodes, list) else [nodes], [str(word) for word in words]
        done = Cli(nodes, **self.variables)(*words)
        said = (done.stdout + done.stderr).decode()
        self.story.append(f"  {' '.join(node.name for node in nodes)}: {words} -> {done.returncode} {said!r}")
        self.outcomes[words[0], done.returncode == 0] += 1
        assert 0 <= done.returncode < 126 and not SANITIZER_REPORT.search(said), f"a crash: {self.story[-1]}"
        assert succeeds in (None, done.returncode == 0), self.story[-1]
        return done.returncode == 0

    def check(self):
        for name in self.clusters:
            with self.client(name) as conn:
                assert read_all(conn, [key for key in KEYS if self.owner(key) == name]) == self.part_of(self.data, name)

    def wait_whole(self):
        for nodes in self.clusters.values():
            nodes.wait_linked()
            for node in nodes:
                eventually(lambda node=node: node.info()["leader_port_ready"] == "1", 60, f"{node.name} serves")
            wait_voters(nodes) if len(nodes) > 1 else wait_leader(nodes)

    def check_without(self, node):
        """What a tool has confirmed survives the loss of the node that it has talked to."""
        others = [other for nodes in self.clusters.values() if node in nodes for other in nodes if other is not node]
        if others and self.rng.random() < 0.3:
            self.story.append(f"  without {node.name}")
            node.kill()
            wait_leader(others)
            self.check()
            node.start()
            self.wait_whole()

    def any_node(self):
        return self.rng.choice([node for nodes in self.clusters.values() for node in nodes])

    def forget(self, name):
        self.data = {key: value for key, value in self.data.items() if self.owner(key) != name}

    def write(self):
        chosen = self.rng.sample(KEYS, 60)
        for name in self.clusters:
            with self.client(name) as conn:
                for key in (key for key in chosen if self.owner(key) == name):
                    write_key(conn, self.data, key, self.rng)

    def flush(self):
        name = self.rng.choice(list(self.clusters))
        with self.client(name) as conn:
            conn.value("FLUSHALL")
        self.forget(name)

    def backup(self):
        self.tool(self.any_node(), "backup", path := self.new_path(".backup"), succeeds=True)
        self.backups.append((path, dict(self.data)))

    def bring(self, words, data):
        """Runs restore or import. Sometimes, a cluster lacks its majority."""
        node, name = self.any_node(), self.rng.choice(list(self.clusters))
        away = [other for other in self.clusters[name] if other is not node][:2] if self.rng.random() < 0.25 else []
        for other in away:
            self.story.append(f"  {other.name} is down")
            other.kill()
        if self.tool(node, *words, succeeds=True if not away else False if self.part_of(data, name) else None):
            self.data.update(data)
        for other in away:
            other.start()
        self.wait_whole()
        self.check_without(node)

    def restore(self):
        path, data = self.rng.choice(self.backups)
        self.bring(["restore", "--yes", path], data)

    def import_(self):
        data = {}
        with self.foreign.connect() as conn:
            conn.value("FLUSHALL")
            for key in self.rng.choices(KEYS, k=60):
                write_key(conn, data, key, self.rng)
            conn.value("SAVE")
        sources = f"redis://127.0.0.1:{self.foreign.port}", self.directory / "foreign" / "dump.rdb"
        self.bring(["import", "--yes", self.rng.choice(sources)], data)

    def start_empty(self, nodes):
        for node in nodes:
            shutil.rmtree(node.kill().options["data_dir"])
        for node in nodes:
            node.start()

    def wipe(self):
        name = self.rng.choice(list(self.clusters))
        self.story.append(f"  all disks of {name}")
        self.start_empty(self.clusters[name])
        self.forget(name)
        self.wait_whole()
        self.reopen(name)

    def reopen(self, name):
        """A wiped cluster without shards serves at once."""

    def replace_node(self):
        self.start_empty([self.rng.choice(max(self.clusters.values(), key=len).nodes)])
        self.wait_whole()


class ShardOperator(Operator):
    """Has three shards, and does not always update their files."""

    STEPS = {**Operator.STEPS, "reshard": 4, "restore_shard": 2, "restore_part": 2}

    def __init__(self, kv, stack, seed):
        super().__init__(kv, stack, seed)
        self.owners = self.in_files = "aaabbbbb"  # of each eighth of the slots
        self.shards = Shards(kv, self.slots(self.owners), {"a": 3})
        self.clusters = self.shards.shards
        self.backups_before_loss = []

    def owner(self, key):
        return self.owners[slot_of(key) * len(self.owners) // SLOTS]

    @staticmethod
    def slots(owners):
        size = SLOTS // len(owners)
        ranges = [f"{first}-{first + size - 1}" for first in range(0, SLOTS, size)]
        return {name: ",".join(part for part, owner in zip(ranges, owners) if owner == name) or "-"
                for name in "abc"}

    def update_files(self):
        if self.in_files != self.owners:
            for node in self.shards.nodes:
                give_map(node, self.shards.text(self.slots(self.owners)))
        self.in_files = self.owners

    def run_reshard(self, *words):
        (path := self.new_path(".map")).write_text(self.shards.text(self.slots(self.owners)))
        self.tool(self.any_node(), "reshard", *words, path, succeeds=True)

    def reshard(self):
        self.owners = "".join(self.rng.choice("abc") if self.rng.random() < 0.4 else owner for owner in self.owners)
        for words in self.rng.choice([[PATIENT], [["copy"], ["finish"]], [PATIENT, ["finish", "--drop-strays"]]]):
            self.run_reshard(*words)
        if self.rng.random() < 0.5:
            self.update_files()

    def start_empty(self, nodes):
        """With an outdated file, a wiped shard may wait for a tool. It must not serve the wrong slots."""
        super().start_empty(nodes)
        if self.in_files != self.owners and nodes in self.clusters.values():
            wait_leader(nodes.wait_linked())
            for key in (key for key in KEYS if self.clusters[self.owner(key)] is not nodes):
                with connect(nodes[0]) as conn:
                    assert conn.ask("SET", key, "lost").is_error, f"{leader_address(nodes[0])} takes {key}"

    def restore(self):
        """If a shard was lost after the backup, the tool can demand the names of the shards."""
        path, data = self.rng.choice(self.backups)
        names = sorted(set(self.owners)) if path in self.backups_before_loss else []
        self.bring(["restore", "--yes", *(word for name in names for word in ("--shard", name)), path], data)

    def reopen(self, name):
        """A wiped shard with slots stays closed until a restore, which writes no other shard."""
        self.backups_before_loss = [path for path, _ in self.backups]
        if name not in self.owners:
            if self.in_files != self.owners:
                self.run_reshard(*PATIENT)
            return
        with self.client(name) as conn:
            assert conn.ask("GET", next(key for key in KEYS if self.owner(key) == name)).is_error
        if self.backups and self.rng.random() < 0.5:
            path, data = self.rng.choice(self.backups)
            part = self.part_of(data, name)
            if self.tool(self.any_node(), "restore", "--yes", path, succeeds=bool(part)):
                self.data.update(part)
                return
        self.tool(self.any_node(), "restore", "--yes", "--empty", succeeds=True)

    def restore_shard(self):
        (path, data), name = self.rng.choice(self.backups), self.rng.choice(self.owners)
        self.bring(["restore", "--yes", "--shard", name, path], self.part_of(data, name))

    def restore_part(self):
        """Saves one shard, and restores it later: perhaps after a reshard, or at another shard."""
        name = self.rng.choice(self.owners)
        source = self.clusters[name][0]
        self.tool(source, "backup", "-n", source.name, path := self.new_path(".backup"), succeeds=True)
        data, owners, node = self.part_of(self.data, name), self.owners, self.any_node()
        self.write()
        if self.rng.random() < 0.5:
            self.reshard()
        if set(owners) != {name}:
            self.tool(node, "restore", "--yes", path, succeeds=False)
        if self.rng.random() < 0.5:
            self.tool(node, "restore", "--yes", "--partial", path, succeeds=True)
            self.data.update(data)
        elif self.tool(node, "restore", "--yes", "--shard", name, path, succeeds=owners == self.owners or None):
            self.data.update(self.part_of(data, name))


class MoveOperator(Operator):
    """Has one cluster and a Redis, and the applications use one of them."""

    STEPS = {**Operator.STEPS, "move": 3, "move_swapped": 1, "move_and_give_up": 2}
    AT_REDIS = {"write": 2, "move": 2, "move_swapped": 1, "move_and_give_up": 2, "restore_into_closed": 1}

    def __init__(self, kv, stack, seed):
        super().__init__(kv, stack, seed)
        self.clusters, self.redis, self.at_redis = {"cluster": start_cluster(kv)}, self.start_redis("redis"), False

    def owner(self, key):
        return "cluster"

    def steps(self):
        return self.AT_REDIS if self.at_redis else self.STEPS

    def client(self, name):
        return self.redis.connect() if self.at_redis else super().client(name)

    def sides(self, node, swapped=False):
        sides = [node.name, f"redis://127.0.0.1:{self.redis.port}"]
        return sides[::-1] if self.at_redis != swapped else sides

    def move(self):
        """A user who is refused adds --flush, and then must get through, unless the source is empty."""
        node = self.any_node()
        words = "move", *self.sides(node), *AT_ONCE
        if (self.tool(node, *words, succeeds=None) or
                self.tool(node, *words, "--flush", succeeds=True if len(self.data) > 15 else None)):
            self.at_redis = not self.at_redis
            if not self.at_redis:
                self.check_without(node)

    def move_swapped(self):
        """The other side has older data. If it is empty or closed, even --flush is a mistake."""
        node, flush = self.any_node(), self.rng.choice([[], ["--flush"]])
        if flush:
            with connect(node) if self.at_redis else self.redis.connect() as conn:
                conn.ask("FLUSHALL")
        if self.data:
            self.tool(node, "move", *self.sides(node, swapped=True), *AT_ONCE, *flush, succeeds=False)

    def move_and_give_up(self):
        """Kills a move that has copied the keys. The applications go on, and the user may cancel it."""
        node = self.any_node()
        self.write()
        move = Move(Cli([node], KV_BINARY=BINARY), self.new_path(".log"), *self.sides(node), "--flush")
        self.stack.callback(move.kill)
        move.follows()
        self.write()
        move.kill()
        self.write()
        self.check()
        if self.rng.random() < 0.5:
            self.move_swapped()
        if self.rng.random() < 0.5:
            self.tool(node, "move", *self.sides(node), "--cancel", succeeds=True)

    def restore_into_closed(self):
        """Whatever the cluster says, Redis keeps its data."""
        self.tool(self.any_node(), "restore", "--yes", self.rng.choice(self.backups)[0], succeeds=None)
