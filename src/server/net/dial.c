/* Connects to peers, lists the nodes that a name stands for, and keeps the last answer for each name. */
#include "dial.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

static struct dial *dial_begin(struct loop *l, struct address *address, enum dial_job job);

static struct dial *dial_of(struct connector *c)
{
    return container_of(c, struct dial, connector);
}

static void dial_end(struct dial *d)
{
    list_remove(&d->all);
    connector_close(&d->connector);
    allocator_free(&d->loop->allocator, d);
}

/* --- the last answer ------------------------------------------------------------------------ */

/* Returns the dial that does this job for the address and host of d, or NULL. */
static struct dial *dial_find(const struct dial *d, enum dial_job job)
{
    list_for_each (item, &d->loop->dials) {
        struct dial *other = container_of(item, struct dial, all);
        if (other->job == job && other->address == d->address && strcmp(other->host, d->host) == 0)
            return other;
    }
    return nullptr;
}

static void dial_keep_answer(const struct dial *d, bool is_known)
{
    if (!d->connector.is_name || d->loop->stopping || strcmp(d->host, d->address->host) != 0)
        return;
    struct dial *keeper = dial_find(d, DIAL_KEEP);
    keeper = keeper != nullptr ? keeper : dial_begin(d->loop, d->address, DIAL_KEEP);
    if (keeper != nullptr)
        connector_keep_answer(&d->connector, is_known, d->loop->dials_with_password,
                              keeper->last.addresses, &keeper->last.count);
}

static bool dial_leads_to_member(const struct address *a)
{
    return a->member != nullptr && member_is_active(a->member) && !a->own;
}

/* Dials the last answer in place of d, which must then leave the address alone. False if there is none to dial.
 * outcome, reason: of the look-up. */
static bool dial_fall_back(const struct dial *d, enum connector_outcome outcome, const char *reason)
{
    struct dial *keeper = dial_find(d, DIAL_KEEP);
    if (keeper == nullptr || keeper->last.count == 0 || keeper->expected != nullptr ||
        !dial_leads_to_member(d->address))
        return false;
    struct dial *next = dial_begin(d->loop, d->address, DIAL_FALL_BACK);
    if (next == nullptr)
        return false;
    next->last = keeper->last;
    keeper->last.first++;
    next->expected = d->address->member;
    next->look_up_outcome = outcome;
    snprintf(next->look_up_reason, sizeof next->look_up_reason, "%s", reason);
    connector_start_without_lookup(&next->connector);
    return true;
}

static bool dial_fall_back_if_slow(const struct dial *d)
{
    return dial_fall_back(d, CONNECTOR_UNKNOWN, "the name does not resolve (no answer yet)");
}

static struct link *dial_link_at(struct mesh *mesh, const struct address *a)
{
    list_for_each (item, &mesh->links) {
        struct link *l = container_of(item, struct link, all);
        if (l->address == a)
            return l;
    }
    return nullptr;
}

/* TLS proves only the cluster, and Kubernetes can give the address of a deleted pod to another node. Then this deletes
 * the last answer. A link to another member must end: it occupies the address at which the expected one returns. */
static void dial_check_member(struct dial *keeper)
{
    struct address *a = keeper->address;
    struct link *l = dial_link_at(&keeper->loop->node->mesh, a);
    if (l != nullptr && l->member == nullptr)
        return; /* in the handshake */
    const bool has_met_other = a->member != keeper->expected || a->own || address_is_refused(a);
    if (l != nullptr ? l->member != keeper->expected : has_met_other) {
        if (l != nullptr)
            link_fail(l, "it has the former address of %s", keeper->expected->name);
        a->member = keeper->expected;
        a->own = false;
        a->dial_mono_ms = 0;
        keeper->last.count = 0;
    }
    keeper->expected = nullptr;
}

/* --- this machine --------------------------------------------------------------------------- */

