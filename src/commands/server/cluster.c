/* Commands about the members of the cluster and the writes that they have confirmed. */
#include "kv/client/clients.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/disk/storage.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <inttypes.h>

static void cluster_print_link(const struct member *m, struct buffer *out)
{
    buffer_printf(out, " region=%s", m->region[0] != 0 ? m->region : "-");
    if (m->sender != nullptr)
        buffer_printf(out, " round_trip_ms=%" PRIu64 " compressed=%d", distance_round_trip_ms(m),
                      compression_is_on(m->sender));
    buffer_printf(out, " sent_bytes=%" PRIu64 " received_bytes=%" PRIu64, m->sent_bytes,
                  m->received_bytes);
}

static void cluster_print_peer(struct command_call *call, const char *name, const char *address,
                               const struct member *m, const struct address *a, struct buffer *out)
{
    const struct clients *clients = call->clients;
    const struct link *sender = m == nullptr ? nullptr : m->sender;
    const char *state = sender != nullptr ? link_state_name(sender) : "down";
    const char *reason = a != nullptr && sender == nullptr && a->reason[0] != 0 ? a->reason : "-";
    if (sender == nullptr && a != nullptr && a->state == ADDRESS_LINKED)
        state = "hello";
    else if (sender == nullptr && (m != nullptr ? !member_is_active(m) : address_is_forgotten(a)))
        state = "forgotten";
    else if (sender == nullptr && a != nullptr && a->refusal != REFUSED_NOT)
        state = "refused";
    else if (sender == nullptr && a != nullptr &&
             (a->state == ADDRESS_DIALING || a->reason[0] == 0))
        state = "connecting";
    buffer_printf(out, "name=%s address=%s state=%s", name, address, state);
    if (m != nullptr) {
        buffer_printf(out, " run_id=%016" PRIx64 " lag_ms=%" PRIu64, m->origin,
                      mesh_lag_ms(clients->mesh, m, call->now));
        bool all;
        uint64_t records = mesh_lag_records(clients->mesh, m, &all);
        buffer_printf(out, " lag_records=%" PRIu64 "%s", records, all ? "" : "+");
        buffer_printf(out, " queued_bytes=%" PRIu64 " clock_offset_ms=%+" PRId64,
                      sender == nullptr ? 0 : link_queued_bytes(sender), m->clock_difference_ms);
        if (m->contact_mono_ms != 0)
            buffer_printf(out, " last_seen_ms=%" PRIu64, call->now.mono_ms - m->contact_mono_ms);
        cluster_print_link(m, out);
    }
    buffer_printf(out, " reason=%s\n", reason);
}

static void cmd_peers(struct command_call *call)
{
    const struct members *members = &call->clients->mesh->members;
    char text[ADDRESS_TEXT_BYTES];
    struct buffer out;
    buffer_init(&out, call->replica->allocator);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        address_text(m->host[0] == 0 ? "?" : m->host, m->port, text);
        cluster_print_peer(call, m->name, text, m, members_address_of(members, m), &out);
    }
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if (a->member != nullptr || a->own)
            continue;
        address_text(a->host, a->port, text);
        cluster_print_peer(call, "?", text, nullptr, a, &out);
    }
    command_reply_text(call, &out);
}

/* --- WAIT and WAITAOF ----------------------------------------------------------------------- */

/* Reads a timeout in ms, or replies with an error. people: its text in the line protocol. */
static bool read_timeout(struct command_call *call, size_t index, const char *people,
                         uint64_t *timeout_ms)
{
    int64_t number;
    bool parsed = command_parse_integer(call->words[index], &number);
    if (parsed && number >= 0 && number <= (int64_t)UINT32_MAX) {
        *timeout_ms = (uint64_t)number;
        return true;
    }
    reply_known_error(call->reply,
                      parsed && number < 0 ? "ERR timeout is negative"
                                           : "ERR timeout is not an integer or out of range",
                      "%s", people);
    return false;
}

