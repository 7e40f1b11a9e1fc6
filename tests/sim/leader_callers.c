/* The connections to the leader ports: the simulator does for them what the server does. */
#include "dialogues.h"

#include "kv/base/check.h"
#include "kv/client/route.h"

#define RECONNECT_MS 150u
#define STORM_EVENTS 400000u /* far more than the end of a run takes */

/* --- connections ----------------------------------------------------------------------------- */

static uint32_t take_oldest(struct caller *c)
{
    uint32_t number = c->waiting[0];
    memmove(c->waiting, c->waiting + 1, --c->waiting_count * sizeof c->waiting[0]);
    return number;
}

static void caller_close(struct sim *s, struct caller *c)
{
    if (!c->open)
        return;
    while (c->waiting_count > 0) {
        uint32_t number = take_oldest(c);
        sim_tell(s, "request %u gets no reply", number);
        s->leader->history.requests[number].closed = s->leader->elections;
        history_no_answer(s, number, s->leader->owes_all ? REQUEST_SKIPPED : REQUEST_UNANSWERED);
    }
    session_close(&c->session);
    buffer_close(&c->arrived);
    c->open = false;
    c->next_ms = s->now_ms + 1 + leader_draw(s, RECONNECT_MS);
}

void callers_close(struct sim *s, struct sim_node *n)
{
    for (uint32_t i = 0; i < CALLERS_MAX; i++)
        caller_close(s, &s->leader->nodes[n->index].callers[i]);
    users_close_clients(s, n);
    retries_stopped(s, n);
}

static bool caller_connect(struct sim *s, struct sim_node *n, struct caller *c)
{
    session_init(&c->session, &n->node->clients);
    buffer_init(&c->arrived, &s->plain);
    c->open = true;
    c->has_selected = c->has_error = false;
    c->watch = 0;
    if (!route_begin(&c->session))
        caller_close(s, c);
    return c->open;
}

void caller_write(struct sim *s, struct sim_node *n, struct caller *c, uint32_t kinds)
{
    const struct history *h = &s->leader->history;
    struct buffer out;
    if (!c->open && !caller_connect(s, n, c))
        return;
    buffer_init(&out, &s->plain);
    uint32_t number = requests_draw(s, c, kinds, &out);
    if (number != 0) {
        struct bytes command = buffer_bytes(&out);
        size_t cut = leader_draw(s, 4) == 0 ? leader_draw(s, (uint32_t)command.size) : 0;
        sim_tell(s, "%s: request %u: %.60s", n->name, number,
                 history_text(h, h->requests[number].commands));
        c->waiting[c->waiting_count++] = number;
        session_read(&c->session, sim_now(s, n), bytes_of(command.data, cut));
        session_read(&c->session, sim_now(s, n), bytes_after(command, cut));
    }
    buffer_close(&out);
}

void caller_send(struct sim *s, struct sim_node *n, struct caller *c, uint32_t kinds)
{
    caller_write(s, n, c, kinds);
    sim_turn(s, n);
}

/* --- replies --------------------------------------------------------------------------------- */

void leader_reply(struct sim *s, struct sim_node *n, struct session *session)
{
    if (retries_reply(s, n, session) || dialogues_reply(s, n, session))
        return;
    struct buffer *out = node_reply(n->node, session, sim_now(s, n));
    struct caller *c = container_of(session, struct caller, session);
    bool sends = buffer_size(out) > 0 && !session->failed;
    c->woken = true;
    if (!sends)
        return;
    buffer_append(&c->arrived, buffer_bytes(out));
    buffer_consume(out, buffer_size(out));
    session_ask_turn(session);
}

/* Other invariants see to it that the write is confirmed in time. */
static void try_other_port(struct sim *s, struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    if (r->joining || r->outbox.blocked || replica_disk_hangs(r) || r->request.paused ||
        n->node->mesh.clock_disagrees || plan_has(&s->plan, FAULT_ALLOCATION))
        return;
    if (!local_write(s, n) && !r->outbox.blocked)
        sim_fail(s, 30, "without a leader, the local port of %s takes no write", n->name);
}

/* A forced removal can have ended the minority. */
static uint64_t minority_since(struct sim *s, const struct sim_node *n)
{
    if (s->leader->nodes[n->index].minority_ms != 0)
        voters_note_minorities(s);
    return s->leader->nodes[n->index].minority_ms;
}

static void take_reply(struct sim *s, struct sim_node *n, struct caller *c, const char *text)
{
    uint32_t number = c->waiting[0];

    bool refused = strstr(text, "LOADING no leader") == text;
    bool error = c->has_error = c->has_error || buffer_bytes(&c->arrived).data[0] == '-';
    if (--s->leader->history.requests[number].replies > 0 && !refused)
        return;
    take_oldest(c);
    c->has_error = false;
    sim_tell(s, "%s: reply %u: %.120s", n->name, number, text);
    if (error) {
        history_no_answer(s, number, refused ? REQUEST_REFUSED : REQUEST_UNANSWERED);
        if (refused)
            try_other_port(s, n);
        return;
    }
    uint64_t minority_ms = minority_since(s, n);
    if (minority_ms != 0 && s->leader->history.requests[number].sent_ms > minority_ms)
        sim_fail(s, 30, "%s answers request %u in a minority", n->name, number);
    c->answered_ms = s->now_ms;
    history_answer(s, number, text);
    for (uint32_t i = 0; i < c->waiting_count; i++)
        history_follows(&s->leader->history, c->waiting[i], number);
}

