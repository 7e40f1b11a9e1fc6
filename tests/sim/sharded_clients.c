/* Cluster clients behind the gateway. Each has a connection for each port and one task at a time. It follows MOVED, and never
 * repeats a command that may have run.
 *
 * Invariant 61: no error comes and no connection closes without a cause, and each task ends.
 * Invariant 62: clients learn only the gateway's ports, MOVED does not lead in a circle, and no key is at two ports.
 * Invariant 59: no cache stays stale. */
#include "sharded_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#define CLIENTS     6u /* the even ones cache */
#define PORTS       8u
#define TASK_MS     30000u
#define CIRCLES_MAX 8u /* a client may be quicker than the checkpoint after its reply */
#define STALE_MS    700u /* for an invalidation on slow lines */

enum task { TASK_NONE, TASK_MAP, TASK_INCR, TASK_MULTI, TASK_EXEC, TASK_PUSH, TASK_POP, TASK_GET };

struct connection {
    struct gateway_client client;
    struct cluster_client *owner;
    bool is_open;
    uint32_t port;
    uint32_t greetings; /* replies to HELLO and CLIENT TRACKING that have not come */
    uint32_t circles; /* so many requests have got MOVED to this very port */
    uint64_t opened_ms;
    struct buffer in;
};

struct cached {
    const struct connection *from; /* NULL = nothing is cached */
    uint64_t value;
    uint64_t stale_ms; /* when another client saw a newer one; 0 = none has */
};

struct cluster_client {
    uint32_t number;
    struct connection connections[PORTS];
    uint32_t ports[RANGES]; /* its map */
    struct cached cache[RANGES];
    bool needs_map;
    uint64_t next_ms;

    enum task task;
    uint32_t range;
    uint32_t increments; /* that have not been answered with a value */
    uint32_t element;
    uint64_t begun_ms, floor;
    struct connection *at; /* of the last request */
    uint32_t awaited; /* replies */
    uint32_t tries;
    bool is_refused, has_circled; /* the last request */
    bool found_nothing; /* the last pop */
};

struct sharded_clients {
    struct cluster_client list[CLIENTS];
    uint32_t think_ms;
    struct buffer text;
};

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns NULL if its core has not heard of a shard. */
static const struct sim_shard *shard_behind(const struct sim *s, const struct connection *c)
{
    const char letter = c->client.gateway->shard[0];
    return letter != 0 ? &s->sharded->shards[letter - 'a'] : nullptr;
}

/* --- caches ---------------------------------------------------------------------------------- */

/* keys: the text of an invalidation; NULL = all. */
static void drop_cached(struct sim *s, struct connection *c, const char *keys)
{
    for (uint32_t range = 0; range < RANGES; range++) {
        struct cached *cached = &c->owner->cache[range];
        if (cached->from == c &&
            (keys == nullptr || strstr(keys, s->sharded->tags[range]) != nullptr))
            cached->from = nullptr;
    }
}

/* If a leader fails just after it has given slots away, the gateway needs a while to give it up. */
static void check_cache(struct sim *s, struct cluster_client *a)
{
    for (uint32_t range = 0; range < RANGES; range++) {
        struct cached *cached = &a->cache[range];
        if (cached->from == nullptr || cached->value >= ledger_highest(s, range))
            continue;
        cached->stale_ms = cached->stale_ms != 0 ? cached->stale_ms : s->now_ms;
        const uint64_t lost_ms =
            shard_behind(s, cached->from)->struck_ms + 4 * (uint64_t)s->sharded->timeout_ms;
        if (s->now_ms > cached->stale_ms + STALE_MS && s->now_ms > lost_ms)
            sim_fail(s, 59, "client %u keeps an old value of counter %u in its cache", a->number,
                     range);
    }
}

/* --- tasks ----------------------------------------------------------------------------------- */

static void begin_task(struct sim *s, struct cluster_client *a, enum task task, uint32_t range)
{
    a->task = task;
    a->range = range;
    a->increments = task == TASK_INCR ? 1 + sharded_draw(s, 3) : task == TASK_MULTI ? 2 : 0;
    a->begun_ms = a->next_ms = s->now_ms;
    a->tries = 0;
}

static void end_task(struct sim *s, struct cluster_client *a)
{
    a->task = TASK_NONE;
    a->next_ms = s->now_ms + 1 + sharded_draw(s, s->sharded->clients->think_ms);
}

