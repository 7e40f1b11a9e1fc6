/* A hash table with chains of offsets into the log. It lives only while tickets come. */
#include "memo_index.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/client/logged_messages.h"
#include "kv/data/replica.h"
#include "kv/peer/messages.h"

#define INDEX_BUCKETS 16384u

/* Offsets count from memo_index.base. */
struct indexed {
    uint32_t entry, memo;
    uint32_t older; /* 1 + the number of the next item in the chain; 0 = none */
};

struct memo_index {
    uint64_t term; /* a leader's log grows, and loses only its oldest entries */
    uint64_t seed;
    uint64_t base, end; /* offsets in the log */
    struct oplog_position last; /* of the entry before `end` */
    struct oplog_position whole_after, messages_after; /* later entries lack no memo; no message */
    struct buffer items; /* struct indexed */
    uint32_t newest[1 + INDEX_BUCKETS]; /* as `older`. The first chain has all messages */
};

void receipts_drop_index(struct clients *clients)
{
    struct memo_index *x = clients->receipts.index;
    if (x != nullptr)
        buffer_close(&x->items);
    allocator_free(clients->replica->allocator, x);
    clients->receipts.index = nullptr;
}

bool receipts_may_search(const struct clients *clients)
{
    return clients->receipts.work < MEMO_INDEX_TICK_WORK;
}

static uint32_t *chain_of(struct memo_index *x, uint64_t key)
{
    return &x->newest[key == MEMO_INDEX_MESSAGES ? 0 : 1 + hash_mix(key, x->seed) % INDEX_BUCKETS];
}

static struct indexed *item_at(const struct memo_index *x, uint32_t link)
{
    CHECK(link > 0 && link <= buffer_size(&x->items) / sizeof(struct indexed));
    return (struct indexed *)(void *)x->items.data + (link - 1);
}

/* --- adding ---------------------------------------------------------------------------------- */

static void add_item(struct memo_index *x, uint64_t key, struct indexed item)
{
    uint32_t *newest = chain_of(x, key);
    item.older = *newest;
    buffer_append(&x->items, bytes_of(&item, sizeof item));
    *newest = (uint32_t)(buffer_size(&x->items) / sizeof item);
}

/* False if the memo is malformed. */
static bool add_memo(struct memo_index *x, const struct oplog_entry *e, const struct memo *m)
{
    struct indexed item = {.entry = (uint32_t)(x->end - x->base)};
    struct logged_message about;
    struct message message;
    item.memo = item.entry + (uint32_t)(m->body.data - MEMO_HEAD_BYTES - e->whole.data);
    if (m->kind == MEMO_GAP) {
        x->messages_after = logged_messages_read_gap(m->body, e->at.term);
        return true;
    }
    if (m->kind == MEMO_MESSAGE && logged_messages_read(m->body, &message, &about)) {
        add_item(x, MEMO_INDEX_MESSAGES, item);
        add_item(x, hash_key(message.channel) | 1, item);
        return true;
    }
    if ((m->kind != MEMO_AUTHOR && m->kind != MEMO_RECEIPT) || m->body.size < sizeof(uint64_t))
        return false;
    add_item(x, get_u64(m->body.data), item);
    return true;
}

/* After a fork, the vector has writes of terms that this log has left out, or has ended earlier. */
static bool follows_all_of_vector(const struct vector *v, const struct oplog_entry *e)
{
    if (e->after.term == e->at.term)
        return true;
    for (uint32_t i = v->count; i > 0 && oplog_is_term(v->entries[i - 1].origin); i--) {
        struct oplog_position end = {v->entries[i - 1].origin, v->entries[i - 1].stamp};
        if (end.term < e->at.term)
            return oplog_is_same(end, e->after);
    }
    return e->after.term == 0;
}

static void add_entry(struct clients *clients, struct memo_index *x, const struct oplog_entry *e)
{
    struct bytes rest = e->memos;
    struct memo m;
    bool is_whole = e->is_complete && (x->end == x->base || oplog_is_same(e->after, x->last)) &&
                    follows_all_of_vector(&clients->replica->vector, e);
    for (; is_whole && memos_next(&rest, &m); clients->receipts.work++)
        is_whole = add_memo(x, e, &m);
    if (!is_whole || rest.size > 0)
        x->whole_after = e->at;
    clients->receipts.work++;
    x->last = e->at;
    x->end += e->whole.size;
}

