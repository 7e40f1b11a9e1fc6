/* Begins and ends a change of a key with parts, and keeps the store's counts and digests right. */
#include "store_merge.h"

/* --- counting ------------------------------------------------------------------------------ */

static bool lives(const struct merge *m)
{
    return !m->base.tombstone || (m->tree.root != NULL && !m->hidden);
}

/* Adds the key to the counts, or subtracts it. */
static void count_key(struct merge *m, bool add)
{
    struct store *s = m->store;
    struct store_database *d = &s->databases[m->base.database];
    uint64_t one = add ? 1 : UINT64_MAX;
    if (lives(m)) {
        d->live += one;
        d->expiring += m->base.expires_ms != 0 ? one : 0;
        if (add && m->base.expires_ms != 0)
            store_note_expiry(s, m->at.partition, m->base.expires_ms);
    } else if (m->base.stamp != 0) {
        s->tombstones += one;
        s->tombstone_memory += one * (entry_bytes(m->at.entry) + tree_sum(&m->tree).bytes);
        if (add)
            store_note_tombstone(s, m->at.partition, &m->base);
    }
}

void merge_count_base(struct merge *m, bool add)
{
    uint64_t one = add ? 1 : UINT64_MAX;
    if (m->base.tombstone)
        return;
    m->store->live_bytes += one * record_bytes(&m->base);
    m->at.partition->digest += one * record_digest(m->at.key_hash, &m->base);
}

struct sum merge_sum_parts(const struct merge *m)
{
    struct sum sum = tree_sum(&m->tree);
    if (m->tree.root != NULL && tree_greatest_kind(m->tree.root) == RECORD_RANK)
        sum.count = tree_rank_from(&m->tree, part_order_of(RECORD_RANK, 0));
    return sum;
}

void merge_count_parts(struct merge *m, const struct sum *before, const struct sum *after)
{
    /* What an encoded record has more than a cell. */
    uint64_t more = RECORD_HEADER_BYTES + RECORD_PART_HEAD + m->base.key.size - cell_head(0);
    if (m->hidden)
        return;
    m->store->parts += after->count - before->count;
    m->store->live_bytes += after->bytes - before->bytes + (after->count - before->count) * more;
    m->at.partition->digest += after->digest - before->digest;
}

bool store_find_count(struct node *root, struct tree_place *at, struct cell *c)
{
    if (!tree_from(&(struct tree){.root = root}, 0, at))
        return false;
    cell_read(tree_cell(at), c);
    return c->kind == RECORD_COUNT;
}

void merge_count_again(struct merge *m)
{
    struct tree_place at;
    struct cell c;
    if (store_find_count(m->tree.root, &at, &c))
        tally_sum(at.page->cells + (c.value.data - at.page->cells), RECORD_COUNT, m->base.value);
}

/* --- the key ------------------------------------------------------------------------------- */

void merge_begin(struct merge *m, struct store *s, const struct place *at, const struct record *rec)
{
    m->store = s;
    m->at = *at;
    m->hidden = false;
    m->trim = NULL;
    m->tree = (struct tree){.forest = &s->forest};
    m->base = (struct record){.key = rec->key, .database = rec->database, .tombstone = true};
    if (at->entry == NULL)
        return;
    entry_record(at->entry, s->forest.origins, &m->base);
    m->tree.root = entry_root(at->entry, &m->hidden);
    m->trim = entry_trim(at->entry);
    count_key(m, false);
}

/* The digest still contains what has ended. With `since`, it differs from that of a node where this lives. */
void merge_set_trim(struct merge *m, uint64_t since)
{
    m->at.partition->digest += since - m->trim->since;
    m->trim->since = since;
}

void store_trim_free(struct store *s, struct trim *trim)
{
    list_remove(&trim->all);
    store_release(s, trim, sizeof *trim);
}

/* Frees the trim if it is done. Returns what the entry must point to: the trim, or the root. */
static uint64_t leave_trim(struct merge *m)
{
    if (m->trim->since == 0 || m->tree.root == NULL) {
        merge_set_trim(m, 0);
        store_trim_free(m->store, m->trim);
        return (uintptr_t)m->tree.root;
    }
    m->trim->entry = m->at.entry;
    m->trim->root = m->tree.root;
    return (uintptr_t)m->trim | PARTS_TRIMMED;
}

void merge_end(struct merge *m)
{
    struct entry *e = m->at.entry;
    m->store->changes++;
    if (e == NULL)
        return;
    uint64_t slot = m->trim == NULL ? (uintptr_t)m->tree.root : leave_trim(m);
    if ((e->size_and_flags & ENTRY_PARTS) != 0)
        put_u64(entry_parts(e), slot | (m->hidden ? PARTS_HIDDEN : 0));
    if (m->tree.root == NULL && m->base.stamp == 0) {
        store_chunks_remove(m->store, m->at.partition, m->at.slot);
        store_entry_free(m->store, e);
        return;
    }
    count_key(m, true);
}
