/* Tracks the committed voters. Checks that a minority answers no request (invariant 30), that a healthy majority
 * answers in time (39), and that the expected nodes vote (40). */
#include "leader_internal.h"

#include "kv/leader/election.h"

/* --- who votes ------------------------------------------------------------------------------- */

bool voters_have(const struct sim *s, const struct sim_node *n)
{
    const struct leader_run *l = s->leader;
    const struct leader_node *ln = &l->nodes[n->index];
    return roster_has_voter(&l->voters.roster, &ln->identity);
}

bool voters_wait_for(const struct sim *s, const struct sim_node *n)
{
    const struct leader_run *l = s->leader;
    const struct roster_row *row =
        roster_seat_of(&l->voters.roster, ROSTER_NEW, &l->nodes[n->index].identity);
    return l->voters.roster.count == 0 ||
           (row != nullptr && leader_index_of(row->name) == n->index);
}

static bool claims(const struct sim *s, uint32_t index, const char *name)
{
    const struct identity *who = &s->leader->nodes[index].identity;
    bool found = strcmp(s->nodes[index].name, name) == 0;
    for (uint32_t i = 0; i < who->name_count; i++)
        found = found || strcmp(who->names[i], name) == 0;
    return found && leader_is_member(s, &s->nodes[index]);
}

bool voters_has_claimant(const struct sim *s, const char *name)
{
    return claims(s, leader_index_of(name), name);
}

static void note_seat(struct sim *s, const struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct oplog_voters *voters = &s->leader->voters;
    const struct roster_row *row = roster_find(&voters->roster, n->name);
    if (row == nullptr || n->node == nullptr)
        return;
    if (row->votes[ROSTER_NEW] && ln->forgotten_run == n->config.origin && s->leader->excused == 0)
        sim_fail(s, 40, "%s was forgotten, and votes again without a restart", n->name);
    if (row->exit == ROSTER_FORGOTTEN && row->run == n->config.origin && ln->is_unwanted)
        ln->forgotten_run = row->run;
    bool has_founded = row->ids[ROSTER_NEW] == 0 && !oplog_is_before(ln->end, voters->at);
    if (row->votes[ROSTER_NEW] && (has_founded || row->ids[ROSTER_NEW] == ln->identity.id))
        ln->has_voted = true;
}

void voters_look(struct sim *s, const struct sim_node *n)
{
    const struct oplog_voters *committed = &n->node->replica.log.committed;
    /* After a fork, the newest voters can be gone with their nodes. */
    bool has_won = s->leader->excused != 0 && n == limits_leader(s) &&
                   !oplog_is_same(s->leader->voters.at, committed->at);
    if (!has_won && !oplog_is_before(s->leader->voters.at, committed->at))
        return;
    s->leader->voters = *committed;
    for (uint32_t i = 0; i < s->size; i++)
        note_seat(s, &s->nodes[i]);
    if (!voters_are_all(s))
        local_forget_imports(s);
    voters_note_minorities(s);
}

bool voters_are_all(const struct sim *s)
{
    const struct roster *roster = &s->leader->voters.roster;
    for (uint32_t i = 0; i < s->size; i++) {
        if (!voters_wait_for(s, &s->nodes[i]))
            return false;
    }
    return roster->count == 0 ? s->leader->committed.term != 0
                              : roster_size(roster, ROSTER_NEW) == s->size;
}

bool voters_are_right(struct sim *s)
{
    const struct roster *roster = &s->leader->voters.roster;
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *n = &s->nodes[i];
        if (!leader_is_member(s, n))
            continue;
        if (n->node == nullptr ||
            !oplog_is_same(n->node->replica.log.voters.at, s->leader->voters.at) ||
            (!voters_have(s, n) && s->leader->nodes[i].forgotten_run != n->config.origin))
            return false;
        count += voters_have(s, n);
    }
    return count == roster_size(roster, ROSTER_NEW) && !roster_is_joint(roster);
}

void voters_expect_right(struct sim *s, uint64_t ms)
{
    if (!callers_await(s, voters_are_right, ms))
        sim_fail(s, 40, "the voters are not the nodes that run and were not forgotten");
}

static void tell_state(struct sim *s, const struct sim_node *n)
{
    const struct election *e = &n->node->mesh.election;
    const struct roster *roster = &e->quorum.voters.roster;
    char reason[ELECTION_TEXT_BYTES];
    struct buffer rows;
    buffer_init(&rows, &s->plain);
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct roster_row *row = &roster->rows[i];
        buffer_printf(&rows, " %s=%.*x/%.*x", row->name, row->votes[ROSTER_OLD],
                      (uint8_t)row->ids[ROSTER_OLD], row->votes[ROSTER_NEW],
                      (uint8_t)row->ids[ROSTER_NEW]);
    }
    buffer_append(&rows, bytes_of("", 1));
    election_describe(&n->node->mesh, sim_now(s, n), true, reason);
    sim_tell(s, "state: %s=%x, flags %x, rank %x, %s%s; leader: %s", n->name,
             (uint8_t)n->node->replica.log.identity.id, e->own.answer.flags, e->rank,
             e->quorum.is_from_peer ? "hearsay" : "voters", (const char *)buffer_bytes(&rows).data,
             e->leader != nullptr ? e->leader->name : reason);
    buffer_close(&rows);
}

