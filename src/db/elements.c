/* Opens collections, and reads their elements. */
#include "elements_inside.h"

#include "key_record.h"
#include "kv/base/check.h"
#include "kv/client/session.h"
#include "kv/data/item_search.h"
#include "kv/data/score.h"

/* Returns false if the key holds something else, or if out of memory. */
static bool find_parts(struct db_elements *e, bool by_name)
{
    const struct command_call *call = e->call;
    e->inside.parts = (struct parts){.store = call->replica->store,
                                     .kind = (enum record_kind)e->type,
                                     .by_name = by_name,
                                     .no_touch = call->session->no_touch};
    e->inside.written_bytes = call->replica->written_bytes;
    return parts_use(&e->inside.parts, call->database, e->key, call->now.wall_ms);
}

bool db_elements_open(struct command_call *call, struct bytes key, enum db_type type,
                      struct db_elements *e)
{
    struct db_key found;
    e->call = call;
    e->key = key;
    e->type = type;
    e->begin = reply_mark(call->reply);
    e->inside.admitted = e->inside.failed = false;
    if (find_parts(e, (call->command->flags & COMMAND_BY_NAME) != 0))
        return true;
    db_find(call, key, DB_PEEK, &found);
    return db_check_type(call, &found, type) && elements_have_memory(e, false);
}

bool db_elements_read(struct command_call *call, struct bytes key, enum db_type type,
                      struct db_elements *e)
{
    bool known = db_elements_open(call, key, type, e);
    if (known && e->inside.parts.root == nullptr)
        call->replica->counters.misses++;
    else
        call->replica->counters.hits++;
    return known;
}

void elements_refresh(struct db_elements *e)
{
    struct db_key found;
    if (!find_parts(e, e->inside.parts.by_name) && db_find(e->call, e->key, DB_PEEK, &found) &&
        found.type == e->type)
        e->inside.failed = e->call->reply->out->failed = true;
}

struct parts *elements_counted(struct db_elements *e)
{
    struct parts *parts = elements_parts(e);
    if (parts->ended != 0) { /* the command counts in spite of COMMAND_BY_NAME */
        parts->by_name = false;
        elements_refresh(e);
    }
    if (!parts->counted)
        parts_count(parts);
    return parts;
}

bool elements_have_memory(struct db_elements *e, bool has_memory)
{
    if (!has_memory) {
        reply_take_back(e->call->reply, &e->begin);
        bulk_refuse_scratch(e->call);
    }
    return has_memory;
}

/* --- get --------------------------------------------------------------------------------------- */

static inline void show(enum record_kind kind, const struct part *part, struct db_element *element)
{
    element->name = part->name;
    element->value = part->value;
    element->score = kind == RECORD_SCORE || kind == RECORD_RANK ? score_read(part->value) : 1;
}

bool db_elements_exist(struct db_elements *e)
{
    return elements_parts(e)->root != nullptr;
}

uint64_t db_elements_count(struct db_elements *e)
{
    return elements_counted(e)->count;
}

bool db_elements_get(struct db_elements *e, struct bytes name, struct db_element *element)
{
    struct part part;
    if (!parts_find(elements_parts(e), name, &part))
        return false;
    show(e->inside.parts.kind, &part, element);
    return true;
}

bool db_hash_get(struct command_call *call, const struct db_key *hash, struct bytes name,
                 bool lasting, struct bytes *value)
{
    struct db_elements e = {.call = call, .key = hash->name, .type = DB_HASH};
    struct db_element field;
    if (!find_parts(&e, !lasting) || !db_elements_get(&e, name, &field))
        return false;
    *value = field.value;
    return true;
}

/* --- walk -------------------------------------------------------------------------------------- */

struct db_range db_elements_between(struct db_elements *e, int64_t first, int64_t last)
{
    int64_t count = (int64_t)db_elements_count(e);
    first = first < 0 ? count + first : first;
    last = last < 0 ? count + last : last;
    first = first < 0 ? 0 : first;
    last = last < count ? last : count - 1;
    if (first > last)
        return (struct db_range){0, 0};
    return (struct db_range){(uint64_t)first, (uint64_t)last + 1};
}

struct parts elements_ranked(struct db_elements *e)
{
    struct parts *parts = elements_counted(e);
    return e->type == DB_ZSET ? parts_by_score(parts) : *parts;
}

uint64_t db_zset_before(struct db_elements *e, double score, struct bytes name)
{
    struct parts members = elements_ranked(e);
    return parts_before_score(&members, score_order(score), name);
}

uint64_t db_zset_up_to(struct db_elements *e, double score)
{
    struct parts members = elements_ranked(e);
    return parts_before_score(&members, score_order(score) + 1, bytes_of(nullptr, 0));
}

struct db_walk elements_walk(struct parts *parts, struct db_range range, bool back)
{
    struct parts_walk walk =
        back ? parts_walk_back(parts, range.end) : parts_walk(parts, range.first);
    return (struct db_walk){range.end - range.first, {*parts, walk}};
}

struct db_walk db_elements_walk(struct db_elements *e, struct db_range range, enum db_order order)
{
    struct parts parts = order == DB_ANY_ORDER ? *elements_counted(e) : elements_ranked(e);
    range.end = range.end < e->inside.parts.count ? range.end : e->inside.parts.count;
    range.first = range.first < range.end ? range.first : range.end;
    return elements_walk(&parts, range, order == DB_BACKWARD);
}

struct db_walk db_elements_list(struct db_elements *e, struct db_range range, struct listing *room)
{
    struct db_walk w = db_elements_walk(e, range, DB_FORWARD);
    w.inside.walk = listing_walk(&w.inside.parts, w.inside.walk.rank, room);
    return w;
}

bool db_elements_next(struct db_walk *w, struct db_element *element)
{
    struct part part;
    if (w->left == 0)
        return false;
    w->left--;
    w->inside.walk.parts = &w->inside.parts; /* the walk may have been copied */
    CHECK(parts_next(&w->inside.walk, &part));
    show(w->inside.parts.kind, &part, element);
    return true;
}

/* In a queue, the first item often matches, and needs no search. */
bool db_list_next_equal(struct db_walk *w, struct bytes value, struct db_element *item)
{
    while (db_elements_next(w, item)) {
        if (bytes_equal(item->value, value))
            return true;
        w->left -= item_search(&w->inside.walk, value, w->left);
    }
    return false;
}

size_t db_elements_next_texts(struct db_walk *w, enum db_texts which,
                              struct bytes texts[DB_TEXTS_MAX])
{
    struct parts_walk *walk = &w->inside.walk;
    struct db_element element;
    size_t count = 0;
    if (!walk->back) {
        uint64_t end = walk->rank + w->left;
        walk->parts = &w->inside.parts;
        count = parts_next_texts(walk, end, (enum parts_texts)which, texts);
        w->left = end - walk->rank;
    } else if (db_elements_next(w, &element)) {
        if (which != DB_VALUES)
            texts[count++] = element.name;
        if (which != DB_NAMES)
            texts[count++] = element.value;
    }
    return count;
}

struct db_element db_elements_at(struct db_elements *e, uint64_t rank)
{
    struct db_element element;
    struct db_walk w = db_elements_walk(e, (struct db_range){rank, rank + 1}, DB_FORWARD);
    CHECK(db_elements_next(&w, &element));
    return element;
}
