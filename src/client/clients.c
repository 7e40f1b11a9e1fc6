/* Creates and frees what all sessions share, and limits the memory of their replies. */
#include "kv/client/clients.h"

#include "kv/base/check.h"
#include "kv/client/blocking.h"
#include "kv/client/bulk.h"
#include "kv/client/carriers.h"
#include "kv/client/job.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

/* Until the server has read the files, every connection may do everything. */
static bool open_to_all(struct clients *clients)
{
    const struct passwords none = {};
    return users_finish(&clients->users, clients->replica->allocator, &none, &none);
}

/* From this total on, commands with long replies wait until clients have read. */
static uint64_t replies_full_bytes(const struct clients *clients)
{
    uint64_t most = clients->replica->config.max_output_total_bytes;
    return most - most / 4;
}

bool clients_init(struct clients *clients, struct replica *r, struct mesh *mesh,
                  const struct command *const *commands)
{
    clients->replica = r;
    clients->mesh = mesh;
    clients->closing.changes = r->store == nullptr ? nullptr : cluster_records_changes(r->store);
    clients->stored.changes = clients->closing.changes;
    clients->stored.seen = UINT64_MAX;
    clients->stored.log = &r->log;
    buffer_init(&clients->stored.table, r->allocator);
    buffer_init(&clients->stored.replaced.notes, r->allocator);
    buffer_init(&clients->stored.replaced.names, r->allocator);
    buffer_init(&clients->scratch, r->allocator);
    buffer_init(&clients->inline_scratch, r->allocator);
    buffer_init(&clients->reader.words, r->allocator);
    buffer_init(&clients->expired, r->allocator);
    awaited_init(&clients->awaited, r->allocator, &r->changes,
                 hash_mix(r->config.random_seed, r->origin));
    tracking_init(&clients->tracking, r->allocator, clients->awaited.seed);
    bulk_init(clients);
    denials_init(&clients->denials, r->allocator);
    list_init(&clients->sessions);
    list_init(&clients->waiting);
    list_init(&clients->monitors);
    list_init(&clients->blocked);
    list_init(&clients->ready);
    list_init(&clients->guests_ready);
    list_init(&clients->carriers);
    list_init(&clients->guests);
    list_init(&clients->routes);
    list_init(&clients->routes_waiting);
    list_init(&clients->routes_uninformed);
    list_init(&clients->receipts.owed);
    buffer_init(&clients->held.messages, r->allocator);
    client_ids_init(&clients->ids);
    bus_init(&clients->bus, r->allocator);
    buffer_init(&clients->no_output, r->allocator);
    command_index_init(&clients->commands, commands);
    counting_allocator_init(&clients->replies, r->allocator);
    clients->replies_stop_bytes = replies_full_bytes(clients);
    clients->slowlog = slowlog_new(r->allocator);
    return open_to_all(clients) && clients->slowlog != nullptr;
}

struct session *clients_find(const struct clients *clients, uint64_t id)
{
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (client_id_of(s) == id)
            return session_is_gone(s) ? nullptr : s;
    }
    return nullptr;
}

struct bytes clients_refuse_one_more(struct clients *clients, struct moment now, bool speaks_resp)
{
    notice_warn_once(&clients->replica->notices, now.mono_ms, "too many clients",
                     "refused a client: %u are connected (--max-clients)",
                     (unsigned)clients->replica->config.max_clients);
    return bytes_text(speaks_resp ? "-ERR max number of clients reached\r\n"
                                  : "ERROR too many clients (--max-clients); try again later\n");
}

/* --- unsent replies -------------------------------------------------------------------------- */

/* After replies have grown by this much in one turn, commands wait for the next turn. Getting so
 * much memory from the system delays other clients by some milliseconds. */
#define TURN_BYTES (8u << 20)

/* Time for the server to close connections and free their replies, before others are closed. */
#define DISCONNECT_MS 20u

/* Maximum clients that are disconnected at once: each takes a search through all clients. */
#define DISCONNECTS_MAX 64u

/* The clients whose replies may exceed the limit. Long replies begin while a quarter of it is left,
 * which is too little for a large one. The largest one is not counted at all, so that it delays no
 * other client. So two large replies need room. */
struct spared {
    const struct session *large[2]; /* the largest first; NULL = none */
    uint64_t owed_bytes; /* memory of the other clients that wait for the reply to a write */
    uint64_t no_evict_bytes; /* memory of the clients with CLIENT NO-EVICT */
};

static size_t memory_of(const struct session *s)
{
    if (s == nullptr)
        return 0;
    return s->out.capacity + s->pending_text.capacity + s->pending.capacity +
           (s->unsent > 0 ? s->unsent_capacity : 0);
}

static bool is_owed(const struct session *s)
{
    return s != nullptr && s->owed_bytes > 0 && session_unsent_bytes(s) > 0;
}

static struct spared find_spared(const struct clients *clients)
{
    struct spared found = {.owed_bytes = 0};
    list_for_each (item, &clients->sessions) {
        const struct session *s = container_of(item, struct session, all);
        size_t bytes = memory_of(s);
        found.owed_bytes += is_owed(s) ? bytes : 0;
        found.no_evict_bytes += s->no_evict ? bytes + session_overwritten_bytes(s) : 0;
        if (bytes <= REPLY_LARGE_BYTES || bytes <= memory_of(found.large[1]))
            continue;
        bool largest = bytes > memory_of(found.large[0]);
        found.large[1] = largest ? found.large[0] : s;
        found.large[0] = largest ? s : found.large[0];
    }
    found.owed_bytes -= is_owed(found.large[0]) ? memory_of(found.large[0]) : 0;
    return found;
}

