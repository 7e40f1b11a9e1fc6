/* Which backup gives which slots in a restore. The shards a and b have half of the slots each, and the node is one of a. */
#include "unit.h"

#include "../../src/tools/restore/plan.h"

#include <stdlib.h>

#define FILES_MAX 3
#define DAY_MS    UINT64_C(86400000)

enum half { NONE, A, B, BOTH };

struct file {
    const char *name;
    enum half names, has_keys; /* one key in each slot */
    uint64_t cluster; /* the origin of its writes; 0 = a tool has made it */
    uint64_t written_ms, made_ms; /* 0 = 1 */
    uint64_t other_node_ms; /* the last write of a second node of this cluster */
    bool has_map, has_deletes;
    uint8_t database;
};

struct row {
    const char *what;
    struct file files[FILES_MAX];
    bool has_no_shards;
    struct delivery_wishes wishes;
    /* What the plan must say: */
    enum plan_fault faults[2];
    const char *blamed; /* by the first fault */
    enum half gives[FILES_MAX], missing; /* `gives` counts only without faults */
};

static const char *const ONLY_B[] = {"b", nullptr}, *const ONLY_A[] = {"a", nullptr},
                         *const UNKNOWN[] = {"x", "b", nullptr};

static const struct row ROWS[] = {
    {"the files of all shards",
     {{"a", A, A, .cluster = 1}, {"b", B, B, .cluster = 2}},
     .gives = {A, B}},
    {"the changes of the node's own shard are meant for it",
     {{"a", A, A, .cluster = 1, .has_deletes = true}},
     .gives = {A}},
    {"a backup of the node's own shard is not",
     {{"a", A, A, .cluster = 1}},
     .faults = {PLAN_MISSING_SLOTS},
     .missing = B},
    {"nor is one of another shard",
     {{"b", B, B, .cluster = 2}},
     .faults = {PLAN_MISSING_SLOTS},
     .missing = A},
    {"--partial",
     {{"b", B, B, .cluster = 2}},
     .wishes.is_partial = true,
     .gives = {B},
     .missing = A},
    {"--shard", {{"all", BOTH, BOTH, .cluster = 0}}, .wishes.shards = ONLY_B, .gives = {B}},
    {"--shard needs the slots of that shard",
     {{"a", A, A, .cluster = 1}},
     .wishes.shards = ONLY_B,
     .faults = {PLAN_MISSING_SLOTS},
     .missing = B},
    {"--shard must get something, even with --partial",
     {{"a", A, A, .cluster = 1}},
     .wishes = {.shards = ONLY_B, .is_partial = true},
     .faults = {PLAN_NOTHING_FOR_SHARD},
     .blamed = "b",
     .missing = B},
    {"files that are two days apart",
     {{"a", A, A, .cluster = 1}, {"b", B, B, .cluster = 2, .made_ms = 1 + 2 * DAY_MS}},
     .gives = {A, B}},
    {"files that are further apart",
     {{"a", A, A, .cluster = 1}, {"b", B, B, .cluster = 2, .made_ms = 2 + 2 * DAY_MS}},
     .faults = {PLAN_AGES_DIFFER},
     .blamed = "a"},
    {"--partial accepts them",
     {{"a", A, A, .cluster = 1}, {"b", B, B, .cluster = 2, .made_ms = 9 * DAY_MS}},
     .wishes.is_partial = true,
     .gives = {A, B}},
    {"the age of an unused file does not matter",
     {{"a", A, A, .cluster = 1}, {"b", B, B, .cluster = 2, .made_ms = 9 * DAY_MS}},
     .wishes.shards = ONLY_B,
     .gives = {NONE, B}},
    {"all obstacles together",
     {{"a", A, A, .cluster = 1}},
     .wishes.shards = UNKNOWN,
     .faults = {PLAN_NO_SUCH_SHARD, PLAN_MISSING_SLOTS},
     .blamed = "x",
     .missing = B},
    {"a join needs all slots",
     {{"a", A, A, .cluster = 1}, {"later", A, A, .cluster = 1, .written_ms = 2, .made_ms = 2}},
     .has_no_shards = true,
     .faults = {PLAN_MISSING_SLOTS},
     .missing = B},

    {"a file of a cluster without shards stands for all slots",
     {{"whole", NONE, B, .cluster = 1}},
     .gives = {B}},
    {"a file with a map and no keys stands for none",
     {{"b", B, B, .cluster = 2}, {"empty", NONE, NONE, .cluster = 1, .has_map = true}},
     .faults = {PLAN_MISSING_SLOTS},
     .missing = A},
    {"a file with a map stands for the shards of its keys",
     {{"strays", NONE, BOTH, .cluster = 1, .has_map = true}},
     .gives = {BOTH}},
    {"a later file of a shard stands only for that shard",
     {{"b", B, B, .cluster = 2}, {"later", NONE, B, .cluster = 2, .written_ms = 2, .made_ms = 2}},
     .faults = {PLAN_MISSING_SLOTS},
     .missing = A},

    {"the newest file has a slot",
     {{"new", B, B, .cluster = 2, .written_ms = 2, .made_ms = 2},
      {"all", BOTH, BOTH, .cluster = 0}},
     .gives = {B, A}},
    {"the later file of a node that was behind loses",
     {{"stale", A, A, .cluster = 1, .written_ms = 1, .made_ms = 9},
      {"good", A, A, .cluster = 1, .written_ms = 2, .made_ms = 2}},
     .wishes.shards = ONLY_A,
     .gives = {NONE, A}},
    {"without shards, only the newest file counts",
     {{"old", NONE, BOTH, .cluster = 1},
      {"new", NONE, A, .cluster = 1, .written_ms = 2, .made_ms = 2}},
     .has_no_shards = true,
     .gives = {NONE, A}},
    {"an empty newer file",
     {{"full", A, A, .cluster = 1},
      {"empty", A, NONE, .cluster = 2, .written_ms = 2, .made_ms = 2}},
     .wishes.shards = ONLY_A,
     .faults = {PLAN_AFTER_LOSS},
     .blamed = "full"},
    {"the sides of a partition",
     {{"left", A, A, .cluster = 1, .written_ms = 2, .made_ms = 2, .other_node_ms = 1},
      {"right", A, A, .cluster = 1, .written_ms = 1, .made_ms = 3, .other_node_ms = 3}},
     .wishes.shards = ONLY_A,
     .faults = {PLAN_APART},
     .blamed = "right"},
    {"a later file of a lost shard",
     {{"new", A, A, .cluster = 2, .written_ms = 5, .made_ms = 5},
      {"lost", A, A, .cluster = 1, .written_ms = 1, .made_ms = 9}},
     .wishes.shards = ONLY_A,
     .faults = {PLAN_STALER},
     .blamed = "lost"},
    {"unrelated files with the same slots",
     {{"one", NONE, A, .cluster = 1},
      {"two", NONE, A, .cluster = 2, .written_ms = 2, .made_ms = 2}},
     .faults = {PLAN_SAME_SLOTS},
     .blamed = "two"},
    {"strays that cannot be told apart",
     {{"strays", NONE, BOTH, .cluster = 1, .has_map = true},
      {"a", A, A, .cluster = 2, .written_ms = 2, .made_ms = 2}},
     .faults = {PLAN_RIVALS},
     .blamed = "strays"},
    {"deletes beside another file",
     {{"a", A, A, .cluster = 1, .has_deletes = true}, {"b", B, B, .cluster = 2}},
     .faults = {PLAN_DELETES},
     .blamed = "a"},

    {"other databases return to their shard",
     {{"a", A, A, .cluster = 1, .database = 3}},
     .wishes.shards = ONLY_A,
     .gives = {A}},
    {"other databases without a shard",
     {{"whole", NONE, A, .cluster = 1, .database = 3}},
     .faults = {PLAN_DATABASE},
     .blamed = "whole"},
    {"--skip-unsupported",
     {{"whole", NONE, A, .cluster = 1, .database = 3}},
     .wishes.skips_unsupported = true,
     .gives = {A}},
};

