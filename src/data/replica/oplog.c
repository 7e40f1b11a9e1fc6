/* The entries of the log, in one buffer. */
#include "kv/data/oplog.h"

#include "kv/base/check.h"
#include "kv/data/record.h"
#include "kv/data/store.h"

#include <errno.h>

/* A buffer that one large entry has grown beyond this is replaced when the entry has gone. */
#define CAPACITY_KEPT_BYTES (8 * (size_t)OPLOG_KEPT_BYTES)

/* In the size of an entry. */
#define VOTERS_MARK   (UINT64_C(1) << 63)
#define COMPLETE_MARK (UINT64_C(1) << 62)
#define MEMOS_MARK    (UINT64_C(1) << 61)

#define MEMOS_SIZE_BYTES 4u

/* After an entry, a larger buffer of memos is freed. */
#define MEMOS_KEPT_BYTES (256u << 10)

/* --- terms and positions ------------------------------------------------------------------- */

uint64_t oplog_next_term(uint64_t term, uint64_t random)
{
    const uint64_t step = UINT64_C(1) << OPLOG_RANDOM_BITS;
    uint64_t last = (term | OPLOG_TERM_MARK) | (step - 1);
    return last == UINT64_MAX ? last : last + 1 + random % step;
}

/* A vector is sorted by origin, and terms are the greatest origins. */
struct oplog_position oplog_position_of(const struct vector *v)
{
    const struct vector_entry *last = v->count == 0 ? nullptr : &v->entries[v->count - 1];
    if (last == nullptr || !oplog_is_term(last->origin))
        return (struct oplog_position){0, 0};
    return (struct oplog_position){last->origin, last->stamp};
}

/* --- entries ------------------------------------------------------------------------------- */

/* Returns what precedes the memos. If their size is wrong, the entry gets a position that is not valid. */
static struct bytes split_memos(struct oplog_entry *e, struct bytes body)
{
    size_t end = body.size - MEMOS_SIZE_BYTES;
    if (body.size < MEMOS_SIZE_BYTES || get_u32(body.data + end) > end) {
        e->at.stamp = 0;
        return bytes_of(body.data, 0);
    }
    size_t size = get_u32(body.data + end);
    e->memos = bytes_of(body.data + end - size, size);
    return bytes_of(body.data, end - size);
}

uint64_t oplog_read_head(struct bytes from, struct oplog_entry *e)
{
    if (from.size < OPLOG_HEAD_BYTES)
        return 0;
    uint64_t marked = get_u64(from.data + 32);
    *e = (struct oplog_entry){.after = {get_u64(from.data), get_u64(from.data + 8)},
                              .at = {get_u64(from.data + 16), get_u64(from.data + 24)},
                              .is_complete = (marked & COMPLETE_MARK) != 0,
                              .has_memos = (marked & MEMOS_MARK) != 0};
    return OPLOG_HEAD_BYTES + (marked & ~(VOTERS_MARK | COMPLETE_MARK | MEMOS_MARK));
}

bool oplog_read(struct bytes from, struct oplog_entry *e)
{
    uint64_t size = oplog_read_head(from, e);
    if (size == 0 || size > from.size)
        return false;
    e->whole = bytes_of(from.data, (size_t)size);
    struct bytes body = bytes_after(e->whole, OPLOG_HEAD_BYTES);
    *((get_u64(from.data + 32) & VOTERS_MARK) == 0 ? &e->records : &e->roster) =
        e->has_memos ? split_memos(e, body) : body;
    return true;
}

void oplog_plain_head(const struct oplog_entry *e, uint8_t head[OPLOG_HEAD_BYTES])
{
    memcpy(head, e->whole.data, OPLOG_HEAD_BYTES);
    put_u64(head + 32, e->roster.size > 0 ? e->roster.size | VOTERS_MARK : e->records.size);
}

bool oplog_is_valid(const struct oplog_entry *e)
{
    struct record rec;
    if (e->at.term <= OPLOG_TERM_MARK || e->at.stamp == 0 || e->at.stamp > STAMP_MAX ||
        !oplog_is_before(e->after, e->at) || (e->roster.size > 0 && !roster_is_valid(e->roster)))
        return false;
    for (struct bytes rest = e->records; rest.size > 0;) {
        int64_t size = record_read(&rec, rest);
        if (size <= 0 || rec.drop || rec.origin != e->at.term || rec.stamp > e->at.stamp)
            return false;
        rest = bytes_after(rest, (size_t)size);
    }
    return true;
}

