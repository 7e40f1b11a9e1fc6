/* Decides who runs a session of the leader port, passes its bytes on, and holds back the leader's replies. */
#include "kv/client/route.h"

#include "../session/session_internal.h"

#include "kv/base/check.h"
#include "kv/client/held_messages.h"
#include "kv/client/pubsub.h"
#include "kv/data/replica_log.h"
#include "kv/peer/link.h"
#include "kv/peer/tunnel.h"

/* Input that may wait for a leader. Beyond it, the client is not read. */
#define WAITING_INPUT_BYTES (16u << 10)

bool route_begin(struct session *s)
{
    struct route *r = allocator_zalloc(s->clients->replica->allocator, sizeof *r);
    if (r == NULL)
        return false;
    r->session = s;
    list_init(&r->waiting);
    list_push_back(&s->clients->routes, &r->all);
    buffer_init(&r->held, s->out.allocator);
    s->route = r;
    s->of_leader_port = true;
    s->is_sharded = s->clients->shards != NULL;
    return true;
}

void route_close(struct session *s)
{
    struct route *r = s->route;
    if (r->tunnel != NULL && s->failed)
        buffer_close(&r->tunnel->out);
    if (r->tunnel != NULL)
        tunnel_release(r->tunnel);
    list_remove(&r->all);
    list_remove(&r->waiting);
    buffer_close(&r->held);
    allocator_free(s->clients->replica->allocator, r);
    s->route = NULL;
}

static void route_wait(struct route *r)
{
    if (list_is_empty(&r->waiting))
        list_push_back(&r->session->clients->routes_waiting, &r->waiting);
}

/* The connection ends once the output that may leave has left. */
static void route_end(struct route *r)
{
    struct session *s = r->session;
    r->state = ROUTE_ENDED;
    list_remove(&r->waiting);
    buffer_close(&s->in);
    s->closing = true;
    session_wake(s);
}

/* --- a session that is passed on -------------------------------------------------------------- */

static void route_pass(struct route *r, struct bytes bytes)
{
    struct tunnel *t = r->tunnel;
    buffer_append(&t->out, bytes);
    r->session->failed = r->session->failed || buffer_failed(&t->out);
    t->ends = r->input_stopped;
    t->awaits_room = buffer_size(&t->out) >= TUNNEL_WINDOW_BYTES;
    tunnel_send(t);
}

static void route_open_tunnel(struct route *r, struct link *to_leader)
{
    struct session *s = r->session;
    r->tunnel = tunnel_open(to_leader);
    if (r->tunnel == NULL) {
        s->failed = true;
        return;
    }
    r->tunnel->owner = r;
    r->state = ROUTE_PASSED;
    r->passed_to = to_leader->member;
    session_addresses(s, r->tunnel->client, r->tunnel->entrance, TUNNEL_ADDRESS_BYTES);
    /* This node's --inline counts. An empty array makes a leader of any version speak RESP, and gets no reply. */
    if (s->form != REPLY_LINE)
        buffer_append_text(&r->tunnel->out, "*0\r\n");
    route_pass(r, buffer_bytes(&s->in));
    buffer_close(&s->in);
}

void route_receive(struct session *s)
{
    struct tunnel *t = s->route->tunnel;
    if (session_unsent_bytes(s) < TUNNEL_WINDOW_BYTES || t->link == NULL) {
        buffer_append(&s->out, buffer_bytes(&t->in));
        tunnel_take(t);
        session_note_failure(s);
    }
    if (t->link == NULL && t->marked == 0) {
        route_end(s->route);
    } else if (t->link == NULL) {
        list_remove(&s->route->waiting);
        list_push_back(&s->clients->routes_uninformed, &s->route->waiting);
    }
}

void route_stop_input(struct session *s)
{
    struct route *r = s->route;
    r->input_stopped = true;
    if (r->state == ROUTE_PASSED)
        route_pass(r, bytes_of(NULL, 0));
}

