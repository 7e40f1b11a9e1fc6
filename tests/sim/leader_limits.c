/* Recognizes the situations in which the leader port promises nothing more about its data: no voter has a copy of a
 * committed write, or the run has come to one of the limits in docs/internals/voters.md. */
#include "dialogues.h"

#include "kv/leader/voting.h"

#define CATCH_UP_MS 8000u

struct sim_node *limits_leader(struct sim *s)
{
    struct sim_node *leader = nullptr;
    uint64_t began = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        if (n->node != nullptr && n->node->mesh.election.began > began) {
            began = n->node->mesh.election.began;
            leader = n;
        }
    }
    return leader;
}

static void excuse(struct sim *s, enum excuse why)
{
    if (s->leader->excused != 0)
        return;
    sim_tell(s, "beyond the promises: %s", excuses_text(why));
    s->leader->excused = 1u << why;
}

/* --- how many faults a run can take ----------------------------------------------------------- */

bool limits_may_lose_data(const struct sim *s, const struct sim_node *n)
{
    return !n->keeps_disk || n->disk.older_taken ||
           (n->disk.config.sync != STORAGE_SYNC_ALWAYS &&
            (plan_has(&s->plan, FAULT_POWER) || plan_has(&s->plan, FAULT_FAILED_SYNC)));
}

bool limits_allow_crash(const struct sim *s)
{
    uint32_t count = 1;
    bool fragile = plan_has(&s->plan, FAULT_BIT_FLIP) || plan_has(&s->plan, FAULT_LOST_FILE);
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *n = &s->nodes[i];
        const struct leader_node *ln = &s->leader->nodes[i];
        bool may_lose = limits_may_lose_data(s, n) && (n->disk.dying || n->node == nullptr);
        fragile = fragile || limits_may_lose_data(s, n);
        count += (!voters_have(s, n) || ln->disk_void || may_lose) && leader_is_member(s, n);
    }
    return !fragile || count * 2 <= leader_member_count(s);
}

bool limits_want_calm(const struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct leader_node *ln = &s->leader->nodes[i];
        if (ln->has_forgotten && s->now_ms < ln->started_ms + CATCH_UP_MS)
            return true;
    }
    return false;
}

/* --- the last copy --------------------------------------------------------------------------- */

/* After a start, the log learns only in its first step how far the snapshot reaches. */
static struct oplog_position end_of(const struct replica *r)
{
    struct oplog_position merged = oplog_position_of(&r->vector);
    return oplog_is_before(r->log.now.end, merged) ? merged : r->log.now.end;
}

static void note_copy(struct sim *s, const struct sim_node *n)
{
    struct leader_run *l = s->leader;
    const struct replica *r = &n->node->replica;
    l->nodes[n->index].end = end_of(r);
    if (oplog_is_covered(&r->vector, l->unlogged))
        l->nodes[n->index].unlogged = l->unlogged;
    if (oplog_is_before(l->committed, r->log.merged))
        l->committed = r->log.merged;
}

uint32_t limits_copies(const struct sim *s)
{
    const struct leader_run *l = s->leader;
    uint32_t copies = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct leader_node *ln = &l->nodes[i];
        if (!oplog_is_before(ln->end, l->committed) && oplog_is_same(ln->unlogged, l->unlogged) &&
            voters_wait_for(s, &s->nodes[i]))
            copies |= 1u << i;
    }
    return copies;
}

/* A member that is down may have it. Its start asks again. */
static bool may_have_copy(const struct sim *s, const struct record *rec)
{
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->size; n++) {
        if (leader_is_member(s, n) &&
            (n->node == nullptr ||
             vector_covers(&n->node->replica.vector, rec->origin, rec->stamp)))
            return true;
    }
    return false;
}

/* True if a catch-up has brought a record of a request that no log has, and the last copy of the request is gone. */
static bool has_fragment(const struct sim *s, const struct sim_node *n)
{
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    bool has = false;
    store_pass_begin(&c, n->node->replica.store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (!has && store_pass_next(&c, &work, UINT32_MAX, &rec)) {
        bool is_of_request = rec.database == 1 || bytes_equal(rec.key, bytes_text(LAST_KEY));
        has = is_of_request && !oplog_is_term(rec.origin) && !may_have_copy(s, &rec);
    }
    store_cursor_close(&c);
    return has;
}

/* Call it only after a loss. A fault of the nodes can leave the voters without a copy, too. */
static void look_for_copy(struct sim *s)
{
    bool is_torn = false;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->size; n++) {
        if (n->node == nullptr)
            continue;
        note_copy(s, n);
        is_torn = is_torn || (leader_is_member(s, n) && has_fragment(s, n));
    }
    if (is_torn || limits_copies(s) == 0)
        excuse(s, EXCUSE_NO_COPY);
}

