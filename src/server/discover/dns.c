/* One c-ares channel for each look-up, so that a changed /etc/resolv.conf takes effect. */
#include "dns.h"

#include "kv/base/check.h"

#define CLASS_IN 1
#define TYPE_SRV 33

/* --- answers -------------------------------------------------------------------------------- */

static void begin_list(const struct dns *dns)
{
    members_begin_list(&dns->look_up->loop->node->mesh.members, dns->look_up->number);
}

static void dns_list(const struct dns *dns, const char *host, uint16_t port)
{
    struct loop *l = dns->look_up->loop;
    members_list_address(&l->node->mesh.members, dns->look_up->number, bytes_text(host), port,
                         loop_now(l).mono_ms);
}

/* If DNS did not answer, the list stays. If there are no such records, it is empty now. */
static void take_status(struct dns *dns, int status)
{
    dns->absent = status == ARES_ENOTFOUND || status == ARES_ENODATA;
    if (dns->absent)
        begin_list(dns);
    members_end_list(&dns->look_up->loop->node->mesh.members);
    dns->status = status;
    dns->answered = true;
}

static void on_records(void *user, int status, int, unsigned char *answer, int answer_bytes)
{
    struct dns *dns = user;
    struct ares_srv_reply *records = nullptr;
    if (status == ARES_EDESTRUCTION)
        return;
    if (status == ARES_SUCCESS)
        status = ares_parse_srv_reply(answer, answer_bytes, &records);
    if (status == ARES_SUCCESS)
        begin_list(dns);
    for (const struct ares_srv_reply *r = records; r != nullptr; r = r->next)
        dns_list(dns, r->host, r->port);
    ares_free_data(records);
    take_status(dns, status);
}

/* --- look-ups ------------------------------------------------------------------------------- */

/* The channel must not be closed while c-ares is calling back. */
static void end_if_answered(struct dns *dns)
{
    if (dns->channel == nullptr || !dns->answered)
        return;
    dns_close(dns);
    dns->look_up->ended(dns->look_up,
                        dns->status == ARES_SUCCESS ? nullptr : ares_strerror(dns->status));
}

static void dns_on_socket(void *user, ares_socket_t socket, int readable, int writable)
{
    watches_set(user, socket, readable != 0, writable != 0);
}

static void dns_on_ready(struct watches *w, int socket, bool readable, bool writable)
{
    struct dns *dns = container_of(w, struct dns, watches);
    ares_process_fd(dns->channel, readable ? socket : ARES_SOCKET_BAD,
                    writable ? socket : ARES_SOCKET_BAD);
    end_if_answered(dns);
}

void dns_start(struct dns *dns)
{
    struct ares_options options = {.sock_state_cb = dns_on_socket,
                                   .sock_state_cb_data = &dns->watches};
    const struct look_up *l = dns->look_up;
    dns->answered = dns->absent = false;
    watches_init(&dns->watches, l->loop, dns_on_ready);
    int status = ares_init_options(&dns->channel, &options, ARES_OPT_SOCK_STATE_CB);
    if (status != ARES_SUCCESS) {
        dns->channel = nullptr;
        dns->look_up->ended(dns->look_up, ares_strerror(status));
        return;
    }
    ares_search(dns->channel, l->name, CLASS_IN, TYPE_SRV, on_records, dns);
    end_if_answered(dns);
}

void dns_tick(struct dns *dns)
{
    if (dns->channel == nullptr)
        return;
    ares_process_fd(dns->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    end_if_answered(dns);
}

void dns_close(struct dns *dns)
{
    if (dns->channel != nullptr)
        ares_destroy(dns->channel);
    dns->channel = nullptr;
}