bool route_wants_input(const struct session *s)
{
    const struct route *r = s->route;
    if (r->state == ROUTE_PASSED)
        return buffer_size(&r->tunnel->out) < TUNNEL_WINDOW_BYTES;
    return buffer_size(&s->in) < WAITING_INPUT_BYTES;
}

/* --- a session that waits for a leader -------------------------------------------------------- */

/* LOADING is the error that most clients take for a reason to try again. */
static void route_refuse(struct route *r, struct moment now)
{
    struct session *s = r->session;
    char reason[ELECTION_TEXT_BYTES];
    struct reply reply = {.out = &s->out,
                          .form = buffer_bytes(&s->in).data[0] == '*' ? REPLY_RESP2 : s->form,
                          .counts = &s->clients->errors};
    election_describe(s->clients->mesh, now, s->user != NULL, reason);
    reply_coded_error(&reply, "LOADING", "no leader: %s", reason);
    route_end(r);
}

void route_lead(struct session *s)
{
    s->route->state = ROUTE_LED;
    s->route->began = s->clients->mesh->election.began;
}

static bool leads(const struct mesh *mesh)
{
    return mesh->election.began != 0 && mesh->election.stage == ELECTION_RUNS;
}

static void route_decide(struct route *r, struct moment now)
{
    struct mesh *mesh = r->session->clients->mesh;
    struct link *to_leader = election_way_to_leader(mesh, now);
    if (leads(mesh))
        route_lead(r->session);
    else if (to_leader != NULL)
        route_open_tunnel(r, to_leader);
    else if (election_is_hopeless(mesh, now, r->waits_mono_ms) ||
             (r->input_stopped && mesh->election.stage == ELECTION_RETIRED &&
              election_is_handed_over(mesh, now)))
        route_refuse(r, now);
    else
        route_wait(r);
}

bool route_read(struct session *s, struct moment now, struct bytes bytes)
{
    struct route *r = s->route;
    if (r->state == ROUTE_WAITS && leads(s->clients->mesh))
        route_lead(s);
    if (r->state == ROUTE_PASSED) {
        route_pass(r, bytes);
    } else if (r->state == ROUTE_WAITS && bytes.size > 0) {
        r->waits_mono_ms = buffer_size(&s->in) == 0 ? now.mono_ms : r->waits_mono_ms;
        buffer_append(&s->in, bytes);
        session_note_failure(s);
        if (!s->failed)
            route_decide(r, now);
    }
    return r->state == ROUTE_LED;
}

/* --- a session that this node runs ------------------------------------------------------------ */

/* True if a command has run, and its reply is not complete yet. */
static bool is_in_command(const struct session *s)
{
    return session_has_pending(s) || (s->job != NULL && !s->job->waits);
}

/* Asks for a confirmation of what the session has written since the last call. */
static void route_claim(struct route *r)
{
    struct session *s = r->session;
    if (r->state != ROUTE_LED || r->newer.bytes == buffer_size(&s->out))
        return;
    r->newer.bytes = buffer_size(&s->out);
    r->newer.confirmed = false;
    r->newer.claim.unlogged = r->unlogged;
    election_claim(s->clients->mesh, &r->newer.claim, r->is_beside);
    r->is_beside = r->is_unclaimed = false;
    route_wait(r);
}

void route_wait_for_step(struct session *s)
{
    s->waits_for_leader = true;
    route_wait(s->route);
}

bool route_may_run(struct session *s, struct moment now)
{
    struct route *r = s->route;
    struct mesh *mesh = s->clients->mesh;
    bool gone = s->is_proxied && r->tunnel->link == NULL; /* it must not take an item with it */
    if (gone || r->began != mesh->election.began || !election_may_run(mesh, now)) {
        route_wait_for_step(s);
        return false;
    }
    /* BUSY, and the reply to SCRIPT KILL, must not wait for the end of the script. */
    bool is_beside = mesh->replica->request.paused && s->clients->script_is_late;
    if (is_beside && !r->is_beside)
        route_claim(r);
    r->is_beside = is_beside && !session_has_pending(s);
    r->is_unclaimed = true;
    r->unlogged = stamp_greater(r->unlogged, election_unlogged(mesh));
    return true;
}

