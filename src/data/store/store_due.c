/* Finds the fields that are due: for readers and writers, to report them, and to free them. */
#include "store_deadlines.h"

/* The index is only exact without a trim. Returns the tree of the key, which is empty if it has no deadlines. */
static struct tree indexed_tree(struct store *s, const struct record *key)
{
    struct entry *e = store_find_entry(s, key->database, key->key);
    bool is_indexed = e != nullptr && entry_has_deadlines(e) &&
                      (entry_trim(e) == nullptr || store_trim_end(s, e));
    return entry_tree(s, is_indexed && entry_trim(e) == nullptr ? e : nullptr);
}

bool store_entry_is_due(struct store *s, struct entry *e, uint64_t wall_ms)
{
    struct tree t = entry_tree(s, e);
    return entry_trim(e) == nullptr && deadlines_hide_all(&t, wall_ms);
}

bool store_cursor_is_due(const struct store_cursor *c, uint64_t wall_ms)
{
    return entry_has_deadlines(c->entry) && store_entry_is_due(c->store, c->entry, wall_ms);
}

bool store_has_deadlines(struct store *s, const struct record *key)
{
    struct entry *e = store_find_entry(s, key->database, key->key);
    return e != nullptr && entry_has_deadlines(e);
}

uint64_t store_all_due(struct store *s, const struct record *key, uint64_t wall_ms)
{
    if (s->due.earliest_ms > wall_ms)
        return 0;
    struct tree t = indexed_tree(s, key);
    return deadlines_hide_all(&t, wall_ms) ? deadline_last_due(&t, wall_ms).ms : 0;
}

uint64_t store_next_deadline(struct store *s, const struct record *key, uint64_t wall_ms)
{
    struct tree t = indexed_tree(s, key);
    return deadline_after(&t, wall_ms);
}

/* Sets all but the names. */
static void read_own_record(const struct store *s, const struct cell *c, struct record *rec)
{
    rec->kind = RECORD_FIELD;
    rec->value = c->counted ? tally_base(c->value) : c->value;
    rec->stamp = c->stamp;
    rec->since = c->since;
    rec->origin = s->forest.origins[c->origin];
    rec->expires_ms = c->expires_ms;
}

/* Sets all but the names. */
static void read_deadline(const struct store *s, struct cell_deadline deadline, struct record *rec)
{
    rec->kind = RECORD_FIELD;
    rec->share = deadline.share_id != 0 ? share_name(deadline.share_id, s->forest.origins) : 0;
    rec->stamp = deadline.stamp;
    rec->since = deadline.since;
    rec->origin = s->forest.origins[deadline.origin];
    rec->expires_ms = deadline.ms;
}

void store_find_field(struct store *s, const struct record *field, struct stored_field *found)
{
    struct tree_place at;
    struct cell c;
    struct entry *e = store_find_entry(s, field->database, field->key);
    struct tree t = entry_tree(s, e);
    struct target target = target_of(RECORD_FIELD, field->part);
    *found = (struct stored_field){
        .own = {.key = field->key, .part = field->part, .database = field->database}};
    found->deadline = found->own;
    if (!tree_get(&t, &target, &at))
        return;
    cell_read(tree_cell(&at), &c);
    if (c.since >= entry_trim_since(e))
        read_own_record(s, &c, &found->own);
    struct cell_deadline deadline = cell_deadline_since(&c, entry_trim_since(e));
    if (deadline.ms != 0)
        read_deadline(s, deadline, &found->deadline);
    found->bytes = deadline_field_bytes(&c);
    found->begun = cell_sum(tree_cell(&at), s->forest.origins).oldest;
    found->hidden_since = c.since;
    for (unsigned i = 0; c.counted && i < tally_count(c.value); i++) {
        uint64_t since = tally_share(c.value, i).since;
        if (since >= entry_trim_since(e))
            found->shares_since = stamp_greater(found->shares_since, since);
        if (!share_is_deadline(tally_share(c.value, i)))
            found->has_increments = true;
        else if (since >= entry_trim_since(e))
            found->deadline_shares_since = stamp_greater(found->deadline_shares_since, since);
        if (since < record_end(&found->deadline))
            found->hidden_since = stamp_greater(found->hidden_since, since);
    }
}

/* --- reporting ----------------------------------------------------------------------------- */

/* Returns nothing if the key has expired before the field. */
static struct unreported unreported_of(const struct merge *m, uint64_t deadline_ms, bool are_last)
{
    struct expiry x;
    merge_expiry(m, &x);
    bool counts = tree_holds_fields(&m->tree) && (x.expires_ms == 0 || x.expires_ms > deadline_ms);
    return (struct unreported){.deadline_ms = counts ? deadline_ms : 0, .are_last = are_last};
}

void due_report(struct store *s, const struct record *key, const struct unreported *u)
{
    if (s->report_to != nullptr && u->deadline_ms != 0)
        changes_report(s->report_to, CHANGE_FIELDS_EXPIRED,
                       &(struct record){.key = key->key,
                                        .expires_ms = u->deadline_ms,
                                        .database = key->database,
                                        .tombstone = u->are_last});
}

/* A tombstone that frees the field can come from a faster clock. */
struct unreported due_before_field(const struct merge *m, const struct record *rec,
                                   const struct deadline_cells *d)
{
    const struct tree *t = &m->tree;
    uint64_t wall_ms = m->store->due.written_ms, deadline_ms = d->ms;
    if (record_frees_field(rec) && rec->expires_ms == deadline_ms)
        wall_ms = stamp_greater(wall_ms, deadline_ms);
    if (d->count == 0 || deadline_ms > wall_ms || deadline_is_reported(t, d))
        return (struct unreported){};
    return unreported_of(m, deadline_ms,
                         deadlines_hide_all(t, wall_ms) &&
                             deadlines_due(t, DEADLINES_ALL, wall_ms) == deadlines_marked(t) + 1);
}

