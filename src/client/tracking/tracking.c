/* Keeps the clients that track, and notes what they read and what changes. */

/* If out of memory, uthash must refuse a tracker and change nothing. The macros below need a `struct allocator *allocator`
 * and a `bool oom` in scope. */
#define HASH_NONFATAL_OOM          1
#define uthash_nonfatal_oom(entry) (oom = true)
#define uthash_malloc(size)        allocator_alloc(allocator, size)
#define uthash_free(pointer, size) allocator_free(allocator, pointer)
#include "kv/client/tracking.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/keys.h"
#include "kv/client/pubsub.h"
#include "kv/client/state_news.h"
#include "kv/client/transaction.h"
#include "kv/data/headroom.h"
#include "kv/data/replica.h"

/* Without --max-memory, the table may take so much for each key of its limit. Names and readers have no limit of their own. */
#define TABLE_BYTES_PER_KEY 256u

struct tracker *tracking_find(const struct tracking *t, uint64_t id)
{
    struct tracker *found;
    HASH_FIND(hh, t->trackers, &id, sizeof id, found);
    return found;
}

static bool still_tracks(const struct tracked_keys *keys, uint64_t id)
{
    return tracking_find(container_of(keys, struct tracking, keys), id) != nullptr;
}

void tracking_init(struct tracking *t, struct allocator *allocator, uint64_t seed)
{
    *t = (struct tracking){.trackers = nullptr};
    tracked_keys_init(&t->keys, allocator, seed);
    t->keys.is_reader = still_tracks;
    tracked_prefixes_init(&t->prefixes, allocator);
}

void tracking_close(struct tracking *t)
{
    CHECK(t->trackers == nullptr);
    tracked_keys_clear(&t->keys);
}

/* --- clients --------------------------------------------------------------------------------- */

static bool tracker_new(struct session *s)
{
    struct clients *clients = s->clients;
    struct allocator *allocator = clients->replica->allocator;
    struct tracker *t = allocator_zalloc(allocator, sizeof *t);
    bool oom = false;
    if (t == nullptr)
        return false;
    t->id = s->id;
    t->session = s;
    buffer_init(&t->prefixes, allocator);
    HASH_ADD(hh, clients->tracking.trackers, id, sizeof t->id, t);
    if (oom) {
        allocator_free(allocator, t);
        return false;
    }
    s->tracker = t;
    clients->observers++;
    clients->replica->changes.listeners++;
    return true;
}

static void keep_prefixes(struct tracker *t, size_t count)
{
    for (size_t i = count; i < tracker_prefix_count(t); i++)
        tracked_prefixes_leave(&t->session->clients->tracking.prefixes, tracker_prefix(t, i),
                               t->id);
    buffer_truncate(&t->prefixes, count * sizeof(struct tracked_prefix *));
}

/* Adds all prefixes, or none. */
static bool add_prefixes(struct tracker *t, const struct bytes *names, size_t count)
{
    size_t before = tracker_prefix_count(t), size = sizeof(struct tracked_prefix *);
    if (count > 0 && buffer_reserve(&t->prefixes, count * size) == nullptr) {
        t->prefixes.failed = false;
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        struct tracked_prefix *p =
            tracked_prefixes_join(&t->session->clients->tracking.prefixes, names[i], t->id);
        if (p == nullptr) {
            keep_prefixes(t, before);
            return false;
        }
        buffer_append(&t->prefixes, bytes_of((const void *)&p, size));
    }
    return true;
}

bool tracking_begin(struct session *s, const struct tracking_mode *mode,
                    const struct bytes *prefixes, size_t prefix_count)
{
    bool was_on = s->tracker != nullptr;
    if (pubsub_subscriber(s) == nullptr ||
        (mode->target != nullptr && pubsub_subscriber(mode->target) == nullptr) ||
        (!was_on && !tracker_new(s)))
        return false;
    if (!add_prefixes(s->tracker, prefixes, prefix_count)) {
        if (!was_on)
            tracking_end(s);
        return false;
    }
    s->tracker->mode = *mode;
    s->tracker->is_broken = false;
    state_news_of_prefixes(s);
    if (mode->target == nullptr)
        return true;
    mode->target->is_target = true;
    session_wake(mode->target); /* its entrance must learn that it cannot be resumed */
    return true;
}

void tracking_end(struct session *s)
{
    struct clients *clients = s->clients;
    struct allocator *allocator = clients->replica->allocator;
    struct tracker *t = s->tracker;
    if (t == nullptr)
        return;
    keep_prefixes(t, 0);
    buffer_close(&t->prefixes);
    HASH_DEL(clients->tracking.trackers, t);
    allocator_free(allocator, t);
    s->tracker = nullptr;
    state_news_of_prefixes(s);
    clients->observers--;
    clients->replica->changes.listeners--;
}

