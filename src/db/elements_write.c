/* Writes and removes the elements of collections. What a write must be depends on whether the node has peers. */
#include "elements_inside.h"

#include "kv/base/check.h"
#include "kv/client/large.h"
#include "kv/client/session.h"
#include "kv/data/bulk_merge.h"
#include "kv/data/score.h"

#include <errno.h>
#include <stdckdint.h>

#define NOTHING ((struct bytes){nullptr, 0})

static_assert((int)DB_RIGHT == POSITION_RIGHT && (int)DB_LEFT == POSITION_LEFT, "see push()");

/* --- limits ------------------------------------------------------------------------------------ */

bool elements_admit_size(struct command_call *call, struct bytes name, struct bytes value)
{
    if (name.size > RECORD_PART_BYTES_MAX) {
        reply_error(call->reply, "name of %zu bytes; a field or member takes at most %u", name.size,
                    RECORD_PART_BYTES_MAX);
        return false;
    }
    /* The record has both, and a little more. */
    uint64_t all = RECORD_PART_HEAD + name.size + value.size;
    return db_admits_value(call, all <= RECORD_VALUE_BYTES_MAX ? value.size : all) &&
           large_admits_write(call, value.size);
}

bool elements_admit(struct db_elements *e, struct bytes name, struct bytes value)
{
    return e->inside.admitted ||
           (elements_admit_size(e->call, name, value) &&
            db_admits_memory(e->call, e->key, PARTS_HEAD_BYTES + name.size + value.size, 0));
}

bool db_elements_admit(struct db_elements *e, size_t first, size_t step)
{
    struct command_call *call = e->call;
    uint64_t bytes = 0;
    for (size_t i = first; i < call->word_count; i += step) {
        struct bytes name = e->type == DB_LIST ? NOTHING : call->words[i];
        struct bytes value = e->type == DB_HASH ? call->words[i + 1]
                             : e->type == DB_LIST
                                 ? call->words[i]
                                 : bytes_of(nullptr, e->type == DB_ZSET ? SCORE_BYTES : 0);
        if (!elements_admit_size(call, name, value))
            return false;
        bytes += PARTS_HEAD_BYTES + name.size + value.size;
    }
    e->inside.admitted = db_admits_memory(call, e->key, bytes, 0);
    return e->inside.admitted;
}

/* --- one part ---------------------------------------------------------------------------------- */

static struct record record_of(const struct db_elements *e, enum record_kind kind,
                               struct bytes name)
{
    return (struct record){
        .key = e->key, .part = name, .database = e->call->database, .kind = (uint8_t)kind};
}

static bool written(struct db_elements *e, int error)
{
    if (error != 0) {
        reply_take_back(e->call->reply, &e->begin);
        reply_error(e->call->reply, "out of memory; not everything was written");
    }
    return error == 0;
}

bool elements_written(struct db_elements *e, int error)
{
    return written(e, error);
}

static int write_part(struct db_elements *e, struct record *rec)
{
    return e->inside.failed ? -ENOMEM : replica_write_part(e->call->replica, e->call->now, rec);
}

bool elements_write_record(struct db_elements *e, struct record *rec)
{
    return written(e, write_part(e, rec));
}

bool elements_write(struct db_elements *e, enum record_kind kind, struct bytes name,
                    struct bytes value)
{
    struct record rec = record_of(e, kind, name);
    rec.value = value;
    return written(e, write_part(e, &rec));
}

static int delete_collection(struct db_elements *e)
{
    struct record rec = record_of(e, RECORD_KEY, NOTHING);
    rec.tombstone = true;
    return replica_write(e->call->replica, e->call->now, &rec);
}

/* A key without parts of its kind loses what another node has put there as another type. Its expiry stays for what other
 * nodes add meanwhile. */
static int forget_key(struct db_elements *e, enum db_type other)
{
    struct record key = record_of(e, RECORD_KEY, NOTHING);
    if (other != DB_NONE)
        return delete_collection(e);
    if (e->call->replica->has_peers)
        return 0;
    return replica_clear_expiry(e->call->replica, e->call->now, &key);
}

