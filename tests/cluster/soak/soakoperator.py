"""What happens to the cluster again and again: changes of the leader, kills, backups and rewinds."""

import json
import random
import subprocess

from kvtest import BINARY, Node, eventually
from leadertest import connect, wait_leader, wait_voters
from rewindcli import moment
from soakapplications import fresh, transaction

CATALOG_DATABASE = 1
CATALOG_KEYS = 500


class Operator:
    """Never kills the first node, because that would reset its leaks.

    Accidents hit only the catalog, which no application uses. So the applications can run through the rewinds.
    """

    def __init__(self, kv, cluster):
        self.kv, self.cluster = kv, cluster
        self.survivor, *self.mortals = cluster
        self.victim = None
        self.expected_changes = self.survivor.number("leader_changes")
        self.catalog = {fresh("catalog"): fresh("item") for _ in range(CATALOG_KEYS)}
        with self._connect_to_catalog() as conn:
            transaction(conn, *(["SET", *pair] for pair in self.catalog.items()))

    def round(self):
        """The survivor leads for half of these steps."""
        return (self.let_a_mortal_lead, self.back_up, self.rewind_to_a_time, self.kill_the_leader, self.restart,
                self.let_the_survivor_lead, self.kill_a_follower, self.restart, self.back_up, self.rewind_a_flush)

    def let_a_mortal_lead(self):
        self._hand_over(random.choice(self.mortals))

    def let_the_survivor_lead(self):
        self._hand_over(self.survivor)

    def kill_the_leader(self):
        leader = wait_leader(self.cluster)
        self._kill(self.mortals[0] if leader is self.survivor else leader)

    def kill_a_follower(self):
        self._kill(random.choice(self.mortals))

    def restart(self):
        self.victim.start()
        self.cluster.wait_linked(60)
        wait_voters(self.cluster, 60)

    def back_up(self):
        """Returns the backup as {key: its line of an export}."""
        path = self.kv.directory / "all.backup.zst"
        self._run("backup", "-n", random.choice(self.cluster).name, path)
        self._run("check", path)
        with open(path, "rb") as backup:
            export = subprocess.run([BINARY, "--export"], stdin=backup, stdout=subprocess.PIPE, check=True).stdout
        keys = {line.get("key"): line for line in map(json.loads, export.splitlines())}
        assert all(keys[key.decode()]["value"] == value.decode() for key, value in self.catalog.items())
        assert sum(map(int, keys["bank"]["hash"].values())) == 0
        return keys

    def rewind_to_a_time(self):
        with self._connect_to_catalog() as conn:
            deleted, changed = random.sample(list(self.catalog), 2)
            before = moment()
            transaction(conn, ["DEL", deleted], ["SET", changed, "wrong"], ["SET", fresh("catalog"), "wrong"])
        self._rewind(before, "--match", "catalog:*")

    def rewind_a_flush(self):
        with self._connect_to_catalog() as conn:
            conn.value("FLUSHDB")
        self._rewind("before-flush", "--match", "catalog:*")

    def rewind_everything(self):
        """Needs an idle cluster."""
        before = self.back_up()
        with connect(self.survivor) as conn:
            conn.value("FLUSHALL")
        self._rewind("before-flush")
        assert self.back_up() == before

    def stop_and_verify_the_files(self):
        for node in self.cluster:
            node.stop()
        backups = list(self.survivor.options["backup_dir"].glob("*.backup*"))
        assert backups
        for path in *backups, *(node.options["data_dir"] for node in self.cluster):
            self._run("check", path)

    def report_the_lead(self) -> str:
        moves = self.survivor.number("leader_changes") - self.expected_changes
        given_up = sum(node.log().count("keeps clients waiting") for node in self.cluster)
        return f"the lead moved {moves} times without a kill or FAILOVER; a slow leader handed over {given_up} times"

    def _kill(self, node: Node) -> None:
        self.expected_changes += wait_leader(self.cluster) is node
        self.victim = node.kill()
        wait_leader([other for other in self.cluster if other is not node], 60)

    def _rewind(self, *words):
        saved = self.kv.directory / "before-rewind.backup"
        self._run("rewind", *words, "--yes", "--save", saved)
        saved.unlink(missing_ok=True)
        with self._connect_to_catalog() as conn:
            keys = conn.value("KEYS", "*")
            assert keys and dict(zip(keys, conn.value("MGET", *keys))) == self.catalog

    def _run(self, *words):
        nodes = ",".join(f"{node.name}={node.address}" for node in self.cluster)
        done = self.kv.run(*words, env={"KV_NODES": nodes, "KV_TIMEOUT": "60"}, deadline_s=120)
        assert done.returncode == 0, done.stdout + done.stderr

    def _connect_to_catalog(self):
        conn = connect(self.survivor, timeout_s=60)
        conn.value("SELECT", CATALOG_DATABASE)
        return conn

    def _hand_over(self, node):
        if wait_leader(self.cluster) is not node:
            self.expected_changes += 1
            with connect(self.survivor, timeout_s=60) as conn:
                conn.value("FAILOVER", "TO", node.host, node.port)
            eventually(lambda: wait_leader(self.cluster) is node, 60, f"{node.name} leads")
