/* Looks up a host name and tries the addresses found, one after another. */
#include "dial.h"

#include "kv/base/check.h"

#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

static void dial_end(struct dial *d)
{
    list_remove(&d->all);
    uv_freeaddrinfo(d->found);
    allocator_free(&d->loop->allocator, d);
}

static void dial_fail(struct dial *d, const char *reason)
{
    struct mesh *mesh = &d->loop->node->mesh;
    if (d->outcome == DIAL_REFUSED)
        link_dial_refused(mesh, d->address, loop_now(d->loop), reason);
    else
        link_dial_failed(mesh, d->address, loop_now(d->loop), reason);
    dial_end(d);
}

/* --- this machine --------------------------------------------------------------------------- */

/* True if the address belongs to this machine: no program can listen at another machine's. */
static bool dial_is_local(const struct sockaddr *address)
{
    struct sockaddr_storage any_port = {0};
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
    for (const struct addrinfo *a = d->found; a != NULL; a = a->ai_next) {
        if (uv_ip_name(a->ai_addr, ip, sizeof ip) == 0 && dial_is_local(a->ai_addr) &&
            !(options_is_loopback(ip) && options_is_loopback(own)))
            return true;
    }
    return false;
}

/* --- connecting ----------------------------------------------------------------------------- */

static void try_next(struct dial *d);

static void note_error(struct dial *d, int family, int error)
{
    enum dial_outcome outcome = DIAL_UNKNOWN;
    if (error == UV_ECONNREFUSED)
        outcome = DIAL_REFUSED;
    else if (family == AF_INET6 && (error == UV_EADDRNOTAVAIL || error == UV_ENETUNREACH))
        outcome = DIAL_NO_IPV6;
    if (outcome < d->outcome)
        return;
    d->outcome = outcome;
    d->error = error;
}

static void on_connected(uv_connect_t *connect, int status)
{
    struct dial *d = connect->data;
    struct conn *c = d->conn;
    d->conn = NULL;
    if (status == 0) {
        conn_begin_link(c, d->address);
        dial_end(d);
        return;
    }
    note_error(d, d->family, status);
    conn_close(c);
    try_next(d);
}

/* Gives each address that is left an equal share of the time. Otherwise, if the first one does not
 * answer, the others would never be tried. */
static uint64_t attempt_end(const struct dial *d)
{
    uint64_t now_ms = uv_now(&d->loop->uv), count = 1;
    for (const struct addrinfo *a = d->next; a != NULL; a = a->ai_next)
        count++;
    return now_ms + (d->deadline_mono_ms - now_ms) / count;
}

/* Returns false at the end of the addresses. */
static bool take_next(struct dial *d, struct sockaddr_storage *address)
{
    const struct options *o = d->loop->options;
    if (d->next != NULL) {
        memcpy(address, d->next->ai_addr, d->next->ai_addrlen);
        d->next = d->next->ai_next;
        return true;
    }
    bool again = d->named && d->outcome == DIAL_REFUSED && may_listen_at_bind(d);
    d->named = false;
    return again && socket_address(o->bind, d->address->port, address) == 0;
}

static void try_next(struct dial *d)
{
    struct loop *l = d->loop;
    struct sockaddr_storage address;
    while (!l->stopping && uv_now(&l->uv) < d->deadline_mono_ms && take_next(d, &address)) {
        d->attempt_end_mono_ms = attempt_end(d);
        d->family = address.ss_family;
        d->conn = conn_new(l);
        int error = UV_ENOMEM;
        if (d->conn != NULL) {
            d->connect.data = d;
            error = socket_connect(&d->conn->socket, &d->connect, (struct sockaddr *)&address,
                                   on_connected);
        }
        if (error == 0)
            return;
        note_error(d, d->family, error);
        if (d->conn != NULL)
            conn_close(d->conn);
        d->conn = NULL;
    }
    if (d->next != NULL)
        note_error(d, AF_UNSPEC, UV_ECANCELED);
    dial_fail(d, d->error == UV_ECANCELED ? "no connection within 5 s" : uv_strerror(d->error));
}

/* --- names ---------------------------------------------------------------------------------- */

static uint32_t dial_count_of(const struct addrinfo *found, int family)
{
    uint32_t count = 0;
    for (; found != NULL; found = found->ai_next)
        count += found->ai_family == family;
    return count;
}

/* Lists the nodes that the name stands for: see dial.h. */
static void list_nodes(const struct dial *d)
{
    struct members *members = &d->loop->node->mesh.members;
    const struct address *a = d->address;
    int family = strchr(d->loop->options->bind, ':') != NULL ? AF_INET6 : AF_INET;
    char ip[INET6_ADDRSTRLEN];
    if (dial_count_of(d->found, family) == 0)
        family = family == AF_INET ? AF_INET6 : AF_INET;
    bool several = dial_count_of(d->found, family) > 1;
    members_begin_list(members, a->list);
    for (const struct addrinfo *one = d->found; one != NULL && several; one = one->ai_next) {
        if (one->ai_family == family && uv_ip_name(one->ai_addr, ip, sizeof ip) == 0)
            members_list_address(members, a->list, bytes_text(ip), a->port, uv_now(&d->loop->uv));
    }
    members_end_list(members);
}

