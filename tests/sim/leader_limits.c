/* Which nodes have lost data, and which are in a minority. The promises hold unless
 * - a node has lost data, and most nodes are blank at once, or
 * - a node has lost a part of its log without noticing it, and helps to decide something before it has this part again.
 *   That takes a disk that is an older image, that has lost its newest data by damage, or whose sync has failed. */
#include "leader_internal.h"

#include "kv/data/replica_log.h"

#define CATCH_UP_MS 8000u

struct sim_node *limits_leader(struct sim *s)
{
    struct sim_node *leader = NULL;
    uint64_t began = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        if (n->node != NULL && n->node->mesh.election.began > began) {
            began = n->node->mesh.election.began;
            leader = n;
        }
    }
    return leader;
}

static uint32_t members(const struct sim *s)
{
    return s->size - (s->leader->outside != NULL);
}

/* --- lost data ------------------------------------------------------------------------------- */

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
        bool may_lose = limits_may_lose_data(s, n) && (n->disk.dying || n->node == NULL);
        fragile = fragile || limits_may_lose_data(s, n);
        count += (!ln->is_intact || ln->disk_void || may_lose) && n != s->leader->outside;
    }
    return !fragile || count * 2 <= members(s);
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

static void excuse(struct sim *s, const char *why)
{
    if (!s->leader->excused)
        sim_tell(s, "beyond the promises: %s", why);
    s->leader->excused = true;
}

void leader_disk_void(struct sim *s, const struct sim_node *n)
{
    if (s->leader != NULL)
        s->leader->nodes[n->index].disk_void = true;
}

void leader_stopped(struct sim *s, struct sim_node *n)
{
    if (s->leader == NULL || n->stranger)
        return;
    struct leader_node *ln = &s->leader->nodes[n->index];
    callers_close(s, n);
    local_close(ln);
    ln->stops = false;
    ln->minority_ms = ln->alone_ms = 0;
}

/* After a start, the log learns only in its first step how far the snapshot reaches. */
static bool has_less(const struct replica *r, const struct oplog_state *kept)
{
    return r->log.now.promised < kept->promised ||
           (oplog_is_before(r->log.now.end, kept->end) &&
            oplog_is_before(oplog_position_of(&r->vector), kept->end));
}

/* Clients see it only in rare stories if a node does not keep its word. A later leader may have shortened the log. */
static void check_kept(struct sim *s, const struct sim_node *n)
{
    const struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    if (!n->keeps_disk || ln->has_forgotten || s->leader->excused)
        return;
    if (r->log.now.promised < ln->kept.promised)
        sim_fail(s, 28, "%s has lost a promise in a crash", n->name);
    else if (r->log.is_intact && has_less(r, &ln->kept) && r->log.now.promised == ln->kept.end.term)
        sim_fail(s, 28, "%s has lost entries in a crash, and takes itself for intact", n->name);
}

void leader_started(struct sim *s, struct sim_node *n)
{
    if (s->leader == NULL || n->stranger)
        return;
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    bool may_forget =
        ln->disk_void || (plan_has(&s->plan, FAULT_FAILED_SYNC) && !r->waits_for_sync);
    history_started(s, n);
    ln->has_forgotten = (ln->has_forgotten || may_forget) && has_less(r, &ln->kept);
    check_kept(s, n);
    if (ln->disk_void || limits_may_lose_data(s, n)) {
        ln->has_lost = ln->has_lost || ln->kept.promised != 0;
        local_forget_imports(s);
    }
    ln->disk_void = false;
    ln->started_ms = s->now_ms;
    limits_look(s, n);
    limits_note_minorities(s);
}

/* True if the node takes part in an election, or follows a leader against the promise that it has lost. */
static bool decides(const struct election *e, uint64_t promised)
{
    const struct candidacy *c = e->chosen != NULL ? &e->chosen->candidacy : NULL;
    if (c == NULL)
        return e->term != 0;
    return c->promise != 0 ||
           ((c->request.flags & CANDIDATE_LEADS) != 0 && c->request.term < promised);
}

static void check_blanks(struct sim *s)
{
    uint32_t blank = 0, lost = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct leader_node *ln = &s->leader->nodes[i];
        blank += !ln->is_intact && &s->nodes[i] != s->leader->outside;
        lost += ln->has_lost && &s->nodes[i] != s->leader->outside;
    }
    if (lost > 0 && blank * 2 > members(s))
        excuse(s, "most nodes are blank");
}

void limits_look(struct sim *s, const struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    /* A node also becomes blank if it moves its stamps back. */
    ln->has_lost = !r->log.is_intact && (ln->has_lost || ln->is_intact);
    ln->is_intact = r->log.is_intact;
    ln->has_forgotten = ln->has_forgotten && ln->is_intact && has_less(r, &ln->kept);
    if (!ln->has_forgotten)
        ln->kept = replica_log_kept(r);
    else if (decides(&n->node->mesh.election, ln->kept.promised))
        excuse(s, "a node votes that has not noticed its loss");
    if (!ln->is_intact)
        check_blanks(s);
}

/* --- minorities ------------------------------------------------------------------------------ */

/* Returns how many nodes could hear of this one, through any others. One that is down may come back any time. */
static uint32_t count_in_reach(const struct sim *s, uint32_t from)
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
    return count;
}

static void note_since(const struct sim *s, uint64_t *since_ms, bool holds)
{
    if (!holds || *since_ms == 0)
        *since_ms = holds ? s->now_ms : 0;
}

void limits_note_minorities(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        struct leader_node *ln = &s->leader->nodes[i];
        uint32_t count = count_in_reach(s, i);
        note_since(s, &ln->minority_ms, count * 2 <= members(s));
        note_since(s, &ln->alone_ms, count == 1);
    }
}