static void read_replies(struct sim *s, struct sim_node *n, struct caller *c)
{
    struct buffer text;
    size_t size;
    buffer_init(&text, &s->plain);
    while (c->waiting_count > 0 &&
           (size = requests_parse_reply(buffer_bytes(&c->arrived), &text)) > 0) {
        take_reply(s, n, c, (const char *)buffer_bytes(&text).data);
        buffer_consume(&c->arrived, size);
        buffer_consume(&text, buffer_size(&text));
    }
    buffer_close(&text);
    if (session_finished(&c->session))
        caller_close(s, c);
    else if (c->waiting_count == 0 && buffer_size(&c->arrived) > 0)
        sim_fail(s, 28, "a client of %s gets a reply to no request", n->name);
}

/* A node that is alone needs a timeout to notice it, and half of one to give up. */
static void check_patience(struct sim *s, const struct sim_node *n, const struct caller *c)
{
    uint64_t since_ms = s->leader->nodes[n->index].alone_ms;
    if (since_ms == 0 || c->waiting_count == 0 || n->failing_until_ms > since_ms)
        return;
    uint64_t sent_ms = s->leader->history.requests[c->waiting[0]].sent_ms;
    since_ms = sent_ms > since_ms ? sent_ms : since_ms;
    since_ms = n->paused_until_ms > since_ms ? n->paused_until_ms : since_ms;
    if (s->now_ms > since_ms + s->leader->timeout_ms * 3 / 2 + 1000 && minority_since(s, n) != 0)
        sim_fail(s, 30, "%s is alone, and lets request %u wait", n->name, c->waiting[0]);
}

void leader_turn(struct sim *s, struct sim_node *n)
{
    if (s->leader == nullptr || n->stranger)
        return;
    limits_look(s, n);
    local_turn(s, n);
    retries_turn(s, n);
    users_turn(s, n);
    dialogues_turn(s, n);
    for (uint32_t i = 0; i < CALLERS_MAX; i++) {
        struct caller *c = &s->leader->nodes[n->index].callers[i];
        if (c->open && c->woken)
            read_replies(s, n, c);
        c->woken = false;
        check_patience(s, n, c);
    }
}

/* --- time ------------------------------------------------------------------------------------ */

static void caller_step(struct sim *s, struct sim_node *n, struct caller *c)
{
    const struct leader_run *l = s->leader;
    c->next_ms = s->now_ms + 1 + leader_draw(s, l->think_ms);
    if (c->waiting_count >= l->pipeline || (c->open && !session_wants_input(&c->session)))
        return;
    s->allocator.fail_one_in = n->failing_until_ms > s->now_ms ? 50 : 0;
    users_step(s, n);
    if (c->open && !l->owes_all && !s->healing && leader_draw(s, 100) == 0) {
        caller_close(s, c);
        sim_turn(s, n);
    } else {
        caller_send(s, n, c, l->kinds);
    }
    s->allocator.fail_one_in = 0;
}

/* Lets the clients act that are due. Returns when the next one is. */
static uint64_t callers_step(struct sim *s)
{
    uint64_t next_ms = MOMENT_NEVER;
    for (uint32_t i = 0; i < s->size * CALLERS_MAX && s->leader->kinds != 0; i++) {
        struct sim_node *n = &s->nodes[i / CALLERS_MAX];
        struct leader_node *ln = &s->leader->nodes[n->index];
        struct caller *c = &ln->callers[i % CALLERS_MAX];
        if (n->node == nullptr || n->config.leader_port == 0 || ln->stops)
            continue;
        c->next_ms = n->paused_until_ms > c->next_ms ? n->paused_until_ms : c->next_ms;
        if (c->next_ms <= s->now_ms)
            caller_step(s, n, c);
        next_ms = c->next_ms < next_ms ? c->next_ms : next_ms;
    }
    return next_ms;
}

bool callers_await(struct sim *s, bool (*done)(struct sim *), uint64_t ms)
{
    uint64_t end_ms = s->now_ms + ms;
    voters_note_minorities(s);
    while (s->failed_invariant == 0 && s->now_ms < end_ms) {
        if (done != nullptr && done(s))
            return true;
        if (s->events > s->plan.events + STORM_EVENTS)
            sim_fail(s, 31, "the nodes send each other frames without end");
        uint64_t next_ms = callers_step(s), talks_ms = dialogues_step(s);
        next_ms = talks_ms < next_ms ? talks_ms : next_ms;
        sim_step(s, next_ms < end_ms ? next_ms : end_ms);
    }
    return false;
}

void callers_pass(struct sim *s, uint64_t ms)
{
    callers_await(s, nullptr, ms);
}