/* Like real clients, it follows the first redirections at once. */
static void try_again(struct sim *s, struct cluster_client *a)
{
    a->task = a->task == TASK_EXEC ? TASK_MULTI : a->task;
    a->next_ms = s->now_ms + (++a->tries < 4 ? 1 : 50);
}

/* Takes back what a request that has not run has offered. */
static void take_back(struct sim *s, const struct cluster_client *a)
{
    if (a->task == TASK_INCR || a->task == TASK_EXEC)
        ledger_offer_increments(s, a->range, -(int32_t)a->increments);
    else if (a->task == TASK_PUSH)
        ledger_note_push(s, a->element, false);
}

static void end_request(struct sim *s, struct cluster_client *a)
{
    if (a->task == TASK_MULTI) { /* it stays open for a while */
        a->task = TASK_EXEC;
        a->next_ms = s->now_ms + (a->is_refused ? 0 : sharded_draw(s, 1u << sharded_draw(s, 11)));
    } else if (a->is_refused) {
        take_back(s, a);
        try_again(s, a);
    } else {
        if (a->task != TASK_MAP && a->task != TASK_GET)
            excused(s, CHECK_SHARD_ONCE, 0);
        end_task(s, a);
    }
}

/* --- connections ----------------------------------------------------------------------------- */

static void close_connection(struct sim *s, struct connection *c)
{
    if (!c->is_open)
        return;
    drop_cached(s, c, nullptr);
    gateway_client_close(&c->client);
    buffer_close(&c->in);
    c->is_open = false;
}

/* Only a killed gateway leaves a doubt. For any other cause, the request has not run, and the ledger checks that. */
static void lose_connection(struct sim *s, struct connection *c, unsigned causes)
{
    struct cluster_client *a = c->owner;
    sim_tell(s, "client %u: its connection to port %u closes", a->number, c->port);
    if (!excused(s, CHECK_SHARD_CONNECTION, causes))
        sim_fail(s, 61, "the connection of client %u to port %u closes without a cause", a->number,
                 c->port);
    close_connection(s, c);
    a->needs_map = true;
    if (a->at != c || (a->awaited == 0 && a->task != TASK_EXEC))
        return;
    const bool was_sent = a->awaited > 0;
    a->awaited = 0;
    if (was_sent && causes == EXCUSE_BIT(GATEWAY_KILLED)) {
        if (a->task == TASK_POP)
            ledger_lose_pop(s, a->range);
        if (a->task != TASK_MAP && a->task != TASK_GET && a->task != TASK_MULTI)
            excused(s, CHECK_SHARD_ONCE, causes);
        end_task(s, a);
        return;
    }
    if (was_sent)
        take_back(s, a);
    try_again(s, a);
}

static unsigned causes_of_closing(const struct sim *s, const struct connection *c)
{
    const struct cluster_client *a = c->owner;
    const struct sim_shard *shard = shard_behind(s, c);
    const struct gateway_shard *port = c->client.port;
    const bool is_used = a->at == c && a->task != TASK_NONE;
    if (shard == nullptr)
        return 0;
    if (((port->has_slots && port->core != c->client.gateway) || c->client.gateway->is_spare) &&
        !(is_used && a->awaited > 0))
        return EXCUSE_BIT(PORT_LEADS_ON);
    if (shard->restored_ms >= c->opened_ms)
        return EXCUSE_BIT(SHARD_LOST);
    return 0;
}

void sharded_clients_lose_gateway(struct sim *s)
{
    for (uint32_t i = 0; i < CLIENTS * PORTS; i++) {
        struct connection *c = &s->sharded->clients->list[i / PORTS].connections[i % PORTS];
        if (c->is_open)
            lose_connection(s, c, EXCUSE_BIT(GATEWAY_KILLED));
    }
}

static void send_commands(struct sim *s, struct connection *c, const char *commands,
                          uint32_t *awaited)
{
    sim_tell(s, "client %u: to port %u: %s", c->owner->number, c->port, commands);
    buffer_truncate(&s->scratch, 0);
    *awaited = requests_encode(commands, &s->scratch);
    gateway_client_read(&c->client, sharded_gateway_now(s), buffer_bytes(&s->scratch));
}

