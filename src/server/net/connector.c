/* Looks up a host name and tries the addresses found, one after another. */
#include "connector.h"

#include "kv/base/check.h"
#include "kv/peer/members.h"

#include <stdio.h>

/* --- connecting ----------------------------------------------------------------------------- */

static void try_next(struct connector *c);

static void note_error(struct connector *c, int family, int error)
{
    enum connector_outcome outcome = CONNECTOR_UNKNOWN;
    if (error == UV_ECONNREFUSED)
        outcome = CONNECTOR_REFUSED;
    else if (family == AF_INET6 && (error == UV_EADDRNOTAVAIL || error == UV_ENETUNREACH))
        outcome = CONNECTOR_NO_IPV6;
    if (outcome < c->outcome)
        return;
    c->outcome = outcome;
    c->error = error;
}

static void on_connected(uv_connect_t *connect, int status)
{
    struct connector *c = container_of(connect, struct connector, connect);
    struct socket *s = c->socket;
    c->socket = nullptr;
    if (status == 0) {
        c->events->connected(c, s);
        return;
    }
    note_error(c, c->family, status);
    c->events->close_socket(s);
    try_next(c);
}

/* Gives each address that is left an equal share of the time. Otherwise, if the first one does not
 * answer, the others would never be tried. */
static uint64_t attempt_end(const struct connector *c)
{
    uint64_t now_ms = uv_now(c->uv);
    return now_ms + (c->deadline_mono_ms - now_ms) / (c->untried_count + 1);
}

/* Returns false at the end of the addresses. */
static bool take_next(struct connector *c, struct sockaddr_storage *address)
{
    if (c->untried_count == 0)
        return c->events->one_more != nullptr && c->events->one_more(c, address);
    memcpy(address, c->next->ai_addr, c->next->ai_addrlen);
    c->next = c->next->ai_next;
    c->untried_count--;
    return true;
}

static void try_next(struct connector *c)
{
    struct sockaddr_storage address;
    while (!c->is_cancelled && uv_now(c->uv) < c->deadline_mono_ms && take_next(c, &address)) {
        c->attempt_end_mono_ms = attempt_end(c);
        c->family = address.ss_family;
        c->socket = c->events->new_socket(c);
        int error = UV_ENOMEM;
        if (c->socket != nullptr)
            error =
                socket_connect(c->socket, &c->connect, (struct sockaddr *)&address, on_connected);
        if (error == 0)
            return;
        note_error(c, c->family, error);
        if (c->socket != nullptr)
            c->events->close_socket(c->socket);
        c->socket = nullptr;
    }
    if (c->untried_count > 0)
        note_error(c, AF_UNSPEC, UV_ECANCELED);
    c->events->failed(c, c->error == UV_ECANCELED ? "no connection within 5 s"
                                                  : uv_strerror(c->error));
}

void connector_start_without_lookup(struct connector *c)
{
    c->deadline_mono_ms = uv_now(c->uv) + CONNECTOR_TIMEOUT_MS;
    try_next(c);
}

/* --- names ---------------------------------------------------------------------------------- */

/* answered: NULL = waits for the answer. Returns 0 or an error of libuv. */
static int ask(struct connector *c, int family, int flags, uv_getaddrinfo_cb answered)
{
    struct addrinfo hints = {.ai_family = family, .ai_socktype = SOCK_STREAM, .ai_flags = flags};
    char port[8];
    c->family = family;
    snprintf(port, sizeof port, "%u", (unsigned)c->port);
    return uv_getaddrinfo(c->uv, &c->resolve, answered, c->host, port, &hints);
}

/* Asked for both kinds of addresses, the C library says that the name does not exist if DNS has no address of
 * one kind and fails for the other. So the name does not exist only if this is the answer for each kind. */
