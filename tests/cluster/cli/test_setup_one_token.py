"""One token for members serves all shards: for further machines, for replacements, and for a recovery."""

import base64
import hashlib
import signal

import pytest

from kvtest import eventually
from setuptest import Machine, Site, add_first_shard, begin, join_shard, site_fixture, wait_shards_green  # noqa: F401

MOVED = "Every key is on its shard.\n"


def grow(a: Machine, b: Machine) -> tuple[str, str]:
    """Returns the tokens from before and after the second shard."""
    a.add("cluster = shop")
    first = begin([a])
    join_shard([b], second := add_first_shard([a], [b]))
    wait_shards_green([a, b])
    assert a.tool("reshard", "--even").endswith(MOVED)
    return first, second


def as_of_0_11_0(token: str) -> str:
    """Empties the two fields that such a token for members lacks: the installation's id, and the shards' clusters."""
    texts = base64.b64decode("".join(token.split())[4:-4])[:-6].split(b"\0")
    plain = b"\0".join([*texts[:9], b"", b"", *texts[11:]])
    return f"kv1_{base64.b64encode(plain + hashlib.sha256(plain).digest()[:6]).decode()}_end\n"


def place_of(machine: Machine) -> list[str | None]:
    return [machine.setting(name) for name in ("shard", "cluster", "name")]


@pytest.mark.parametrize("printer", ["this version", "0.11.0"])
def test_any_token_adds_and_replaces_machines_in_any_shard(site: Site, printer: str) -> None:
    a, b, a2, b2, successor = site.machines(5)
    first, second = (as_of_0_11_0(token) if printer == "0.11.0" else token for token in grow(a, b))
    assert "expected one of a, b" in a2.refusal("join", "--add", "--shard", "c", token=second, status=2)
    assert "--shard needs --add" in a2.refusal("join", "--shard", "a", token=second, status=2)
    assert "joins shard b. To choose another" in a2.join(second, "--add", "--try")
    a2.join(second, "--add", "--shard", "a")
    b2.join(first, "--add", "--shard", "b", a.host)
    for machine in a2, b2:
        machine.start()
        machine.wait_whole(2)
    assert (place_of(a2), place_of(b2)) == (["a", "shop", "node2"], ["b", "b", "b2"])
    for machine in a2, b2:
        for token in first, second:
            assert "needs no change" in machine.join(token)

    a2.kill()
    eventually(lambda: "1 down" in a.tool("status"), 20, "the loss is noticed")
    successor.join(second, "--replace", a2.host)
    assert place_of(successor) == place_of(a2)


def test_a_stored_token_sets_up_all_shards_again(site: Site) -> None:
    lost = site.machines(2)
    _, token = grow(*lost)
    hosts = [site.machine(number).host for number in (3, 4)]
    assert "still runs at" in site.machine(3).refusal("join", *hosts, token=token)
    for machine in lost:
        machine.kill()

    for number, old in enumerate(lost, 1):
        (new := site.machine(number)).join(token)
        assert place_of(new) == place_of(old)

    a, b = site.machine(3), site.machine(4)
    assert f"shard a: {lost[0].host}\n  shard b: {lost[1].host}" in a.refusal("join", a.host, token=token, status=2)
    assert "--address HOST" in site.machine(5).refusal("join", *hosts, token=token, status=2)
    a.join(token, *hosts)
    a.start()
    assert f"{a.host} runs in shard a" in b.refusal("join", b.host, a.host, token=token, status=2)
    b.join(token, *hosts)
    b.start()
    wait_shards_green([a, b])
    assert [place_of(a), place_of(b)] == [place_of(old) for old in lost]


def test_one_token_of_0_11_0_sets_up_all_shards_again(site: Site) -> None:
    lost = site.machines(2)
    grow(*lost)
    token = as_of_0_11_0(lost[0].token())
    for machine in lost:
        machine.kill()
    for number, old in enumerate(lost, 1):
        (same := site.machine(number)).join(token)
        assert place_of(same) == place_of(old)
    moved = [site.machine(number) for number in (3, 4)]
    for machine in moved:
        machine.join(token, *(one.host for one in moved))
        machine.start()
    wait_shards_green(moved)
    assert list(map(place_of, moved)) == list(map(place_of, lost))


@pytest.mark.parametrize("command", ["restore", "rewind"])
def test_tokens_from_before_and_after_a_reshard_need_only_one_command(site: Site, command: str) -> None:
    lost = site.machines(2)
    _, earlier = grow(*lost)
    lost[0].client().set("bar", 1)
    lost[1].client().set("foo", 2)
    lost[0].tool("backup", backup := f"{site.directory}/all.backup")
    later = lost[0].token()
    for machine in lost:
        machine.kill()
    a, b = members = site.machines(2)
    a.join(later)
    b.join(earlier)
    for machine in members:
        machine.start()
    eventually(lambda: all(machine.info().get("leader_port_ready") for machine in members), 30, "both shards lead")
    saving = ["--save", f"{site.directory}/undo"] if command == "rewind" else []
    assert "OK 2 keys" in (said := a.tool(command, "--yes", backup, *saving)), said
    wait_shards_green(members)
    assert (a.client().get("bar"), b.client().get("foo")) == (b"1", b"2")


def test_the_survivors_learn_where_a_lost_shard_is_now(site: Site) -> None:
    lost, b, a = site.machines()
    _, token = grow(lost, b)
    b.client().set("foo", "kept")
    assert "needs no change" in b.join(token, a.host, b.host)
    lost.kill()
    assert "List 2 machines" in a.refusal("join", a.host, token=token, status=2)
    assert f"shard a does not run at {a.host}:6379 yet" in b.refusal("join", a.host, b.host, token=token)

    a.join(token, a.host, b.host)
    a.start()
    assert "SIGHUP" in b.join(token, a.host, b.host) and b.process
    b.process.send_signal(signal.SIGHUP)
    eventually(lambda: a.host in b.tool("call", "CLUSTER", "NODES"), 30, "shard b has the new address")
    assert "needs no change" in b.join(token, lost.host, b.host)
    assert b.client().get("foo") == b"kept"


def test_the_token_lacks_a_shard_that_has_given_its_slots_away(site: Site) -> None:
    a, b = site.machines(2)
    grow(a, b)
    (new := site.directory / "new.conf").write_text(f"a - {a.host}:6379\nb 0-16383 {b.host}:6379\n")
    assert "init --token` prints one without the emptied shard" in a.tool("reshard", str(new))
    tokens = a.token(), b.token()
    for machine in a, b:
        machine.kill()
    for token in tokens:
        (again := site.machine(2)).join(token)
        assert again.files()["shards.conf"] == f"b 0-16383 {b.host}:6379\n" and place_of(again) == place_of(b)
