"""Breaks the rules one at a time, and shows which invariant finds it.

    mutations.py SIMULATOR [NAME…]          prints a table. Exits with 1 if a mutation is not caught, if an
                                            invariant has caught none, or if a mutation no longer fits the sources
    mutations.py --changed SIMULATOR        the same, but runs a mutation only if it, its source file or its test has
                                            changed; see tests/changed.py. All must still fit the sources
    mutations.py --lines SIMULATOR [NAME…]  instead prints lines for the list of regressions: for each mutation
                                            the first seed that is caught and passes with the rule whole, shrunk
    mutations.py --drifted SIMULATOR [NAME…]  prints the table only for mutations that rely on seeds, and never searches

SIMULATOR is simple-kv-sim in a finished build with Ninja. The file `mutations` says which text of the sources to
replace. Each mutation gets a simulator of its own: mutants/NAME/simple-kv-sim, beside SIMULATOR. Only the changed files
are compiled; the rest comes from the libraries of the build.

A mutation that no invariant catches, or an invariant that is never broken, is a hole in the checker.

The file `regressions` has options that are known to show a mutation, with the mutation's name. They are tried first.
If the code has changed, the same seed may tell another story. Then fresh seeds are searched, first with the same other
options, and then without any.

A mutation can name a unit test instead, which must fail with it. Its program is mutants/NAME/unit_tests, beside the
unit tests, and has only the tests of one file.
"""

import concurrent.futures
import functools
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

from changed import has_changed, checked_text  # noqa: E402

INVARIANTS = range(1, 67)
LIMIT_S = 300  # for one search
FAILED = re.compile(r"seed (\d+) FAILED, invariant (\d+): (.*)")
SHRUNK = re.compile(r"shrunk: invariant (\d+): (.*)")
HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]


def todays_text(path):
    return (ROOT / path).read_text(encoding="utf-8")


def read_mutations(text_of=todays_text):
    """{name: [(path, old text, new text)]}"""
    mutations = {}
    for line in text_of("tests/sim/mutations").splitlines():
        if re.match("[A-Z_]+: ", line):
            places = mutations[line.partition(":")[0]] = []
        elif line.startswith("- "):
            places[-1][1].append(line[2:])
        elif line.startswith("+"):
            places[-1][2].append(line[2:])
        elif line and not line.startswith(("#", "= ")):
            places.append((line, [], []))
    return {name: [(path, "\n".join(old), "\n".join(new)) for path, old, new in places]
            for name, places in mutations.items()}


def read_unit_tests(text_of=todays_text):
    """{name: the unit test that shows it}"""
    return dict(re.findall(r"^([A-Z_]+): .*\n= (\w+)$", text_of("tests/sim/mutations"), re.M))


def mutate(places):
    """Returns {path: changed source}. Raises ValueError if a text is not in its file exactly once."""
    sources = {}
    for path, old, new in places:
        pattern = r"\s+".join(map(re.escape, old.split()))
        source, count = re.subn(pattern, lambda _, new=new: new, sources.get(path) or (ROOT / path).read_text("utf-8"))
        if count != 1:
            raise ValueError(f"{path} has this text {count} times, not once: {old}")
        sources[path] = source
    return sources


def misfits(mutations):
    """Returns a message for each mutation that cannot be applied."""
    messages = []
    for name, places in mutations.items():
        try:
            mutate(places)
        except ValueError as error:
            messages.append(f"tests/sim/mutations: {name}: {error}")
    return messages


@functools.cache
def commands_of(simulator):
    """Returns how the build compiles each file, {path: command}, and how it links the simulator."""
    folder = simulator.parents[2]
    compiled = json.loads((folder / "compile_commands.json").read_text("utf-8"))
    link = subprocess.run(["ninja", "-t", "commands", "-s", simulator.relative_to(folder)], cwd=folder, check=True,
                          capture_output=True, text=True).stdout
    return {entry["file"]: entry["command"] for entry in compiled}, shlex.split(link.split("&&")[1])


def run_with(command, changes, cwd):
    """Runs a command with other words after some of its options."""
    words = [changes.get(before, word) for before, word in zip([None, *command], command)]
    subprocess.run(words, cwd=cwd, check=True)


