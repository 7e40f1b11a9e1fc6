/* The gateway's clients: gives each a passage, and takes it to the leader, or tells the client that there is none. */
#include "gateway_internal.h"

#include <stdio.h>

/* The same as SESSION_ASKS_FOR_LINES. */
#define CLIENT_ASKS_FOR_LINES "\t \t \t"

/* A client over the limit gets so long to show its protocol. */
#define CLIENT_IDENTIFY_MS 1000u

/* An empty buffer of output gives its memory back if it is larger. */
#define CLIENT_IDLE_BYTES 256u

static void client_wake(struct gateway_client *c)
{
    if (list_is_empty(&c->ready))
        list_push_back(&c->gateway->ready, &c->ready);
}

static void client_wait(struct gateway_client *c)
{
    if (list_is_empty(&c->waiting))
        list_push_back(&c->gateway->waiting, &c->waiting);
}

void gateway_client_open(struct gateway_client *c, struct gateway *g, const char *theirs,
                         const char *ours)
{
    *c = (struct gateway_client){.gateway = g, .moved_mono_ms = g->tick_mono_ms};
    list_push_back(&g->clients, &c->all);
    list_init(&c->ready);
    list_init(&c->waiting);
    passage_init(&c->passage, g->allocator, &g->counts.resumes, ++g->last_id);
    buffer_init(&c->first, g->allocator);
    buffer_init(&c->out, g->allocator);
    snprintf(c->theirs, sizeof c->theirs, "%s", theirs);
    snprintf(c->ours, sizeof c->ours, "%s", ours);
    c->is_refused = g->config.max_clients != 0 &&
                    g->client_count + g->other_client_count >= g->config.max_clients;
    g->client_count += !c->is_refused;
    g->counts.clients_opened += !c->is_refused;
    g->counts.clients_refused += c->is_refused;
}

void gateway_client_name_host(struct gateway_client *c, struct moment now, const char *host)
{
    char ours[sizeof c->ours];
    const char *port = strrchr(c->ours, ':');
    if (port == nullptr || !address_host_is_valid(bytes_text(host)))
        return;
    if ((size_t)snprintf(ours, sizeof ours, "%s%s", host, port) < sizeof ours)
        memcpy(c->ours, ours, sizeof ours);
    else if (c->gateway->shard[0] != 0)
        notice_warn_once(&c->gateway->notices, now.mono_ms, "long name",
                         "Cluster clients get an IP address that the certificate lacks, because "
                         "%.100s is too long; use a name of at most %zu characters",
                         host, sizeof ours - sizeof ":65535");
}

/* The connection ends once its output has left. */
static void client_end(struct gateway_client *c)
{
    passage_close(&c->passage, true);
    buffer_close(&c->first);
    list_remove(&c->waiting);
    client_wake(c);
}

void client_end_if_astray(struct gateway_client *c)
{
    const struct passage *p = &c->passage;
    if (c->is_astray && p->state != PASSAGE_ENDED && p->input == p->last.point.input &&
        p->output >= p->last.point.output)
        client_end(c);
}

static void client_fail(struct gateway_client *c)
{
    c->failed = true;
    buffer_close(&c->out);
    client_end(c);
}

void gateway_client_close(struct gateway_client *c)
{
    passage_close(&c->passage, c->failed);
    buffer_close(&c->first);
    buffer_close(&c->out);
    list_remove(&c->all);
    list_remove(&c->ready);
    list_remove(&c->waiting);
    c->gateway->client_count -= !c->is_refused;
}

void client_hand_over(struct gateway_client *c, struct gateway *to)
{
    const bool waits = !list_is_empty(&c->waiting);
    list_remove(&c->all);
    list_remove(&c->ready);
    list_remove(&c->waiting);
    c->gateway->client_count -= !c->is_refused;
    c->gateway = to;
    to->client_count += !c->is_refused;
    c->passage.counts = &to->counts.resumes;
    c->passage.id = ++to->last_id;
    list_push_back(&to->clients, &c->all);
    client_wake(c);
    if (waits)
        client_wait(c);
    to->waiting_is_due = true;
}

