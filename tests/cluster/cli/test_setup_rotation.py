"""`init --rotate` replaces the cluster password and the CA."""

import base64
import re
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress

import pytest
import redis

from kvtest import BINARY, eventually, free_ports
from machineprobes import skip_without_mounts
from packagedmachine import PackagedMachine
from released import LAST, released_program
from setuptest import (Machine, Site, add_first_shard, address, begin, environment, join_shard,  # noqa: F401
                       site_fixture, wait_shards_green)

SLOW_S = 120
Done = subprocess.CompletedProcess


@contextmanager
def meanwhile(action: Callable[[], object], pause_s: float) -> Iterator[None]:
    def repeat() -> None:
        while not stop.wait(pause_s):
            action()

    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        repeated = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        repeated.result()


def reloading(*machines: Machine) -> AbstractContextManager[None]:
    """With --dir, the commands send no signal, and a node reads its files only every 10 s."""
    return meanwhile(lambda: [one.process.send_signal(signal.SIGHUP) for one in machines if one.process], 0.2)


def try_step(member: Machine, *words: str) -> Done:
    if isinstance(member, PackagedMachine):
        return member.attempt("init", "--rotate", *words)
    return subprocess.run([BINARY, "init", "--rotate", *words, "--dir", member.home], env=environment(),
                          capture_output=True, text=True, timeout=SLOW_S)


def step(member: Machine, *words: str) -> Done:
    """A slow machine may need longer than the command waits for the reports of the others."""
    def take() -> Done | None:
        done = try_step(member, *words)
        print(done.stderr)
        assert done.returncode == 0 or re.search("too early|cannot ask", done.stderr), done
        return None if done.returncode else done

    return eventually(take, SLOW_S, f"{member.host} takes step {words}")


def assert_too_early(member: Machine, number: str, *missing: str) -> None:
    before = member.files()
    eventually(lambda: all(text in try_step(member, number).stderr for text in missing), SLOW_S, f"{missing} is named")
    assert member.files() == before


def wait_status(member: Machine, pattern: str) -> None:
    eventually(lambda: re.search(pattern, member.tool("status")), SLOW_S, pattern)


def gateway_token_in(done: Done) -> str:
    token, = re.findall(r"kv1_.*_end", done.stderr, re.S)
    return token


def start_gateway(site: Site, member: Machine) -> tuple[Machine, str, str]:
    """Also returns its token and its URL."""
    app, token = site.machine(9), member.token("--gateway")
    app.add(f"port = {free_ports(1)[0]}")
    url = app.run("join", token=token).stdout.strip()
    app.start()
    wait_status(member, "gateways: 1")
    return app, token, url


def next_count(url: str) -> int:
    def count() -> int:
        with suppress(redis.RedisError):
            return redis.from_url(url).incr("count")
        return 0

    return eventually(count, SLOW_S, "the URL works")


def password_of(member: Machine) -> str:
    return member.files()["kv.secret"].split()[0]


def test_eleven_commands_replace_all_secrets_while_an_application_counts(site: Site) -> None:
    first, second, third = members = site.machines()
    leaked = begin(members, "--tls")
    old, installation = first.files(), first.info()["installation_id"]
    (old_ca := site.directory / "old.crt").write_text(old["cluster.crt"])
    app, app_token, url = start_gateway(site, first)
    first.client().acl_setuser("thief", enabled=True, passwords=["+one", "+two"])
    first.client().set("saved", "before")
    first.tool("backup", str(backup := site.directory / "before.backup"))
    assert "no rotation has begun" in first.refusal("init", "--rotate", "2")
    assert first.run("init", "--rotate", "--try", "--force").stdout == "" and first.files() == old
    client, counts = redis.from_url(url), list[int]()

    with reloading(*members, app), meanwhile(lambda: counts.append(client.incr("count")), 0.02):
        begun = step(first)
        for text in (f"member node3 at {third.host}", "stored user thief, with 2 passwords",
                     "direct clients need the new CA", "jobs that use the cluster password", "init --rotate 2"):
            assert text in begun.stderr
        accepting = first.files()
        new_password = accepting["kv.secret"].split()[1]
        content = base64.b64decode("".join(gateway_token_in(begun).split())[4:-4])
        assert b"KEY" not in content and new_password.encode() not in content and new_password not in begun.stderr
        assert step(first).stdout == begun.stdout == first.token() and first.files() == accepting
        assert "is in a rotation" in first.refusal("init", "--tls")
        assert "too early for step 3" in first.refusal("init", "--rotate", "3", "--force")
        wait_status(second, "rotation is unfinished.*step 1 of 3")
        assert "a rotation that this member lacks" in second.refusal("init", "--rotate")
        assert "init --rotate 2" in second.join(begun.stdout)
        assert "do not use the secrets" in site.machine(4).refusal("join", "--add", token=begun.stdout)
        assert_too_early(first, "2", f"node3 at {third.host}:8080 has not taken step 1", "the gateway at")
        third.join(begun.stdout)
        assert "none of that cluster here" in third.refusal("join", token=gateway_token_in(begun))
        app.join(gateway_token_in(begun))
        assert all(member.is_trusted_by(old_ca) for member in members)

        for member in first, second:
            assert "init --rotate 3" in step(member, "2").stderr
        assert_too_early(first, "3", f"node3 at {third.host}:8080 has not taken step 2")
        assert "step 2 of 3" in second.join(begun.stdout)
        step(third, "2")

        for member in members:
            last = step(member, "3")
        wait_status(first, "gateways still trust the old CA")
        app.join(gateway_token_in(last))
        eventually(lambda: not re.search("rotation|password", first.tool("status")), SLOW_S, "the rotation is finished")
        finished = third.files(), app.files()
        assert step(third, "3").stdout == last.stdout
        third.join(begun.stdout)
        app.join(gateway_token_in(begun))
        assert (third.files(), app.files()) == finished
    assert counts and counts == list(range(1, len(counts) + 1))
    first.wait_whole(3)
    assert next_count(url) > len(counts)

    for machine in *members, app:
        kept = "".join(text for name, text in machine.files().items() if name != "rotation.state")
        assert not any(old[name] in kept for name in ("kv.secret", "cluster.crt", "cluster-ca.key", "machine.key"))
    for member in members:
        assert password_of(member) == new_password and not member.is_trusted_by(old_ca)
        with pytest.raises(redis.RedisError, match="WRONGPASS|invalid username-password"):
            member.client(8080, password=old["kv.secret"].strip()).ping()
    assert "rejects this token" in site.machine(4).refusal("join", "--add", token=leaked)
    assert "from before a rotation" in second.refusal("join", token=leaked)
    renewed = first.run("init", "--token", "--gateway", "--again", "--yes", token=app_token).stdout
    assert app.run("join", token=renewed).stdout.strip() == url

    for machine in site.made:
        machine.kill()
    heir = site.machine(5)
    heir.join(begun.stdout, heir.host)
    heir.start()
    heir.wait_whole(1)
    assert heir.info()["installation_id"] == installation and "rotation" not in heir.tool("status")
    print(heir.tool("restore", "--yes", str(backup)))
    assert heir.client().get("saved") == b"before" and "thief" in heir.client().acl_users()