/* Returns NULL if nothing listens there. */
static struct connection *connect_to(struct sim *s, struct cluster_client *a, uint32_t port)
{
    char ours[32];
    CHECK(port - GATEWAY_PORT < PORTS);
    struct connection *c = &a->connections[port - GATEWAY_PORT];
    struct gateway_shard *listener = sharded_gateway_port(s, port);
    if (c->is_open || listener == nullptr)
        return c->is_open ? c : nullptr;
    *c = (struct connection){.owner = a, .is_open = true, .port = port, .opened_ms = s->now_ms};
    buffer_init(&c->in, &s->plain);
    snprintf(ours, sizeof ours, GATEWAY_HOST ":%u", port);
    gateway_shards_open_client(sharded_gateway(s), listener, &c->client, "10.0.1.2:4000", ours);
    c->client.owner = c;
    if (a->number % 2 == 0)
        send_commands(s, c, "HELLO 3;CLIENT TRACKING ON", &c->greetings);
    return c;
}

static void hang_up(struct sim *s, struct connection *c)
{
    if (c->is_open)
        excused(s, CHECK_SHARD_CONNECTION, 0);
    close_connection(s, c);
}

/* --- replies --------------------------------------------------------------------------------- */

/* Returns false after a failure. */
static bool check_address(struct sim *s, const char *host, uint32_t port)
{
    if (strcmp(host, GATEWAY_HOST) != 0 || sharded_gateway_port(s, port) == nullptr)
        sim_fail(s, 62, "a client is sent to %s:%u, which is no port of the gateway", host, port);
    return s->failed_invariant == 0;
}

static uint32_t take_number(struct bytes *text, char end)
{
    uint64_t number = 0;
    CHECK(bytes_parse_u64(bytes_take_until(text, end), &number));
    return (uint32_t)number;
}

/* end: the byte after the host. Returns the port, or 0 after a failure. */
static uint32_t take_address(struct sim *s, struct bytes *text, char end)
{
    char host[32];
    const struct bytes name = bytes_take_until(text, end);
    snprintf(host, sizeof host, "%.*s", (int)name.size, (const char *)name.data);
    const uint32_t port = take_number(text, ' ');
    return check_address(s, host, port) ? port : 0;
}

/* Half of the clients close their connections to the ports that are not in the map. */
static void take_map(struct sim *s, struct cluster_client *a, struct bytes text)
{
    uint32_t named = 1u << (a->at->port - GATEWAY_PORT);
    while (text.size > 0) {
        const uint32_t first = take_number(&text, ' '), last = take_number(&text, ' ');
        const uint32_t port = take_address(s, &text, ' ');
        if (port == 0)
            return;
        bytes_take_until(&text, ' '); /* the node's id */
        for (uint32_t range = first / RANGE_SLOTS; range <= last / RANGE_SLOTS; range++)
            a->ports[range] = port;
        named |= 1u << (port - GATEWAY_PORT);
    }
    a->needs_map = false;
    for (uint32_t i = 0; i < PORTS && a->number < CLIENTS / 2; i++) {
        if ((named & 1u << i) == 0)
            hang_up(s, &a->connections[i]);
    }
}

/* A connection from the time when its port led elsewhere gets MOVED to this port, until the gateway closes it. */
static void take_moved(struct sim *s, struct cluster_client *a, struct bytes text)
{
    bytes_take_until(&text, ' ');
    take_number(&text, ' ');
    const uint32_t port = take_address(s, &text, ':');
    if (port == 0)
        return;
    if (port == a->at->port && !a->has_circled && ++a->at->circles > CIRCLES_MAX)
        sim_fail(s, 62, "MOVED leads client %u in a circle at port %u", a->number, port);
    a->has_circled = a->has_circled || port == a->at->port;
    a->ports[a->range] = port;
    a->needs_map = a->needs_map || sharded_draw(s, 2) == 0;
}

static unsigned causes_of_error(const struct sim *s, const struct cluster_client *a,
                                const char *text)
{
    const struct sim_shard *target = shard_behind(s, a->at);
    if (target != nullptr && target->restored_ms >= a->begun_ms &&
        (begins_with(text, "TRYAGAIN this shard ") || begins_with(text, "LOADING ")))
        return EXCUSE_BIT(SHARD_LOST);
    return 0;
}

static void take_error(struct sim *s, struct cluster_client *a, const char *text)
{
    if (begins_with(text, "MOVED "))
        take_moved(s, a, bytes_text(text));
    else if (!(begins_with(text, "EXECABORT ") && a->is_refused) &&
             !excused(s, CHECK_SHARD_ERROR, causes_of_error(s, a, text)))
        sim_fail(s, 61, "client %u gets the error %s", a->number, text);
    a->is_refused = true;
}

/* The first port may lead to a single shard. */
static void check_port_is_own(struct sim *s, const struct connection *c)
{
    const struct gateway_shard *port = c->client.port;
    if (c->port != GATEWAY_PORT && port->core != c->client.gateway)
        sim_fail(s, 62, "client %u finds a key of another shard at port %u", c->owner->number,
                 c->port);
}