static void note_loss(struct sim *s)
{
    s->leader->has_lost = true;
    local_forget_imports(s);
    look_for_copy(s);
}

void limits_wiped(struct sim *s, const struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    ln->end = ln->unlogged = (struct oplog_position){0, 0};
    ln->identity = (struct identity){};
    ln->has_voted = false;
    note_loss(s);
}

/* --- starts and ends ------------------------------------------------------------------------- */

void leader_disk_void(struct sim *s, const struct sim_node *n)
{
    if (s->leader != nullptr)
        s->leader->nodes[n->index].disk_void = true;
}

void leader_stopped(struct sim *s, struct sim_node *n)
{
    if (s->leader == nullptr || n->stranger)
        return;
    struct leader_node *ln = &s->leader->nodes[n->index];
    note_copy(s, n);
    callers_close(s, n);
    dialogues_stopped(s, n);
    local_close(ln);
    operator_hang_up(s, n);
    ln->was_full_alone = n->node->replica.outbox.blocked && s->leader->committed.term == 0;
    ln->stops = false;
    ln->minority_ms = ln->alone_ms = 0;
}

static bool has_less(const struct replica *r, const struct oplog_state *kept)
{
    return r->log.now.promised < kept->promised || oplog_is_before(end_of(r), kept->end);
}

/* Returns true if the node has had its id before. */
static bool note_id(struct leader_node *ln, uint64_t id)
{
    for (uint32_t i = 0; i < IDS_MAX; i++) {
        if (ln->ids[i] == id)
            return true;
    }
    ln->ids[ln->id_count++ % IDS_MAX] = id;
    return false;
}

/* Clients see it only in rare stories if a node does not keep its word. A later leader may have shortened the log. */
static void check_kept(struct sim *s, const struct sim_node *n)
{
    const struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    if (r->log.now.promised < ln->kept.promised)
        sim_fail(s, 28, "%s has lost a promise in a crash", n->name);
    if (r->log.now.promised != ln->kept.end.term)
        return;
    if (r->log.identity.id == ln->identity.id && has_less(r, &ln->kept))
        sim_fail(s, 28, "%s has lost entries in a crash, and keeps its id", n->name);
    else if (oplog_is_before(r->log.voters.at, ln->kept.voters))
        sim_fail(s, 28, "%s has lost voters in a crash that it had acknowledged", n->name);
}

void leader_started(struct sim *s, struct sim_node *n)
{
    if (s->leader == nullptr || n->stranger)
        return;
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    /* If the last run has not noticed a loss, `kept` is still from before that loss. */
    bool is_harmed = ln->has_forgotten || ln->disk_void;
    bool may_forget = is_harmed || (plan_has(&s->plan, FAULT_FAILED_SYNC) && !r->waits_for_sync);
    history_started(s, n);
    users_started(s, n);
    ln->has_forgotten = note_id(ln, r->log.identity.id) && may_forget && has_less(r, &ln->kept);
    if (n->keeps_disk && !is_harmed && !ln->has_forgotten && s->leader->excused == 0)
        check_kept(s, n);
    ln->identity = r->log.identity;
    ln->has_voted = ln->has_voted && n->keeps_disk && !ln->disk_void;
    ln->unlogged = (struct oplog_position){0, 0};
    if (ln->disk_void || ln->was_full_alone || limits_may_lose_data(s, n)) {
        note_loss(s);
    } else if (s->leader->has_lost) {
        look_for_copy(s); /* its copy was not on its disk yet, and others have lost theirs */
    }
    ln->disk_void = false;
    ln->started_ms = s->now_ms;
    limits_look(s, n);
    voters_note_minorities(s);
}

/* --- the limits of the design ----------------------------------------------------------------- */

/* True if the node takes part in an election, or follows a leader against the promise that it has lost. */
static bool decides(const struct election *e, uint64_t promised)
{
    const struct candidacy *c = e->chosen != nullptr ? &e->chosen->candidacy : nullptr;
    if (c == nullptr)
        return e->term != 0;
    return c->promise != 0 ||
           ((c->request.flags & CANDIDATE_LEADS) != 0 && c->request.term < promised);
}

/* Counts the leader and the nodes that have elected it or follow it. Returns them as bits. */
static uint32_t count_supporters(const struct sim *s, const struct sim_node *leader,
                                 struct vote_count *t)
{
    const struct mesh *mesh = &leader->node->mesh;
    uint32_t supporters = 1u << leader->index;
    *t = quorum_empty_count(&mesh->election);
    quorum_add_vote(t, &mesh->election.own);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct vote *v = quorum_vote_of(mesh->members.list[i], sim_now(s, leader));
        if (v == nullptr || (!v->is_adopted && v->answer.kept == 0))
            continue;
        quorum_add_vote(t, v);
        supporters |= 1u << leader_index_of(mesh->members.list[i]->name);
    }
    return supporters;
}