/* True if the address belongs to this machine: no program can listen at another machine's. */
static bool dial_is_local(const struct sockaddr *address)
{
    struct sockaddr_storage any_port = {};
    socklen_t size =
        address->sa_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
    memcpy(&any_port, address, size);
    ((struct sockaddr_in *)&any_port)->sin_port = 0; /* in sockaddr_in6, it is at the same offset */
    int fd = socket(address->sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool local = bind(fd, (struct sockaddr *)&any_port, size) == 0;
    close(fd);
    return local;
}

/* A host name can lead to an address of this machine at which its nodes do not listen. Debian's /etc/hosts
 * gives each machine's own name the address 127.0.1.1. Then --bind leads to the node, which may be this one. */
static bool may_listen_at_bind(const struct dial *d)
{
    const char *own = d->loop->options->bind;
    char ip[INET6_ADDRSTRLEN];
    if (strcmp(own, "0.0.0.0") == 0 || strcmp(own, "::") == 0)
        return false;
    for (const struct addrinfo *a = d->connector.found; a != nullptr; a = a->ai_next) {
        if (uv_ip_name(a->ai_addr, ip, sizeof ip) == 0 && dial_is_local(a->ai_addr) &&
            !(options_is_loopback(ip) && options_is_loopback(own)))
            return true;
    }
    return false;
}

static bool dial_one_more(struct connector *c, struct sockaddr_storage *address)
{
    struct dial *d = dial_of(c);
    if (d->job == DIAL_FALL_BACK) {
        uint32_t index = (d->last.first + d->tried_count) % d->last.count;
        connector_kept_address(d->last.addresses[index], c->port, address);
        return d->tried_count++ < d->last.count;
    }
    bool is_named = c->is_name || d->address->look_up != 0;
    bool again =
        is_named && !d->has_tried_bind && c->outcome == CONNECTOR_REFUSED && may_listen_at_bind(d);
    d->has_tried_bind = true;
    return again && socket_address(d->loop->options->bind, c->port, address) == 0;
}

/* --- connecting ----------------------------------------------------------------------------- */

static struct socket *dial_new_socket(struct connector *c)
{
    struct conn *conn = conn_new(dial_of(c)->loop);
    return conn == nullptr ? nullptr : &conn->socket;
}

static void dial_close_socket(struct socket *s)
{
    conn_close(container_of(s, struct conn, socket));
}

static void dial_on_connected(struct connector *c, struct socket *s)
{
    struct dial *d = dial_of(c), *keeper = dial_find(d, DIAL_KEEP);
    if (keeper != nullptr)
        keeper->expected = d->expected;
    conn_begin_link(container_of(s, struct conn, socket), d->address);
    dial_end(d);
}

static void dial_report(const struct dial *d, enum connector_outcome outcome, const char *reason)
{
    struct mesh *mesh = &d->loop->node->mesh;
    if (outcome == CONNECTOR_REFUSED)
        link_dial_refused(mesh, d->address, loop_now(d->loop), reason);
    else
        link_dial_failed(mesh, d->address, loop_now(d->loop), reason);
}

static void dial_on_failed(struct connector *c, const char *reason)
{
    struct dial *d = dial_of(c);
    if (d->job == DIAL_FALL_BACK)
        dial_report(d, d->look_up_outcome, d->look_up_reason);
    else if (c->found != nullptr || !dial_fall_back(d, c->outcome, reason))
        dial_report(d, c->outcome, reason);
    dial_end(d);
}

/* --- names ---------------------------------------------------------------------------------- */

static uint32_t dial_count_of(const struct addrinfo *found, int family)
{
    uint32_t count = 0;
    for (; found != nullptr; found = found->ai_next)
        count += found->ai_family == family;
    return count;
}

/* The name may still exist: see connector_keep_answer(). The other addresses go, because the node would wait for them. */
static void list_only_members(struct members *members, uint8_t list)
{
    for (uint32_t i = 0; i < members->address_count; i++) {
        struct address *a = members->addresses[i];
        if (a->look_up == list && !dial_leads_to_member(a))
            a->look_up = 0;
    }
}

/* Lists the nodes that the name stands for: see dial.h. */
static void list_nodes(const struct dial *d)
{
    struct members *members = &d->loop->node->mesh.members;
    const struct address *a = d->address;
    int family = strchr(d->loop->options->bind, ':') != nullptr ? AF_INET6 : AF_INET;
    char ip[INET6_ADDRSTRLEN];
    if (dial_count_of(d->connector.found, family) == 0)
        family = family == AF_INET ? AF_INET6 : AF_INET;
    bool several = dial_count_of(d->connector.found, family) > 1;
    d->loop->past.ip_hashes[a->list] = 0;
    if (d->connector.found == nullptr && d->loop->dials_with_password)
        list_only_members(members, a->list);
    else
        members_begin_list(members, a->list);
    for (const struct addrinfo *one = d->connector.found; one != nullptr; one = one->ai_next) {
        if (one->ai_family != family || uv_ip_name(one->ai_addr, ip, sizeof ip) != 0)
            continue;
        d->loop->past.ip_hashes[a->list] = hash_key(bytes_text(ip));
        if (several)
            members_list_address(members, a->list, bytes_text(ip), a->port, uv_now(&d->loop->uv));
    }
    members_end_list(members);
    struct dial *keeper = dial_find(d, DIAL_KEEP);
    if (several && keeper != nullptr)
        keeper->last.count = 0; /* the list has them, and the name leads to any of its nodes */
}

static bool dial_on_resolved(struct connector *c, bool is_known)
{
    struct dial *d = dial_of(c);
    dial_keep_answer(d, is_known);
    if (d->job == DIAL_AWAIT && strcmp(d->host, d->address->host) != 0) {
        dial_end(d);
        return false;
    }
    d->address->looked_up_mono_ms = uv_now(&d->loop->uv);
    if (d->address->list != 0 && is_known)
        list_nodes(d);
    c->is_cancelled = d->loop->stopping;
    if (d->job == DIAL_CONNECT)
        return true;
    if (d->job == DIAL_LIST)
        d->address->looking_up = false;
    dial_end(d);
    return false;
}

/* --- the beginning and the end -------------------------------------------------------------- */

static struct dial *dial_begin(struct loop *l, struct address *address, enum dial_job job)
{
    static const struct connector_events events = {.resolved = dial_on_resolved,
                                                   .one_more = dial_one_more,
                                                   .new_socket = dial_new_socket,
                                                   .close_socket = dial_close_socket,
                                                   .connected = dial_on_connected,
                                                   .failed = dial_on_failed};
    struct dial *d = allocator_zalloc(&l->allocator, sizeof *d);
    if (d == nullptr)
        return nullptr;
    d->loop = l;
    d->job = job;
    d->address = address;
    memcpy(d->host, address->host, sizeof d->host);
    d->began_mono_ms = uv_now(&l->uv);
    d->connector =
        (struct connector){.uv = &l->uv, .events = &events, .host = d->host, .port = address->port};
    list_push_back(&l->dials, &d->all);
    return d;
}

void dial_start(struct loop *l, struct address *address)
{
    struct dial *d = dial_begin(l, address, DIAL_CONNECT);
    if (d == nullptr)
        link_dial_failed(&l->node->mesh, address, loop_now(l), "out of memory");
    else if (dial_find(d, DIAL_AWAIT) != nullptr && dial_fall_back_if_slow(d))
        dial_end(d); /* look-ups that hang must not pile up */
    else
        connector_start(&d->connector);
}

void dial_look_up(struct loop *l, struct address *address)
{
    struct dial *d = dial_begin(l, address, DIAL_LIST);
    if (d == nullptr)
        return;
    address->looking_up = true;
    connector_start(&d->connector);
}

void dial_cancel(struct dial *d)
{
    if (d->job == DIAL_KEEP)
        dial_end(d);
    else
        connector_cancel(&d->connector);
}

void dial_tick(struct dial *d, struct moment now)
{
    const bool is_late = uv_now(&d->loop->uv) - d->began_mono_ms >= DIAL_PATIENCE_MS;
    if (d->job == DIAL_CONNECT && d->connector.resolving && is_late && dial_fall_back_if_slow(d))
        d->job = DIAL_AWAIT;
    if (d->job == DIAL_KEEP) {
        if (strcmp(d->host, d->address->host) != 0)
            dial_end(d);
        else if (d->expected != nullptr)
            dial_check_member(d);
    } else if ((d->job == DIAL_CONNECT && d->address->dial_anew) ||
               (d->job == DIAL_FALL_BACK && (d->address->dial_anew || is_late))) {
        dial_cancel(d);
    } else {
        connector_tick(&d->connector, now.mono_ms);
    }
}
