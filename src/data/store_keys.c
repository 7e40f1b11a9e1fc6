/* The own records of keys that have parts.
 *
 * A part lives as long as it is not older than its key: its `since` is not less than that of the key's own
 * record. So one DEL ends a hash with all its fields, but not a field that was written after it. */
#include "store_merge.h"

#include <errno.h>

/* --- records of keys ----------------------------------------------------------------------- */

/* Writes the key's record, and keeps the place for parts if `flags` say so. Returns 0 or -ENOMEM. */
static int put_base(struct merge *m, const struct record *rec, uint32_t origin, unsigned flags)
{
    struct store *s = m->store;
    struct entry *e = m->at.entry;
    if (entry_fits(e, rec, flags) && store_pin_of(s, e) == NULL) {
        merge_count_base(m, false);
        entry_write(e, rec, origin, flags);
    } else {
        e = store_entry_new(s, rec, origin, flags);
        if (e == NULL)
            return -ENOMEM;
        merge_count_base(m, false);
        store_replace_entry(s, &m->at, e);
    }
    entry_record(e, s->forest.origins, &m->base);
    merge_count_base(m, true);
    return 0;
}

/* Ends the parts that began before `since`, and shows the others. all: none is left. Otherwise call
 * merge_reserve_trim() first. */
static void end_parts(struct merge *m, uint64_t since, bool all)
{
    /* Hidden parts are in no count. So the counts change if shown parts end, or hidden ones stay. */
    struct sum sum = all != m->hidden ? merge_sum_parts(m) : SUM_EMPTY;
    m->hidden = false;
    if (all) {
        merge_count_parts(m, &sum, &SUM_EMPTY);
        tree_clear(&m->tree);
        return;
    }
    merge_count_parts(m, &SUM_EMPTY, &sum);
    merge_trim(m, since);
    merge_count_again(m);
}

int store_merge_over_parts(struct store *s, struct place *at, const struct record *rec,
                           bool covered)
{
    struct merge m;
    uint32_t origin;
    uint64_t since = record_since(rec), stamp = rec->stamp;
    if (store_intern_origin(s, rec->origin, &origin) != 0)
        return -ENOMEM;
    merge_begin(&m, s, at, rec);
    struct sum sum = tree_sum(&m.tree);
    /* What the vector covers can be older than a tombstone that was dropped. Then it must not come back as the key's
     * own record, with its expiry. */
    if (covered && m.base.stamp == 0 &&
        (sum.oldest >= since || entry_trim_since(at->entry) >= since)) {
        merge_end(&m);
        return STORE_STALE;
    }
    bool ends = sum.newest < since;
    int error = ends ? 0 : merge_reserve_trim(&m, since);
    if (error == 0)
        error = put_base(&m, rec, origin, entry_flags(rec, origin) | (ends ? 0 : ENTRY_PARTS));
    if (error == 0) {
        end_parts(&m, since, ends);
        partition_note_stamp(at->partition, stamp);
    }
    merge_end(&m);
    return error == 0 ? STORE_MERGED : error;
}

bool store_hide_parts(struct store *s, struct place *at)
{
    struct merge m;
    merge_begin(&m, s, at, &(struct record){0});
    struct record gone = m.base;
    gone.tombstone = true;
    gone.value = bytes_of(NULL, 0);
    uint32_t origin = entry_origin(at->entry);
    bool done = put_base(&m, &gone, origin, entry_flags(&gone, origin) | ENTRY_PARTS) == 0;
    if (done) {
        struct sum before = merge_sum_parts(&m);
        merge_count_parts(&m, &before, &SUM_EMPTY);
        m.hidden = true;
    }
    merge_end(&m);
    return done;
}

void store_note_parts(struct entry *e, struct record *rec)
{
    bool hidden;
    struct node *root = entry_root(e, &hidden);
    rec->holds = root == NULL || hidden ? 0 : tree_greatest_kind(root);
    if (rec->holds == RECORD_RANK)
        rec->holds = RECORD_SCORE;
}

void store_show_parts(struct entry *e, struct record *rec)
{
    struct tree_place at;
    struct cell c;
    bool hidden;
    store_note_parts(e, rec);
    if (rec->holds == 0)
        return;
    rec->tombstone = false;
    if (rec->holds == RECORD_COUNT && store_find_count(entry_root(e, &hidden), &at, &c) &&
        tally_shown(c.value).size > 0)
        rec->value = tally_shown(c.value);
}

/* --- what is no longer needed ---------------------------------------------------------------- */

/* Parts that have begun after the expiry stay: they were written by a node that had not heard of it, or not any
 * more. They are hidden until now, because an EXPIRE that was given in time could have arrived. */
void store_drop_over_parts(struct store *s, struct place *at)
{
    struct merge m;
    merge_begin(&m, s, at, &(struct record){0});
    CHECK(m.base.tombstone && (m.tree.root == NULL || m.hidden));
    uint64_t end = record_end(&m.base);
    bool ends = tree_sum(&m.tree).newest < end;
    if (ends || merge_reserve_trim(&m, end) == 0) { /* otherwise another time */
        entry_forget(at->entry);
        entry_record(at->entry, s->forest.origins, &m.base);
        end_parts(&m, end, ends);
    }
    merge_end(&m);
}

/* --- stamps that were made ahead of time ----------------------------------------------------- */

struct part_shift {
    const struct stamp_shift *by;
    uint32_t origin; /* index */
    uint64_t moved;
};

static void shift_part(void *context, uint8_t *cell, size_t size)
{
    struct part_shift *shift = context;
    shift->moved += cell_shift(cell, size, shift->by, shift->origin);
}

/* Returns how many records of the key itself were moved. If out of memory, it keeps its origin: see
 * shift_entry() in store_shift.c. */
static uint64_t shift_base(struct merge *m, const struct stamp_shift *by, uint32_t origin)
{
    struct record rec = m->base;
    uint32_t old = entry_origin(m->at.entry);
    if (rec.stamp <= by->after)
        return 0;
    record_shift(&rec, by);
    if (put_base(m, &rec, origin, entry_flags(&rec, origin) | ENTRY_PARTS) != 0)
        CHECK(put_base(m, &rec, old, entry_flags(&rec, old) | ENTRY_PARTS) == 0);
    return 1;
}

/* What was written ahead of time can now be older than a SET or DEL with a stamp that was right. */
static void end_older_parts(struct merge *m)
{
    uint64_t since = record_since(&m->base);
    if (merge_reserve_trim(m, since) == 0)
        merge_trim(m, since);
}

uint64_t store_shift_parts(struct store *s, struct place *at, const struct stamp_shift *by,
                           uint32_t origin)
{
    struct merge m;
    struct part_shift shift = {.by = by, .origin = origin};
    merge_begin(&m, s, at, &(struct record){0});
    m.at.key_hash = record_hash(m.base.database, m.base.key);
    uint64_t moved = shift_base(&m, by, origin);
    if (tree_sum(&m.tree).newest > by->after)
        store_keep_positions(&m, by->after);
    struct sum before = merge_sum_parts(&m);
    if (before.newest > by->after) {
        tree_change_all(&m.tree, shift_part, &shift);
        store_ranks_after_shift(&m);
    }
    struct sum after = merge_sum_parts(&m);
    merge_count_parts(&m, &before, &after);
    merge_shift_trim(&m, by);
    end_older_parts(&m);
    partition_note_stamp(at->partition, after.newest > m.base.stamp ? after.newest : m.base.stamp);
    merge_end(&m);
    return moved + shift.moved;
}
