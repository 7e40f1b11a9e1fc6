"""Runs fresh seeds of the simulator on all cores, spread over all modes and each --with.

Each seed gets a process of its own, so a crash or an endless loop fails only this seed. A failure is printed at once,
as a command that repeats it. Exits with 1 if a seed has failed, or if many seeds have never used a feature.
"""

import argparse
import collections
import dataclasses
import multiprocessing.pool
import os
import random
import re
import shlex
import subprocess
import sys
import time

FEATURES = ["none", "compaction,compression,splits,tracking", "history,splits,slowness",
            "compaction,compression,history", "time", "slowness,tracking",
            "exports,events,tracking,retries"]
MANY_SEEDS = 20  # so many seeds with a feature must use it
PROGRESS_SEEDS = 100
FAILED = re.compile(r"^seed \d+ FAILED, (.*)", re.M)
USES = re.compile(r"^  (\d+) (\w+ were \w+)$", re.M)  # such as "  12 rewinds were checked"


@dataclasses.dataclass
class Outcome:
    command: list[str]
    failure: str = ""
    uses: dict[str, int] = dataclasses.field(default_factory=dict)


def modes_of(simulator: str) -> list[str]:
    """The simulator lists its modes when it gets a wrong one."""
    refusal = subprocess.run([simulator, "--mode", ""], capture_output=True, text=True).stderr
    found = re.search("expected one of (.*)", refusal)
    if found is None:
        sys.exit(f"{simulator} does not list its modes; expected simple-kv-sim")
    return found[1].split(", ")


def command_of(simulator: str, modes: list[str], seed: int) -> list[str]:
    """Draws the mode. Taking turns would hide stories, which the simulator picks by remainders of the seed."""
    draw = random.Random(seed)
    return [simulator, "--seed", str(seed), "--mode", draw.choice(modes), "--with", draw.choice(FEATURES)]


def run_seed(command: list[str], limit_s: float) -> Outcome:
    try:
        # With --seeds, the simulator runs only every 16th seed twice.
        done = subprocess.run([*command, "--seeds", "1", "--no-shrink"], capture_output=True, text=True,
                              errors="replace", timeout=limit_s)
    except subprocess.TimeoutExpired:
        return Outcome(command, f"does not end within {limit_s:g} s")
    outcome = Outcome(command, uses={what: int(count) for count, what in USES.findall(done.stdout)})
    if done.returncode != 0:
        status = f"signal {-done.returncode}" if done.returncode < 0 else f"exit status {done.returncode}"
        found = FAILED.search(done.stdout)
        outcome.failure = "; ".join([found[1] if found else f"a crash with {status}", *done.stderr.splitlines()[:1]])
    return outcome


def print_uses(outcomes: list[Outcome]) -> bool:
    """Returns False if many seeds have never used a feature that they were to test."""
    counts = collections.defaultdict(list)
    for outcome in outcomes:
        for what, count in outcome.uses.items():
            counts[what].append(count)
    unused = [what for what, each in counts.items() if len(each) >= MANY_SEEDS and not any(each)]
    for what, each in sorted(counts.items()):
        print(f"  {'FAILED: ' if what in unused else ''}{sum(each)} {what} in {len(each)} seeds")
    return not unused


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("simulator", help="the path of simple-kv-sim")
    parser.add_argument("--seeds", type=positive, default=10000, help="how many [%(default)s]")
    parser.add_argument("--seed", type=int, default=random.getrandbits(40), help="the first seed [random]")
    parser.add_argument("--workers", type=positive, default=len(os.sched_getaffinity(0)),
                        help="how many seeds run at a time [one for each core]")
    parser.add_argument("--limit", type=positive, default=600, help="seconds after which a seed fails [%(default)s]")
    return parser.parse_args()


def main() -> int:
    options = parse_options()
    modes, begin_s = modes_of(options.simulator), time.monotonic()
    commands = [command_of(options.simulator, modes, options.seed + i) for i in range(options.seeds)]
    outcomes, failures = [], 0
    print(f"first seed {options.seed}", flush=True)
    with multiprocessing.pool.ThreadPool(options.workers) as pool:
        for outcome in pool.imap_unordered(lambda command: run_seed(command, options.limit), commands):
            outcomes.append(outcome)
            if outcome.failure:
                failures += 1
                print(f"{shlex.join(outcome.command)}  # {outcome.failure}", flush=True)
            if len(outcomes) % PROGRESS_SEEDS == 0:
                print(f"{len(outcomes)} of {options.seeds} seeds after {time.monotonic() - begin_s:.0f} s, "
                      f"{failures} failed", flush=True)
    all_used = print_uses(outcomes)
    print(f"{options.seeds} seeds from {options.seed}, {time.monotonic() - begin_s:.0f} s, {failures} failed")
    return 0 if failures == 0 and all_used else 1


if __name__ == "__main__":
    sys.exit(main())