bool route_may_continue(const struct clients *clients, struct moment now)
{
    return election_may_run(clients->mesh, now);
}

static void judge(struct route_batch *b, const struct mesh *mesh)
{
    b->confirmed = b->bytes > 0 && (b->confirmed || election_confirms(mesh, &b->claim));
}

void route_extend_reply(struct session *s, size_t before, size_t piece)
{
    struct route *r = s->route;
    if (r->state != ROUTE_LED || r->is_unclaimed || r->newer.bytes != before)
        return;
    if (before == 0)
        r->newer.claim = r->older.claim;
    r->newer.bytes += piece;
    judge(&r->newer, s->clients->mesh);
    route_wait(r);
}

static bool is_settled(const struct route_batch *b)
{
    return b->bytes == 0 || b->confirmed;
}

void route_discard(struct session *s)
{
    struct route *r = s->route;
    s->unsent -= buffer_size(&r->held);
    buffer_close(&r->held);
    r->older = r->newer = (struct route_batch){0};
}

/* Closes the connection. Only confirmed replies still leave. */
static void route_abandon(struct route *r)
{
    struct session *s = r->session;
    bool older = is_settled(&r->older);
    buffer_truncate(&s->out, older && r->newer.confirmed ? r->newer.bytes : 0);
    if (!older)
        route_discard(s);
    job_end(s);
    pubsub_end(s);
    session_close_pending(s);
    route_end(r);
}

/* If the requests may have published messages, these must reach their subscribers before the client can go on. */
static bool may_delegate(const struct route *r, const struct route_batch *b)
{
    const struct clients *clients = r->session->clients;
    return r->session->is_proxied && r->state == ROUTE_LED && !is_settled(b) &&
           r->began == clients->mesh->election.began && b->claim.round > r->published_round &&
           election_may_delegate(r->tunnel->link, &b->claim);
}

/* Acts on a step of the election. */
static void route_settle(struct route *r, bool may_run)
{
    struct session *s = r->session;
    bool resumes = s->waits_for_leader && may_run;
    judge(&r->older, s->clients->mesh);
    judge(&r->newer, s->clients->mesh);
    const struct route_batch *next = r->older.bytes > 0 ? &r->older : &r->newer;
    if (next->confirmed || resumes || may_delegate(r, next))
        session_wake(s);
    s->waits_for_leader = s->waits_for_leader && !resumes;
    if (is_settled(&r->older) && is_settled(&r->newer) && !s->waits_for_leader)
        list_remove(&r->waiting);
    if (resumes && s->job != NULL && s->job->waits)
        s->clients->woken_waits = true;
}

/* Freezes the newer batch. Otherwise a client that keeps sending would never get a reply. */
static void route_hold(struct route *r)
{
    struct session *s = r->session;
    if (r->older.bytes > 0 || r->newer.bytes == 0)
        return;
    s->unsent += r->newer.bytes;
    s->unsent_capacity = s->out.capacity;
    buffer_move(&r->held, &s->out);
    r->older = r->newer;
    r->newer = (struct route_batch){0};
}

struct buffer *route_output(struct session *s)
{
    struct route *r = s->route;
    struct buffer *none = &s->clients->no_output;
    if (r->state == ROUTE_PASSED)
        route_receive(s);
    if (r->state != ROUTE_LED && buffer_size(&r->held) == 0)
        return &s->out;
    if (s->failed)
        return none;
    if (r->state == ROUTE_LED) {
        route_claim(r);
        route_hold(r);
    }
    if (may_delegate(r, &r->older))
        r->tunnel->condition = election_delegate(r->tunnel->link, &r->older.claim);
    else if (!r->older.confirmed)
        return none;
    s->unsent -= r->older.bytes;
    r->older = (struct route_batch){.claim = r->older.claim};
    if (buffer_size(&s->out) > 0)
        session_wake(s);
    return &r->held;
}