/* answered: NULL = waits for the answer. Returns 0 or an error of libuv. */
static int ask(struct dial *d, int family, int flags, uv_getaddrinfo_cb answered)
{
    struct addrinfo hints = {.ai_family = family, .ai_socktype = SOCK_STREAM, .ai_flags = flags};
    char port[8];
    d->family = family;
    snprintf(port, sizeof port, "%u", (unsigned)d->address->port);
    return uv_getaddrinfo(&d->loop->uv, &d->resolve, answered, d->address->host, port, &hints);
}

/* Asked for both kinds of addresses, the C library says that the name does not exist if DNS has no address of
 * one kind and fails for the other. So the name does not exist only if this is the answer for each kind. */
static bool asks_again(struct dial *d, int status, uv_getaddrinfo_cb answered)
{
    bool absent = status == UV_EAI_NONAME || status == UV_EAI_NODATA;
    d->exists = d->exists || status != UV_EAI_NONAME;
    if (!absent || d->family == AF_INET6)
        return false;
    return ask(d, d->family == AF_UNSPEC ? AF_INET : AF_INET6, 0, answered) == 0;
}

static void on_resolved(uv_getaddrinfo_t *resolve, int status, struct addrinfo *found)
{
    struct dial *d = container_of(resolve, struct dial, resolve);
    bool absent = status == UV_EAI_NONAME || status == UV_EAI_NODATA;
    char reason[MEMBER_REASON_BYTES];
    if (asks_again(d, status, on_resolved))
        return;
    d->resolving = false;
    d->found = d->next = found;
    d->deadline_mono_ms = uv_now(&d->loop->uv) + DIAL_TIMEOUT_MS;
    d->address->looked_up_mono_ms = uv_now(&d->loop->uv);
    if (d->address->list != 0 && (status == 0 || absent))
        list_nodes(d);
    if (d->only_lists) {
        d->address->looking_up = false;
        dial_end(d);
    } else if (status == 0) {
        try_next(d);
    } else {
        snprintf(reason, sizeof reason, "the name does not resolve (%s)",
                 status == UV_ECANCELED ? "no answer within 5 s" : uv_strerror(status));
        d->outcome = d->exists ? DIAL_UNKNOWN : DIAL_REFUSED;
        dial_fail(d, reason);
    }
}

/* Looks up the host in a thread, unless it is an IP address: that must not wait for the look-ups of
 * names, which take long if DNS does not answer. */
static void resolve(struct dial *d)
{
    d->named = d->address->look_up != 0; /* the address of a name */
    if (ask(d, AF_UNSPEC, AI_NUMERICHOST, NULL) == 0) {
        on_resolved(&d->resolve, 0, d->resolve.addrinfo);
        return;
    }
    d->resolving = d->named = true;
    int error = ask(d, AF_UNSPEC, 0, on_resolved);
    if (error != 0)
        on_resolved(&d->resolve, error, NULL);
}

/* --- the beginning and the end -------------------------------------------------------------- */

static struct dial *dial_begin(struct loop *l, struct address *address)
{
    struct dial *d = allocator_zalloc(&l->allocator, sizeof *d);
    if (d == NULL)
        return NULL;
    d->loop = l;
    d->address = address;
    d->deadline_mono_ms = uv_now(&l->uv) + DIAL_TIMEOUT_MS;
    list_push_back(&l->dials, &d->all);
    return d;
}

void dial_start(struct loop *l, struct address *address)
{
    struct dial *d = dial_begin(l, address);
    if (d == NULL)
        link_dial_failed(&l->node->mesh, address, loop_now(l), "out of memory");
    else
        resolve(d);
}

void dial_look_up(struct loop *l, struct address *address)
{
    struct dial *d = dial_begin(l, address);
    if (d == NULL)
        return;
    d->only_lists = address->looking_up = true;
    resolve(d);
}

void dial_cancel(struct dial *d)
{
    d->next = NULL;
    d->named = false;
    if (d->resolving)
        uv_cancel((uv_req_t *)&d->resolve);
    else if (d->conn != NULL)
        conn_close(d->conn); /* then on_connected() gets UV_ECANCELED */
}

void dial_tick(struct dial *d, struct moment now)
{
    if (now.mono_ms >= d->deadline_mono_ms || (d->address->dial_anew && !d->only_lists))
        dial_cancel(d);
    else if (d->conn != NULL && now.mono_ms >= d->attempt_end_mono_ms)
        conn_close(d->conn); /* then on_connected() tries the next address */
}