static bool client_is_abandoned(const struct gateway_client *c)
{
    const struct gateway_config *config = &c->gateway->config;
    return config->is_abandoned != nullptr && config->is_abandoned(c);
}

/* --- a new client ---------------------------------------------------------------------------- */

/* Returns how many bytes at the beginning of its input ask for the line protocol. */
static size_t client_asked_bytes(const struct gateway_client *c)
{
    struct bytes first = buffer_bytes(&c->first), wish = bytes_text(CLIENT_ASKS_FOR_LINES);
    size_t same = 0;
    while (same < first.size && same < wish.size && first.data[same] == wish.data[same])
        same++;
    return same;
}

static bool client_speaks_resp(const struct gateway_client *c)
{
    if (buffer_size(&c->first) > 0 && buffer_bytes(&c->first).data[0] == '*')
        return true;
    return c->gateway->inline_as_redis && client_asked_bytes(c) < strlen(CLIENT_ASKS_FOR_LINES);
}

static void client_refuse(struct gateway_client *c, struct moment now)
{
    notice_warn_once(&c->gateway->notices, now.mono_ms, "too many clients",
                     "refused a client: %u are connected (--max-clients)",
                     (unsigned)c->gateway->config.max_clients);
    buffer_append_text(&c->out, client_speaks_resp(c)
                                    ? "-ERR max number of clients reached\r\n"
                                    : "ERROR too many clients (--max-clients); try again later\n");
    client_end(c);
}

/* Its bytes must not reach a parser: a web page can make a browser send commands in the session ticket of its ClientHello. */
static void client_refuse_tls(struct gateway_client *c, struct moment now)
{
    static const uint8_t alert[] = {0x15, 3, 1, 0, 2, 2, 40};
    notice_warn_once(
        &c->gateway->notices, now.mono_ms, "TLS client",
        "closed a TLS connection from %s: this gateway has no certificate (--tls-cert)", c->theirs);
    buffer_append(&c->out, bytes_of(alert, sizeof alert));
    client_end(c);
}

static void client_refuse_far(struct gateway_client *c, struct moment now)
{
    char reason[NOTICE_TEXT_BYTES];
    snprintf(reason, sizeof reason,
             "the nodes have no password, so this gateway serves only its host and its own Docker "
             "networks, and not %s. Give them a password; or open the gateway to everyone, with "
             "KV_PASSWORD_FILE=none",
             c->theirs);
    notice_warn_once(&c->gateway->notices, now.mono_ms, "far client", "refused a client: %s",
                     reason);
    buffer_printf(&c->out, client_speaks_resp(c) ? "-DENIED %s\r\n" : "ERROR %s\n", reason);
    client_end(c);
}

static void client_tell_no_leader(struct gateway_client *c, struct moment now)
{
    char reason[NOTICE_TEXT_BYTES];
    carriers_describe(c->gateway, now, false, reason);
    if (client_speaks_resp(c))
        buffer_printf(&c->out, "-LOADING no leader: %s\r\n", reason);
    else
        buffer_printf(&c->out, "ERROR no leader: %s\n", reason);
    c->gateway->counts.clients_without_leader++;
    client_end(c);
}

static void client_open_tunnel(struct gateway_client *c, struct moment now)
{
    struct gateway *g = c->gateway;
    if (!passage_open(&c->passage, now, &g->leader->tunnels, g->term, g->committed)) {
        client_end(c);
        return;
    }
    struct tunnel *t = c->passage.tunnel;
    t->owner = c;
    memcpy(t->client, c->theirs, sizeof t->client);
    memcpy(t->entrance, c->ours, sizeof t->entrance);
    list_remove(&c->waiting);
    client_wake(c);
}

/* A guest begins in the line protocol. An empty array makes it speak RESP, and gets no reply. */
static void client_begin(struct gateway_client *c, struct moment now)
{
    struct bytes first = buffer_bytes(&c->first);
    bool needs_array = first.data[0] != '*' && client_speaks_resp(c);
    bool is_kept = (!needs_array || passage_send(&c->passage, now, bytes_text("*0\r\n"))) &&
                   passage_send(&c->passage, now, first);
    buffer_close(&c->first);
    if (is_kept)
        client_open_tunnel(c, now);
    else
        client_fail(c);
}