void oplog_init(struct oplog *log, struct allocator *allocator)
{
    *log = (struct oplog){.offset = 1};
    buffer_init(&log->entries, allocator);
    buffer_init(&log->memos, allocator);
}

void oplog_close(struct oplog *log)
{
    buffer_close(&log->entries);
    buffer_close(&log->memos);
}

/* Reads the sealed entry that begins at this byte. */
static bool read_at(const struct oplog *log, size_t at, struct oplog_entry *e)
{
    return at < log->sealed_bytes && oplog_read(bytes_after(buffer_bytes(&log->entries), at), e);
}

/* Returns where the first entry after a position begins. from: where an entry begins. */
static size_t find_after(const struct oplog *log, size_t from, struct oplog_position p,
                         struct oplog_position *last)
{
    struct oplog_entry e;
    for (; read_at(log, from, &e) && !oplog_is_before(p, e.at); from += e.whole.size)
        *last = e.at;
    return from;
}

bool oplog_first(const struct oplog *log, struct oplog_entry *e)
{
    return read_at(log, log->tail_at, e);
}

void oplog_note_unmerged(struct oplog *log, struct oplog_position through)
{
    struct oplog_entry e;
    struct record rec;
    for (size_t at = log->tail_at; read_at(log, at, &e) && !oplog_is_before(through, e.at);
         at += e.whole.size) {
        if (oplog_is_before(log->unmerged, e.at))
            log->unmerged = e.at;
        for (struct bytes rest = e.records; rest.size > 0;) {
            rest = bytes_after(rest, (size_t)record_read(&rec, rest));
            if (record_is_acl(&rec) && oplog_is_before(log->users, e.at))
                log->users = e.at;
        }
    }
}

uint64_t oplog_tail_stamp(const struct oplog *log)
{
    struct oplog_entry e;
    struct bytes tail = bytes_after(buffer_bytes(&log->entries), log->tail_at);
    if (oplog_first(log, &e))
        return e.records.size > 0 ? record_stamp_at(e.records.data) : e.at.stamp;
    return tail.size > OPLOG_HEAD_BYTES ? record_stamp_at(tail.data + OPLOG_HEAD_BYTES)
                                        : UINT64_MAX;
}

bool oplog_has(const struct oplog *log, struct oplog_position at)
{
    struct oplog_position last = {0, 0};
    if (oplog_is_before(log->now.end, at))
        return false;
    return find_after(log, log->tail_at, at, &last) > log->tail_at && oplog_is_same(last, at);
}

bool oplog_knows(const struct oplog *log, struct oplog_position at)
{
    return !oplog_is_before(log->merged, at) || oplog_has(log, at);
}

/* --- the voters ---------------------------------------------------------------------------- */

static bool take_voters(struct oplog *log, struct oplog_voters *into, const struct oplog_entry *e)
{
    if (e->roster.size == 0 || !oplog_is_before(into->at, e->at))
        return false;
    CHECK(roster_decode(&into->roster, e->roster));
    into->at = e->at;
    log->generation++;
    return true;
}

static bool tail_has_voters(const struct oplog *log)
{
    return !oplog_is_same(log->voters.at, log->committed.at);
}

/* Takes the newest voters of the tail, up to the byte `end`. */
static void take_voters_of_tail(struct oplog *log, struct oplog_voters *into, size_t end)
{
    struct oplog_entry e;
    for (size_t at = log->tail_at; at < end && read_at(log, at, &e); at += e.whole.size)
        take_voters(log, into, &e);
}

/* Call it when the tail has lost entries that were not committed. */
static void revert_voters(struct oplog *log)
{
    if (!tail_has_voters(log))
        return;
    log->voters = log->committed;
    log->generation++;
    take_voters_of_tail(log, &log->voters, log->sealed_bytes);
    /* If the lost voters come again, they must not look as if they were synced already. */
    if (oplog_is_before(log->voters.at, log->now.voters))
        log->now.voters = (struct oplog_position){0, 0};
}

bool oplog_learn_voters(struct oplog *log, struct oplog_position at, struct bytes roster)
{
    struct oplog_entry e = {.at = at, .roster = roster};
    take_voters(log, &log->voters, &e);
    return take_voters(log, &log->committed, &e);
}

/* --- changes ------------------------------------------------------------------------------- */

