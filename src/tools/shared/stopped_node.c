#include "stopped_node.h"

#include "kv/options/options.h"
#include "kv/peer/members.h"
#include "kv/server/present_file.h"

#include <stdlib.h>

static bool is_own_address(const struct options *o, const struct options_address *a)
{
    if (strcmp(a->host, o->advertise.host) == 0 && a->port == o->advertise.port)
        return true;
    return strcmp(a->host, o->bind) == 0 && a->port == o->port;
}

static void take_present_peers(struct options *o)
{
    struct present_file *f = malloc(sizeof *f);
    if (f != nullptr && present_file_load(f, o->members_file) == nullptr &&
        present_choose(f, o, true).file_wins) {
        memcpy(o->peers, f->peers, sizeof o->peers);
        o->peer_count = f->peer_count;
    }
    free(f);
}

static void list_other_members(struct tool *t, const struct options *o)
{
    for (const struct options_address *a = o->peers; a < o->peers + o->peer_count; a++) {
        if (a->port == 0 || is_own_address(o, a)) /* 0 = a name of SRV records */
            continue;
        struct tool_node *node = &t->nodes[t->node_count++];
        node->is_unnamed = true;
        snprintf(node->name, sizeof node->name, "node%zu", t->node_count);
        address_text(a->host, a->port, node->address);
    }
}

/* A member gets the password only after it has proved that it has the same: see challenge.h. */
static void take_login_of_service(struct local_node *n, const struct options *o)
{
    if (o->password_file[0] != '\0' && !options_are_open(o))
        upstream_read_password_file(o->password_file, n->password);
    snprintf(n->certificate, sizeof n->certificate, "%s", o->tls_cert);
    snprintf(n->key, sizeof n->key, "%s", o->tls_key);
    snprintf(n->ca, sizeof n->ca, "%s", o->tls_ca);
    n->plain_port = o->plain_port;
    n->has_shards = o->shard[0] != '\0';
}

/* Such as a node in a container, or one that somebody has started by hand. */
static bool is_port_of_service_taken(struct tool *t)
{
    struct remote r;
    tool_connect(t, t->nodes, &r);
    const bool is_taken = r.io.is_connected;
    remote_close(&r);
    return is_taken;
}

void stopped_node_add_members(struct tool *t)
{
    struct options o;
    if (!local_node_is_stopped(&t->local) || !local_node_read_service_file(&o) ||
        is_port_of_service_taken(t))
        return;
    take_login_of_service(&t->local, &o);
    take_present_peers(&o);
    list_other_members(t, &o);
}