static bool is_in(enum half half, uint32_t slot)
{
    return (half & (slot < SHARD_SLOTS / 2 ? A : B)) != 0;
}

static void make_halves(struct shard_map *map)
{
    map->shard_count = 2;
    strcpy(map->shards[0].name, "a");
    strcpy(map->shards[1].name, "b");
    memset(map->owners + SHARD_SLOTS / 2, 1, SHARD_SLOTS / 2);
}

static void add_write(struct age *a, uint64_t origin, uint64_t ms)
{
    assert_true(vector_advance(&a->written, origin, stamp_of_wall(ms)) >= 0);
    assert_true(vector_advance(&a->seen, origin, stamp_of_wall(ms)) >= 0);
}

/* As copy_survey() would. */
static void describe(struct source *s, const struct file *f, struct allocator *allocator)
{
    uint64_t written_ms = f->written_ms != 0 ? f->written_ms : 1;
    s->name = f->name;
    s->created_ms = f->made_ms != 0 ? f->made_ms : 1;
    s->has_deletes = f->has_deletes;
    s->database = f->database;
    s->slots.are_named = f->names != NONE;
    age_init(&s->age, allocator);
    s->age.is_of_node = f->cluster != 0;
    add_write(&s->age, 100 + f->cluster, written_ms);
    if (f->other_node_ms != 0)
        add_write(&s->age, 200 + f->cluster, f->other_node_ms);
    if (f->has_map)
        make_halves(&s->slots.map);
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        s->slots.named[slot] = is_in(f->names, slot);
        s->keys[slot] = is_in(f->has_keys, slot);
        s->gives[slot] = is_in(s->slots.are_named ? f->names : f->has_keys, slot);
        s->age.stamps[slot] = s->keys[slot] * stamp_of_wall(written_ms);
    }
}

