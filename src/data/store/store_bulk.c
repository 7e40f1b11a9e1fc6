/* Bulk merges: decides which sorted set waits for its ranks, and for how long.
 *
 * That set is in the form of a small one, which merges, cursors, shifts and rollbacks handle at any size. Trims and readers
 * (parts.c) add the ranks first. They look only at the tree, because a rollback or a lack of memory can leave any set in this
 * form. The set is noted by its name, so it may be moved or deleted meanwhile. */
#include "store_merge.h"

#include "kv/data/bulk_merge.h"
#include "kv/data/restore_room.h"

bool store_ensure_ranks(struct store *s, struct entry *e)
{
    struct merge m;
    struct tree t = entry_tree(s, e);
    if (t.root == nullptr || !may_lack_ranks(t.root, tree_greatest_kind(t.root)) ||
        entry_trim(e) != nullptr ||
        tree_count_kind(&t, RECORD_SCORE, SCORE_SORT_MAX + 1) <= SCORE_SORT_MAX)
        return true;
    merge_begin_entry(&m, s, e);
    int error = store_ranks_begin(&m);
    merge_end(&m);
    return error == 0;
}

static void rank_waiting_set(struct store *s)
{
    struct bulk_merge *b = &s->bulk;
    if (b->deferred == 0)
        return;
    b->deferred = 0;
    (void)store_ensure_ranks(s, store_find_entry(s, b->database, bytes_of(b->key, b->key_bytes)));
}

static bool is_of_waiting_set(const struct bulk_merge *b, const struct record *rec)
{
    return b->deferred != 0 && rec->database == b->database &&
           bytes_equal(rec->key, bytes_of(b->key, b->key_bytes));
}

/* Not inlined, like the next one, so that the merges stay short. */
[[gnu::noinline]] bool store_bulk_defers(struct store *s, const struct record *member)
{
    struct bulk_merge *b = &s->bulk;
    struct entry *e = store_find_entry(s, member->database, member->key);
    struct tree_node *root = entry_tree(s, e).root;
    if (!outgrows_sort(root) || tree_greatest_kind(root) != RECORD_SCORE ||
        entry_trim(e) != nullptr || member->key.size > sizeof b->key)
        return false;
    if (!is_of_waiting_set(b, member)) {
        rank_waiting_set(s);
        b->database = member->database;
        b->key_bytes = (uint8_t)member->key.size;
        bytes_copy(member->key, b->key);
    }
    return ++b->deferred <= BULK_MERGE_MEMBERS_MAX - SCORE_SORT_MAX;
}

[[gnu::noinline]] void store_bulk_before_open_merge(struct store *s, const struct record *rec)
{
    if (!is_of_waiting_set(&s->bulk, rec))
        rank_waiting_set(s);
}

void store_fit_key(struct store *s, const struct record *key)
{
    struct merge m;
    struct entry *e = store_find_entry(s, key->database, key->key);
    if (tree_bytes(entry_tree(s, e).root) <= PAGE_BYTES / 2) /* a small page has no room */
        return;
    merge_begin_entry(&m, s, e);
    tree_fit_last_page(&m.tree);
    merge_end(&m);
}

void store_begin_bulk(struct store *s, enum bulk_scope scope)
{
    s->bulk.scopes |= scope;
}

void store_end_bulk(struct store *s, enum bulk_scope scope)
{
    s->bulk.scopes &= ~(unsigned)scope;
    if (s->bulk.scopes != 0)
        return;
    s->bulk.is_in_order = false;
    rank_waiting_set(s);
}