void voters_tell(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node != nullptr)
            tell_state(s, &s->nodes[i]);
    }
}

/* --- minorities ------------------------------------------------------------------------------ */

/* Returns the nodes that could hear of this one, through any others. One that is down may come back any time. */
static uint32_t nodes_in_reach(const struct sim *s, uint32_t from)
{
    uint32_t queue[SIM_NODES_MAX] = {from}, count = 1, reached = 1u << from;
    for (uint32_t at = 0; at < count; at++) {
        for (uint32_t k = 0; k < s->size; k++) {
            if ((reached & 1u << k) != 0 || (s->blocked[queue[at]][k] && s->blocked[k][queue[at]]))
                continue;
            reached |= 1u << k;
            queue[count++] = k;
        }
    }
    return reached;
}

static bool may_fill_seat(const struct sim *s, uint32_t nodes, const char *name)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct node *node = s->nodes[i].node;
        if ((nodes & 1u << i) != 0 &&
            (i == leader_index_of(name) || claims(s, i, name) ||
             (node != nullptr && forced_removals_have(&node->mesh.forced_removals, name))))
            return true;
    }
    return false;
}

/* Until the next voters are committed, every quorum has most of the new set. */
static bool is_minority(const struct sim *s, uint32_t nodes)
{
    const struct roster *roster = &s->leader->voters.roster;
    uint32_t seats = 0;
    if (roster->count == 0)
        return false;
    for (uint32_t i = 0; i < roster->count; i++)
        seats += roster->rows[i].votes[ROSTER_NEW] && may_fill_seat(s, nodes, roster->rows[i].name);
    return seats * 2 <= roster_size(roster, ROSTER_NEW);
}

static void note_since(const struct sim *s, uint64_t *since_ms, bool holds)
{
    if (!holds || *since_ms == 0)
        *since_ms = holds ? s->now_ms : 0;
}

void voters_note_minorities(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        struct leader_node *ln = &s->leader->nodes[i];
        uint32_t nodes = nodes_in_reach(s, i);
        note_since(s, &ln->minority_ms,
                   (s->leader->excused | s->leader->limit) == 0 && is_minority(s, nodes));
        note_since(s, &ln->alone_ms, nodes == 1u << i);
    }
}

/* --- majorities ------------------------------------------------------------------------------ */

static bool is_healthy(const struct sim *s, const struct sim_node *n)
{
    return leader_is_awake(s, n) && !n->node->mesh.is_new && !n->node->replica.refilling &&
           n->disk.failing_until_ms == 0 && s->leader->nodes[n->index].alone_ms == 0;
}

static bool most_are_healthy(const struct sim *s, const struct roster *roster, enum roster_set set)
{
    uint32_t healthy = 0;
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct sim_node *n = &s->nodes[leader_index_of(roster->rows[i].name)];
        healthy += is_healthy(s, n) && roster->rows[i].ids[set] == n->node->replica.log.identity.id;
    }
    return healthy * 2 > roster_size(roster, set);
}

bool voters_are_healthy(const struct sim *s)
{
    const struct oplog_voters *committed = &s->leader->voters;
    bool has_port = false;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *n = &s->nodes[i];
        if (n->node == nullptr)
            continue;
        const struct oplog_voters *own = &n->node->replica.log.voters;
        has_port = has_port || (is_healthy(s, n) && n->config.leader_port != 0);
        if (is_healthy(s, n) || !oplog_is_before(own->at, committed->at)) {
            if (!most_are_healthy(s, &own->roster, ROSTER_OLD) ||
                !most_are_healthy(s, &own->roster, ROSTER_NEW))
                return false;
        }
    }
    return has_port && most_are_healthy(s, &committed->roster, ROSTER_NEW);
}

static bool has_served(struct sim *s)
{
    return s->leader->history.served > s->leader->awaited;
}

bool voters_serve_within(struct sim *s, uint64_t ms)
{
    struct leader_run *l = s->leader;
    l->awaited = l->history.count;
    l->form = "SET value #";
    for (uint32_t i = 0; i < s->size; i++)
        callers_close(s, &s->nodes[i]); /* they may wait for a job */
    bool has = callers_await(s, has_served, ms);
    l->form = nullptr;
    return has;
}

void voters_expect_service(struct sim *s, uint64_t ms)
{
    if (!voters_serve_within(s, ms))
        sim_fail(s, 39, "enough voters are healthy, and take no write for %u ms", (unsigned)ms);
}
