/* Refuses claims on the local port, and remembers this for `status`, because some libraries hide errors. */
#include "kv/client/local_port.h"

#include "kv/client/clients.h"
#include "kv/client/session.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <stdio.h>

#define LOCAL_PORT_ADVICE_BYTES 96U
#define LOCAL_PORT_ERROR_BYTES  384U

/* Our tools are the only writers of the keys that they move. */
bool local_port_refuses_claims(const struct command_call *call)
{
    const struct session *s = call->session;
    return call->replica->config.rmw_safe && call->replica->has_peers && !s->of_leader_port &&
           !s->is_tool && !s->moves_keys;
}

static const char *local_port_advice(const struct command_call *call,
                                     char text[LOCAL_PORT_ADVICE_BYTES])
{
    const struct node_config *config = &call->replica->config;
    if (!mesh_has_leader_ports(call->clients->mesh))
        return "This cluster has none: start all nodes with --leader-port, and connect there";
    if (config->leader_port == 0)
        return "This node has none: connect to that of another node, or to a gateway";
    if (config->published_port != 0 && config->published_port != config->leader_port)
        snprintf(text, LOCAL_PORT_ADVICE_BYTES,
                 "Connect to port %u (published as %u), or to a gateway",
                 (unsigned)config->leader_port, (unsigned)config->published_port);
    else
        snprintf(text, LOCAL_PORT_ADVICE_BYTES, "Connect to port %u, or to a gateway",
                 (unsigned)config->leader_port);
    return text;
}

bool local_port_refuse(struct command_call *call)
{
    if (!local_port_refuses_claims(call))
        return false;
    struct local_port *port = &call->clients->local_port;
    char advice[LOCAL_PORT_ADVICE_BYTES];
    char text[LOCAL_PORT_ERROR_BYTES];
    port->earlier = port->refusals;
    port->session_id = call->session->id;
    port->refusals.count++;
    port->refusals.reported_until_mono_ms = call->now.mono_ms + LOCAL_PORT_REPORT_MS;
    port->refusals.what = call->in_script ? "script that writes" : call->command->name;
    call->refused = true;
    snprintf(text, sizeof text,
             "LEADERPORT this %s needs the leader port: on the local port, two nodes could grant "
             "the same lock or job, or lose a change. %s. To accept the risk, start the nodes with "
             "--rmw local",
             port->refusals.what, local_port_advice(call, advice));
    reply_known_error(call->reply, text, "%s", text); /* the line protocol gets the code, too */
    return true;
}

bool local_port_refuse_claim(struct command_call *call)
{
    const struct command *c = call->command;
    if (!local_port_refuses_claims(call))
        return false;
    const bool is_claim = (call->in_script && (c->flags & COMMAND_WRITE) != 0) ||
                          (c->claims != nullptr && c->claims(call));
    return is_claim && local_port_refuse(call);
}

void local_port_forget_refusal(const struct command_call *call)
{
    struct local_port *port = &call->clients->local_port;
    if (port->session_id == call->session->id)
        port->refusals = port->earlier;
}
