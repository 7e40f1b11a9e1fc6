"""The rooms: each folder of src and each subfolder uses only those that the README names, no two files need each
other, and only options, formats, server and tools touch the system. Every rule is also shown to find a fault that is planted."""

import json
import pathlib
import posixpath
import re
import shlex
import shutil
import subprocess

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = ROOT / "build-test/gcc"
# These call nothing outside …
PURE = ("base", "data", "disk", "rdb", "peer", "leader", "client", "db", "script", "commands", "node", "gateway")
ROOMS = PURE + ("options", "formats", "server", "tools")
PURE_HEADERS = {"errno.h", "inttypes.h", "stdarg.h", "stdckdint.h", "stddef.h", "stdint.h", "stdio.h", "stdlib.h",
                "string.h", "uthash.h", "xxhash.h", "openssl/crypto.h", "openssl/sha.h", "lzf.h", "zstd.h"}
PURE_SYMBOLS = {"memchr", "memcmp", "memcpy", "memmove", "memset", "snprintf", "strchr", "strcmp", "strcspn",
                "strlen", "strncmp", "vsnprintf", "bcmp", "__stack_chk_fail", "_GLOBAL_OFFSET_TABLE_"}
SYMBOLS_OF = {  # … but for these files
    "base/allocator": {"calloc", "free", "malloc", "realloc"}, "base/check": {"abort", "fprintf", "fwrite", "stderr"},
    "base/decimal": {"strtod", "strtol"}, "base/hash": {"__cpu_model"},
    "client/rights/access": {"strrchr"}, "client/rights/user": {"CRYPTO_memcmp"},
    "client/rights/rules": {"SHA256"}, "client/rights/users": {"SHA256"},
    "data/replica/acl_pages": {"qsort"},
    "peer/link/cluster_verdict": {"strstr"},
    "peer/sync/compare": {"qsort"}, "disk/files": {"qsort", "strrchr"}, "disk/rewind_files": {"qsort"},
    "client/leader_port/refused_gateways": {"strrchr"}, "client/session/gateway_ports": {"strrchr"},
    "gateway/clients": {"strrchr"},
    "client/leader_port/missed_messages": {"qsort"}, "client/leader_port/carriers": {"SHA256", "strrchr"},
    "client/protocol/command": {"qsort"}, "db/algebra": {"qsort"}, "db/elements_some": {"qsort"},
    "client/leader_port/gateway_list": {"qsort"},
    "db/stream_group": {"qsort"}, "db/difference": {"qsort", "bsearch"}, "rdb/write_groups": {"qsort"},
    "commands/connection/acl": {"qsort"}, "commands/key/sort": {"qsort", "__errno_location"},
    "commands/string/bits": {"__cpu_model", "__popcountdi2"},
    "commands/shared/floats": {"strtod", "strtold", "__errno_location"},
    "commands/zset/sorted_set_algebra": {"qsort"}, "commands/geo/geo_search": {"qsort"}, "commands/geo/geo": {"llrint"},
    "commands/geo/geohash": {"asin", "cos", "fmax", "fmin", "sin", "sqrt"},
    "db/hyperloglog_math": {"llround", "sqrt"}, "disk/history": {"qsort"}, "disk/flatten_rounds": {"qsort"},
    "script/fiber": {"getcontext", "makecontext", "setcontext", "_setjmp", "longjmp", "mmap", "mprotect", "munmap"},
    "rdb/read_input": {"lzf_decompress"}, "rdb/read_value": {"strtod"}, "rdb/read_xstream": {"qsort"},
    "rdb/write_string": {"lzf_compress"},
    "peer/link/compression": {f"ZSTD_{name}" for name in (
        "createCCtx", "freeCCtx", "CCtx_setParameter", "compressStream2", "isError", "getErrorName",
        "createDCtx", "freeDCtx", "DCtx_setParameter", "decompressStream")},
    "script/cache": {"SHA1_Init", "SHA1_Update", "SHA1_Final"}}
ONLY_VARIABLE = ("server/os/crash", "crash")  # a signal handler can reach nothing else
LUA_HEADERS = {"lua.h", "lauxlib.h", "lualib.h", "lua-cjson.h", "lua-bitop.h"}  # the room "script" may use Lua
FIBER_HEADERS = {"setjmp.h", "sys/mman.h", "ucontext.h", "sanitizer/common_interface_defs.h",
                 "sanitizer/tsan_interface.h"}
# Outside the store, store_pass_next() takes their place.
CURSOR_STEPS = {"store_cursor_open", "store_cursor_next", "store_cursor_next_key", "store_cursor_next_part",
                "store_flushed_keys"}