def build(simulator, commands, name, places, optimization="-O1"):
    """Returns the path of a simulator, or of the unit tests, with this mutation."""
    folder, cwd = simulator.parent / "mutants" / name, simulator.parents[2]
    folder.mkdir(parents=True, exist_ok=True)
    compiled, link = commands
    objects = []
    for path, source in mutate(places).items():
        copy = folder / pathlib.Path(path).name
        copy.write_text(source, encoding="utf-8")
        objects.append(copy.with_suffix(".o"))
        quick = [optimization, "-g0", "-w"]  # most of the time goes into compiling
        command = [*shlex.split(compiled[str(ROOT / path)]), *quick, "-iquote", (ROOT / path).parent]
        run_with(command, {"-c": copy, "-o": objects[-1]}, cwd)
    # The linker takes no file from a library if all that it defines is in the objects.
    run_with([link[0], "-Wl,--strip-debug,--build-id=none", *objects, *link[1:]], {"-o": folder / simulator.name}, cwd)
    return folder / simulator.name


def known_lines(text_of=todays_text):
    """Returns for each mutation the options that are known to show it."""
    known = {}
    for line in text_of("tests/sim/regressions").splitlines():
        options, _, told = line.partition("#")
        name = told.strip().partition(":")[0]
        if options.strip() and re.fullmatch("[A-Z_]+", name):
            known.setdefault(name, []).append(shlex.split(options))
    return known