/* A client that has gone may have sent newer writes elsewhere since. */
static void client_step_new(struct gateway_client *c, struct moment now)
{
    bool has_waited = now.mono_ms >= c->waits_mono_ms + NODE_TICK_MS;
    if (has_waited && client_is_abandoned(c))
        client_fail(c);
    else if (c->is_far && gateway_has_leader(c->gateway) && c->gateway->leader_is_open)
        client_refuse_far(c, now);
    else if (gateway_has_leader(c->gateway) && !c->gateway->ways.holds_input)
        client_begin(c, now);
    else if (carriers_are_hopeless(c->gateway, now, c->waits_mono_ms))
        client_tell_no_leader(c, now);
    else
        client_wait(c);
}

static void client_read_first(struct gateway_client *c, struct moment now, struct bytes bytes)
{
    static const uint8_t tls_handshake = 0x16;
    buffer_append(&c->first, bytes);
    size_t size = buffer_size(&c->first);
    if (buffer_failed(&c->first)) {
        client_fail(c);
    } else if (buffer_bytes(&c->first).data[0] == tls_handshake) {
        client_refuse_tls(c, now);
    } else if (c->is_refused) {
        client_refuse(c, now);
    } else if (list_is_empty(&c->waiting) &&
               (client_asked_bytes(c) < size || size == strlen(CLIENT_ASKS_FOR_LINES))) {
        c->waits_mono_ms = now.mono_ms;
        client_step_new(c, now);
    }
}

/* --- input and output ------------------------------------------------------------------------ */

void gateway_client_read(struct gateway_client *c, struct moment now, struct bytes bytes)
{
    if (bytes.size == 0)
        return;
    c->gateway->counts.received_bytes += bytes.size;
    c->moved_mono_ms = now.mono_ms;
    if (c->passage.state == PASSAGE_NEW)
        client_read_first(c, now, bytes);
    else if (!passage_send(&c->passage, now, bytes))
        client_fail(c);
    if (!gateway_client_wants_input(c))
        client_wake(c);
}

bool gateway_client_is_mute(const struct gateway_client *c)
{
    return c->passage.state == PASSAGE_NEW && list_is_empty(&c->waiting);
}

void gateway_client_read_end(struct gateway_client *c)
{
    passage_end_input(&c->passage);
    if (c->passage.state == PASSAGE_ENDED || gateway_client_is_mute(c))
        client_end(c);
    client_wake(c);
}

bool gateway_client_wants_input(const struct gateway_client *c)
{
    const struct passage *p = &c->passage;
    if (p->state == PASSAGE_ENDED || p->input_ended)
        return false;
    return p->state == PASSAGE_NEW ? buffer_size(&c->first) < PASSAGE_WAITING_BYTES
                                   : passage_wants_input(p) && !move_holds_input(c);
}

static void client_receive(struct gateway_client *c, struct moment now)
{
    size_t before = buffer_size(&c->out);
    passage_receive(&c->passage, now, &c->out, before + c->unsent < TUNNEL_WINDOW_BYTES);
    if (buffer_failed(&c->out)) {
        client_fail(c);
        return;
    }
    c->gateway->counts.sent_bytes += buffer_size(&c->out) - before;
    c->moved_mono_ms = buffer_size(&c->out) > before ? now.mono_ms : c->moved_mono_ms;
    if (c->passage.state == PASSAGE_CUT) {
        client_wait(c);
        c->gateway->waiting_is_due = true;
    }
    client_end_if_astray(c); /* a client follows MOVED at once, so no tick would find it idle */
}

struct buffer *gateway_client_output(struct gateway_client *c, struct moment now)
{
    if (c->passage.state == PASSAGE_OPEN && buffer_size(&c->passage.tunnel->in) > 0)
        client_receive(c, now);
    return &c->out;
}

bool gateway_client_is_finished(const struct gateway_client *c)
{
    return c->failed ||
           (c->passage.state == PASSAGE_ENDED && buffer_size(&c->out) == 0 && c->unsent == 0);
}