# The commands in all other subfolders are those of a type. They reach the data only through the door, src/db.
COMMANDS_OF_THE_NODE = {"connection", "server", "transfer"}
BEHIND_THE_DOOR = ("kv/data/store.h", "kv/data/replica.h", "kv/peer/", "kv/leader/")
FOLDERS_BEHIND_THE_DOOR = ("data/store/", "data/replica/", "data/tree/", "peer/", "leader/")


def room_of(name):
    """Of "kv/data/store.h" or "data/store/store": data. src/node.c and kv/node.h are a room of their own."""
    return re.sub(r"\.\w$", "", name.removeprefix("kv/")).split("/")[0]


def may_use(root, room):
    """What the room's README says: "May use: base, data"."""
    if room == "node":
        return set(PURE) - {"gateway"}
    readme = (root / "src" / room / "README.md").read_text()
    return set(re.search(r"^May use: (.*)$", readme, re.M).group(1).split(", ")) | {room}


def subfolders(root):
    """What the tables in the READMEs say, in their order: {"data/tree": {"data/record"}}."""
    return {f"{room}/{name}": {f"{room}/{used}" for used in re.findall(r"\w+", uses)}
            for room in ROOMS if room != "node"
            for name, uses in re.findall(r"^\| `(\w+)` \|.*\| (.*) \|$", (root / "src" / room / "README.md").read_text(),
                                         re.M)}


def exceptions(root):
    """What the READMEs allow single files: {"peer/link": "leader"}. A file's own room means all of this room."""
    return {f"{room}/{name}": used for room in ROOMS if room != "node"
            for name, used in re.findall(r"^\* `(\S+)\.c` may also use: (\w+)$",
                                         (root / "src" / room / "README.md").read_text(), re.M)}


def subfolder_fits(table, user, used):
    """Whether a file, such as "data/tree/cell", may use another one. Files at the top of a room may use all of it."""
    folder, other = posixpath.dirname(user), posixpath.dirname(used)
    return "/" not in folder or room_of(user) != room_of(used) or other in table.get(folder, set()) | {folder}


def include_faults(root):
    faults, table, also = [], subfolders(root), exceptions(root)
    files = [*(root / "include/kv").rglob("*.h"), *(root / "src").rglob("*.[ch]")]
    for path in sorted(set(files) - {root / "src/main.c"}):
        user = path.relative_to(root / path.relative_to(root).parts[0])
        room = room_of(str(user))
        allowed = may_use(root, room) | {also.get(str(user).removesuffix(".c"))}
        for kind, name in re.findall(r'^\s*#\s*include\s*([<"])([^">]+)', path.read_text(), re.M):
            pure = PURE_HEADERS | (LUA_HEADERS if room == "script" else set()) | (
                FIBER_HEADERS if path.name == "fiber.c" else
                {"math.h"} if path.name in ("geohash.c", "hyperloglog_math.c") else set())
            fits = name in pure or room not in PURE if kind == "<" else (
                room_of(name) in allowed if name.startswith("kv/") else not name.startswith("../../"))
            if name.startswith("../"):
                fits = fits and subfolder_fits(table, str(user), posixpath.normpath(user.parent / name))
            faults += [] if fits else [f"{path.relative_to(root)} includes {name}"]
    return faults


def headers_behind_the_door(root, path, seen):
    """Yields those that a file includes, also through other headers."""
    for name in re.findall(r'^\s*#\s*include\s*"([^"]+)', path.read_text(), re.M):
        header = (root / "include" / name if name.startswith("kv/") else path.parent / name).resolve()
        if name.startswith(BEHIND_THE_DOOR):
            yield name
        elif header not in seen:
            seen.add(header)
            yield from (f"{name} > {other}" for other in headers_behind_the_door(root, header, seen))


def is_of_a_type(name):
    """Whether a file, such as "commands/hash/hashes", has commands of a type."""
    return re.fullmatch(r"commands/\w+/[\w.]+", name) is not None and name.split("/")[1] not in COMMANDS_OF_THE_NODE


def door_faults(root):
    faults = []
    for path in sorted((root / "src/commands").glob("*/*.[ch]")):
        if is_of_a_type(str(path.relative_to(root / "src"))):
            faults += [f"{path.relative_to(root)} includes {name}"
                       for name in headers_behind_the_door(root, path, set())]
            if re.search(r"(\.|->)inside\b", path.read_text()):
                faults.append(f"{path.relative_to(root)} uses a field that is only for db")
    return faults