static void take_value(struct sim *s, struct cluster_client *a, const char *text)
{
    char *rest = nullptr;
    const uint64_t number = strtoull(text, &rest, 10);
    if (a->task == TASK_MAP) {
        take_map(s, a, bytes_text(text));
    } else if (a->task == TASK_INCR) {
        check_port_is_own(s, a->at);
        ledger_check_increment(s, a->range, a->floor, number);
        a->increments--;
    } else if (a->task == TASK_EXEC) {
        if (number == 0 || strtoull(rest, nullptr, 10) != number + 1)
            sim_fail(s, 60, "the transaction of client %u returns %s", a->number, text);
        ledger_check_increment(s, a->range, a->floor, number);
        ledger_check_increment(s, a->range, a->floor, number + 1);
    } else if (a->task == TASK_PUSH) {
        ledger_note_push(s, a->element, true);
    } else if (a->task == TASK_POP) {
        a->found_nothing = begins_with(text, "nil ");
        if (!a->found_nothing)
            ledger_check_pop(s, a->range, strtoull(strchr(text, ' '), nullptr, 10));
    } else if (a->task == TASK_GET) {
        ledger_check_read(s, a->range, a->floor, number);
        if (a->number % 2 == 0)
            a->cache[a->range] = (struct cached){.from = a->at, .value = number};
    }
}

static void take_reply(struct sim *s, struct connection *c, uint8_t type, const char *text)
{
    struct cluster_client *a = c->owner;
    sim_tell(s, "client %u: from port %u: %.150s", a->number, c->port, text);
    if (type == '>') {
        drop_cached(s, c, strcmp(text, "invalidate nil ") == 0 ? nullptr : text);
    } else if (c->greetings > 0 && type != '-') {
        c->greetings--;
    } else if (a->at != c || a->awaited == 0) {
        sim_fail(s, 60, "client %u gets a reply to no request: %s", a->number, text);
    } else {
        if (type == '-')
            take_error(s, a, text);
        else
            take_value(s, a, text);
        if (--a->awaited == 0)
            end_request(s, a);
    }
}

void sharded_client_serve(struct sim *s, struct gateway_client *client)
{
    struct connection *c = client->owner;
    struct buffer *text = &s->sharded->clients->text, *out;
    size_t size;
    while (buffer_size(out = gateway_client_output(client, sharded_gateway_now(s))) > 0) {
        buffer_append(&c->in, buffer_bytes(out));
        buffer_consume(out, buffer_size(out));
    }
    for (buffer_truncate(text, 0); (size = requests_parse_reply(buffer_bytes(&c->in), text)) > 0;
         buffer_truncate(text, 0)) {
        take_reply(s, c, buffer_bytes(&c->in).data[0], (const char *)buffer_bytes(text).data);
        buffer_consume(&c->in, size);
    }
    if (gateway_client_is_finished(client))
        lose_connection(s, c, causes_of_closing(s, c));
}

/* --- requests -------------------------------------------------------------------------------- */

static void write_request(struct sim *s, struct cluster_client *a, char *text, size_t size)
{
    const char *tag = s->sharded->tags[a->range];
    int used = snprintf(text, size, "%s", a->task == TASK_MULTI ? "MULTI;" : "");
    if (a->task == TASK_INCR || a->task == TASK_EXEC)
        ledger_offer_increments(s, a->range, (int32_t)a->increments);
    if (a->task == TASK_MAP)
        snprintf(text, size, "CLUSTER SLOTS");
    else if (a->task == TASK_EXEC)
        snprintf(text, size, "EXEC");
    else if (a->task == TASK_PUSH)
        snprintf(text, size, "RPUSH %squeue %u", tag,
                 a->element = ledger_offer_element(s, a->range));
    else if (a->task == TASK_POP)
        snprintf(text, size, "BLPOP %squeue 0.%02u", tag, s->healing ? 1 : 1 + sharded_draw(s, 99));
    else if (a->task == TASK_GET)
        snprintf(text, size, "GET %scounter", tag);
    for (uint32_t i = 0; i < a->increments && a->task != TASK_EXEC; i++)
        used += snprintf(text + used, size - (size_t)used, "INCR %scounter;", tag);
}

