/* Sessions that this node passes on: moves their bytes through a passage, and takes them to the next leader. */
#include "route_internal.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/replica_log.h"
#include "kv/peer/link.h"

static void begin_passage(struct route *r)
{
    struct clients *clients = r->session->clients;
    passage_init(&r->passage, clients->replica->allocator, &clients->resumes,
                 hash_mix(clients->replica->origin, ++clients->last_passage));
    r->state = ROUTE_PASSED;
    r->forwarded = (struct request_count){};
    client_id_release(r->session);
}

/* Acts on the state of the passage. A subscriber of Sentinel's news gets them first: sentinel.h. */
static void follow_passage(struct route *r)
{
    struct clients *clients = r->session->clients;
    if (r->passage.state == PASSAGE_CUT && list_is_empty(&r->waiting)) {
        route_wait(r);
        clients->mesh->election.due = true;
    } else if (r->passage.state == PASSAGE_ENDED && r->passage.marked != 0) {
        list_remove(&r->waiting);
        list_push_back(&clients->routes_uninformed, &r->waiting);
    } else if (r->passage.state == PASSAGE_ENDED) {
        route_end(r);
    }
}

static void open_tunnel(struct route *r, struct moment now, struct link *to_leader)
{
    struct session *s = r->session;
    if (!passage_open(&r->passage, now, &to_leader->tunnels, to_leader->candidacy.request.term,
                      s->clients->replica->log.merged)) {
        s->failed = true;
        return;
    }
    struct tunnel *t = r->passage.tunnel;
    t->owner = r;
    r->passed_to = to_leader->member;
    session_addresses(s, t->client, t->entrance, TUNNEL_ADDRESS_BYTES);
}

void passed_send(struct route *r, struct moment now, struct bytes bytes)
{
    if (!passage_is_relay(&r->passage))
        r->session->clients->replica->counters.forwarded +=
            request_count_read(&r->forwarded, bytes);
    if (!passage_send(&r->passage, now, bytes))
        r->session->failed = true;
}

void passed_begin(struct route *r, struct moment now, struct link *to_leader)
{
    struct session *s = r->session;
    begin_passage(r);
    /* This node's --inline counts. An empty array makes a leader of any version speak RESP, and gets no reply. */
    if (s->form != REPLY_LINE)
        passed_send(r, now, bytes_text("*0\r\n"));
    passed_send(r, now, buffer_bytes(&s->in));
    buffer_close(&s->in);
    if (r->input_stopped)
        passage_end_input(&r->passage);
    if (!s->failed)
        open_tunnel(r, now, to_leader);
}

void passed_end_input(struct route *r)
{
    bool was_cut = r->passage.state == PASSAGE_CUT;
    passage_end_input(&r->passage);
    if (was_cut)
        follow_passage(r);
}

void route_receive(struct session *s, struct moment now)
{
    struct route *r = s->route;
    if (r->passage.state == PASSAGE_OPEN) {
        passage_receive(&r->passage, now, &s->out, session_unsent_bytes(s) < TUNNEL_WINDOW_BYTES);
        session_note_failure(s);
    }
    follow_passage(r);
}

/* --- a change of the leader ------------------------------------------------------------------- */

/* The offsets begin anew: no receipt has the new id. */
enum obstacle passed_take_over(struct route *r, struct moment now)
{
    struct session *s = r->session;
    bool is_blocked = s->job != nullptr && s->job->waits;
    enum obstacle obstacle = checkpoints_obstacle(r);
    if (obstacle != OBSTACLE_NONE)
        return obstacle;
    checkpoints_make(r, true);
    if (s->failed || (is_blocked && buffer_failed(&r->blocked)))
        return OBSTACLE_NO_ROOM;
    r->checkpoint.point.input = r->checkpoint.point.output = 0;
    begin_passage(r);
    passage_take_over(&r->passage, now, s->clients->routes_position.term, &r->checkpoint, &s->out);
    session_note_failure(s);
    if (is_blocked) {
        passed_send(r, now, buffer_bytes(&r->blocked));
        r->passage.waits_mono_ms = r->blocked_mono_ms;
    }
    passed_send(r, now, buffer_bytes(&s->in));
    r->passage.repeated = r->repeated != 0 ? r->passage.input : 0;
    buffer_close(&r->blocked);
    buffer_close(&s->in);
    session_forget_partial(s);
    s->in_searched = 0;
    job_end(s);
    session_state_reset(s);
    r->newer = r->newest = r->silent = (struct route_batch){};
    r->was_silent = false;
    r->older.claim = (struct election_claim){};
    r->published_round = r->unlogged = 0;
    route_wait(r);
    session_wake(s);
    return OBSTACLE_NONE;
}

/* This node is the next leader. */
static void resume_here(struct route *r, struct moment now)
{
    struct session *s = r->session;
    struct passage *p = &r->passage;
    struct ticket ticket = passage_ticket(p, now, s->clients->mesh->election.term);
    CHECK(buffer_size(&p->kept) == p->input - ticket.point.input);
    if (resumption_apply(r, now, &ticket) == OBSTACLE_NONE) {
        s->clients->resumes.resumed++;
        s->failed = s->failed || r->skips > buffer_size(&p->kept);
        if (!s->failed)
            buffer_append(&s->in, bytes_after(buffer_bytes(&p->kept), (size_t)r->skips));
        r->input += buffer_size(&s->in);
        r->skips = 0;
        session_note_failure(s);
        CHECK(s->failed || r->input == p->input);
    }
    passage_close(p, true);
}

/* The client may have sent newer writes elsewhere since. */
static bool client_has_gone(const struct session *s)
{
    const struct node_host *host = &s->clients->host;
    return s->killed || (host->has_ended != nullptr && host->has_ended(host->owner, s));
}

/* If only the link to the leader is broken, the leader holds its log for this node's tickets. */
static bool has_waited_in_vain(const struct mesh *mesh, struct moment now, uint64_t cut_mono_ms)
{
    return election_is_hopeless(mesh, now, cut_mono_ms) &&
           (mesh->election.hindrance != ELECTION_CUT_OFF ||
            now.mono_ms - cut_mono_ms >= replica_resume_ms(mesh->replica));
}

bool passed_resume(struct route *r, struct moment now)
{
    struct clients *clients = r->session->clients;
    struct passage *p = &r->passage;
    if (p->state != PASSAGE_CUT)
        return true;
    struct link *l = election_way_to_leader(clients->mesh, now);
    bool goes_on = l != nullptr ? passage_may_resume(p, l->candidacy.request.term)
                                : resumption_may_begin(clients, now) &&
                                      passage_may_resume(p, clients->mesh->election.term);
    if (goes_on && client_has_gone(r->session))
        passage_give_up(p, OBSTACLE_ENDED);
    else if (goes_on && l != nullptr)
        open_tunnel(r, now, l);
    else if (goes_on)
        resume_here(r, now);
    else if (p->state == PASSAGE_CUT && has_waited_in_vain(clients->mesh, now, p->cut_mono_ms))
        passage_give_up(p, OBSTACLE_NO_LEADER);
    if (r->state == ROUTE_PASSED && p->state == PASSAGE_ENDED)
        route_end(r);
    return p->state != PASSAGE_CUT;
}
