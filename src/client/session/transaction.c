/* Keeps the commands between MULTI and EXEC, and the keys that guard them. */
#include "kv/client/transaction.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/large.h"
#include "kv/client/repeats.h"
#include "kv/client/resp.h"
#include "kv/client/shard_keys.h"
#include "kv/client/shown_writes.h"
#include "kv/data/deadlines.h"
#include "kv/data/replica.h"
#include "kv/data/store.h"

struct transaction *transaction_of(struct session *s)
{
    if (s->transaction != nullptr)
        return s->transaction;
    struct transaction *t = allocator_zalloc(s->clients->replica->allocator, sizeof *t);
    if (t == nullptr)
        return nullptr;
    buffer_init(&t->queue, s->clients->replica->allocator);
    buffer_init(&t->watches, s->clients->replica->allocator);
    hash_set_init(&t->watched, s->clients->replica->allocator);
    s->transaction = t;
    return t;
}

void transaction_close(struct session *s, struct transaction *t)
{
    buffer_close(&t->queue);
    transaction_unwatch(t, s->clients);
    allocator_free(s->clients->replica->allocator, t);
}

void transaction_free(struct session *s)
{
    if (s->transaction != nullptr)
        transaction_close(s, s->transaction);
    s->transaction = nullptr;
}

/* --- watched keys -------------------------------------------------------------------------- */

/* For --max-query, a watch counts as so many bytes more than its key. */
#define WATCH_COUNTED_BYTES 40u

/* Most transactions have no more watches, and so need no hash set. */
#define WATCHES_SCANNED 8u

struct watch {
    struct awaited_watch watch;
    struct watched_key found; /* borrows its key from `watch` */
};

static bool key_exists(const struct command_call *call, uint8_t database, struct bytes key)
{
    struct record rec;
    return store_get_in(call->replica->store, database, key, call->now.wall_ms, &rec);
}

/* Returns the greatest `since` of a tombstone that leaves the key as it is, or 0. */
static uint64_t outlived_since(struct store *store, const struct record *key)
{
    struct record own;
    bool has_only_parts =
        store_find_in(store, key->database, key->key, &own) && own.tombstone && own.expires_ms == 0;
    return has_only_parts ? store_parts_oldest(store, key) : 0;
}

size_t transaction_watch_count(const struct transaction *t)
{
    return buffer_size(&t->watches) / sizeof(struct watch);
}

static const struct watch *watch_at(const struct transaction *t, size_t index)
{
    CHECK(index < transaction_watch_count(t));
    return (const struct watch *)(const void *)buffer_bytes(&t->watches).data + index;
}

const struct watched_key *transaction_watched(const struct transaction *t, size_t index)
{
    return &watch_at(t, index)->found;
}

/* Different keys get different ids, whose low bits vary. */
static uint64_t watched_id(const struct awaited_key *key)
{
    return __builtin_bswap64((uintptr_t)key * UINT64_C(0x9e3779b97f4a7c15));
}

/* key: NULL = no client watches it. */
static bool is_watched(const struct transaction *t, const struct awaited_key *key)
{
    for (size_t i = 0; i < transaction_watch_count(t) && i < WATCHES_SCANNED; i++) {
        if (watch_at(t, i)->watch.key == key)
            return true;
    }
    return key != nullptr && hash_set_has(&t->watched, watched_id(key));
}

static bool add_watch(struct transaction *t, struct awaited *awaited,
                      const struct watched_key *found, bool sees_open)
{
    struct watch w = {.watch = {.sees_open = sees_open, .existed = found->existed},
                      .found = *found};
    if (buffer_reserve(&t->watches, sizeof w) == nullptr ||
        awaited_watch(awaited, &w.watch, found->database, found->key, found->outlives) != 0)
        return false;
    if (transaction_watch_count(t) >= WATCHES_SCANNED &&
        hash_set_add(&t->watched, watched_id(w.watch.key)) != 0) {
        awaited_unwatch(awaited, &w.watch);
        return false;
    }
    w.found.key = awaited_name(&w.watch);
    buffer_append(&t->watches, bytes_of(&w, sizeof w));
    t->watched_bytes += WATCH_COUNTED_BYTES + found->key.size;
    return true;
}