/* --- all routes ------------------------------------------------------------------------------- */

static void claim_ready(struct list *sessions)
{
    list_for_each (item, sessions) {
        struct session *s = container_of(item, struct session, ready);
        if (s->route != NULL)
            route_claim(s->route);
    }
}

static bool owes_replies(const struct clients *clients)
{
    list_for_each (item, &clients->routes) {
        const struct route *r = container_of(item, struct route, all);
        if (r->state == ROUTE_LED &&
            (!is_settled(&r->older) || !is_settled(&r->newer) || is_in_command(r->session) ||
             (r->tunnel != NULL && r->tunnel->condition.term != 0)))
            return true;
    }
    return buffer_size(&clients->held.messages) > 0 || election_has_delegated_tail(clients->mesh);
}

static bool awaits_commit(const struct route_batch *b, const struct oplog *log)
{
    return !is_settled(b) && b->claim.written > log->merged.stamp;
}

/* The follower ends the connections whose replies it holds in a stall. It does not know of those that have not left yet. */
static bool has_unsent_tail(const struct route *r, const struct oplog *log)
{
    return r->tunnel != NULL && r->tunnel->condition.stamp > log->merged.stamp;
}

/* Ends the sessions of a time in which this node has led. If nothing can be committed any more, also ends those that may
 * have seen the tail, also by a WATCH. */
static void abandon_all(struct clients *clients, bool stalls)
{
    const struct oplog *log = &clients->replica->log;
    list_for_each (item, &clients->routes) {
        struct route *r = container_of(item, struct route, all);
        bool has_seen_tail = awaits_commit(&r->older, log) || awaits_commit(&r->newer, log) ||
                             has_unsent_tail(r, log) || is_in_command(r->session) ||
                             r->session->transaction != NULL;
        if (r->state == ROUTE_LED &&
            (r->began != clients->mesh->election.began || (stalls && has_seen_tail)))
            route_abandon(r);
    }
    held_messages_discard(clients);
}

/* Only for a command that waits: otherwise the commit merges the tail. */
static void reopen_tail(struct clients *clients, struct moment now)
{
    const struct election *e = &clients->mesh->election;
    const struct oplog *log = &clients->replica->log;
    if (log->is_open || !oplog_has_tail(log) || !leads(clients->mesh) || e->hides_tail)
        return;
    list_for_each (item, &clients->routes_waiting) {
        if (container_of(item, struct route, waiting)->session->waits_for_leader) {
            replica_reopen(clients->replica, now);
            return;
        }
    }
}

bool routes_turn(struct clients *clients, struct moment now)
{
    struct mesh *mesh = clients->mesh;
    const struct election *e = &mesh->election;
    bool hid_tail = e->hides_tail;
    if (!list_is_empty(&clients->routes)) {
        claim_ready(&clients->ready);
        claim_ready(&clients->proxied_ready);
    }
    held_messages_claim(clients);
    if (!election_step(mesh, now))
        return false;
    bool stalls = e->hides_tail && !hid_tail && oplog_has_tail(&clients->replica->log);
    if (clients->routes_began != e->began || stalls)
        abandon_all(clients, stalls);
    clients->routes_began = e->began;
    pubsub_publish_held(clients, now);
    reopen_tail(clients, now);
    bool may_run = election_may_run(mesh, now);
    list_for_each (item, &clients->routes_waiting) {
        struct route *r = container_of(item, struct route, waiting);
        if (r->state == ROUTE_LED) {
            route_settle(r, may_run);
            continue;
        }
        if (r->state == ROUTE_WAITS && !r->session->failed)
            route_decide(r, now);
        if (r->state != ROUTE_WAITS || r->session->failed) {
            list_remove(&r->waiting);
            session_wake(r->session);
        }
    }
    if ((e->stage == ELECTION_RESIGNS || e->stage == ELECTION_YIELDS) && !owes_replies(clients))
        election_retire(mesh, now);
    return true;
}