/* error: of the write of a tombstone. A stream keeps a part for its state. */
static inline bool finish_removal(struct db_elements *e, int error)
{
    struct db_key found;
    if (error == 0 && e->type != DB_STREAM &&
        (!db_find(e->call, e->key, DB_PEEK, &found) || found.type != e->type))
        error = forget_key(e, found.type);
    return written(e, error);
}

bool elements_erase(struct db_elements *e, enum record_kind kind, struct bytes name)
{
    struct record rec = record_of(e, kind, name);
    rec.tombstone = true;
    return finish_removal(e, write_part(e, &rec));
}

static bool remove_older(struct db_elements *e, uint64_t since, bool drops)
{
    struct record rec = record_of(e, RECORD_KEY, NOTHING);
    rec.tombstone = true;
    rec.drop = drops;
    rec.since = since;
    return finish_removal(e, replica_write(e->call->replica, e->call->now, &rec));
}

bool elements_delete(struct db_elements *e, uint64_t since)
{
    return remove_older(e, since, false);
}

bool elements_drop(struct db_elements *e, uint64_t since)
{
    return remove_older(e, since, true);
}

/* A copy of an element that may be in the store. Most need no allocation. */
struct held {
    struct bytes name, value;
    uint8_t small[128];
    struct buffer large;
};

/* Replies with an error if out of memory. The caller always closes h->large. */
static bool hold(struct db_elements *e, struct bytes name, struct bytes value, struct held *h)
{
    size_t size = name.size + value.size;
    buffer_init(&h->large, e->call->replica->allocator);
    uint8_t *at = size <= sizeof h->small ? h->small : buffer_reserve(&h->large, size);
    if (at == nullptr)
        return elements_have_memory(e, false);
    if (name.size > 0)
        memcpy(at, name.data, name.size);
    if (value.size > 0)
        memcpy(at + name.size, value.data, value.size);
    h->name = bytes_of(at, name.size);
    h->value = bytes_of(at + name.size, value.size);
    return true;
}

/* Writes bytes that may be in the store. */
static bool put(struct db_elements *e, struct bytes name, struct bytes value)
{
    struct held h;
    bool done =
        hold(e, name, value, &h) && elements_write(e, (enum record_kind)e->type, h.name, h.value);
    buffer_close(&h.large);
    return done;
}

/* Writes only what this node has added itself, so that no increment on another node is lost. delta: see replica_add().
 * after: gets the element, unless it is NULL. */
static bool add_field_share(struct db_elements *e, struct bytes name, int64_t delta,
                            struct db_element *after)
{
    struct held h;
    bool done = hold(e, name, NOTHING, &h) && elements_admit(e, name, NOTHING);
    if (done) {
        struct record rec = record_of(e, (enum record_kind)e->type, h.name);
        done = written(e, replica_add(e->call->replica, e->call->now, &rec, delta));
    }
    if (done && after != nullptr)
        db_elements_get(e, h.name, after);
    buffer_close(&h.large);
    return done;
}

/* --- hashes and sets --------------------------------------------------------------------------- */

/* Returns whether a member must be written. Even one that is there must be if the node has peers: an older removal
 * may be on its way. */
static bool is_wanted(struct db_elements *e, struct bytes name)
{
    struct part member;
    return e->call->replica->has_peers || !parts_find(elements_parts(e), name, &member);
}

bool db_elements_put(struct db_elements *e, struct bytes name, struct bytes value)
{
    CHECK(e->type == DB_HASH || e->type == DB_LIST || (e->type == DB_SET && value.size == 0));
    if (e->type == DB_SET && !is_wanted(e, name))
        return true;
    return elements_admit(e, e->type == DB_LIST ? NOTHING : name, value) && put(e, name, value);
}

/* Writes the element that begins at words[index]. */
static bool put_word(struct db_elements *e, size_t index)
{
    const struct bytes *words = e->call->words;
    return elements_write(e, (enum record_kind)e->type, words[index],
                          e->type == DB_HASH ? words[index + 1] : NOTHING);
}

/* The same for the first element of a key, which gets room for the other words. */
static bool put_first_word(struct db_elements *e, size_t index, size_t step)
{
    const struct command_call *call = e->call;
    uint64_t bytes = 0;
    for (size_t i = index + step; i < call->word_count; i++)
        bytes += call->words[i].size;
    store_expect_parts(call->replica->store, (call->word_count - index) / step - 1, bytes);
    bool done = put_word(e, index);
    store_expect_parts(call->replica->store, 0, 0);
    return done;
}