bool transaction_watch(struct transaction *t, const struct command_call *call, struct bytes key)
{
    struct store *store = call->replica->store;
    const struct oplog *log = &call->replica->log;
    const struct record rec = {.key = key, .database = call->database};
    if (is_watched(t, awaited_find(&call->clients->awaited, call->database, key)))
        return true;
    struct watched_key w = {.key = key,
                            .database = call->database,
                            .existed = key_exists(call, call->database, key),
                            .wall_ms = call->now.wall_ms,
                            .log_stamp = log->last};
    w.outlives = outlived_since(store, &rec);
    w.deadline_ms = store_next_deadline(store, &rec, w.wall_ms);
    if (w.existed && call->session->of_leader_port) {
        w.had_due_fields = store_next_deadline(store, &rec, 0) <= w.wall_ms;
        w.digest = store_key_digest(store, &rec);
    }
    if (transaction_watch_count(t) == 0)
        transaction_follow_log(t, log);
    call->clients->awaited.watched_ms = w.wall_ms;
    return add_watch(t, &call->clients->awaited, &w, call->session->of_leader_port);
}

bool transaction_watch_again(struct transaction *t, struct clients *clients, struct moment now,
                             const struct watched_key *w)
{
    clients->awaited.watched_ms = now.wall_ms;
    return add_watch(t, &clients->awaited, w, true);
}

void transaction_unwatch(struct transaction *t, struct clients *clients)
{
    for (size_t i = 0; i < transaction_watch_count(t); i++)
        awaited_unwatch(&clients->awaited, &watch_at(t, i)->watch);
    buffer_close(&t->watches);
    hash_set_close(&t->watched);
    t->watched_bytes = t->noted_watches = 0;
    t->intact = t->change = (struct oplog_position){0, 0};
    t->is_change_noted = false;
}

void transaction_follow_log(struct transaction *t, const struct oplog *log)
{
    for (size_t i = 0; i < transaction_watch_count(t) && t->change.term == 0; i++) {
        if (awaited_has_changed(&watch_at(t, i)->watch))
            t->change = awaited_last_change(&watch_at(t, i)->watch);
    }
    if (t->change.term == 0 && log->term != 0)
        t->intact = (struct oplog_position){log->term, log->last};
}

/* A field that was due at the WATCH is back if the clock has gone back before its deadline. */
static bool has_field_again(const struct watched_key *w, const struct command_call *call)
{
    struct record rec = {.key = w->key, .database = w->database};
    return call->now.wall_ms < w->wall_ms &&
           store_next_deadline(call->replica->store, &rec, call->now.wall_ms) <= w->wall_ms;
}

/* A key is gone at its time of expiry, before the sweep reports that. */
bool transaction_is_outdated(const struct transaction *t, const struct command_call *call)
{
    for (size_t i = 0; i < transaction_watch_count(t); i++) {
        const struct watched_key *w = transaction_watched(t, i);
        bool changed = awaited_has_changed(&watch_at(t, i)->watch);
        if (w->existed) /* the fields of an expired key do not count */
            changed = changed || w->deadline_ms <= call->now.wall_ms || has_field_again(w, call);
        if (shards_is_foreign(call->session, w->database, w->key))
            return true;
        if (changed || key_exists(call, w->database, w->key) != w->existed) {
            shown_writes_note_key(call, w->key);
            return true;
        }
    }
    return t->change.term != 0;
}

/* --- queued commands ----------------------------------------------------------------------- */

int64_t transaction_queued(const struct session *s)
{
    return s->transaction == nullptr || !s->transaction->open ? -1 : (int64_t)s->transaction->count;
}

bool transaction_takes(const struct command_call *call)
{
    const struct transaction *t = call->session->transaction;
    if (t == nullptr || !t->open)
        return false;
    return call->command == nullptr || (call->command->flags & COMMAND_AT_ONCE) == 0 ||
           !command_arity_fits(call->command->arity, call->word_count);
}

