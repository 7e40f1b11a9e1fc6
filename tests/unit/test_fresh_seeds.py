"""tests/sim/fresh_seeds.py, with a shell script in the place of the simulator."""

import pathlib
import re
import subprocess
import sys

import pytest

SEEDS = pathlib.Path(__file__).resolve().parents[1] / "sim" / "fresh_seeds.py"
SIMULATOR = """#!/bin/sh
[ "$1" = --seed ] || { echo '--mode "": expected one of strings, bank, leader' >&2; exit 2; }
echo "$2 $4 $6" >>"$0.calls"
"""


def run(folder, script, *options):
    """Returns the finished process, and the seed, the mode and the features of each call."""
    simulator, calls = folder / "sim", folder / "sim.calls"
    simulator.write_text(SIMULATOR + script)
    simulator.chmod(0o755)
    calls.write_text("")
    done = subprocess.run([sys.executable, SEEDS, simulator, *options], capture_output=True, text=True, timeout=120)
    return done, sorted(tuple(line.split()) for line in calls.read_text().splitlines())


def test_the_seeds_cover_each_mode_with_each_set_of_features(tmp_path):
    done, calls = run(tmp_path, "", "--seed", "1000", "--seeds", "120")
    assert done.returncode == 0
    assert [int(seed) for seed, _, _ in calls] == list(range(1000, 1120))
    assert len({(mode, features) for _, mode, features in calls}) == 3 * 7
    assert re.fullmatch(r"first seed 1000\n100 of 120 seeds after \d+ s, 0 failed\n"
                        r"120 seeds from 1000, \d+ s, 0 failed\n", done.stdout)


def test_each_run_has_fresh_seeds_and_its_first_seed_repeats_it(tmp_path):
    done, calls = run(tmp_path, "", "--seeds", "10")
    first = re.match(r"first seed (\d+)", done.stdout)[1]
    assert run(tmp_path, "", "--seeds", "10")[1] != calls
    assert run(tmp_path, "", "--seeds", "10", "--seed", first, "--workers", "1")[1] == calls


@pytest.mark.parametrize("fault, told", [
    ("echo 'seed 2 FAILED, invariant 15: not converged'; exit 1", "invariant 15: not converged"),
    ("kill -KILL $$", "a crash with signal 9"),
    ("echo 'out of memory' >&2; exit 3", "a crash with exit status 3; out of memory"),
    ("exec sleep 600", "does not end within 3 s"),
])
def test_a_failure_is_printed_as_a_command_and_the_run_goes_on(tmp_path, fault, told):
    done, calls = run(tmp_path, f'[ "$2" != 2 ] || {{ {fault}; }}', "--seed", "1", "--seeds", "4", "--workers", "1",
                      "--limit", "3")
    _, mode, features = calls[1]
    assert (done.returncode, len(calls)) == (1, 4)
    assert done.stdout.splitlines()[1:-1] == [f"{tmp_path}/sim --seed 2 --mode {mode} --with {features}  # {told}"]
    assert done.stdout.endswith(", 1 failed\n")


@pytest.mark.parametrize("seeds, count, status", [(1, "0", 0), (30, "0", 1), (30, "$(($2 == 7))", 0)])
def test_only_many_seeds_must_use_a_feature(tmp_path, seeds, count, status):
    done, _ = run(tmp_path, f'echo "  {count} rewinds were checked"', "--seed", "1", "--seeds", str(seeds))
    assert done.returncode == status
    assert ("FAILED: 0 rewinds were checked" in done.stdout) == (status == 1)