/* A due field is new for the client, but not for the store. Returns like db_elements_put_words(). */
static int64_t put_words_over_due(struct db_elements *e, size_t first)
{
    struct db_element old;
    int64_t added = 0;
    for (size_t i = first; i < e->call->word_count; i += 2) {
        added += !db_elements_get(e, e->call->words[i], &old);
        if (!put_word(e, i))
            return -1;
    }
    return added;
}

int64_t db_elements_put_words(struct db_elements *e, size_t first)
{
    const struct command_call *call = e->call;
    const struct store *s = call->replica->store;
    size_t step = e->type == DB_HASH ? 2 : 1, wanted = first;
    while (step == 1 && wanted < call->word_count && !is_wanted(e, call->words[wanted]))
        wanted++;
    if (wanted == call->word_count)
        return 0;
    if (!db_elements_admit(e, first, step))
        return -1;
    bool is_missing = elements_parts(e)->root == nullptr;
    if (e->inside.parts.due_ms != 0)
        return put_words_over_due(e, first);
    if (is_missing && !put_first_word(e, first, step))
        return -1;
    /* In a key that has expired, the first one is new, even if another node has written it since. */
    uint64_t before = store_parts_added(s) - is_missing;
    for (size_t i = is_missing ? first + step : first; i < call->word_count; i += step) {
        if (!put_word(e, i))
            return -1;
    }
    return (int64_t)(store_parts_added(s) - before);
}

/* value: not in the store. */
static bool put_keeping_deadline(struct db_elements *e, struct bytes name, struct bytes value)
{
    struct held h;
    bool done = hold(e, name, NOTHING, &h) && elements_admit(e, name, value);
    if (done) {
        struct record rec = record_of(e, RECORD_FIELD, h.name);
        rec.value = value;
        rec.expires_ms = parts_deadline(elements_parts(e), h.name);
        done = elements_write_record(e, &rec);
    }
    buffer_close(&h.large);
    return done;
}

bool db_hash_add(struct db_elements *e, struct bytes name, int64_t delta, int64_t *sum)
{
    struct db_element old;
    uint8_t text[BYTES_DIGITS_MAX];
    *sum = 0;
    if (db_elements_get(e, name, &old) && !command_parse_integer(old.value, sum)) {
        reply_error(e->call->reply, "hash value is not an integer");
        return false;
    }
    if (ckd_add(sum, *sum, delta)) {
        reply_error(e->call->reply, "increment or decrement would overflow");
        return false;
    }
    if (!e->call->replica->has_peers)
        return put_keeping_deadline(e, name, bytes_of(text, bytes_print_i64(*sum, text)));
    return add_field_share(e, name, delta, nullptr);
}

/* --- sorted sets ------------------------------------------------------------------------------- */

static bool put_score(struct db_elements *e, struct bytes name, double score)
{
    uint8_t value[SCORE_BYTES];
    if (__builtin_isnan(score)) {
        reply_error(e->call->reply, "resulting score is not a number (NaN)");
        return false;
    }
    return elements_admit(e, name, bytes_of(nullptr, SCORE_BYTES)) &&
           put(e, name, score_write(score, value));
}

/* With peers, even the same score must be written: see is_wanted(). */
bool db_zset_put(struct db_elements *e, struct bytes name, double score,
                 const struct db_element *old)
{
    return (!e->call->replica->has_peers && old != nullptr && old->score == score) ||
           put_score(e, name, score);
}

/* A sum of shares is rounded otherwise than the sums of Redis, and a large share can swallow a small increment. So the leader
 * port replaces such a sum by the score. It does not if a local port increments the member, too: that could lose increments. */
static bool must_correct_sum(struct db_elements *e, struct bytes name)
{
    struct replica *r = e->call->replica;
    struct record rec = record_of(e, RECORD_SCORE, name);
    return r->request.logged && oplog_is_term(store_least_share_origin(r->store, &rec));
}