void tracking_forget(struct session *s)
{
    tracking_end(s);
    if (!s->is_target)
        return;
    for (struct tracker *t = s->clients->tracking.trackers; t != nullptr; t = t->hh.next) {
        if (t->mode.target == s)
            t->mode.target = nullptr;
    }
}

/* --- the limits ------------------------------------------------------------------------------ */

/* The table gives way to the data: reads must not cause evictions, or make the node refuse writes. The other
 * half of the free memory is for what malloc adds to so small allocations. */
static uint64_t table_bytes_max(const struct replica *r)
{
    uint64_t limit = eviction_limit_bytes(r), keys = r->config.tracked_keys_max;
    uint64_t most = (keys != 0 ? keys : UINT32_MAX) * TABLE_BYTES_PER_KEY;
    if (limit != 0) {
        uint64_t data = eviction_counted_bytes(r), room = limit > data ? (limit - data) / 2 : 0;
        most = room < most ? room : most;
    }
    return most + headroom_share_bytes(&r->config);
}

bool tracking_is_overfull(const struct clients *clients)
{
    const struct tracking *t = &clients->tracking;
    uint64_t count = tracked_keys_count(&t->keys), most = clients->replica->config.tracked_keys_max;
    return count > 0 && (t->trackers == nullptr || (most != 0 && count > most) ||
                         t->keys.memory.bytes > table_bytes_max(clients->replica));
}

/* --- commands -------------------------------------------------------------------------------- */

static bool tracks_reads(const struct tracker *t)
{
    return !t->mode.bcast && (t->caching ? !t->mode.optout : !t->mode.optin);
}

void tracking_note_reads(const struct command_call *call)
{
    struct tracking *all = &call->clients->tracking;
    struct tracker *t =
        call->in_script ? tracking_find(all, call->session->id) : call->session->tracker;
    if (t == nullptr || !(t->session->job != nullptr ? t->job_tracks : tracks_reads(t)))
        return;
    /* The commands of a script track the keys that it really reads. */
    if ((command_row_of(call)->flags & COMMAND_READONLY) == 0 || command_runs_script(call->command))
        return;
    /* The table shrinks only between requests, and a script can read any number of keys. */
    uint64_t most = table_bytes_max(call->replica) + HEADROOM_SHARE_BYTES_MIN;
    struct keys keys = keys_of_call(call);
    for (size_t at; (at = keys_next(&keys)) != 0;) {
        if (all->keys.memory.bytes > most ||
            !tracked_keys_add(&all->keys, t->session->of_leader_port, call->words[at], t->id))
            t->drops_all = all->some_drop_all = true;
    }
}

void tracking_end_command(struct session *s)
{
    struct tracker *t = s->tracker;
    if (t == nullptr)
        return;
    t->job_tracks = tracks_reads(t);
    /* As in Redis, CLIENT CACHING outlasts other CLIENT commands, and holds for a whole transaction. */
    if (t->caching && transaction_queued(s) < 0 &&
        (s->last_command == nullptr || strcmp(s->last_command->name, "CLIENT") != 0))
        t->caching = false;
}

/* --- changes --------------------------------------------------------------------------------- */

void tracking_drop_all(struct tracking *t)
{
    tracked_keys_clear(&t->keys);
    tracked_prefixes_settle(&t->prefixes);
    for (struct tracker *one = t->trackers; one != nullptr; one = one->hh.next)
        one->drops_all = t->some_drop_all = true;
}

void tracking_note_change(struct clients *clients, enum key_change change, const struct record *rec)
{
    struct tracking *t = &clients->tracking;
    if (t->trackers == nullptr)
        return;
    if (rec->flush) {
        tracking_drop_all(t);
        return;
    }
    const struct command_call *call = change == CHANGE_WRITTEN ? t->running : nullptr;
    /* The merge of a committed record can cause a write of this node, which is news to all clients. */
    const struct oplog *log = &clients->replica->log;
    struct tracked_change noted = {.key = rec->key,
                                   .writer = call != nullptr ? call->session->id : 0,
                                   .repeats = log->repeats && rec->origin == log->noted_term};
    tracked_keys_change(&t->keys, false, noted.key, noted.writer);
    if (!noted.repeats)
        tracked_keys_change(&t->keys, true, noted.key, noted.writer);
    if (call != nullptr &&
        call->in_script) /* as in Redis, NOLOOP of BCAST does not cover scripts */
        noted.writer = 0;
    tracked_prefixes_note(&t->prefixes, &noted);
}