static void append_size(struct buffer *b, uint64_t size)
{
    buffer_append(b, bytes_of(&size, sizeof size));
}

static size_t transaction_take_count(struct bytes *queue)
{
    uint64_t count = get_u64(queue->data);
    *queue = bytes_after(*queue, sizeof count);
    return (size_t)count;
}

static struct bytes transaction_take_word(struct bytes *queue)
{
    size_t size = transaction_take_count(queue);
    struct bytes word = bytes_of(queue->data, size);
    *queue = bytes_after(*queue, size);
    return word;
}

bool transaction_fits_memory(struct command_call *call)
{
    size_t bytes = 0;
    if ((call->command->flags & COMMAND_GROWS) == 0)
        return true;
    for (size_t i = 2; i < call->word_count; i++)
        bytes += call->words[i].size;
    struct record rec = {.key = call->words[call->command->keys[0].first],
                         .value = bytes_of(nullptr, bytes), /* only the sizes are used */
                         .database = call->database};
    if (replica_admits_memory(call->replica, &rec))
        return true;
    command_refuse_memory(call, store_entry_bytes(rec.key.size, bytes, false));
    return false;
}

bool transaction_add(struct command_call *call)
{
    struct transaction *t = call->session->transaction;
    size_t bytes = sizeof(uint64_t);
    for (size_t i = 0; i < call->word_count; i++)
        bytes += sizeof(uint64_t) + call->words[i].size;
    if ((command_row_of(call)->flags & COMMAND_NO_MULTI) != 0) {
        reply_error(call->reply, "Command not allowed inside a transaction");
        return false;
    }
    if (!transaction_fits_memory(call))
        return false;
    if (buffer_size(&t->queue) + bytes > call->replica->config.max_query_bytes) {
        reply_error(call->reply, "a transaction takes at most %llu bytes (--max-query)",
                    (unsigned long long)call->replica->config.max_query_bytes);
        return false;
    }
    if (buffer_reserve(&t->queue, bytes) == nullptr) {
        t->queue.failed = false; /* the commands queued before are intact */
        reply_error(call->reply, "out of memory; the command was not queued");
        return false;
    }
    append_size(&t->queue, call->word_count);
    for (size_t i = 0; i < call->word_count; i++) {
        append_size(&t->queue, call->words[i].size);
        buffer_append(&t->queue, call->words[i]);
    }
    t->may_write = t->may_write || pause_counts_as_write(call);
    if (call->session->route != nullptr && !command_may_repeat(call))
        t->acts_outside_log = true;
    t->flags |= call->command->flags;
    t->most_words = call->word_count > t->most_words ? call->word_count : t->most_words;
    t->large_bytes +=
        bytes > LARGE_VALUE_BYTES && pause_counts_as_write(call) ? large_words_bytes(call) : 0;
    /* The flags of FUNCTION do not say whether its subcommand writes. */
    if (call->command->subcommands != nullptr && call->command->may_write != nullptr &&
        call->command->may_write(call))
        t->flags |= COMMAND_WRITE;
    t->count++;
    return true;
}

bool transaction_take(const struct command_call *exec, struct bytes *queue,
                      struct resp_reader *words, struct command_call *call)
{
    size_t count = transaction_take_count(queue);
    resp_reset(words);
    for (size_t i = 0; i < count; i++) {
        struct bytes word = transaction_take_word(queue);
        buffer_append(&words->words, bytes_of(&word, sizeof word));
    }
    if (buffer_failed(&words->words))
        return false;
    *call = *exec;
    call->words = resp_words(words);
    call->word_count = count;
    call->command = command_find(&exec->clients->commands, call->words[0]);
    if (call->command == nullptr) /* a tool has queued it under its original name */
        call->command = command_find_original(&exec->clients->commands, call->words[0]);
    call->database = exec->session->database; /* SELECT may be among the commands */
    return true;
}