static bool asks_again(struct connector *c, int status, uv_getaddrinfo_cb answered)
{
    bool absent = status == UV_EAI_NONAME || status == UV_EAI_NODATA;
    c->exists = c->exists || status != UV_EAI_NONAME;
    if (!absent || c->family == AF_INET6)
        return false;
    return ask(c, c->family == AF_UNSPEC ? AF_INET : AF_INET6, 0, answered) == 0;
}

static void take_found(struct connector *c, struct addrinfo *found)
{
    c->found = c->next = found;
    for (; found != nullptr; found = found->ai_next)
        c->untried_count++;
}

static void on_resolved(uv_getaddrinfo_t *resolve, int status, struct addrinfo *found)
{
    struct connector *c = container_of(resolve, struct connector, resolve);
    bool absent = status == UV_EAI_NONAME || status == UV_EAI_NODATA;
    char reason[MEMBER_REASON_BYTES];
    if (asks_again(c, status, on_resolved))
        return;
    c->resolving = c->is_cancelled =
        false; /* a slow DNS must not keep the host from ever being tried */
    c->deadline_mono_ms = uv_now(c->uv) + CONNECTOR_TIMEOUT_MS;
    take_found(c, found);
    if (c->events->resolved != nullptr && !c->events->resolved(c, status == 0 || absent))
        return;
    if (status == 0) {
        try_next(c);
        return;
    }
    snprintf(reason, sizeof reason, "the name does not resolve (%s)",
             status == UV_ECANCELED ? "no answer within 5 s" : uv_strerror(status));
    c->outcome = c->exists ? CONNECTOR_UNKNOWN : CONNECTOR_REFUSED;
    c->events->failed(c, reason);
}

/* Looks up the host in a thread, unless it is an IP address: that must not wait for the look-ups of
 * names, which take long if DNS does not answer. */
void connector_start(struct connector *c)
{
    c->deadline_mono_ms = uv_now(c->uv) + CONNECTOR_TIMEOUT_MS;
    if (ask(c, AF_UNSPEC, AI_NUMERICHOST, nullptr) == 0) {
        on_resolved(&c->resolve, 0, c->resolve.addrinfo);
        return;
    }
    c->resolving = c->is_name = true;
    int error = ask(c, AF_UNSPEC, 0, on_resolved);
    if (error != 0)
        on_resolved(&c->resolve, error, nullptr);
}

/* --- the last answer ------------------------------------------------------------------------ */

void connector_keep_answer(const struct connector *c, bool is_known, bool has_tls,
                           union connector_address last[CONNECTOR_ANSWER_MAX], uint32_t *count)
{
    if (c->found != nullptr || (is_known && !has_tls))
        *count = 0;
    for (const struct addrinfo *a = c->found; a != nullptr; a = a->ai_next) {
        if (*count < CONNECTOR_ANSWER_MAX && a->ai_addrlen <= sizeof *last)
            memcpy(&last[(*count)++], a->ai_addr, a->ai_addrlen);
    }
}

void connector_kept_address(union connector_address kept, uint16_t port,
                            struct sockaddr_storage *address)
{
    if (kept.v4.sin_family == AF_INET)
        kept.v4.sin_port = htons(port);
    else
        kept.v6.sin6_port = htons(port);
    memcpy(address, &kept, sizeof kept);
}

/* --- the end -------------------------------------------------------------------------------- */

void connector_cancel(struct connector *c)
{
    c->is_cancelled = true;
    c->untried_count = 0;
    if (c->resolving)
        uv_cancel((uv_req_t *)&c->resolve);
    else if (c->socket != nullptr)
        c->events->close_socket(c->socket); /* then on_connected() gets UV_ECANCELED */
}

void connector_tick(struct connector *c, uint64_t mono_ms)
{
    if (mono_ms >= c->deadline_mono_ms)
        connector_cancel(c);
    else if (c->socket != nullptr && mono_ms >= c->attempt_end_mono_ms)
        c->events->close_socket(c->socket); /* then on_connected() tries the next address */
}

void connector_close(struct connector *c)
{
    uv_freeaddrinfo(c->found);
}
