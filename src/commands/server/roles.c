/* The role of a node, in INFO and as the reply of ROLE.
 *
 * Every node accepts writes, so it is a master, except to a cluster client at a follower. On the leader port, the replicas are the
 * other leader ports, so that clients know how many nodes WAIT can count. A client that reads from them still reaches the leader.
 * A local port lists no replicas, because reads from them would miss the client's own writes. */
#include "roles.h"

#include "kv/client/clients.h"
#include "kv/client/shard_map.h"
#include "kv/client/shards.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"
#include "slots.h"

#include <inttypes.h>
#include <stdio.h>

/* The master is first. Without shards, its place is not set. */
struct roles {
    struct place places[1 + MEMBERS_MAX];
    const struct member *members[1 + MEMBERS_MAX]; /* only without shards */
    uint32_t count;
};

static_assert(SHARD_NODES_MAX <= 1 + MEMBERS_MAX, "struct roles has room for a shard");

static void roles_list(const struct command_call *call, struct roles *roles)
{
    const struct members *members = &call->clients->mesh->members;
    if (call->session->is_sharded) {
        roles->count = slots_list_running(call, roles->places);
        return;
    }
    roles->count = 1;
    for (uint32_t i = 0; call->session->of_leader_port && i < members->count; i++) {
        const struct member *m = members->list[i];
        if (m->leader_port == 0 || !member_is_active(m) || !mesh_hears(m))
            continue;
        roles->members[roles->count] = m;
        roles->places[roles->count++] = place_of(call->session, m);
    }
}

/* The offset counts the bytes of the records that this node has written. */
static uint64_t roles_offset(const struct command_call *call)
{
    return call->session->is_sharded ? slots_offset(call) : call->replica->written_bytes;
}

struct progress_shown {
    uint64_t offset, lag_s;
};

/* A replica has the offset of the master only if it has confirmed all writes. Otherwise its offset is an upper bound, because
 * the node counts what it lacks in records. */
static struct progress_shown roles_progress(const struct command_call *call,
                                            const struct roles *roles, uint32_t i)
{
    const struct mesh *mesh = call->clients->mesh;
    uint64_t offset = roles_offset(call);
    bool all;
    if (call->session->is_sharded)
        return (struct progress_shown){offset, 0};
    uint64_t lacks = mesh_lag_records(mesh, roles->members[i], &all) * RECORD_HEADER_BYTES + !all;
    return (struct progress_shown){lacks < offset ? offset - lacks : 0,
                                   mesh_lag_ms(mesh, roles->members[i], call->now) / 1000};
}

static void roles_tell_master(const struct facts *f, const struct place *master)
{
    fact_text(f, "role", "slave");
    fact_text(f, "master_host", "%s", master->host);
    fact_info(f, "master_port", master->port);
    fact_text(f, "master_link_status", "up");
    fact_info(f, "master_last_io_seconds_ago", 0);
    fact_info(f, "master_sync_in_progress", 0);
    fact_info(f, "slave_repl_offset", roles_offset(f->call));
    fact_info(f, "connected_slaves", 0);
}

uint64_t roles_tell(const struct facts *f)
{
    struct roles roles;
    uint64_t offset = roles_offset(f->call);
    roles_list(f->call, &roles);
    if (shards_is_at_replica(f->call->session)) {
        roles_tell_master(f, &roles.places[0]);
        return offset;
    }
    fact_text(f, "role", "master");
    fact_info(f, "connected_slaves", roles.count - 1);
    for (uint32_t i = 1; i < roles.count; i++) {
        struct progress_shown p = roles_progress(f->call, &roles, i);
        buffer_printf(
            f->out,
            "slave%" PRIu32 ":ip=%s,port=%u,state=online,offset=%" PRIu64 ",lag=%" PRIu64 "\n",
            i - 1, roles.places[i].host, (unsigned)roles.places[i].port, p.offset, p.lag_s);
    }
    return offset;
}

static void reply_as_text(struct reply *r, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    reply_value_text(r, text);
}

void roles_reply(struct command_call *call)
{
    struct reply *r = call->reply;
    struct roles roles;
    roles_list(call, &roles);
    /* As in Redis, a master without replicas has no offset. */
    uint64_t offset = call->session->is_sharded || roles.count > 1 ? roles_offset(call) : 0;
    if (shards_is_at_replica(call->session)) {
        reply_list(r, 5);
        reply_value_text(r, "slave");
        reply_value_text(r, roles.places[0].host);
        reply_number(r, roles.places[0].port);
        reply_value_text(r, "connected");
        reply_number(r, (int64_t)offset);
        return;
    }
    reply_list(r, 3);
    reply_value_text(r, "master");
    reply_number(r, (int64_t)offset);
    reply_list(r, roles.count - 1);
    for (uint32_t i = 1; i < roles.count; i++) {
        reply_list(r, 3);
        reply_value_text(r, roles.places[i].host);
        reply_as_text(r, roles.places[i].port);
        reply_as_text(r, roles_progress(call, &roles, i).offset);
    }
}