def membership_faults(root):
    """The files besides membership.c and its header that touch the state of a member or an address."""
    files = [*(root / "include/kv").rglob("*.h"), *(root / "src").rglob("*.[ch]")]
    return [str(path.relative_to(root)) for path in sorted(files)
            if path.stem != "membership" and re.search(r"(\.|->)membership\b", path.read_text())]


def symbols_of(*paths):
    """Of each file: [(symbol, its kind as nm has it)]. A constant table of pointers counts as constant."""
    output = subprocess.run(["nm", "--format=sysv", *paths], cwd=BUILD, check=True, capture_output=True, text=True)
    for text in output.stdout.split("\nSymbols from ")[1:]:
        rows = [re.split(r" *\| *", line) for line in text.splitlines() if "|" in line]
        yield [(name, {"d": "r", "D": "R"}[kind] if section.startswith(".data.rel.ro") else kind)
               for name, _, kind, *_, section in rows]


@pytest.fixture(scope="module")
def commands():
    """{"data/store/store": how it was compiled}. Compiles only what tests/run.sh has not."""
    subprocess.run(["cmake", "-S", ROOT, "-B", BUILD, "-G", "Ninja", "-DBUILD_TESTS=ON"], check=True)
    subprocess.run(["cmake", "--build", BUILD, "--target", "simple-kv"], check=True)
    sources = {str(path): str(path.relative_to(ROOT / "src").with_suffix(""))
               for path in (ROOT / "src").rglob("*.c") if path != ROOT / "src/main.c"}
    found = {sources[entry["file"]]: shlex.split(entry["command"])
             for entry in json.loads((BUILD / "compile_commands.json").read_text()) if entry["file"] in sources}
    assert set(found) == set(sources.values())
    return found


@pytest.fixture(scope="module")
def symbols(commands):
    """{"data/store/store": its symbols}"""
    return dict(zip(commands, symbols_of(*(command[command.index("-o") + 1] for command in commands.values()))))


def calls(symbols):
    """{file: {file that it calls}}, and what each wants that no file has."""
    home = {symbol: name for name, table in symbols.items() for symbol, kind in table if kind in "TDRBVW"}
    wanted = {name: {symbol for symbol, kind in table if kind in "Uw"} for name, table in symbols.items()}
    return ({name: {home[symbol] for symbol in wants if symbol in home} for name, wants in wanted.items()},
            {name: {symbol for symbol in wants if symbol not in home} for name, wants in wanted.items()})


def symbol_faults(symbols):
    graph, outside = calls(symbols)
    faults = [f"{name} has the variable {symbol}" for name, table in sorted(symbols.items())
              for symbol, kind in table if kind in "bBdDC" and (name, symbol) != ONLY_VARIABLE]
    for name, wants in sorted(outside.items()):
        if room_of(name) in PURE:
            wants = {re.sub(r"^__(\w+)_chk$", r"\1", symbol) for symbol in wants}  # the forms of _FORTIFY_SOURCE
            wants = {symbol for symbol in wants if room_of(name) != "script" or not symbol.startswith("lua")}
            faults += [f"{name} calls {symbol}" for symbol in sorted(wants - PURE_SYMBOLS - SYMBOLS_OF.get(name, set()))]
    folders, also = subfolders(ROOT), exceptions(ROOT)
    faults += [f"{name} uses {other}" for name, called in sorted(graph.items()) for other in sorted(called)
               if not subfolder_fits(folders, name, other) and also.get(name) != room_of(other)]
    faults += [f"{name} calls {symbol} instead of a pass" for name, table in sorted(symbols.items())
               for symbol, _ in table if symbol in CURSOR_STEPS and not name.startswith("data/store/")]
    behind = {symbol for name, table in symbols.items() if name.startswith(FOLDERS_BEHIND_THE_DOOR)
              for symbol, kind in table if kind == "T" and not symbol.startswith("scan_keys_")}  # only a list of names
    faults += [f"{name} calls {symbol} past the door" for name, table in sorted(symbols.items()) if is_of_a_type(name)
               for symbol, kind in table if kind == "U" and symbol in behind]
    while leaves := [name for name, called in graph.items() if not called & graph.keys()]:
        for name in leaves:
            del graph[name]
    # What is left calls a circle, or is in one.
    while unneeded := [name for name in graph if not any(name in called for called in graph.values())]:
        for name in unneeded:
            del graph[name]
    return faults + ([f"these need each other: {sorted(graph)}"] if graph else [])


def test_every_room_has_sources_and_uses_only_what_its_readme_says():
    assert all(list((ROOT / "src" / room).rglob("*.c")) for room in ROOMS if room != "node")
    assert include_faults(ROOT) == []


