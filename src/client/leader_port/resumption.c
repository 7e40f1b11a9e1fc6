/* At the leader: finds out from a ticket and the log where a connection stands, and lets it go on from there. */
#include "route_internal.h"

#include "../session/state_items.h"
#include "carrier_internal.h"

#include "kv/base/check.h"

/* The first entry of the term commits all that earlier terms will ever commit. */
bool resumption_may_begin(const struct clients *clients, struct moment now)
{
    const struct oplog *log = &clients->replica->log;
    return receipts_may_search(clients) && election_may_run(clients->mesh, now) &&
           !clients->replica->request.paused &&
           (log->term == 0 || log->merged.term == log->term || clients->mesh->election.hides_tail);
}

void route_note_refusal(struct session *s, enum obstacle obstacle)
{
    if (s->is_guest)
        s->route->tunnel->refusal = obstacle;
    else
        s->clients->resumes.closed[obstacle]++;
}

void route_refuse_repeat(struct session *s, enum obstacle obstacle)
{
    if (!s->closing)
        route_note_refusal(s, obstacle);
    s->closing = true;
    s->replies = SESSION_SILENT;
    if (s->job != nullptr)
        s->job->silent = true;
}

/* Rule 7: true if the log has committed all that the connection's earlier guests will ever write. */
static bool is_fenced(const struct route *r, const struct ticket *ticket)
{
    const struct oplog *log = &r->session->clients->replica->log;
    if (log->merged.term != log->term)
        return false;
    return log->term > ticket->doubt_term ||
           (log->term == ticket->doubt_term && r->fence != 0 && log->merged.stamp >= r->fence);
}

/* True while a carrier that is older than this guest has not shown its secret. The leader sees the HELLOs of a gateway in any order,
 * so it may be one that the guest's gateway has given up, and may still bring the guest's input. */
static bool carriers_may_bring_input(const struct session *guest)
{
    list_for_each (item, &guest->clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (!c->has_secret && c->job.session->id < guest->id)
            return true;
    }
    return false;
}

/* This leader may itself have run the ticket's input. The entrance has left its earlier tunnel, and this leader has cut that
 * tunnel before it has read the ticket, unless the tunnel is still to come. A stalled log commits nothing. */
static bool awaits_own_fence(struct route *r, const struct ticket *ticket)
{
    const struct clients *clients = r->session->clients;
    const struct oplog *log = &clients->replica->log;
    if (log->term == 0 || ticket->doubt_term != log->term)
        return false;
    CHECK(!clients->replica->request.paused && r->fence <= log->last);
    if (r->fence == 0 && !carriers_may_bring_input(r->session))
        r->fence = log->last;
    return !is_fenced(r, ticket) && !clients->mesh->election.hides_tail;
}

/* Appends the replies that the client lacks, and moves the point past their commands. */
static enum obstacle catch_up_with_log(struct route *r, const struct ticket *ticket,
                                       struct receipts_found *found)
{
    struct session *s = r->session;
    size_t before = buffer_size(&s->out);
    enum obstacle obstacle = ticket->doubt_term == 0 ? receipts_find_kill(s->clients, ticket)
                             : is_fenced(r, ticket)  ? receipts_find(s, ticket, found)
                                                     : OBSTACLE_DOUBT;
    if (obstacle == OBSTACLE_NONE)
        obstacle =
            found->point.input < ticket->point.input ? OBSTACLE_DOUBT : found->point.obstacle;
    if (obstacle == OBSTACLE_NONE &&
        found->point.output != ticket->output + (buffer_size(&s->out) - before))
        return OBSTACLE_REPLY;
    return obstacle;
}

/* For WAIT: a peer that has the first entry of this term has all writes of earlier ones. */
static void restore_last_write(struct session *s, struct oplog_position position)
{
    const struct oplog *log = &s->clients->replica->log;
    s->wrote_log = log->term != 0;
    if (s->wrote_log)
        s->last_write = position.term == log->term ? log->last : s->clients->mesh->election.first;
}

enum obstacle resumption_apply(struct route *r, struct moment now, const struct ticket *ticket)
{
    struct session *s = r->session;
    struct receipts_found found = {.point = ticket->point};
    CHECK(r->state == ROUTE_RESUMES || r->state == ROUTE_PASSED);
    CHECK(s->job == nullptr && buffer_size(&s->in) == 0 && r->skips == 0);
    buffer_init(&found.news, s->clients->replica->allocator);
    route_lead(r);
    enum obstacle obstacle = catch_up_with_log(r, ticket, &found);
    size_t committed_bytes = buffer_size(&s->out);
    if (obstacle == OBSTACLE_NONE)
        obstacle = session_state_restore(s, now, ticket, &found);
    /* Rule 16: this leader does not know what the client has read, also in the replies from receipts. */
    if (obstacle == OBSTACLE_NONE && s->tracker != nullptr)
        buffer_append_text(&s->out, CHECKPOINT_DROP_CACHE);
    if (obstacle == OBSTACLE_NONE)
        obstacle = receipts_resume(s, now, &found);
    buffer_close(&found.news);
    session_note_failure(s);
    if (obstacle != OBSTACLE_NONE) {
        buffer_truncate(&s->out, committed_bytes);
        session_state_reset(s);
        route_note_refusal(s, obstacle);
        route_end(r);
        return obstacle;
    }
    CHECK(found.point.input >= ticket->point.input);
    r->input = found.point.input;
    r->output = ticket->output;
    r->skips = found.point.input - ticket->point.input;
    r->repeated = ticket->repeated > r->input ? ticket->repeated : 0;
    r->waited_ms = r->skips == 0 ? ticket->waited_ms : 0;
    r->commands = 0;
    restore_last_write(s, found.point.position);
    return OBSTACLE_NONE;
}

bool resumption_of_guest(struct route *r, struct moment now)
{
    struct tunnel *t = r->tunnel;
    if (t->carrier == nullptr || !resumption_may_begin(r->session->clients, now))
        return false;
    struct ticket ticket = ticket_read(&(struct frame_reader){.rest = buffer_bytes(&t->ticket)});
    ticket.id = r->id;
    if (awaits_own_fence(r, &ticket))
        return false;
    (void)resumption_apply(r, now, &ticket);
    state_wipe(&t->ticket);
    tunnel_note_change(t); /* its input has waited */
    return true;
}
