/* The voter's side of the election: chooses a candidate, and answers the requests of all. */
#include "kv/leader/voting.h"

#include "kv/peer/catch_up.h"

/* CANDIDATE: stamp (8), end of the window (8), last write (8), number of the vote if it counts (8), flags (2),
 *            with CANDIDATE_BASIS: a vector
 * VOTE:      stamp of the request (8), number (8), kept (8), flags (2),
 *            with a new vote: floor (8), the voter's stamp (8), its vector */

static uint64_t greater(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

bool voter_may_vote(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    bool fails = r->outbox.blocked || mesh->clock_disagrees;
    return !r->joining && (!fails || mesh->election.voters == 1);
}

/* --- what a crash cannot undo ---------------------------------------------------------------- */

/* It is not enough that the records are in the journal. After a restart, the vector of a vote must cover them. */
uint64_t voter_kept(struct replica *r, uint64_t origin, uint64_t needed)
{
    if (!r->outbox.open)
        return vector_get(&r->vector, origin);
    uint64_t marked = vector_get(r->outbox.marked, origin);
    if (marked < needed && vector_covers(&r->vector, origin, needed) && !r->outbox.blocked)
        r->outbox.mark_wanted = true;
    return r->waits_for_sync ? vector_get(&r->durable, origin) : marked;
}

bool voter_has_kept(struct replica *r, const struct vector *v)
{
    for (uint32_t i = 0; i < v->count; i++) {
        const struct vector_entry *e = &v->entries[i];
        if (voter_kept(r, e->origin, e->stamp) < e->stamp)
            return false;
    }
    return true;
}

/* --- rule 1: the choice ---------------------------------------------------------------------- */

struct choice {
    unsigned rank; /* 0 = cannot lead, 1 = could, 2 = leads */
    const char *name;
    struct link *link; /* NULL = this node */
};

static unsigned rank_of(unsigned flags)
{
    return (flags & CANDIDATE_LEADS) != 0 ? 2 : (flags & CANDIDATE_ABLE) != 0;
}

static struct choice best_candidate(const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    struct choice best = {.rank = rank_of(e->flags), .name = e->self.name};
    if (best.rank == 2)
        return best;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (!election_hears(m->receiver, now))
            continue;
        struct choice c = {rank_of(m->receiver->candidacy.flags), m->name, m->receiver};
        if (c.rank == 2 && c.link == e->chosen)
            return c;
        if (c.rank > best.rank || (c.rank == best.rank && strcmp(c.name, best.name) < 0))
            best = c;
    }
    return best;
}

static void take_vote_back(struct election *e)
{
    e->chosen = NULL;
    e->own.number = e->own.counts_since = 0;
}

/* If out of memory, gives no vote. The next tick tries again. */
static void give_vote(struct mesh *mesh, struct moment now, struct link *to)
{
    struct election *e = &mesh->election;
    struct vote *v = to == NULL ? &e->own : &e->given;
    take_vote_back(e);
    if (to != NULL && vector_copy(&v->vector, &mesh->replica->vector) != 0)
        return;
    v->number = ++e->number;
    v->came = clock_stamp(&mesh->replica->clock, now);
    v->floor = greater(e->floor, v->came); /* this node may have led until now */
    e->chosen = to;
    if (to == NULL)
        e->wanted = v->came;
}

struct link *voter_choose(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct choice best = best_candidate(mesh, now);
    if (best.rank == 0 || !voter_may_vote(mesh))
        take_vote_back(e);
    else if (best.link != e->chosen || (best.link == NULL && e->own.number == 0))
        give_vote(mesh, now, best.link);
    return best.rank == 2 ? best.link : NULL;
}

/* --- rule 2: requests and answers ------------------------------------------------------------ */

void link_on_candidate(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct election *e = &l->mesh->election;
    struct candidacy *c = &l->candidacy;
    uint64_t asked = frame_read_u64(payload), window_end = frame_read_u64(payload);
    uint64_t written = frame_read_u64(payload), counted = frame_read_u64(payload);
    unsigned flags = frame_read_u16(payload);
    bool new_basis = (flags & CANDIDATE_BASIS) != 0;
    payload->failed = payload->failed || asked == 0 || window_end < asked || written > asked;
    if (payload->failed || !link_stamp_fits(l, now, asked) ||
        (new_basis && !link_read_vector(l, payload, &c->basis)))
        return;
    if (new_basis)
        catch_up_hurry(l, &c->basis, now);
    /* Rule 5: the candidate's stamps have passed all that this node may have forgotten. */
    if (l == e->chosen && counted == e->given.number)
        e->floor = window_end;
    e->due = true;
    c->asked = asked;
    c->window_end = window_end;
    c->written = written;
    c->flags = flags;
}

static struct vote_answer answer_for(struct link *l)
{
    const struct election *e = &l->mesh->election;
    struct candidacy *c = &l->candidacy;
    struct vote_answer a = {.asked = c->asked,
                            .flags = voter_may_vote(l->mesh) ? VOTE_MAY_VOTE : 0};
    a.flags |= e->leader != NULL && e->leader != l->member ? VOTE_FOLLOWS : 0;
    if (l != e->chosen)
        return a;
    a.number = e->given.number;
    a.kept = voter_kept(l->replica, l->origin, c->written);
    a.kept = a.kept < c->written ? a.kept : c->written;
    if (voter_has_kept(l->replica, &c->basis)) {
        vector_close(&c->basis);
        a.flags |= VOTE_HAS_BASIS;
    }
    return a;
}

void voter_answer(struct link *l)
{
    struct election *e = &l->mesh->election;
    struct candidacy *c = &l->candidacy;
    c->told_steps = e->steps;
    struct vote_answer a = answer_for(l);
    if (a.asked == c->told.asked && a.number == c->told.number && a.kept == c->told.kept &&
        a.flags == c->told.flags)
        return;
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, a.asked);
    frame_put_u64(&l->out, a.number);
    frame_put_u64(&l->out, a.kept);
    frame_put_u16(&l->out, (uint16_t)a.flags);
    if (a.number != 0 && a.number != c->told.number) {
        frame_put_u64(&l->out, e->given.floor);
        frame_put_u64(&l->out, e->given.came);
        vector_encode(&e->given.vector, &l->out);
    }
    frame_end(&l->out, begun, FRAME_VOTE);
    if (a.number != 0)
        e->floor = greater(e->floor, c->window_end); /* rule 4 */
    c->told = a;
}