struct gateway_client *gateway_next_client(struct gateway *g)
{
    if (list_is_empty(&g->ready))
        return nullptr;
    struct gateway_client *c = container_of(g->ready.next, struct gateway_client, ready);
    list_remove(&c->ready);
    return c;
}

/* --- all clients ----------------------------------------------------------------------------- */

static void client_step_cut(struct gateway_client *c, struct moment now)
{
    struct gateway *g = c->gateway;
    struct passage *p = &c->passage;
    bool goes_on = gateway_has_leader(g) && passage_may_resume(p, g->term);
    if (goes_on && g->config.has_ended != nullptr && g->config.has_ended(c))
        passage_give_up(p, OBSTACLE_ENDED);
    else if (goes_on)
        client_open_tunnel(c, now);
    else if (p->state == PASSAGE_CUT && carriers_are_overdue(g, now, p->cut_mono_ms))
        passage_give_up(p, OBSTACLE_NO_LEADER);
    if (p->state == PASSAGE_ENDED)
        client_end(c);
}

static void clients_receive(struct gateway *g, struct moment now)
{
    struct tunnel *t;
    while ((t = tunnels_next_changed(&g->changed)) != nullptr) {
        struct gateway_client *c = t->owner;
        client_receive(c, now);
        client_wake(c);
    }
}

void gateway_turn(struct gateway *g, struct moment now)
{
    clients_receive(g, now);
    const bool wakes_all = move_step(g, now);
    clients_receive(g, now); /* otherwise new input would count as sent on the way that was left */
    if (wakes_all) {
        list_for_each (item, &g->clients)
            client_wake(container_of(item, struct gateway_client, all));
    }
    if (!g->waiting_is_due)
        return;
    g->waiting_is_due = false;
    list_for_each (item, &g->waiting) {
        struct gateway_client *c = container_of(item, struct gateway_client, waiting);
        if (c->passage.state == PASSAGE_NEW)
            client_step_new(c, now);
        else
            client_step_cut(c, now);
    }
}

void gateway_clients_give_up(struct gateway *g, struct moment now)
{
    clients_receive(g, now);
    list_for_each (item, &g->waiting) {
        struct gateway_client *c = container_of(item, struct gateway_client, waiting);
        if (c->passage.state != PASSAGE_CUT)
            continue;
        passage_give_up(&c->passage, OBSTACLE_DOUBT);
        client_end(c);
    }
}

/* A leader that has the request of a client that has gone may only be busy, and gets some time, as on a node. */
static bool client_has_given_up(const struct gateway_client *c, struct moment now)
{
    bool is_passed = c->passage.state == PASSAGE_OPEN || c->passage.state == PASSAGE_CUT;
    return is_passed && !gateway_client_wants_input(c) && c->unsent == 0 &&
           now.mono_ms >= c->moved_mono_ms + c->gateway->leader_timeout_ms / 2 &&
           client_is_abandoned(c);
}

/* A lone node that gets peers keeps its tunnels. Once a position of its first term holds, the log has all later commands. */
static void client_follow_term(struct gateway_client *c)
{
    const struct gateway *g = c->gateway;
    struct passage *p = &c->passage;
    if (p->term == 0 && p->state == PASSAGE_OPEN && g->leader != nullptr &&
        p->tunnel->carrier == &g->leader->tunnels &&
        (p->last.point.position.term == g->term || p->tunnel->progress.term == g->term))
        p->term = g->term;
}

void gateway_clients_tick(struct gateway *g, struct moment now)
{
    g->waiting_is_due = true;
    list_for_each (item, &g->clients) {
        struct gateway_client *c = container_of(item, struct gateway_client, all);
        client_follow_term(c);
        if (buffer_size(&c->out) == 0 && c->out.capacity > CLIENT_IDLE_BYTES)
            buffer_close(&c->out);
        if (c->is_refused && c->passage.state == PASSAGE_NEW &&
            now.mono_ms >= c->moved_mono_ms + CLIENT_IDENTIFY_MS)
            client_refuse(c, now);
        else if (client_has_given_up(c, now))
            client_fail(c);
    }
}