bool db_zset_add(struct db_elements *e, struct bytes name, double delta,
                 const struct db_element *old, double *sum)
{
    struct db_element member;
    int64_t bits;
    uint8_t value[SCORE_BYTES];
    *sum = old != nullptr ? old->score + delta : delta;
    if (!e->call->replica->has_peers)
        return (old != nullptr && *sum == old->score) || put_score(e, name, *sum);
    if (!__builtin_isfinite(*sum)) /* an infinite score has no use for shares */
        return put_score(e, name, *sum);
    memcpy(&bits, &delta, sizeof bits);
    member.score = *sum;
    if (!add_field_share(e, name, bits, &member))
        return false;
    if (member.score != *sum && must_correct_sum(e, name))
        return put(e, name, score_write(*sum, value));
    *sum = member.score;
    return true;
}

/* --- lists ------------------------------------------------------------------------------------- */

/* value: not in the store. replica_write_part() makes the position. */
static bool push(struct db_elements *e, enum db_end end, struct bytes value)
{
    return elements_write(e, RECORD_ITEM, bytes_of(nullptr, (size_t)end), value);
}

bool db_list_push_words(struct db_elements *e, size_t first, enum db_end end)
{
    bool done = db_elements_admit(e, first, 1);
    for (size_t i = first; done && i < e->call->word_count; i++)
        done = push(e, end, e->call->words[i]);
    return done;
}

/* Inserts an item between two others. value: not in the store. */
static bool insert(struct db_elements *e, uint64_t rank, struct bytes value)
{
    const struct replica *r = e->call->replica;
    struct held left;
    struct buffer position;
    buffer_init(&position, r->allocator);
    bool done = hold(e, db_elements_at(e, rank - 1).name, NOTHING, &left);
    if (done)
        position_between(left.name, db_elements_at(e, rank).name, r->clock.stamps.last,
                         replica_writer(r), &position);
    done = done && elements_have_memory(e, !buffer_failed(&position)) &&
           elements_write(e, RECORD_ITEM, buffer_bytes(&position), value);
    buffer_close(&left.large);
    buffer_close(&position);
    return done;
}

bool db_list_insert(struct db_elements *e, uint64_t rank, struct bytes value)
{
    struct held h;
    bool inside = rank > 0 && rank < db_elements_count(e);
    bool done =
        hold(e, NOTHING, value, &h) && elements_admit(e, NOTHING, value) &&
        (inside ? insert(e, rank, h.value) : push(e, rank == 0 ? DB_LEFT : DB_RIGHT, h.value));
    buffer_close(&h.large);
    return done;
}

/* --- remove ------------------------------------------------------------------------------------ */

bool db_elements_remove(struct db_elements *e, const struct db_element *element)
{
    struct held h;
    CHECK(e->type != DB_STREAM);
    bool done =
        hold(e, element->name, NOTHING, &h) && elements_erase(e, (enum record_kind)e->type, h.name);
    buffer_close(&h.large);
    return done;
}

/* Every item that a client takes passes here, before it is removed. LREM and LTRIM give no item to a client, so they
 * may run on several nodes. */
static void note_taken(struct db_elements *e, struct bytes position)
{
    if (!e->call->session->of_leader_port)
        wrong_port_note_taken(e->call->replica, e->call->database, e->key, position);
}

bool db_list_take(struct db_elements *e, const struct db_element *item)
{
    note_taken(e, item->name);
    return db_elements_remove(e, item);
}

/* The new element comes first. So a list that stays the same one never gets empty, and keeps its expiry. The set that a
 * member leaves gives back as much memory as the other one needs. */
bool db_elements_move(struct db_elements *from, const struct db_element *element,
                      struct db_elements *to, enum db_end end)
{
    struct held h;
    bool done = hold(from, element->name, element->value, &h);
    if (done && from->type == DB_LIST) {
        note_taken(from, h.name);
        /* The undo log copies the old item. The rule for a larger one has room for that. */
        done = (h.value.size > LARGE_VALUE_BYTES || large_admits_rewrite(to->call, h.value.size)) &&
               elements_admit(to, NOTHING, h.value) && push(to, end, h.value);
    } else if (done && is_wanted(to, h.name)) {
        done = elements_write(to, RECORD_MEMBER, h.name, NOTHING);
    }
    done = done && elements_erase(from, (enum record_kind)from->type, h.name);
    buffer_close(&h.large);
    return done;
}

/* --- copies ------------------------------------------------------------------------------------ */