def test_a_member_and_a_gateway_that_were_left_behind_catch_up_with_one_join(site: Site) -> None:
    first, second, absent = members = site.machines()
    begin(members, "--tls")
    app, _, url = start_gateway(site, first)
    absent.kill()
    wait_status(first, "1 down")
    with reloading(first, second):
        second.join(step(first).stdout)
        assert_too_early(first, "2", f"node3 at {absent.host}:8080 does not answer", "--force")
        for number in "2", "3":
            for member in first, second:
                last = member.run("init", "--rotate", number, "--force")
                assert "going on without" in last.stderr
    absent.start()
    wait_status(first, "node3.*not linked")
    with reloading(absent, app):
        assert "step 3 of 3" in absent.join(first.token())
        app.join(gateway_token_in(last))
        first.wait_whole(3)
        next_count(url)
    assert absent.is_trusted_by(app.home / "cluster.crt") and password_of(absent) == password_of(first)


def test_a_gateway_beside_a_member_takes_the_steps_with_that_member(site: Site) -> None:
    skip_without_mounts()
    other, member = site.machine(1), PackagedMachine(site.directory / "packaged", address(2))
    site.made.append(member)
    other.add("a-made-up-cluster-password", "kv.secret")
    token = other.run("init", "--tls", other.host, member.host).stdout
    other.start()
    member.join(token)
    other.wait_whole(2)
    member.add(f"port = {free_ports(1)[0]}", "gateway/simple-kv.conf")
    url = member.run("join", token=other.token("--gateway")).stdout.strip()
    trusted = member.home / "gateway/cluster.crt"
    old_ca = trusted.read_text()
    wait_status(other, "gateways: 1")

    with reloading(other):
        member.join(step(other).stdout)
        assert trusted.read_text() == member.files()["cluster.crt"] != old_ca
        for number in "2", "3":
            for one in other, member:
                step(one, number)
    assert old_ca not in trusted.read_text() and other.is_trusted_by(trusted)
    wait_status(other, r"(?s)\A(?!.*rotation).*gateways: 1")
    next_count(url)


def test_two_shards_without_tls_rotate_twice_and_ignore_the_token_of_another_cluster(site: Site) -> None:
    a, b, stranger = site.machines()
    begin([a])
    join_shard([b], add_first_shard([a], [b]))
    wait_shards_green([a, b])
    assert "Every key is on its shard" in a.tool("reshard", "--even")
    begin([stranger])
    passwords, tokens = {password_of(a)}, []
    with reloading(a, b, stranger):
        assert "is not in the cluster" in b.refusal("join", token=step(stranger).stdout, status=2)
        for one, other in (a, b), (b, a):
            begun = step(one)
            tokens.append(begun.stdout)
            assert "kv1_" not in begun.stderr
            assert_too_early(one, "2", f"at {other.host}:8080 has not taken step 1")
            other.join(begun.stdout)
            for number in "2", "3":
                step(one, number)
                other.join(one.token())
            passwords |= {password_of(a), password_of(b)}
    assert len(passwords) == 3
    assert "from before a rotation" in a.refusal("join", token=tokens[0])
    wait_shards_green([a, b])
    (further := site.machine(4)).join(tokens[1], "--add", "--shard", "a")
    further.start()
    further.wait_whole(2)
    assert "rotation" not in a.tool("status")


def test_a_node_that_cannot_rotate_and_two_beginnings_are_named(site: Site) -> None:
    first, second = members = site.machines(2)
    second.node_program = released_program(LAST)
    begin(members)
    with reloading(first, second):
        token = step(first, "--force").stdout
        assert "restart it with this version" in second.run("join", token=token, status=1).stderr
    second.kill()
    second.node_program = BINARY
    (second.home / "rotation.state").write_text("1 1 1 0\n")  # as if it had begun at the same time
    second.start()
    assert_too_early(first, "2", f"{second.host}:8080 has the secrets of another `init --rotate`")


@pytest.mark.parametrize("words, message", [
    ("--rotate 4", "1, 2 or 3"), ("--rotate 2 3", "1, 2 or 3"),
    ("--rotate --token", "one of --token"), ("--force --token", "needs --rotate")])
def test_wrong_words_are_refused(site: Site, words: str, message: str) -> None:
    assert message in site.machine(1).refusal("init", *words.split(), status=2)