/* Returns 0 for a client that must stay connected. */
static size_t greed(const struct session *s, const struct spared *spared)
{
    if (s->failed || is_owed(s) || session_is_carrier(s) || s == spared->large[0] ||
        s == spared->large[1])
        return 0;
    if (s->no_evict &&
        spared->no_evict_bytes <= s->clients->replica->config.max_output_total_bytes / 2)
        return 0;
    return session_unsent_bytes(s) + session_overwritten_bytes(s);
}

/* Returns the client with the most unsent replies. Of those with at least half as many, returns the one
 * that has sent nothing for the longest time: the others may just have begun to read. */
static struct session *greediest(const struct clients *clients, const struct spared *spared)
{
    struct session *found = nullptr;
    size_t greatest = 1;
    list_for_each (item, &clients->sessions) {
        size_t bytes = greed(container_of(item, struct session, all), spared);
        greatest = bytes > greatest ? bytes : greatest;
    }
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (greed(s, spared) > greatest / 2 &&
            (found == nullptr || s->active_mono_ms < found->active_mono_ms))
            found = s;
    }
    return found;
}

static void disconnect(struct session *s, struct moment now, size_t unsent_bytes)
{
    struct clients *clients = s->clients;
    char theirs[64], ours[64];
    session_addresses(s, theirs, ours, sizeof ours);
    notice_warn_once(&clients->replica->notices, now.mono_ms, "--max-output-total",
                     "clients have not read %llu MiB of replies (--max-output-total); disconnected "
                     "those with the most, first %s with %zu KiB. If they only read slowly, raise "
                     "the limit",
                     (unsigned long long)clients->replica->config.max_output_total_bytes >> 20,
                     theirs, unsent_bytes >> 10);
    job_end(s);
    s->failed = true;
    session_wake(s);
}

bool clients_have_turn(const struct clients *clients)
{
    if (!clients->reply_waits)
        return clients->woken_waits;
    return clients->replies.bytes < replies_full_bytes(clients) + clients->largest_bytes;
}

static void resume_waiting(struct clients *clients)
{
    clients->reply_waits = false;
    if (clients->woken_waits)
        blocking_retry(clients);
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (!s->waits_for_memory)
            continue;
        s->waits_for_memory = false;
        session_wake(s);
    }
}

/* Disconnects clients until they have freed this much. */
static void disconnect_some(struct clients *clients, struct moment now, const struct spared *spared,
                            uint64_t wanted_bytes)
{
    uint64_t freed_bytes = 0;
    clients->disconnected_mono_ms = now.mono_ms;
    for (uint32_t i = 0; i < DISCONNECTS_MAX && freed_bytes < wanted_bytes; i++) {
        struct session *s = greediest(clients, spared);
        if (s == nullptr)
            return;
        size_t bytes = greed(s, spared);
        freed_bytes += bytes;
        disconnect(s, now, bytes);
    }
}

void clients_limit_replies(struct clients *clients, struct moment now)
{
    uint64_t most = clients->replica->config.max_output_total_bytes;
    uint64_t full = replies_full_bytes(clients), bytes = clients->replies.bytes;
    uint64_t all = bytes + store_overwritten_bytes(clients->replica->store);
    struct spared spared = all < full ? (struct spared){.owed_bytes = 0} : find_spared(clients);
    clients->largest_bytes = memory_of(spared.large[0]);
    uint64_t kept = clients->largest_bytes + spared.owed_bytes,
             room = full + clients->largest_bytes;
    clients->spared_bytes = kept + (is_owed(spared.large[1]) ? 0 : memory_of(spared.large[1]));
    clients->owes_much = spared.owed_bytes >= full;
    clients->replies_stop_bytes = bytes + TURN_BYTES < room ? bytes + TURN_BYTES : room;
    if (clients_have_turn(clients))
        resume_waiting(clients);
    if (!clients->reply_waits)
        clients->replies_fit_mono_ms = now.mono_ms;
    if (all < room || now.mono_ms - clients->disconnected_mono_ms < DISCONNECT_MS)
        return;
    if (all >= most + clients->spared_bytes) {
        disconnect_some(clients, now, &spared, all - clients->spared_bytes - full + 1);
    } else if (now.mono_ms - clients->replies_fit_mono_ms >= REPLIES_WAIT_MS &&
               all >= kept + most / 4) { /* with less, the other clients are not the cause */
        uint64_t needed = all - room + 1, possible = all - kept - most / 4 + 1;
        spared.large[1] = nullptr;
        disconnect_some(clients, now, &spared, needed < possible ? needed : possible);
    }
}

void clients_close(struct clients *clients)
{
    CHECK(list_is_empty(&clients->sessions));
    tracking_close(&clients->tracking);
    buffer_close(&clients->stored.table);
    buffer_close(&clients->stored.replaced.notes);
    buffer_close(&clients->stored.replaced.names);
    buffer_close(&clients->scratch);
    buffer_close(&clients->expired);
    buffer_close(&clients->held.messages);
    receipts_drop_index(clients);
    bus_close(clients);
    buffer_close(&clients->inline_scratch);
    buffer_close(&clients->reader.words);
    users_close(&clients->users);
    denials_shorten(&clients->denials, 0);
    if (clients->migration.file != clients->shards)
        allocator_free(clients->replica->allocator, clients->migration.file);
    allocator_free(clients->replica->allocator, clients->shards);
    slowlog_free(clients->slowlog);
}

uint64_t clients_used_memory(const struct clients *clients)
{
    return store_memory_bytes(clients->replica->store) + clients->tracking.keys.memory.bytes;
}