def run(simulator, options, limit_s):
    """Returns what the simulator says, up to its first failure or the limit."""
    lines = []
    # A mutant can loop without a word. Only its own CPU time counts, because it gives way to other tests.
    command = ["prlimit", f"--cpu={max(1, round(limit_s))}", simulator, *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stdout:
                lines.append(line.strip())
                if "simple-kv-sim --seed" in line:
                    break
        finally:
            process.kill()
    return lines


def failure(simulator, options, limit_s):
    """Returns the first failure: (seed, invariant, text), or None."""
    for line in run(simulator, [*options, "--no-shrink"], limit_s):
        found = FAILED.match(line)
        if found:
            return int(found[1]), int(found[2]), found[3]
    return None


def search(simulator, mutant, limit_s, options=()):
    """Returns the first of fresh seeds that fails with the mutation and passes without: (seed, invariant, text).

    Tries 100 seeds at a time, in turn with only strings, and with keys that have parts."""
    seeds, deadline = [1, 3000000], time.monotonic() + limit_s
    while time.monotonic() < deadline:
        for i, seed in enumerate(seeds):
            found = failure(mutant, [*options, "--seed", str(seed), "--seeds", "100"], deadline - time.monotonic())
            seeds[i] = seed + 100
            if found is None:
                continue
            if failure(simulator, [*options, "--seed", str(found[0])], LIMIT_S) is None:
                return found
            print(f"seed {found[0]} fails without any mutation", file=sys.stderr)
            seeds[i] = found[0] + 1
    return None


def without_seed(options):
    """Each option has one value."""
    pairs = zip(options[::2], options[1::2])
    return [word for pair in pairs if pair[0] not in ("--seed", "--seeds") for word in pair]


def catch(simulator, mutant, name, known, searches):
    for options in known:
        found = failure(mutant, options, LIMIT_S)
        if found:
            return found
    if not searches:
        return None
    print(f"{name}: no line of tests/sim/regressions shows it; searching, which can take minutes", flush=True)
    for options in (*map(without_seed, known[:1]), []):
        found = search(simulator, mutant, LIMIT_S, options)
        if found:
            return found
    return None


@functools.cache
def unit_sources() -> dict[str, str]:
    """{name of an object file: its source}"""
    return {f"{path.name}.o": path.read_text("utf-8") for path in (ROOT / "tests/unit").glob("test_*.c")}


@functools.cache
def passes(program: pathlib.Path, test: str) -> bool:
    command = ["prlimit", f"--cpu={LIMIT_S}", "--core=0", str(program), test]
    return subprocess.run(command, capture_output=True).returncode == 0


def catch_in_unit_test(simulator, name, places, test):
    program = simulator.parents[1] / "unit" / "unit_tests"
    others = {file for file, source in unit_sources().items() if test not in source}
    if len(others) == len(unit_sources()) or not passes(program, test):
        print(f"{name}: the unit test {test} is missing, or fails without any mutation", file=sys.stderr)
        return None
    compiled, link = commands_of(program)
    link = [word for word in link if os.path.basename(word) not in others]
    mutant = build(program, (compiled, link), name, places, "-O0")
    return None if passes(mutant, test) else ("-", "-", f"the unit test {test} fails")


def descriptions(text_of) -> dict[str, tuple]:
    """{name: (places, unit test, lines of the regressions)}"""
    tests, known = read_unit_tests(text_of), known_lines(text_of)
    return {name: (places, tests.get(name), known.get(name)) for name, places in read_mutations(text_of).items()}


def files_of_test(unit_test: str | None) -> list[str]:
    """Without a unit test, the whole simulator is the test."""
    if unit_test is None:
        return [f"tests/sim/{path.name}" for path in HERE.glob("*.[ch]")]
    return [f"tests/unit/{file.removesuffix('.o')}" for file, source in unit_sources().items() if unit_test in source]


def changed_names() -> list[str]:
    checked, names = descriptions(checked_text), []
    for name, description in descriptions(todays_text).items():
        places, unit_test, _ = description
        tests = files_of_test(unit_test)  # none if the test was deleted, which the run must report
        files = [path for path, _, _ in places] + tests
        if description != checked.get(name) or not tests or any(map(has_changed, files)):
            names.append(name)
    return names


def line_for(simulator, mutant, name):
    found = search(simulator, mutant, LIMIT_S)
    if found is None:
        return f"# {name}: no seed found"
    lines = run(mutant, ["--seed", str(found[0])], LIMIT_S)
    options = [line for line in lines if line.startswith("simple-kv-sim ")]
    shrunk = [match for match in map(SHRUNK.match, lines) if match]
    if not options or not shrunk:
        return f"# {name}: seed {found[0]} was not shrunk in time"
    return f"{options[0].partition(' ')[2]}  # {name}: {shrunk[0][2]}"


def result_of(name: str, done: concurrent.futures.Future) -> object:
    try:
        return done.result()
    except subprocess.CalledProcessError:
        print(f"{name}: the mutant cannot be built", file=sys.stderr)
        return None


def print_table(names, every, results):
    caught, missed = set(), 0
    print(f"{'mutation':24} {'inv.':>4} {'seed':>8}  what was seen")
    for name, found in results:
        if found is None:
            missed += 1
            print(f"{name:24} {'-':>4} {'-':>8}  NOT CAUGHT", flush=True)
        else:
            caught.add(found[1])
            print(f"{name:24} {found[1]:>4} {found[0]:>8}  {found[2]}", flush=True)
    print(f"{len(names) - missed} of {len(names)} mutations caught")
    idle = [str(invariant) for invariant in INVARIANTS if every and invariant not in caught]
    if idle:
        print(f"invariants that caught none: {', '.join(idle)}")
    return 1 if missed or idle else 0


def main():
    words = sys.argv[1:]
    lines, drifted, changed = (words[0] == option for option in ("--lines", "--drifted", "--changed"))
    simulator, *names = words[lines or drifted or changed:]
    simulator = pathlib.Path(simulator).resolve().with_name("simple-kv-sim")
    known, mutations = known_lines(), read_mutations()
    names = changed_names() if changed else names or list(mutations)
    by_seed = mutations.keys() - read_unit_tests().keys()
    every = by_seed <= set(names)  # only then must each invariant catch one
    messages = misfits(mutations)
    if messages:
        print("\n".join(messages), file=sys.stderr)
        return 1

    commands, unit_tests = commands_of(simulator), read_unit_tests()
    if drifted:
        names = [name for name in names if name not in unit_tests]

    def try_one(name):
        if name in unit_tests and not lines:
            return catch_in_unit_test(simulator, name, mutations[name], unit_tests[name])
        mutant = build(simulator, commands, name, mutations[name])
        if lines:
            return line_for(simulator, mutant, name)
        return catch(simulator, mutant, name, known.get(name, []), searches=not drifted)

    jobs = int(os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", 0)) or os.cpu_count()
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        tries = {pool.submit(try_one, name): name for name in names}
        results = ((tries[done], result_of(tries[done], done)) for done in concurrent.futures.as_completed(tries))
        if not lines:
            return print_table(names, every, results)
        for name, line in results:
            print(line or f"# {name}: not built", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
