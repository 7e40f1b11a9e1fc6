/* Publish and subscribe: on each node one client listens, and another one publishes numbers. */
#include "sim.h"

#include "checker.h"
#include "parts.h"

#include <stdlib.h>

static bool has_messages(const struct sim *s, const struct sim_node *n)
{
    return (s->plan.seed % 16 == 6 || s->plan.seed % 16 == 8 || s->plan.parts == PARTS_BANK) &&
           !n->stranger;
}

static void listen_to_news(struct sim *s, struct sim_node *n)
{
    session_init(&n->listener, &n->node->clients);
    session_read(&n->listener, sim_now(s, n), bytes_text("SUBSCRIBE news\n"));
}

void messages_open(struct sim *s, struct sim_node *n)
{
    n->talks = has_messages(s, n);
    if (!n->talks)
        return;
    session_init(&n->speaker, &n->node->clients);
    listen_to_news(s, n);
}

void messages_close(struct sim_node *n)
{
    if (!n->talks)
        return;
    session_close(&n->speaker);
    session_close(&n->listener);
    n->talks = false;
}

void messages_publish(struct sim *s, struct sim_node *n)
{
    char line[96];
    if (n->node == nullptr || !n->talks)
        return;
    int size = sprintf(line, "PUBLISH news %u %llu", (unsigned)n->index,
                       (unsigned long long)++n->published);
    if (s->plan.parts == PARTS_BANK) /* its writes are large enough to be overtaken */
        size += sprintf(line + size, " %llu %llu", (unsigned long long)n->node->replica.origin,
                        (unsigned long long)n->node->replica.last_write);
    sprintf(line + size, "\n");
    session_read(&n->speaker, sim_now(s, n), bytes_text(line));
    buffer_consume(session_output(&n->speaker), buffer_size(session_output(&n->speaker)));
    if (session_finished(&n->speaker)) { /* out of memory */
        session_close(&n->speaker);
        session_init(&n->speaker, &n->node->clients);
    }
}

/* A line with a publisher, its number, and in a bank its last write. The numbers of each publisher only grow. */
static void hear(struct sim *s, struct sim_node *n, const char *text)
{
    char *end;
    unsigned long from = strtoul(text, &end, 10);
    unsigned long long number = strtoull(end, &end, 10);
    uint64_t origin = *end == ' ' ? strtoull(end, &end, 10) : 0,
             written = strtoull(end, nullptr, 10);
    if (network_flows_from(n->node, origin) &&
        vector_get(&n->node->replica.vector, origin) < written)
        sim_fail(s, 20, "%s got a message of node%lu before an earlier write", n->name, from + 1);
    if (from >= SIM_NODES_MAX || number <= n->heard[from])
        sim_fail(s, 20, "%s got message %llu of node%lu after message %llu", n->name, number,
                 from + 1, from < SIM_NODES_MAX ? (unsigned long long)n->heard[from] : 0);
    else
        n->heard[from] = number;
}

void messages_read_news(struct sim *s, struct sim_node *n)
{
    struct buffer *out = session_output(&n->listener);
    if (!n->talks || (buffer_size(out) == 0 && !session_finished(&n->listener)))
        return;
    buffer_append(out, bytes_of("", 1));
    bool failed = buffer_failed(out) || session_finished(&n->listener);
    const char *at = failed ? nullptr : (const char *)buffer_bytes(out).data;
    failed = failed || strstr(at, "ERROR ") != nullptr; /* out of memory */
    while (at != nullptr && (at = strstr(at, "message\nnews\n")) != nullptr) {
        at += strlen("message\nnews\n");
        hear(s, n, at);
    }
    buffer_consume(out, buffer_size(out));
    if (!failed)
        return;
    session_close(&n->listener);
    listen_to_news(s, n);
}

static bool have_all(const struct sim *s)
{
    for (uint32_t from = 0; from < s->size; from++) {
        for (uint32_t to = 0; to < s->size; to++) {
            const struct sim_node *n = &s->nodes[to];
            if (n->talks && s->nodes[from].talks && n->heard[from] != s->nodes[from].published)
                return false;
        }
    }
    return true;
}

bool messages_arrive(struct sim *s)
{
    if (s->nodes[0].published > 0 && have_all(s))
        return true;
    for (uint32_t i = 0; i < s->size; i++) {
        messages_publish(s, &s->nodes[i]);
        if (s->nodes[i].node != nullptr)
            sim_turn(s, &s->nodes[i]);
    }
    return !s->nodes[0].talks;
}