/* In a unanimous quorum, a voter that is absent has a copy in its seat, or was removed by force. */
static bool most_are_wiped(const struct sim *s, const struct roster *roster, enum roster_set set,
                           uint32_t supporters)
{
    uint32_t wiped = 0;
    for (uint32_t i = 0; i < roster->count; i++) {
        uint32_t index = leader_index_of(roster->rows[i].name);
        wiped += roster->rows[i].votes[set] &&
                 ((supporters & 1u << index) == 0 || !s->leader->nodes[index].has_voted);
    }
    return wiped * 2 > roster_size(roster, set);
}

static bool has_force_removed_member(const struct sim *s, const struct mesh *mesh)
{
    const struct roster *roster = &mesh->election.quorum.voters.roster;
    for (uint32_t i = 0; i < roster->count; i++) {
        const char *name = roster->rows[i].name;
        if (forced_removals_have(&mesh->forced_removals, name) && voters_has_claimant(s, name))
            return true;
    }
    return false;
}

/* A limit is reached only if a node really leads without a majority of the ids, and without one of the nodes. */
static void note_limit(struct sim *s, const struct sim_node *n)
{
    struct leader_run *l = s->leader;
    const struct mesh *mesh = &n->node->mesh;
    const struct quorum_config *c = &mesh->election.quorum;
    const struct roster *roster = &c->voters.roster;
    if (c->rules != QUORUM_ROSTER || (l->committed.term == 0 && l->unlogged.term == 0))
        return;
    if (mesh_is_own_voter(mesh) && l->committed.term != 0)
        excuse(s, EXCUSE_SMALL_EXPECT);
    struct vote_count t;
    uint32_t supporters = count_supporters(s, n, &t), nodes = leader_member_count(s);
    if ((l->members & ~supporters) == 0 || t.nodes < c->expect)
        return;
    for (enum roster_set set = 0; set < ROSTER_SETS; set++) {
        if (t.sets[set].ids * 2 > c->sizes[set] || t.sets[set].seats < c->sizes[set])
            continue;
        if (has_force_removed_member(s, mesh))
            l->limit = EXCUSE_BIT(FORCED_REMOVAL);
        else if (c->expect < nodes + c->force_removed.nodes &&
                 most_are_wiped(s, roster, set, supporters))
            l->limit = c->expect * 2 <= nodes ? EXCUSE_BIT(SMALL_EXPECT) : EXCUSE_BIT(MOST_WIPED);
    }
}

static void note_election(struct leader_run *l, const struct sim_node *n)
{
    struct leader_node *ln = &l->nodes[n->index];
    uint64_t began = n->node->mesh.election.began;
    if (began != 0 && began != ln->elected)
        ln->election = ++l->elections;
    ln->elected = began;
}

/* At a limit, the check goes on unless a leader lacks a committed entry. The danger is over once all nodes vote again. */
void limits_look_at_leader(struct sim *s, const struct sim_node *n)
{
    struct leader_run *l = s->leader;
    const struct replica *r = &n->node->replica;
    note_election(l, n);
    if (!election_is_leader(&n->node->mesh.election) || l->excused != 0)
        return;
    note_limit(s, n);
    if (l->limit == 0)
        return;
    if (!oplog_is_covered(&r->vector, l->unlogged) ||
        (!oplog_is_covered(&r->vector, l->committed) && !oplog_has(&r->log, l->committed)))
        excuse(s, (enum excuse)__builtin_ctz(l->limit));
    else if (voters_are_right(s))
        l->limit = 0;
}

void limits_look(struct sim *s, const struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    bool has_new_id = ln->identity.id != r->log.identity.id;
    ln->identity = r->log.identity;
    limits_look_at_leader(s, n);
    note_copy(s, n);
    voters_look(s, n);
    if (has_new_id && !note_id(ln, r->log.identity.id))
        note_loss(s);
    ln->has_forgotten = ln->has_forgotten && !has_new_id && has_less(r, &ln->kept);
    if (!ln->has_forgotten) {
        ln->kept = replica_log_kept(r);
        if (ln->kept.end.term == r->log.voters.at.term && oplog_has(&r->log, r->log.voters.at) &&
            ln->kept.end.stamp >= r->log.voters.at.stamp)
            ln->kept.voters = r->log.voters.at;
    } else if (decides(&n->node->mesh.election, ln->kept.promised)) {
        excuse(s, EXCUSE_OLD_IMAGE);
    }
}