static bool are_half(const uint8_t slots[SHARD_SLOTS], enum half half)
{
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (slots[slot] != is_in(half, slot))
            return false;
    }
    return true;
}

static bool has_faults_of(const struct plan *p, const struct row *row)
{
    size_t count = (size_t)(row->faults[0] != 0) + (size_t)(row->faults[1] != 0);
    bool fits = p->obstacle_count == count;
    for (size_t i = 0; i < count && fits; i++)
        fits = p->obstacles[i].fault == row->faults[i];
    return fits && (row->blamed == nullptr || strcmp(p->obstacles[0].who, row->blamed) == 0);
}

static bool gives_as_in(const struct plan *p, const struct row *row)
{
    unsigned all = NONE;
    for (const struct source *s = p->sources; s < p->sources + p->source_count; s++) {
        size_t i = 0;
        while (row->files[i].name != s->name)
            i++;
        if (!are_half(s->gives, row->gives[i]))
            return false;
        all |= row->gives[i];
    }
    return !p->has_shards ||
           (p->is_concerned[0] == ((all & A) != 0) && p->is_concerned[1] == ((all & B) != 0));
}

TEST(restore_plan_accounts_for_each_slot_or_names_the_obstacles)
{
    struct allocator allocator = allocator_of_c_library();
    for (const struct row *row = ROWS; row < ROWS + sizeof ROWS / sizeof *ROWS; row++) {
        struct {
            struct shard_map map;
            struct plan plan;
            struct source sources[FILES_MAX];
        } *all = calloc(1, sizeof *all);
        assert_non_null(all);
        struct plan *p = &all->plan;
        if (row->has_no_shards)
            shard_map_init_whole(&all->map, "-");
        else
            make_halves(&all->map);
        *p = (struct plan){.map = &all->map,
                           .has_shards = !row->has_no_shards,
                           .wishes = row->wishes,
                           .sources = all->sources};
        for (; p->source_count < FILES_MAX && row->files[p->source_count].name != nullptr;
             p->source_count++)
            describe(&all->sources[p->source_count], &row->files[p->source_count], &allocator);
        plan_make(p);
        bool fits = has_faults_of(p, row) && are_half(p->missing, row->missing) &&
                    (p->obstacle_count > 0 || gives_as_in(p, row));
        for (size_t i = 0; i < p->source_count; i++)
            copy_close(&all->sources[i]);
        free(all);
        if (!fits)
            fail_msg("wrong plan: %s", row->what);
    }
}
