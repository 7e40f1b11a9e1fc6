/* Stories in which the choice of the leader decides who is served: full disks, broken links, and a preferred node that keeps
 * failing. They are told like those of the operator. */
#include "leader_internal.h"

#include "kv/leader/health.h"
#include "kv/peer/roles.h"

#define ELECTION_MS 8000u
#define TRANSFER_MS 12000u /* to notice a better leader, to wait for 5 timeouts, and to transfer */
#define LONG_MS     1000000u /* longer than a story */

/* --- the steps ------------------------------------------------------------------------------- */

/* Each story is told in several ways. */
static uint64_t way_of(const struct sim *s)
{
    return s->plan.seed / OPERATOR_SEEDS;
}

static bool each_port_has_answered(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node != nullptr && s->leader->nodes[i].callers[0].answered_ms == 0)
            return false;
    }
    return true;
}

static void expect_answers(struct sim *s, const char *form, uint64_t ms)
{
    for (uint32_t i = 0; i < s->size; i++) {
        callers_close(s, &s->nodes[i]);
        s->leader->nodes[i].callers[0].answered_ms = 0;
    }
    s->leader->kinds = s->leader->kinds_drawn;
    s->leader->form = form;
    if (!callers_await(s, each_port_has_answered, ms))
        sim_fail(s, 39, "a leader port does not answer %s for %u ms", form, (unsigned)ms);
    s->leader->form = nullptr;
}

static void fill_disks(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++)
        disk_refuse_writes(s, &s->nodes[i], LONG_MS);
}

static bool watched_leads(struct sim *s)
{
    return limits_leader(s) == s->leader->watched;
}

static void prefer(struct sim *s, struct sim_node *n)
{
    n->config.leader_priority = 1;
    operator_restart(s, n, MEMORY_KILL, 0);
    operator_calm(s);
}

static void expect_lead(struct sim *s, const struct sim_node *n, uint64_t ms)
{
    s->leader->watched = n;
    if (!callers_await(s, watched_leads, ms))
        sim_fail(s, 40, "%s has the highest priority, and does not lead", n->name);
}

static bool watched_has_stepped_down(struct sim *s)
{
    return !election_is_leader(&s->leader->watched->node->mesh.election);
}

static void expect_rest(struct sim *s)
{
    s->leader->watched = limits_leader(s);
    if (s->leader->watched == nullptr || callers_await(s, watched_has_stepped_down, TRANSFER_MS))
        sim_fail(s, 40, "the network stays as it is, and the lead does not come to rest");
}

static void break_link(struct sim *s, const struct sim_node *a, const struct sim_node *b)
{
    sim_tell(s, "network: the link between %s and %s breaks", a->name, b->name);
    leader_block(s, a, b, true);
}

/* --- full disks: rule 9 of docs/internals/leader.md ------------------------------------------- */

static bool next_term_is_promised(struct sim *s)
{
    uint64_t old = s->leader->committed.term;
    return after(s, s->leader->watched, 1)->node->replica.log.synced.promised > old;
}

static bool another_leads(struct sim *s)
{
    return limits_leader(s) != nullptr && !watched_leads(s);
}

/* The leader's disk is the first to fill. The others follow at some point of the election. */
static void tell_disks_fill(struct sim *s, struct sim_node *leader)
{
    static bool (*const points[])(struct sim *) = {watched_has_stepped_down, next_term_is_promised,
                                                   another_leads};
    s->leader->watched = leader;
    disk_refuse_writes(s, leader, LONG_MS);
    leader_ask(s, leader, "SET value #");
    if (!callers_await(s, points[way_of(s) % 3], ELECTION_MS))
        sim_fail(s, 39, "the disk of %s is full, and no election begins", leader->name);
    callers_pass(s, way_of(s) < 3 ? 0 : leader_draw(s, 30));
    fill_disks(s);
    expect_answers(s, "GET value", ELECTION_MS);
    callers_pass(s, 2000);
    operator_mend(s);
    expect_answers(s, "SET value #", ELECTION_MS);
}

/* The leader dies while all disks are full, and so does the stand-in. */
static void tell_full_and_dead(struct sim *s, struct sim_node *leader)
{
    leader_hush(s);
    fill_disks(s);
    for (uint32_t i = 0; i < 2 && leader != nullptr; i++) {
        operator_restart(s, leader, MEMORY_KILL, LONG_MS);
        expect_answers(s, "GET value", ELECTION_MS);
        callers_pass(s, 1000);
        leader = limits_leader(s);
    }
    operator_mend(s);
    expect_answers(s, "SET value #", ELECTION_MS);
}

static bool a_write_is_answered(struct sim *s)
{
    return s->leader->history.written_ms == s->now_ms;
}

/* Only the leader knows that its last write is committed. No other node may stand in. */
static void tell_unknown_commit(struct sim *s, struct sim_node *leader)
{
    if (way_of(s) % 2 == 0)
        break_link(s, leader, &s->nodes[leader->index == 0]);
    leader_hush(s);
    leader_ask(s, leader, "SET value #");
    callers_await(s, a_write_is_answered, 1000);
    leader_isolate(s, leader);
    fill_disks(s);
    s->leader->kinds = KIND_BIT(AUDIT);
    callers_pass(s, 4000);
    network_heal(s);
    expect_answers(s, "GET value", ELECTION_MS);
}

