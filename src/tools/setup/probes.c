/* Dials all machines of a token at once, so that the waits for the dead ones overlap. A probe sends nothing, and `join` waits
 * for it only when it wants to ask that machine. */
#include "setup.h"

#include <netdb.h>
#include <poll.h>
#include <unistd.h>

#define PROBES_MAX    256u /* descriptors; further machines are dialled in turn */
#define PROBE_POLL_MS 10u

/* A host has one for each of its IP addresses. */
struct probe {
    const char *host;
    uint16_t port;
    int error; /* EINPROGRESS while its socket is open; 0 = it has connected */
};

struct setup_probes {
    uint64_t begun_ms;
    size_t count;
    struct probe all[PROBES_MAX];
    struct pollfd sockets[PROBES_MAX];
};

static bool probe_is_for(const struct probe *p, const char *host, uint16_t port)
{
    return p->port == port && strcmp(p->host, host) == 0;
}

static void end_probe(struct setup_probes *p, size_t i, int error)
{
    p->all[i].error = error;
    if (p->sockets[i].fd >= 0)
        close(p->sockets[i].fd);
    p->sockets[i].fd = -1;
}

static void start_probe(struct setup *s, const char *host, uint16_t port)
{
    struct setup_probes *p = s->probes;
    struct addrinfo *found;
    for (size_t i = 0; i < p->count; i++) {
        if (probe_is_for(&p->all[i], host, port))
            return;
    }
    if (getaddrinfo(host, setup_text(s, "%u", port), &(struct addrinfo){.ai_socktype = SOCK_STREAM},
                    &found) != 0)
        return;
    size_t end = p->count;
    for (const struct addrinfo *a = found; a != nullptr; a = a->ai_next)
        end++;
    for (const struct addrinfo *a = found; a != nullptr && end <= PROBES_MAX; a = a->ai_next) {
        const int fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        const size_t i = p->count++;
        p->all[i] = (struct probe){setup_text(s, "%s", host), port, EINPROGRESS};
        p->sockets[i] = (struct pollfd){.fd = fd, .events = POLLOUT};
        if (fd < 0 || (connect(fd, a->ai_addr, a->ai_addrlen) != 0 && errno != EINPROGRESS))
            end_probe(p, i, errno);
    }
    freeaddrinfo(found);
}

/* leader_port: 0 = none. */
static void probe_list(struct setup *s, const char *list, uint16_t usual_port, uint16_t leader_port)
{
    for (struct bytes rest = bytes_text(list); rest.size > 0;) {
        struct options_address a = {.port = usual_port};
        if (!address_read(address_take(&rest), &a))
            continue;
        start_probe(s, a.host, a.port);
        if (leader_port != 0)
            start_probe(s, a.host, leader_port);
    }
}

void setup_start_probes(struct setup *s, const struct shard_map *map, uint16_t usual_port)
{
    s->probes = (void *)setup_allocate(s, sizeof *s->probes);
    if (!s->request.has_hosts || !join_token_has(&s->token, JOIN_LOGIN))
        probe_list(s, s->token.fields[JOIN_PEERS], usual_port, 0);
    for (char **word = s->tool->words; *word != nullptr; word++)
        probe_list(s, *word, usual_port, map != nullptr ? map->nodes[0].port : 0);
    for (uint32_t i = 0; map != nullptr && i < map->node_count; i++) {
        start_probe(s, map->nodes[i].host, map->nodes[i].port);
        start_probe(s, map->nodes[i].host, usual_port);
    }
    s->probes->begun_ms = upstream_clock_ms();
}

static void collect_probes(struct setup_probes *p)
{
    if (poll(p->sockets, p->count, 0) <= 0)
        return;
    for (size_t i = 0; i < p->count; i++) {
        int error = 0;
        if (p->sockets[i].revents == 0)
            continue;
        getsockopt(p->sockets[i].fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error});
        end_probe(p, i, error);
    }
}

/* Returns 0 unless each probe of the address is pending, or has found no machine. A refusal costs no time, and may not last. */
static int probe_outcome(const struct setup_probes *p, const char *host, uint16_t port)
{
    int outcome = 0;
    for (const struct probe *one = p->all; one < p->all + p->count; one++) {
        if (!probe_is_for(one, host, port))
            continue;
        if (one->error != EINPROGRESS && one->error != EHOSTUNREACH && one->error != ENETUNREACH &&
            one->error != ETIMEDOUT)
            return 0;
        outcome = outcome == EINPROGRESS ? outcome : one->error;
    }
    return outcome;
}

void setup_await_probe(struct setup *s, struct remote *r, uint16_t port)
{
    struct setup_probes *p = s->probes;
    struct waiting waiting = {};
    if (p == nullptr)
        return;
    const uint64_t end_ms = p->begun_ms + (uint64_t)(r->io.timeout_s * 1000);
    for (;;) {
        collect_probes(p);
        const int error = probe_outcome(p, r->address.host, port);
        if (error == EINPROGRESS && upstream_clock_ms() < end_ms) {
            waiting_sleep(&waiting, PROBE_POLL_MS, r->name, "there is no connection yet");
            continue;
        }
        if (error == EINPROGRESS)
            remote_fail(r, STATUS_CONNECT, "no connection within %g s", r->io.timeout_s);
        else if (error != 0)
            remote_fail(r, STATUS_CONNECT, "%s", strerror(error));
        return;
    }
}

void setup_end_probes(struct setup *s)
{
    for (size_t i = 0; s->probes != nullptr && i < s->probes->count; i++)
        end_probe(s->probes, i, 0);
    s->probes = nullptr;
}
