/* Each command gets a session of its own. */
#include "port_client.h"

#include "leader_internal.h"
#include "trims.h"

#include "kv/base/check.h"
#include "kv/client/route.h"

void port_clients_set_up(struct sim *s)
{
    if (!parts_use_both_ports(&s->plan))
        return;
    for (uint32_t i = 0; i < s->size; i++) {
        s->nodes[i].config.leader_port = SIM_LEADER_PORT;
        s->nodes[i].config.leader_timeout_ms = 1000;
        s->nodes[i].config.bootstrap_expect = (uint16_t)s->size;
    }
    if (s->plan.parts == PARTS_TRIMS)
        trims_set_up(s);
}

bool port_client_run(struct port_client *c, const char *command)
{
    struct sim *s = c->sim;
    const struct replica *r = &c->node->node->replica;
    uint64_t changed = r->changed_records;
    struct session session;
    session_init(&session, &c->node->node->clients);
    if (!c->of_leader || route_begin(&session))
        local_send(s, c->node, &session, command);
    const bool awaits_sync = r->changed_records == changed && buffer_size(&session.pending) > 0;
    struct bytes reply = buffer_bytes(awaits_sync ? &session.pending_text : &session.out);
    buffer_truncate(&s->scratch, 0);
    bool answered =
        !session.failed && requests_parse_reply(reply, &s->scratch) > 0 && reply.data[0] != '-';
    session_close(&session);
    c->origin = replica_origin_of(r, c->of_leader);
    c->stamp = r->changed_records == changed ? 0 : c->of_leader ? r->log.last : r->last_write;
    return answered;
}

void port_clients_prepare_reads(struct sim_node *n)
{
    /* A read waits until removed elements are freed, and a leader frees none while it has open requests. */
    CHECK(replica_take_store(&n->node->replica));
    while (node_free_some(n->node)) {
    }
}