/* Only the leader can store its last write. After its death, one follower gets space for that write, and may restart. */
static void tell_one_disk_freed(struct sim *s, struct sim_node *leader)
{
    struct sim_node *freed = after(s, leader, 1 + leader_draw(s, 2));
    leader_hush(s);
    disk_refuse_writes(s, after(s, leader, 1), LONG_MS);
    disk_refuse_writes(s, after(s, leader, 2), LONG_MS);
    leader_ask(s, leader, "SET value #");
    callers_pass(s, 500);
    disk_refuse_writes(s, leader, LONG_MS);
    operator_restart(s, leader, MEMORY_KILL, way_of(s) % 2 == 0 ? 2000 : LONG_MS);
    callers_pass(s, 4000);
    expect_answers(s, "GET value", ELECTION_MS);
    leader_hush(s);
    sim_tell(s, "%s: its disk has space again", freed->name);
    disk_end_faults(freed);
    callers_pass(s, 4000);
    if (way_of(s) / 2 % 2 == 1) {
        operator_restart(s, freed, MEMORY_KILL, 0);
        callers_pass(s, 100);
    }
    expect_answers(s, "GET value", TRANSFER_MS);
    operator_mend(s);
    expect_answers(s, "SET value #", ELECTION_MS);
}

/* --- links and priorities: rule 9 of docs/internals/voters.md --------------------------------- */

/* The third node reaches both ends of the link. In every other run, the leader is the preferred node. */
static void tell_broken_link(struct sim *s, struct sim_node *leader)
{
    bool is_preferred = way_of(s) % 2 == 1;
    if (is_preferred) {
        prefer(s, leader);
        expect_lead(s, leader, TRANSFER_MS);
    }
    break_link(s, leader, after(s, leader, 1 + leader_draw(s, 2)));
    expect_answers(s, "SET value #", TRANSFER_MS);
    expect_rest(s);
    network_heal(s);
    if (is_preferred)
        expect_lead(s, leader, TRANSFER_MS);
}

/* Every node has a broken link, and some have two. */
static void tell_none_reaches_all(struct sim *s, struct sim_node *leader)
{
    prefer(s, after(s, leader, leader_draw(s, s->size)));
    for (uint32_t i = 0; i < s->size; i++) {
        if (i % 2 == 0 || leader_draw(s, 2) == 0)
            break_link(s, after(s, leader, i), after(s, leader, i + 1));
    }
    callers_pass(s, 2 * (uint64_t)TRANSFER_MS);
    expect_rest(s);
}

static void expect_health(struct sim *s, const struct sim_node *n, bool is_safe, uint32_t may_fail)
{
    struct health h = health_of(&n->node->mesh, sim_now(s, n));
    if (h.is_safe_to_stop != is_safe || h.may_fail != may_fail)
        sim_fail(s, 39, "%s calls itself %s to stop, and says that %u voters may fail", n->name,
                 h.is_safe_to_stop ? "safe" : "unsafe", h.may_fail);
}

/* The leader is the only node that reaches a quorum without each of the others. */
static void tell_followers_apart(struct sim *s, struct sim_node *leader)
{
    struct sim_node *a = after(s, leader, 1), *b = after(s, leader, 2);
    leader_hush(s);
    break_link(s, a, b);
    callers_pass(s, ELECTION_MS);
    for (uint32_t i = 0; i < s->size; i++)
        expect_health(s, &s->nodes[i], i != leader->index, 0);
    network_heal(s);
    callers_pass(s, TRANSFER_MS);
    for (uint32_t i = 0; i < s->size; i++)
        expect_health(s, &s->nodes[i], true, 1);

    /* The leader cannot tell a in time that b has died. */
    faults_pause(s, leader, 300);
    operator_restart(s, b, MEMORY_KILL, LONG_MS);
    callers_pass(s, 250);
    if (!mesh_is_linked(members_find(&a->node->mesh.members, bytes_text(b->name))))
        expect_health(s, a, false, 0);
    operator_mend(s);
}

/* The preferred node crashes, or is cut off, every 10 s. Without a back-off, each time costs two elections. */
static void tell_flapping(struct sim *s, struct sim_node *leader)
{
    struct sim_node *preferred = after(s, leader, 1);
    const struct election *seen = &leader->node->mesh.election;
    prefer(s, preferred);
    expect_lead(s, preferred, TRANSFER_MS);
    leader_hush(s);
    uint64_t before = seen->changes;
    for (uint32_t i = 0; i < 5; i++) {
        if (way_of(s) % 2 == 0)
            operator_restart(s, preferred, MEMORY_KILL, 2000);
        else
            leader_isolate(s, preferred);
        callers_pass(s, 2000);
        network_heal(s);
        callers_pass(s, 8000);
    }
    if (seen->changes - before > 3)
        sim_fail(s, 40, "a preferred node that keeps failing has caused %u elections",
                 (unsigned)(seen->changes - before));
    expect_lead(s, preferred, TRANSFER_MS);
}

/* Place 6 has no story, because the list of regressions needs such a seed. */
static const struct operator_story STORIES[] = {{"disks fill", tell_disks_fill, 3, 3},
                                                {"full and dead", tell_full_and_dead, 5, 5},
                                                {"unknown commit", tell_unknown_commit, 5, 5},
                                                {"broken link", tell_broken_link, 3, 3},
                                                {"none reaches all", tell_none_reaches_all, 5, 5},
                                                {"flapping", tell_flapping, 3, 3},
                                                [7] = {"one disk freed", tell_one_disk_freed, 3, 3},
                                                {"followers apart", tell_followers_apart, 3, 3}};

const struct operator_story *choice_story_at(uint64_t place)
{
    bool exists = place < sizeof STORIES / sizeof STORIES[0] && STORIES[place].tell != nullptr;
    return exists ? &STORIES[place] : nullptr;
}