static uint8_t *reserve_in_log(struct oplog *log, size_t bytes)
{
    uint8_t *at = buffer_reserve(&log->entries, bytes);
    log->entries.failed = false; /* the entries are intact */
    return at;
}

uint8_t *oplog_reserve(struct oplog *log, size_t bytes)
{
    size_t head = buffer_size(&log->entries) == log->sealed_bytes ? OPLOG_HEAD_BYTES : 0;
    uint8_t *at = reserve_in_log(log, head + bytes);
    if (at == nullptr)
        return nullptr;
    buffer_added(&log->entries, head);
    return at + head;
}

size_t oplog_unsealed_bytes(const struct oplog *log)
{
    return buffer_size(&log->entries) - log->sealed_bytes + buffer_size(&log->memos) +
           MEMOS_SIZE_BYTES;
}

static void forget_memos(struct oplog *log)
{
    buffer_truncate(&log->memos, 0);
    if (log->memos.capacity > MEMOS_KEPT_BYTES || buffer_failed(&log->memos))
        buffer_close(&log->memos);
    log->author = 0;
    log->lacks_memos = false;
}

/* Appends the memos to the entry. Returns the marks for its size. */
static uint64_t append_memos(struct oplog *log)
{
    struct bytes memos = buffer_bytes(&log->memos);
    if (log->lacks_memos)
        return 0;
    if (memos.size == 0 && !log->has_guests)
        return COMPLETE_MARK;
    uint8_t *at = reserve_in_log(log, memos.size + MEMOS_SIZE_BYTES);
    if (at == nullptr)
        return 0;
    if (memos.size > 0)
        memcpy(at, memos.data, memos.size);
    put_u32(at + memos.size, (uint32_t)memos.size);
    buffer_added(&log->entries, memos.size + MEMOS_SIZE_BYTES);
    return COMPLETE_MARK | MEMOS_MARK;
}

static struct bytes seal_with_marks(struct oplog *log, uint64_t marks)
{
    size_t size = buffer_size(&log->entries) - log->sealed_bytes;
    uint8_t *at = log->entries.data + log->entries.start + log->sealed_bytes;
    CHECK(size >= OPLOG_HEAD_BYTES);
    put_u64(at, log->now.end.term);
    put_u64(at + 8, log->now.end.stamp);
    put_u64(at + 16, log->term);
    put_u64(at + 24, log->last);
    put_u64(at + 32, (size - OPLOG_HEAD_BYTES) | marks);
    forget_memos(log);
    log->sealed_bytes = buffer_size(&log->entries);
    log->now.end = (struct oplog_position){log->term, log->last};
    return bytes_of(at, size);
}

struct bytes oplog_seal(struct oplog *log)
{
    return seal_with_marks(log, append_memos(log));
}

void oplog_discard_unsealed(struct oplog *log)
{
    buffer_truncate(&log->entries, log->sealed_bytes);
    forget_memos(log);
}

struct bytes oplog_add_voters(struct oplog *log, struct bytes roster)
{
    CHECK(log->sealed_bytes == buffer_size(&log->entries));
    if (oplog_reserve(log, roster.size) == nullptr)
        return bytes_of(nullptr, 0);
    buffer_append(&log->entries, roster);
    struct bytes whole = seal_with_marks(log, (roster.size == 0 ? 0 : VOTERS_MARK) |
                                                  (log->lacks_memos ? 0 : COMPLETE_MARK));
    take_voters(log, &log->voters, &(struct oplog_entry){.at = log->now.end, .roster = roster});
    log->now.voters = log->voters.at;
    return whole;
}

/* Removes the entries from this byte on. Every offset that a link has is too small afterwards. */
static void cut(struct oplog *log, size_t at)
{
    log->offset += buffer_size(&log->entries) + 1;
    buffer_truncate(&log->entries, at);
    log->sealed_bytes = at;
    log->tail_at = log->tail_at < at ? log->tail_at : at;
    revert_voters(log);
}

int oplog_append(struct oplog *log, const struct oplog_entry *e, struct buffer *from)
{
    CHECK(log->term == 0 && log->sealed_bytes == buffer_size(&log->entries));
    if (reserve_in_log(log, e->whole.size) == nullptr)
        return -ENOMEM;
    if (!oplog_is_same(e->after, log->now.end)) {
        struct oplog_position last = log->merged;
        size_t at = find_after(log, log->tail_at, e->after, &last);
        cut(log, oplog_is_same(last, e->after) ? at : 0);
    }
    log->now.end = e->at;
    if (take_voters(log, &log->voters, e))
        log->now.voters = e->at;
    if (from != nullptr)
        buffer_transfer(&log->entries, from, e->whole.size);
    else
        buffer_append(&log->entries, e->whole);
    log->sealed_bytes += e->whole.size;
    return 0;
}