static struct memo_index *index_new(struct clients *clients)
{
    struct replica *r = clients->replica;
    struct memo_index *x = allocator_zalloc(r->allocator, sizeof *x);
    if (x == nullptr)
        return nullptr;
    x->term = r->log.term;
    x->seed = clients->awaited.seed;
    x->base = x->end = r->log.offset;
    buffer_init(&x->items, r->allocator);
    return x;
}

/* If tickets keep coming, a new index gets rid of the items whose entries have gone. */
static bool is_outdated_index(const struct memo_index *x, const struct oplog *log)
{
    return x->term != log->term || log->offset > x->end ||
           log->offset - x->base > log->sealed_bytes / 2;
}

static struct memo_index *update_index(struct clients *clients)
{
    const struct oplog *log = &clients->replica->log;
    struct oplog_entry e;
    if (clients->receipts.index != nullptr && is_outdated_index(clients->receipts.index, log))
        receipts_drop_index(clients);
    if (clients->receipts.index == nullptr)
        clients->receipts.index = index_new(clients);
    struct memo_index *x = clients->receipts.index;
    if (x == nullptr || log->offset + log->sealed_bytes - x->base > UINT32_MAX)
        return nullptr;
    while (oplog_read(oplog_bytes_from(log, x->end), &e))
        add_entry(clients, x, &e);
    if (buffer_failed(&x->items))
        receipts_drop_index(clients);
    return clients->receipts.index;
}

bool memo_index_update(struct clients *clients)
{
    CHECK(clients->replica->log.term != 0);
    return update_index(clients) != nullptr;
}

/* A position of another cluster has a term that this one does not know. */
static bool reaches_back(const struct replica *r, struct oplog_position p)
{
    const struct oplog *log = &r->log;
    struct oplog_entry first;
    if (oplog_is_before((struct oplog_position){log->term, log->last}, p) ||
        (p.term != 0 && vector_get(&r->vector, p.term) == 0))
        return false;
    if (!oplog_read(oplog_bytes_from(log, log->offset), &first))
        return oplog_is_same(p, log->now.end);
    return oplog_is_same(p, first.after) || !oplog_is_before(p, first.at);
}

enum obstacle memo_index_cover(struct clients *clients, struct oplog_position after)
{
    clients->receipts.work++;
    if (clients->replica->log.term == 0 || !reaches_back(clients->replica, after))
        return OBSTACLE_DOUBT;
    const struct memo_index *x = update_index(clients);
    if (x == nullptr)
        return OBSTACLE_NO_ROOM;
    if (oplog_is_before(after, x->whole_after))
        return OBSTACLE_DOUBT;
    return oplog_is_before(after, x->messages_after) ? OBSTACLE_MESSAGE : OBSTACLE_NONE;
}

/* --- searching ------------------------------------------------------------------------------- */

struct memo_search memo_index_search(struct clients *clients, uint64_t key,
                                     struct oplog_position after)
{
    const struct memo_index *x = clients->receipts.index;
    const struct oplog *log = &clients->replica->log;
    CHECK(x != nullptr && x->term == log->term && x->end == log->offset + log->sealed_bytes);
    clients->receipts.work++;
    return (struct memo_search){clients, after, *chain_of(clients->receipts.index, key)};
}

bool memo_index_next(struct memo_search *search, struct memo_match *match)
{
    const struct memo_index *x = search->clients->receipts.index;
    const struct oplog *log = &search->clients->replica->log;
    const struct indexed *item = search->next == 0 ? nullptr : item_at(x, search->next);
    struct oplog_entry e;
    if (item == nullptr || x->base + item->entry < log->offset ||
        !oplog_read(oplog_bytes_from(log, x->base + item->entry), &e) ||
        !oplog_is_before(search->after, e.at))
        return false;
    struct bytes rest = oplog_bytes_from(log, x->base + item->memo);
    search->clients->receipts.work++;
    search->next = item->older;
    match->term = e.at.term;
    return memos_next(&rest, &match->memo);
}