struct unreported due_before_key(struct store *s, const struct record *rec, uint64_t wall_ms)
{
    struct merge m;
    struct entry *e = store_find_entry(s, rec->database, rec->key);
    if (e == nullptr || !entry_has_deadlines(e) || entry_trim(e) != nullptr)
        return (struct unreported){};
    merge_look(&m, s, e);
    struct due_deadline last = deadline_last_due(&m.tree, wall_ms);
    if (last.ms == 0 || last.is_marked)
        return (struct unreported){};
    struct unreported u = unreported_of(&m, last.ms, deadlines_hide_all(&m.tree, wall_ms));
    u.since = last.since;
    return u;
}

static void report_fields(const struct merge *m, uint64_t deadline_ms, bool are_last)
{
    struct unreported u = unreported_of(m, deadline_ms, are_last);
    due_report(m->store, &m->base, &u);
}

void due_report_late(const struct merge *m, const struct deadline_cells *d)
{
    if (d->count > 0 && d->ms <= m->store->due.marked_ms && deadline_is_reported(&m->tree, d))
        report_fields(m, d->ms, false);
}

/* One report stands for all fields, however many steps the marking takes. Returns true if it is done. */
static bool mark_due(struct merge *m, uint64_t wall_ms, uint64_t *budget)
{
    struct tree_place at;
    uint64_t rank = deadlines_marked(&m->tree),
             due = deadlines_due(&m->tree, DEADLINES_ALL, wall_ms);
    deadline_at(&m->tree, rank, &at);
    for (; rank<due && * budget> 0; rank++, --*budget) {
        deadline_mark(m, &at);
        tree_next(&at);
    }
    if (rank == due)
        report_fields(m, deadline_last_due(&m->tree, wall_ms).ms,
                      deadlines_hide_all(&m->tree, wall_ms));
    return rank >= due;
}

uint64_t due_sweep(struct store *s, struct entry *e, uint64_t wall_ms, uint64_t *budget)
{
    struct merge m;
    struct tree t = entry_tree(s, e);
    if (entry_trim(e) != nullptr)
        return wall_ms + 1;
    uint64_t next_ms = deadline_after(&t, 0);
    if (next_ms > wall_ms)
        return next_ms;
    next_ms = deadline_after(&t, wall_ms);
    if (deadline_last_due(&t, wall_ms).is_marked)
        return next_ms;
    merge_begin_entry(&m, s, e);
    if (deadlines_prepare_marks(&m, wall_ms) != 0)
        next_ms = wall_ms + 1;
    else if (!mark_due(&m, wall_ms, budget))
        next_ms = 0;
    merge_end(&m);
    return next_ms;
}

uint64_t store_swept_fields(const struct store *s)
{
    return s->due.swept;
}

/* --- the search for fields to free --------------------------------------------------------- */

bool store_has_only_freed(const struct store *s, const struct record *rec)
{
    return record_frees_field(rec) && s->due.only_freed;
}

bool store_has_freed_by(const struct store *s, const struct record *rec, uint64_t wall_ms)
{
    return record_frees_field(rec) && s->due.met_deadline && rec->expires_ms <= wall_ms;
}

uint64_t store_earliest_deadline(const struct store *s)
{
    return s->due.earliest_ms;
}

void store_spare_due(struct store *s)
{
    s->due.spared++;
}

/* Opens the next partition that may have due fields. Returns false at the end of the store. */
static bool due_open_partition(struct store *s, uint64_t until_ms)
{
    struct due_search *d = &s->due;
    while (d->next < STORE_PARTITIONS &&
           (d->partition_ms[d->next] > until_ms || store_is_unpurged(s, d->next)))
        d->next++;
    if (d->next < STORE_PARTITIONS) {
        d->partition_ms[d->next] = UINT64_MAX; /* each key lowers it again */
        store_cursor_open(&d->cursor, s, d->next++);
        return true;
    }
    d->next = 0;
    d->earliest_ms = UINT64_MAX;
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++)
        store_note_deadline(s, p, d->partition_ms[p]);
    return false;
}

static bool due_in_key(struct store *s, struct entry *e, uint64_t until_ms, struct record *due)
{
    struct tree t = entry_tree(s, e);
    struct tree_place at;
    struct cell field;
    if (entry_trim(e) != nullptr || deadline_at(&t, s->due.spared, &at) > until_ms ||
        !deadline_is_marked(&at)) {
        store_note_deadline(s, s->due.cursor.partition, deadline_after(&t, 0));
        return false;
    }
    CHECK(deadline_field(s, &t, tree_cell(&at), &field));
    *due = (struct record){.key = bytes_of(entry_key(e), entry_key_bytes(e)),
                           .part = field.name,
                           .database = entry_database(e)};
    read_deadline(s, cell_deadline(&field), due);
    return true;
}

bool store_next_due(struct store *s, uint64_t until_ms, uint64_t *budget, struct record *due)
{
    struct due_search *d = &s->due;
    CHECK(s->undo.spans == 0 && until_ms < UINT64_MAX);
    while (*budget > 0 && (d->cursor.open || due_open_partition(s, until_ms))) {
        struct entry *e = store_cursor_next_entry(&d->cursor);
        --*budget;
        if (e == nullptr) {
            store_cursor_close(&d->cursor);
        } else if (entry_has_deadlines(e) && due_in_key(s, e, until_ms, due)) {
            d->cursor.left++; /* the key comes again */
            return true;
        }
        d->spared = 0;
    }
    return false;
}