static void drop_front(struct oplog *log, size_t bytes)
{
    buffer_consume(&log->entries, bytes);
    log->offset += bytes;
    log->tail_at -= bytes;
    log->sealed_bytes -= bytes;
}

void oplog_pass(struct oplog *log, struct oplog_position merged)
{
    struct oplog_position last = log->merged;
    if (!oplog_is_before(log->merged, merged))
        return;
    size_t end = find_after(log, log->tail_at, merged, &last);
    if (oplog_is_same(last, merged) && tail_has_voters(log))
        take_voters_of_tail(log, &log->committed, end);
    log->tail_at = end;
    log->merged = merged;
    if (oplog_is_before(log->now.end, merged))
        log->now.end = merged;
    if (oplog_is_same(last, merged))
        return;
    drop_front(log, log->tail_at); /* the entries that were passed may be void */
    revert_voters(log);
}

void oplog_clear(struct oplog *log)
{
    cut(log, 0);
    log->now.end = log->merged;
}

/* --- for peers ----------------------------------------------------------------------------- */

uint64_t oplog_seek(const struct oplog *log, struct oplog_position after)
{
    struct oplog_position last;
    return log->offset + find_after(log, 0, after, &last);
}

struct bytes oplog_bytes_from(const struct oplog *log, uint64_t offset)
{
    CHECK(offset >= log->offset && offset - log->offset <= log->sealed_bytes);
    return bytes_after(bytes_of(buffer_bytes(&log->entries).data, log->sealed_bytes),
                       (size_t)(offset - log->offset));
}

uint64_t oplog_count_after(const struct oplog *log, struct oplog_position after, bool *all)
{
    struct oplog_entry e;
    uint64_t count = 0;
    if (!oplog_is_before(after, log->now.end))
        return 0;
    *all = *all && read_at(log, 0, &e) && !oplog_is_before(after, e.after);
    for (size_t at = oplog_seek(log, after) - log->offset; read_at(log, at, &e);
         at += e.whole.size) {
        for (size_t used = 0; used < e.records.size; used += record_size_at(e.records.data + used))
            count++;
    }
    return count;
}

static void shrink(struct buffer *b)
{
    struct buffer smaller;
    buffer_init(&smaller, b->allocator);
    buffer_append(&smaller, buffer_bytes(b));
    if (!buffer_failed(&smaller))
        buffer_move(b, &smaller);
    buffer_close(&smaller);
}

void oplog_trim(struct oplog *log, uint64_t needed, uint64_t after, uint64_t most_bytes)
{
    struct oplog_entry e;
    while (log->tail_at > OPLOG_KEPT_BYTES && read_at(log, 0, &e) &&
           ((log->offset + e.whole.size <= needed && e.at.stamp <= after) ||
            log->tail_at > most_bytes))
        drop_front(log, e.whole.size);
    if (log->entries.capacity > CAPACITY_KEPT_BYTES &&
        buffer_size(&log->entries) < log->entries.capacity / 8)
        shrink(&log->entries);
}

/* --- changes beside a tail that was rolled back ------------------------------------------------ */

static_assert(OPLOG_CHANGED_WORDS * 64 == STORE_PARTITIONS, "one bit for each partition");

static bool concerns_all_keys(const struct record *rec)
{
    return rec->flush || rec->kind == RECORD_CLUSTER;
}

void oplog_note_beside_tail(struct oplog *log, const struct record *rec)
{
    if (!oplog_has_tail(log))
        return;
    uint32_t partition = store_partition_in(rec->database, rec->key);
    log->changed[partition / 64] |= UINT64_C(1) << partition % 64;
    if (concerns_all_keys(rec))
        memset(log->changed, 0xff, sizeof log->changed);
}

static bool has_changed_beside(const struct oplog *log, const struct record *rec)
{
    uint32_t partition = store_partition_in(rec->database, rec->key);
    return (log->changed[partition / 64] >> partition % 64 & 1) != 0;
}

bool oplog_may_merge_again(const struct oplog *log, const struct record *rec)
{
    return !concerns_all_keys(rec) && !has_changed_beside(log, rec);
}