def test_every_subfolder_has_a_row_and_may_use_only_the_rows_above_it():
    table = subfolders(ROOT)
    assert set(table) == {str(path.parent.relative_to(ROOT / "src")) for path in (ROOT / "src").glob("*/*/*.c")}
    for index, (folder, uses) in enumerate(table.items()):
        assert uses <= set(list(table)[:index]), folder


def test_the_commands_of_a_type_see_neither_the_store_nor_peers():
    assert door_faults(ROOT) == []


def test_files_need_each_other_in_one_direction_and_call_nothing_outside(symbols):
    assert symbol_faults(symbols) == []


def plant(tmp_path, path, line):
    """A copy of the tree, with one line more at the end of that file."""
    for part in ("include", "src"):
        shutil.copytree(ROOT / part, tmp_path / "tree" / part)
    with (tmp_path / "tree" / path).open("a") as file:
        file.write(line + "\n")
    return tmp_path / "tree"


@pytest.mark.parametrize("path, line, fault", [
    ("src/data/store/store.c", '#include "kv/peer/link.h"', "src/data/store/store.c includes kv/peer/link.h"),
    ("src/disk/journal.c", '#include "kv/peer/mesh.h"', "src/disk/journal.c includes kv/peer/mesh.h"),
    ("include/kv/client/session.h", '#include "kv/node.h"', "include/kv/client/session.h includes kv/node.h"),
    ("src/data/tree/cell.c", '#include "../store/store_entry.h"', "src/data/tree/cell.c includes ../store/store_entry.h"),
    ("src/peer/sync/sender.c", '#include "kv/leader/voting.h"', "src/peer/sync/sender.c includes kv/leader/voting.h"),
    ("src/peer/sync/sync.h", '#include "kv/client/reply.h"', "src/peer/sync/sync.h includes kv/client/reply.h"),
    ("src/node.c", '#include "kv/server/log.h"', "src/node.c includes kv/server/log.h"),
    ("src/peer/link.c", "#include <sys/socket.h>", "src/peer/link.c includes sys/socket.h"),
])
def test_an_include_that_points_the_wrong_way_is_found(tmp_path, path, line, fault):
    assert include_faults(plant(tmp_path, path, line)) == [fault]


@pytest.mark.parametrize("header, reached", [("kv/data/store.h", ""), ("kv/client/pubsub.h", " > kv/peer/messages.h")])
def test_a_way_past_the_door_is_found(tmp_path, header, reached):
    path = "src/commands/string/lcs.c"
    assert door_faults(plant(tmp_path, path, f'#include "{header}"')) == [f"{path} includes {header}{reached}"]


def test_only_membership_touches_the_states_of_members(tmp_path):
    assert membership_faults(ROOT) == []
    path, line = "src/peer/sync/barrier.c", "int a(struct member *m) { return m->membership.state; }"
    assert membership_faults(plant(tmp_path, path, line)) == [path]


def test_a_look_inside_what_the_door_returns_is_found(tmp_path):
    path, line = "src/commands/string/lcs.c", "size_t a(struct db_key *key) { return key->inside.base.size; }"
    assert door_faults(plant(tmp_path, path, line)) == [f"{path} uses a field that is only for db"]


@pytest.mark.parametrize("name, line, fault", [
    ("data/record/stamp", "long time(long *); long a(void); long a(void) { return time((long *)0); }", "data/record/stamp calls time"),
    ("server/os/systemd", "int tls_expiry_s(void); int a(void); int a(void) { return tls_expiry_s(); }",
     "server/os/systemd uses server/net/tls"),
    ("peer/link/wire", "void a(struct store *s); void a(struct store *s) { store_flushed_keys(s, 0); }",
     "peer/link/wire calls store_flushed_keys instead of a pass"),
    ("commands/hash/hashes", "uint64_t a(struct parts *p); uint64_t a(struct parts *p) { return parts_count(p); }",
     "commands/hash/hashes calls parts_count past the door"),
    ("client/protocol/reply", "int *a(void); int *a(void) { static int kept; return &kept; }", "has the variable kept"),
    ("peer/link/frame", "void link_fail(void); void a(void); void a(void) { link_fail(); }",
     "these need each other: ["),
])
def test_a_call_that_must_not_be_is_found(tmp_path, commands, symbols, name, line, fault):
    tree, target = plant(tmp_path, f"src/{name}.c", line), tmp_path / "planted.o"
    command = commands[name][:commands[name].index("-o")]
    subprocess.run([*command, "-o", target, "-c", tree / "src" / f"{name}.c"], cwd=BUILD, check=True)
    faults = symbol_faults({**symbols, name: next(symbols_of(target))})
    assert len(faults) == 1 and fault in faults[0], faults
