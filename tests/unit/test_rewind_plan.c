/* What a rewind does next, for each combination of facts that matters. */
#include "unit.h"

#include "../../src/tools/rewind/plan.h"

#define ROOMY                                                                                      \
    {                                                                                              \
        .device = 1, .free_bytes = 1000                                                            \
    }
#define ANOTHER                                                                                    \
    {                                                                                              \
        .device = 2, .free_bytes = 1000                                                            \
    }

static const struct changes_summary EQUAL = {.keys[FATE_EQUAL] = 9, .matched = 9};
static const struct changes_summary NO_KEYS = {.matched = 0};
static const struct changes_summary SOME = {.keys[FATE_REVERTS] = 9, .matched = 9, .bytes = 600};
static const struct changes_summary LIBRARY = {.libraries = 1};
static const struct changes_summary ALL_NEW = {.keys[FATE_DELETED] = 99, .matched = 99};
static const struct changes_summary ALL_RENEWED = {.keys[FATE_EXPIRES] = 99, .matched = 99};
static const struct changes_summary ALL_KEPT = {
    .keys[FATE_KEPT] = 9, .keys[FATE_RENEWED] = 9, .matched = 18};
static const struct changes_summary MOVED = {.keys[FATE_RETURNS] = 9, .keys[FATE_OUTSIDE] = 9};
static const struct changes_summary OTHER_SHARD = {.missing[SHARD_SLOTS - 1] = 1};

TEST(rewind_plan_follows_its_table)
{
    /* clang-format off */
    static const struct {
        struct rewind_facts facts; /* a room without a device is large enough */
        struct rewind_plan plan;
    } ROWS[] = {
        {{.changes = &SOME, .can_ask = true}, {REWIND_ASKS, 0}},
        {{.changes = &SOME, .agrees = true}, {REWIND_WRITES, 0}},
        {{.changes = &SOME}, {REWIND_REFUSES, REWIND_NEEDS_YES}},
        {{.changes = &SOME, .only_tries = true, .agrees = true}, {REWIND_ONLY_SHOWS, 0}},
        {{.changes = &LIBRARY, .agrees = true}, {REWIND_WRITES, 0}},

        {{.changes = &EQUAL}, {REWIND_HAS_NO_WORK, 0}},
        {{.changes = &ALL_KEPT, .agrees = true}, {REWIND_HAS_NO_WORK, 0}},
        {{.changes = &EQUAL, .is_partial = true}, {REWIND_HAS_NO_WORK, 0}},
        {{.changes = &NO_KEYS, .is_partial = true}, {REWIND_FINDS_NO_MATCH, 0}},
        {{.changes = &EQUAL, .brings_users = true}, {REWIND_REFUSES, REWIND_NEEDS_YES}},
        {{.changes = &EQUAL, .brings_users = true, .agrees = true}, {REWIND_WRITES, 0}},

        {{.changes = &ALL_NEW, .can_ask = true}, {REWIND_ASKS_TO_DELETE, 0}},
        {{.changes = &ALL_NEW, .can_ask = true, .forces = true}, {REWIND_ASKS, 0}},
        {{.changes = &ALL_NEW, .can_ask = true, .agrees = true}, {REWIND_REFUSES, REWIND_NEEDS_FORCE}},
        {{.changes = &ALL_RENEWED, .agrees = true}, {REWIND_REFUSES, REWIND_NEEDS_FORCE}},
        {{.changes = &ALL_NEW, .agrees = true, .forces = true}, {REWIND_WRITES, 0}},
        {{.changes = &ALL_NEW, .only_tries = true}, {REWIND_ONLY_SHOWS, 0}},

        {{.changes = &OTHER_SHARD, .agrees = true, .forces = true}, {REWIND_REFUSES, REWIND_LACKS_SLOTS}},
        {{.changes = &OTHER_SHARD, .only_tries = true}, {REWIND_REFUSES, REWIND_LACKS_SLOTS}},
        {{.changes = &MOVED, .agrees = true}, {REWIND_WRITES, 0}},
        {{.changes = &SOME, .agrees = true, .undoes_one_shard = true}, {REWIND_WRITES, 0}},
        {{.changes = &MOVED, .agrees = true, .undoes_one_shard = true}, {REWIND_REFUSES, REWIND_LEAVES_MOVED_KEYS}},

        {{.changes = &SOME, .only_tries = true, .temporary = {1, 599}},
         {REWIND_REFUSES, REWIND_LACKS_TEMPORARY_ROOM}},
        {{.changes = &SOME, .only_tries = true, .temporary = {1, 600}}, {REWIND_ONLY_SHOWS, 0}},
        {{.changes = &SOME, .agrees = true, .saved_bytes = 1000}, {REWIND_WRITES, 0}},
        {{.changes = &SOME, .agrees = true, .saved_bytes = 401, .saved = ROOMY},
         {REWIND_REFUSES, REWIND_LACKS_SAVED_ROOM}},
        {{.changes = &SOME, .saved_bytes = 1001}, {REWIND_REFUSES, REWIND_NEEDS_YES | REWIND_LACKS_SAVED_ROOM}},
        {{.changes = &SOME, .only_tries = true, .saved_bytes = 1001}, {REWIND_ONLY_SHOWS, 0}},
        {{.changes = &EQUAL, .agrees = true, .saved_bytes = 1001}, {REWIND_HAS_NO_WORK, 0}}};
    /* clang-format on */
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        struct rewind_facts f = ROWS[i].facts;
        f.temporary = f.temporary.device != 0 ? f.temporary : (struct room)ROOMY;
        f.saved = f.saved.device != 0 ? f.saved : (struct room)ANOTHER;
        struct rewind_plan plan = plan_rewind(&f);
        if (plan.step != ROWS[i].plan.step || plan.obstacles != ROWS[i].plan.obstacles)
            fail_msg("row %zu: step %d, obstacles %u", i, (int)plan.step, plan.obstacles);
    }
}

TEST(rewind_plan_is_shown_again_if_clearly_more_gets_lost)
{
    assert_false(plan_has_drifted(9, &SOME));
    assert_true(plan_has_drifted(8, &SOME));
    assert_false(plan_has_drifted(90, &ALL_NEW));
    assert_true(plan_has_drifted(9, &EQUAL));
}