/* Returns the stamp of the write that the call asks about. A script can ask about its own, which no peer has yet. */
static uint64_t write_in_question(const struct command_call *call, uint64_t *origin)
{
    const struct replica_request *q = &call->replica->request;
    bool own = call->in_script && q->written != 0;
    *origin = replica_origin_of(call->replica, own ? q->logged : call->session->wrote_log);
    return own ? q->written : call->session->last_write;
}

static void cmd_wait(struct command_call *call)
{
    static const char people[] = "WAIT takes a number of peers and milliseconds up to 4294967295";
    uint64_t timeout_ms, origin, stamp = write_in_question(call, &origin);
    int64_t peers;
    if (!command_parse_integer(call->words[1], &peers)) {
        reply_known_error(call->reply, "ERR value is not an integer or out of range", "%s", people);
        return;
    }
    if (!read_timeout(call, 2, people, &timeout_ms))
        return;
    uint32_t confirmed = mesh_full_confirmations(call->clients->mesh, origin, stamp);
    if (peers <= (int64_t)confirmed || call->in_exec) {
        reply_number(call->reply, confirmed);
        return;
    }
    call->wait = (struct command_wait){.wanted = true,
                                       .counts = true,
                                       .stamp = stamp,
                                       .peers = (uint64_t)peers,
                                       .timeout_ms = timeout_ms};
}

static void cmd_waitaof(struct command_call *call)
{
    static const char people[] = "WAITAOF takes 0 or 1, a number of peers, and milliseconds up to "
                                 "4294967295";
    uint64_t timeout_ms, origin, stamp = write_in_question(call, &origin);
    int64_t here, peers;
    bool parsed = command_parse_integer(call->words[1], &here);
    if (!parsed || here < 0 || here > 1) {
        reply_known_error(call->reply,
                          parsed ? "ERR value is out of range, value must between 0 and 1"
                                 : "ERR value is not an integer or out of range",
                          "%s", people);
        return;
    }
    if (!command_parse_integer(call->words[2], &peers) || peers < 0) {
        reply_known_error(call->reply, "ERR value is out of range, must be positive", "%s", people);
        return;
    }
    if (!read_timeout(call, 3, people, &timeout_ms))
        return;
    if (here == 1 && call->clients->storage == nullptr) {
        reply_known_error(
            call->reply,
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
            "this node has no --data-dir: its data is in memory only");
        return;
    }
    uint32_t confirmed = mesh_disk_confirmations(call->clients->mesh, origin, stamp);
    bool synced = replica_is_on_disk(call->replica, origin, stamp);
    if ((confirmed >= (uint64_t)peers && synced >= here) || call->in_exec) {
        reply_list(call->reply, 2);
        reply_number(call->reply, synced);
        reply_number(call->reply, confirmed);
        return;
    }
    if (here == 1)
        sync_request_here(call->clients->mesh, origin, stamp);
    if (confirmed < (uint64_t)peers)
        sync_request_of_peers(call->clients->mesh, origin, stamp);
    call->wait = (struct command_wait){.wanted = true,
                                       .counts_synced = true,
                                       .stamp = stamp,
                                       .peers = (uint64_t)peers,
                                       .timeout_ms = timeout_ms,
                                       .synced = here == 1};
}

const struct command commands_cluster[] = {
    {"PEERS", cmd_peers, "server", ACCESS_MONITOR, .arity = 1, .flags = LOADING, .usage = "",
     .summary = "Lists the other nodes of the cluster, with connection state and replication lag.",
     .info = "+@dangerous"},
    {"WAIT", cmd_wait, "generic", ACCESS_MONITOR, .arity = 3, .usage = "peers milliseconds",
     .summary = "Waits until a number of peers have this connection's last write.",
     .info = "+blocking +@connection -@keyspace +@blocking"},
    {"WAITAOF", cmd_waitaof, "generic", ACCESS_MONITOR, .arity = 4,
     .usage = "0|1 peers milliseconds",
     .summary =
         "Waits until this connection's last write is on the disks of this node and of peers.",
     .info = "+blocking +@connection -@keyspace +@blocking"},
    {},
};
