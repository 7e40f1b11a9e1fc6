/* A leader whose log takes no entries still publishes: its messages *bypass* the log. The next leader must learn of that, although no
 * disk can keep it. So the nodes pass on the position of the last bypass, like the leader's clock.
 *
 * Each request of a leader names the position, and the messages wait for a round like replies. So a quorum knows it before a
 * client sees one of them, and a voter of this quorum reports it to the next leader. */
#include "kv/leader/bypass.h"

#include "kv/base/check.h"
#include "kv/leader/voting.h"

static void learn_bypass(struct election *e, struct oplog_position at)
{
    if (oplog_is_before(e->bypassed, at))
        e->bypassed = at;
}

static struct oplog_position end_of_term(uint64_t term)
{
    return (struct oplog_position){term, term == 0 ? 0 : UINT64_MAX};
}

void bypass_note(struct mesh *mesh)
{
    const struct oplog *log = &mesh->replica->log;
    CHECK(log->term != 0);
    learn_bypass(&mesh->election, (struct oplog_position){log->term, log->last});
}

bool bypass_is_understood(const struct mesh *mesh)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct link *l = mesh->members.list[i]->sender;
        if (l != NULL && !l->is_of_0_6)
            return false;
    }
    return true;
}

bool bypass_may_follow(const struct mesh *mesh, struct oplog_position at)
{
    const struct election *e = &mesh->election;
    return e->bypassed.term != 0 && !oplog_is_before(e->bypassed, at);
}

/* A node that has started has forgotten the bypasses. Until a leader tells it, one can be anywhere in the terms that it knows. */
static struct oplog_position last_possible_bypass(const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    struct oplog_position any =
        end_of_term(e->knows_bypasses ? 0 : mesh->replica->log.now.promised);
    return oplog_is_before(e->bypassed, any) ? any : e->bypassed;
}

/* All messages of a stand-in bypass the log. Its term is on no disk, so a later term can be smaller. */
void bypass_begin_term(struct mesh *mesh)
{
    struct election *e = &mesh->election;
    e->bypassed = last_possible_bypass(mesh);
    e->knows_bypasses = true;
    if (e->stands_in || e->bypassed.term >= e->term)
        e->bypassed = end_of_term(e->term - 1);
}

static void put_bypass(struct link *l, struct oplog_position at)
{
    if (!l->is_of_0_6 || l->member->format < HEALTHY_VOTERS_FORMAT) /* the field before it */
        return;
    frame_put_u64(&l->out, at.term);
    frame_put_u64(&l->out, at.stamp);
}

void bypass_put_request(struct link *l)
{
    put_bypass(l, l->mesh->election.bypassed);
}

void bypass_put_report(struct link *l)
{
    put_bypass(l, last_possible_bypass(l->mesh));
}

static struct oplog_position read_bypass(struct frame_reader *payload)
{
    struct oplog_position at = {0, 0};
    if (payload->rest.size > 0) {
        at.term = frame_read_u64(payload);
        at.stamp = frame_read_u64(payload);
    }
    return payload->failed ? (struct oplog_position){0, 0} : at;
}

/* An older leader says only that it is stalled, and its own clients may then publish. */
void bypass_read_request(struct link *l, const struct vote_request *q, struct frame_reader *payload)
{
    struct election *e = &l->mesh->election;
    const struct oplog *log = &l->replica->log;
    struct oplog_position at = read_bypass(payload);
    if (payload->failed || (q->flags & CANDIDATE_LEADS) == 0 || q->term < log->now.promised)
        return;
    learn_bypass(e, !l->is_of_0_6 && (q->flags & CANDIDATE_STALLED) != 0 ? log->now.end : at);
    e->knows_bypasses = true;
}

void bypass_read_report(struct link *l, struct frame_reader *payload)
{
    struct oplog_position at = read_bypass(payload);
    if (l->replica->log.term == 0)
        learn_bypass(&l->mesh->election, at);
}