/* After a restart, the gateway lacks the ports of removed shards. The client then uses its URL. */
static void send_request(struct sim *s, struct cluster_client *a)
{
    char text[128];
    if (a->task != TASK_EXEC) {
        const bool uses_url = a->task == TASK_MAP && a->range % 2 == 0;
        a->at = uses_url ? nullptr : connect_to(s, a, a->ports[a->range]);
        a->at = a->at != nullptr ? a->at : connect_to(s, a, GATEWAY_PORT);
        a->is_refused = a->has_circled = false;
    }
    a->floor = ledger_highest(s, a->range);
    write_request(s, a, text, sizeof text);
    send_commands(s, a->at, text, &a->awaited);
    s->events++;
    sharded_gateway_turn(s);
}

/* As a new process, which knows only the URL. */
static void begin_anew(struct sim *s, struct cluster_client *a)
{
    for (uint32_t i = 0; i < PORTS; i++)
        hang_up(s, &a->connections[i]);
    for (uint32_t range = 0; range < RANGES; range++)
        a->ports[range] = GATEWAY_PORT;
    a->needs_map = true;
}

static void draw_task(struct sim *s, struct cluster_client *a)
{
    static const enum task tasks[] = {TASK_INCR, TASK_INCR, TASK_MULTI, TASK_PUSH,
                                      TASK_POP,  TASK_GET,  TASK_MAP};
    const bool reads = a->number % 2 == 0 && sharded_draw(s, 2) == 0;
    if (sharded_draw(s, 60) == 0)
        begin_anew(s, a);
    const enum task drawn = tasks[sharded_draw(s, sizeof tasks / sizeof *tasks)];
    begin_task(s, a, a->needs_map ? TASK_MAP : reads ? TASK_GET : drawn, sharded_draw(s, RANGES));
}

static uint64_t client_step(struct sim *s, struct cluster_client *a)
{
    check_cache(s, a);
    if (a->task != TASK_NONE && s->now_ms > a->begun_ms + TASK_MS)
        sim_fail(s, 61, "client %u gets no answer for its task", a->number);
    if (a->awaited > 0 || sharded_gateway(s) == nullptr || (a->task == TASK_NONE && s->healing))
        return MOMENT_NEVER;
    if (a->next_ms > s->now_ms)
        return a->next_ms;
    if (a->task == TASK_NONE)
        draw_task(s, a);
    send_request(s, a);
    return s->now_ms;
}

uint64_t sharded_clients_step(struct sim *s)
{
    uint64_t next_ms = MOMENT_NEVER;
    for (uint32_t i = 0; s->sharded->clients != nullptr && i < CLIENTS; i++)
        next_ms = sooner(next_ms, client_step(s, &s->sharded->clients->list[i]));
    return next_ms;
}

/* --- the beginning and the end --------------------------------------------------------------- */

void sharded_clients_open(struct sim *s)
{
    struct sharded_clients *all = s->sharded->clients = calloc(1, sizeof *all);
    CHECK(all != nullptr);
    all->think_ms = 200u << sharded_draw(s, 3);
    buffer_init(&all->text, &s->plain);
    ledger_open(s);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        all->list[i].number = i;
        begin_anew(s, &all->list[i]);
    }
}

static bool all_are_idle(struct sim *s, const void *)
{
    for (uint32_t i = 0; i < CLIENTS; i++) {
        if (s->sharded->clients->list[i].task != TASK_NONE)
            return false;
    }
    return true;
}

static bool run_task(struct sim *s, struct cluster_client *a, enum task task, uint32_t range)
{
    begin_task(s, a, task, range);
    return sharded_await(s, all_are_idle, nullptr, 2 * (uint64_t)TASK_MS);
}

/* The last increments make each cache stale that has missed an invalidation. */
void sharded_clients_audit(struct sim *s)
{
    struct cluster_client *a = &s->sharded->clients->list[1];
    sharded_await(s, all_are_idle, nullptr, 2 * (uint64_t)TASK_MS);
    for (uint32_t range = 0; range < RANGES && run_task(s, a, TASK_INCR, range); range++) {
        while (run_task(s, a, TASK_POP, range) && !a->found_nothing) {
        }
        ledger_check_end(s, range);
    }
    sharded_await(s, nullptr, nullptr, STALE_MS + SIM_TICK_MS);
}

void sharded_clients_close(struct sim *s)
{
    struct sharded_clients *all = s->sharded->clients;
    for (uint32_t i = 0; i < CLIENTS * PORTS; i++)
        hang_up(s, &all->list[i / PORTS].connections[i % PORTS]);
    buffer_close(&all->text);
    free(all);
    s->sharded->clients = nullptr;
    ledger_close(s);
}