void db_copies_add(struct buffer *copies, struct bytes text, double score)
{
    uint8_t *at = buffer_reserve(copies, COPY_HEAD_BYTES + text.size);
    if (at == nullptr)
        return;
    put_u32(at, (uint32_t)text.size);
    memcpy(at + sizeof(uint32_t), &score, sizeof score);
    if (text.size > 0)
        memcpy(at + COPY_HEAD_BYTES, text.data, text.size);
    buffer_added(copies, COPY_HEAD_BYTES + text.size);
}

bool elements_next_copy(struct bytes *rest, struct db_element *copy)
{
    if (rest->size == 0)
        return false;
    copy->name = bytes_of(rest->data + COPY_HEAD_BYTES, get_u32(rest->data));
    memcpy(&copy->score, rest->data + sizeof(uint32_t), sizeof copy->score);
    *rest = bytes_after(*rest, COPY_HEAD_BYTES + copy->name.size);
    return true;
}

bool elements_erase_copies(struct db_elements *e, enum record_kind kind, struct buffer *copies)
{
    struct db_element copy;
    bool done = elements_have_memory(e, !buffer_failed(copies));
    for (struct bytes rest = buffer_bytes(copies); done && elements_next_copy(&rest, &copy);)
        done = elements_erase(e, kind, copy.name);
    buffer_close(copies);
    return done;
}

bool db_elements_admit_removal_of_copies(struct db_elements *e, const struct buffer *copies)
{
    struct bulk b = {};
    struct db_element copy = {};
    for (struct bytes rest = buffer_bytes(copies); elements_next_copy(&rest, &copy);)
        elements_count_removals(&b, e, 1, &copy);
    return elements_admit_bulk(e, &b, BULK_USE_A_COUNT);
}

bool db_elements_remove_copies(struct db_elements *e, struct buffer *copies)
{
    CHECK(e->type != DB_STREAM);
    return elements_erase_copies(e, (enum record_kind)e->type, copies);
}

/* Returns the number of copies, or -1 after replying that a limit refuses them. */
static int64_t admit_copies(struct db_elements *e, struct bytes rest)
{
    struct db_element copy;
    struct bulk b = {};
    int64_t count = 0;
    uint64_t bytes = 0, more = e->type == DB_LIST   ? POSITION_BYTES
                               : e->type == DB_ZSET ? SCORE_BYTES
                                                    : 0;
    for (; elements_next_copy(&rest, &copy); count++) {
        if (e->type == DB_LIST && !elements_admit_size(e->call, bytes_of(nullptr, more), copy.name))
            return -1;
        bytes += PARTS_HEAD_BYTES + sizeof(uint32_t) + copy.name.size + more;
        elements_count_new(&b, e->key, (enum record_kind)e->type, copy.name.size + more);
    }
    bool fits = bulk_admits(e->call, &b, ELEMENTS_COPY_IN_STEPS) &&
                db_admits_memory(e->call, e->key, bytes, 0);
    return fits ? count : -1;
}

/* Returns like db_elements_store(). */
static int64_t store_copies(struct db_elements *e, struct bytes rest)
{
    struct db_element copy;
    uint8_t score[SCORE_BYTES];
    if (rest.size == 0)
        return db_delete(e->call, e->key) < 0 ? -1 : 0;
    int64_t count = admit_copies(e, rest);
    bool done = count > 0 && written(e, delete_collection(e)); /* the elements begin a new life */
    store_begin_bulk(e->call->replica->store, BULK_IN_TURN);
    while (done && elements_next_copy(&rest, &copy))
        done = e->type == DB_LIST
                   ? push(e, DB_RIGHT, copy.name)
                   : elements_write(e, (enum record_kind)e->type, copy.name,
                                    e->type == DB_ZSET ? score_write(copy.score, score) : NOTHING);
    replica_end_bulk(e->call->replica, replica_writer(e->call->replica));
    return done ? count : -1;
}

int64_t db_elements_store(struct command_call *call, struct bytes key, enum db_type type,
                          struct buffer *copies)
{
    struct db_elements e = {
        .call = call, .key = key, .type = type, .begin = reply_mark(call->reply)};
    int64_t count = elements_have_memory(&e, !buffer_failed(copies))
                        ? store_copies(&e, buffer_bytes(copies))
                        : -1;
    buffer_close(copies);
    return count;
}
