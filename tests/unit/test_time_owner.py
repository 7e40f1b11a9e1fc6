"""Only the clock knows the skew. A file that converts stamps by itself is wrong after a clock was set back."""

import fnmatch
import pathlib
import re

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
CLOCK = ("*/clock.[ch]", "*/clocks.c")
OWNERS = {
    # The history reports its oldest time by the skew that the journal has marked, as a rewind does.
    r"(\.|->)(\w+_)?skew_ms\b": (*CLOCK, "src/disk/journal.c", "src/disk/history_limits.c"),
    r"\b(stamp_wall_ms|stamp_of_wall|STAMP_COUNTER_BITS)\b": (
        *CLOCK, "*/stamp.[ch]",
        # All nodes must compute the ends of lives and the ids of streams alike.
        "include/kv/data/expiry.h", "include/kv/data/record.h", "src/data/store/store_parts.c", "src/db/string_patch.c",
        "src/formats/redis_dump.c", "src/data/tree/xcell.[ch]",
        # These keep a stamp in ms or seconds, and compare it only with other stamps.
        "src/data/store/store_internal.h", "src/data/store/store_merge.c", "src/data/store/store_uses.c",
        "src/client/session/client_ids.c", "src/disk/history_limits.c",
        # These need the stamps of a run without a skew.
        "src/peer/sync/horizon.c", "src/data/store/store_keys.c", "src/disk/format3.c",
        # Files have no clock. For a history, rewind_skews.c takes its place.
        "src/disk/rewind_*", "src/tools/history/*", "src/tools/convert/verify_file.c", "src/tools/restore/plan.c",
        "src/tools/log/story.c", "src/tools/log/lines.c"),
}


def converts(path, text):
    return any(re.search(pattern, text) and not any(fnmatch.fnmatch(path, owner) for owner in owners)
               for pattern, owners in OWNERS.items())


def test_only_the_clock_converts_stamps():
    paths = [*ROOT.glob("src/**/*.[ch]"), *ROOT.glob("include/**/*.h")]
    assert paths and [path for path in paths if converts(str(path.relative_to(ROOT)), path.read_text("utf-8"))] == []


@pytest.mark.parametrize("line", ["now.wall_ms - stamp_wall_ms(oldest)", "now.wall_ms + r->clock.skew_ms"])
def test_a_conversion_elsewhere_is_found(line):
    assert converts("src/peer/link/mesh.c", line)
