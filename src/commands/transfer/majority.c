#include "majority.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/job.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#define MAJORITY_NAMES_BYTES 160u
#define MAJORITY_CHECK_MS    2000u

void majority_begin(struct majority *m, const struct session *s, struct moment now)
{
    const struct replica *r = s->clients->replica;
    struct barrier_goal goal = {.need = BARRIER_NEEDS_MAJORITY,
                                .record = {r->origin, r->last_write}};
    /* The second step of a barrier covers the other writes of this node. */
    if (s->wrote_log && r->log.term != 0)
        goal.record = (struct vector_entry){r->log.term, s->last_write};
    m->begun_mono_ms = now.mono_ms;
    barrier_begin(&m->barrier, goal, now);
}

static bool majority_can_confirm(const struct member *m)
{
    return mesh_hears(m) && (m->refusals & REPLICA_DISK_FAILS) == 0;
}

static bool majority_is_linked(const struct mesh *mesh)
{
    uint32_t able = 1;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        able += majority_can_confirm(mesh->members.list[i]);
    return membership_is_majority(&mesh->members, able);
}

/* A linked node that is late has clients, too. It may also have a flush with a later stamp, or evict keys. */
static bool majority_has_straggler(const struct barrier *b)
{
    const struct members *members = &b->mesh->members;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (majority_can_confirm(m) &&
            !vector_covers(&m->confirmed, b->mesh->replica->origin, b->stamp))
            return true;
    }
    return false;
}

/* Without a leader, the next one takes the writes over from the majority. */
static bool majority_lacks_leader(const struct barrier *b)
{
    const struct election *e = &b->mesh->election;
    if (e->leader == nullptr)
        return e->hindrance == ELECTION_CUT_OFF;
    return e->leader != &e->self &&
           !vector_covers(&e->leader->confirmed, b->goal.record.origin, b->goal.record.stamp);
}

enum barrier_outcome majority_step(struct majority *m, struct moment now)
{
    struct barrier *b = &m->barrier;
    uint64_t waited_ms = now.mono_ms - m->begun_mono_ms;
    bool is_early = waited_ms < BARRIER_TIMEOUT_MS, may_come = majority_is_linked(b->mesh);
    bool is_waived = !may_come && m->is_for_leader && !barrier_may_elect(b->mesh);
    b->goal.need = is_waived ? BARRIER_NEEDS_NONE : BARRIER_NEEDS_MAJORITY;
    enum barrier_outcome outcome = barrier_step(b, now);
    if (is_waived && outcome == BARRIER_WAITS)
        return outcome;
    if (outcome == BARRIER_WAITS && (may_come || !m->is_check || waited_ms < MAJORITY_CHECK_MS))
        return outcome;
    if (outcome == BARRIER_PASSED && majority_lacks_leader(b))
        may_come = is_early || b->mesh->election.leader != nullptr;
    else if (outcome == BARRIER_PASSED && !(is_early && majority_has_straggler(b)))
        return outcome;
    if ((!may_come && !is_waived) || waited_ms >= MAJORITY_WAIT_MS)
        return BARRIER_FAILED;
    barrier_begin(b, b->goal, now);
    return BARRIER_WAITS;
}

static void majority_add_name(char names[MAJORITY_NAMES_BYTES], const char *name)
{
    size_t used = strlen(names), size = strlen(name);
    if (used + 1 + size >= MAJORITY_NAMES_BYTES)
        return;
    names[used] = ' ';
    memcpy(names + used + 1, name, size + 1);
}

const char *majority_explain(const struct majority *m, char text[MAJORITY_TEXT_BYTES])
{
    const struct mesh *mesh = m->barrier.mesh;
    const struct members *members = &mesh->members;
    char names[MAJORITY_NAMES_BYTES] = "", address[ADDRESS_TEXT_BYTES];
    uint32_t nodes = membership_size(&mesh->members), confirmed = 1;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *peer = members->list[i];
        if (barrier_awaits(&m->barrier, peer))
            majority_add_name(names, peer->name);
        else
            confirmed += mesh_hears(peer);
    }
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        address_text(a->host, a->port, address);
        if (address_counts(a))
            majority_add_name(names, address);
    }
    if (names[0] == 0)
        membership_name_timed_out(members, names, sizeof names);
    if (membership_is_majority(members, confirmed))
        (void)snprintf(text, MAJORITY_TEXT_BYTES,
                       "the leader does not confirm the writes of this node; repair the network, "
                       "or use another node");
    else
        (void)snprintf(text, MAJORITY_TEXT_BYTES,
                       "no majority: only %u of the %u nodes can confirm writes. Start the others, "
                       "or repair their disks or the network. If they are gone for good, run "
                       "simple-kv forget --force%s",
                       confirmed, nodes, names[0] != 0 ? names : " NAME");
    return text;
}

/* --- TRANSFER CONFIRM ------------------------------------------------------------------------ */

struct confirm_job {
    struct job job;
    struct majority majority;
    enum barrier_outcome outcome;
    bool majority_lost_data; /* at some time during the wait */
};

static void confirm_step(struct job *j, struct session *s, struct moment now)
{
    struct confirm_job *c = container_of(j, struct confirm_job, job);
    c->majority_lost_data |= barrier_majority_lost_data(s->clients->mesh);
    c->outcome = majority_step(&c->majority, now);
    j->done = c->outcome != BARRIER_WAITS;
    if (j->done)
        job_answer(s, now);
}

static void confirm_answer(const struct job *j, struct reply *reply)
{
    const struct confirm_job *c = container_of(j, struct confirm_job, job);
    char text[MAJORITY_TEXT_BYTES];
    if (c->outcome != BARRIER_PASSED)
        reply_error(reply, "%s", majority_explain(&c->majority, text));
    else if (c->majority_lost_data) /* for a backup user that may not run INFO */
        reply_status(reply, "OK majority_lost_data");
    else
        reply_ok(reply);
}

static void confirm_close(struct job *j, struct session *s)
{
    struct confirm_job *c = container_of(j, struct confirm_job, job);
    barrier_close(&c->majority.barrier);
    allocator_free(s->clients->replica->allocator, c);
}

void cmd_transfer_confirm(struct command_call *call)
{
    static const struct job_kind KIND = {
        .step = confirm_step, .answer = confirm_answer, .close = confirm_close};
    struct confirm_job *c = allocator_zalloc(call->replica->allocator, sizeof *c);
    if (c == nullptr) {
        reply_error(call->reply, "out of memory");
        return;
    }
    barrier_init(&c->majority.barrier, call->clients->mesh);
    majority_begin(&c->majority, call->session, call->now);
    job_begin(call->session, &c->job, &KIND);
}
