/* Stories of an operator, like those of operator_stories.c, in which nodes lose their data or are forgotten. */
#include "leader_internal.h"

#include "checker.h"

#define SETTLE_MS 8000u /* for nodes to start, link and catch up, and for the voters to change */
#define LONG_MS   100000u /* longer than a story */

static void write_id(struct sim *s, struct sim_node *n, const char *id)
{
    operator_send(s, n, "SET id ", id);
    if (!operator_gets_ok(s))
        sim_fail(s, 40, "%s takes no write", n->name);
    callers_pass(s, 1500);
}

static void expect_id(struct sim *s, const char *id)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *n = &s->nodes[i];
        struct record rec;
        if (n->node == nullptr ||
            !store_find_in(n->node->replica.store, 0, bytes_text("id"), &rec) ||
            !bytes_equal(rec.value, bytes_text(id)))
            sim_fail(s, 40, "%s does not have the id that the cluster has acknowledged", n->name);
    }
}

/* Rule 8: a node without --peers loses its disk, and leads alone. Of four nodes, it is no voter any more by then. In some
 * runs, the operator gives it --peers before it has met a peer. */
static void tell_first_wiped(struct sim *s, struct sim_node *leader)
{
    struct sim_node *first = after(s, leader, leader_draw(s, s->size));
    leader_hush(s);
    write_id(s, leader, "100");
    first->peers = first->config.bootstrap_expect = 0;
    leader_cut_off(s, first, nullptr);
    operator_wipe(s, first, 0);
    callers_pass(s, SETTLE_MS);
    write_id(s, first, "1");
    if (s->size == 3 && s->plan.seed / OPERATOR_SEEDS % 2 == 1) {
        operator_configure(s);
        operator_restart(s, first, MEMORY_POWER_CUT, 0);
    }
    operator_calm(s);
    voters_expect_right(s, SETTLE_MS);
    expect_id(s, "100");
    operator_configure(s);
}

static void forget(struct sim *s, struct sim_node *at, struct sim_node *gone)
{
    operator_send(s, at, "FORGET ", gone->name);
    if (!operator_gets_ok(s))
        sim_fail(s, 40, "%s does not forget %s", at->name, gone->name);
}

/* Rule 3: five nodes become three, and then two of them are gone for good. The last one still has the old option. */
static void tell_shrunk(struct sim *s, struct sim_node *)
{
    struct sim_node *last = &s->nodes[0];
    last->node->replica.config.bootstrap_expect = 5;
    for (uint32_t i = 3; i < 5; i++) {
        forget(s, last, &s->nodes[i]);
        operator_destroy(s, &s->nodes[i]);
        voters_expect_service(s, SETTLE_MS);
    }
    leader_hush(s);
    callers_pass(s, 1000);
    for (uint32_t i = 1; i < 3; i++)
        operator_destroy(s, &s->nodes[i]);
    if (s->plan.seed / OPERATOR_SEEDS % 2 == 1) {
        last->config.bootstrap_expect = 5;
        operator_restart(s, last, MEMORY_KILL, 0);
        callers_pass(s, SETTLE_MS);
    }
    for (uint32_t i = 1; i < 3; i++)
        forget(s, last, &s->nodes[i]);
    s->leader->kinds = s->leader->kinds_drawn;
    voters_expect_service(s, SETTLE_MS);
}

/* Returns the newest snapshot, or else the first segment. */
static struct memory_file *first_data_file(const struct memory_disk *d)
{
    struct memory_file *found = nullptr;
    for (uint32_t i = 0; i < d->file_count; i++) {
        struct memory_file *f = d->files[i];
        if (storage_is_data_name(f->name) &&
            (found == nullptr ||
             (strcmp(f->name, found->name) > 0) == (f->name[0] == 's' || found->name[0] == 's')))
            found = f;
    }
    return found;
}

static void damage_first_file(struct sim *s, struct sim_node *n)
{
    memory_file_flip(first_data_file(&n->disk.memory), 8 * 100);
    n->disk.harmed = true;
    n->disk.harmed_origin = n->config.origin;
    checker_disk_void(s, n);
    leader_disk_void(s, n);
}

/* Rule 1: only the leader and one voter have the last write. The leader fails, and the voter returns with an old disk. */
static void tell_old_image(struct sim *s, struct sim_node *leader)
{
    struct sim_node *old = after(s, leader, 1);
    leader_hush(s);
    callers_pass(s, 2000);
    disk_take_image(s, old);
    old->disk.older_taken = false; /* the story says when it comes back, not chance */
    leader_ask(s, leader, "SET value #");
    callers_pass(s, SETTLE_MS);
    leader_cut_off(s, after(s, leader, 2), nullptr);
    leader_ask(s, leader, "SET value #");
    callers_pass(s, 1500);
    operator_restart(s, leader, MEMORY_KILL, 3 * SETTLE_MS);
    operator_restart(s, old, MEMORY_KILL, 0);
    disk_roll_back(s, old);
    network_heal(s);
    callers_pass(s, 2 * SETTLE_MS);
    if (limits_leader(s) != nullptr)
        sim_fail(s, 40, "the old image of %s has elected a leader", old->name);
    operator_calm(s);
    voters_expect_right(s, 2 * SETTLE_MS);
}

/* The disk of one node is damaged, the second is wiped, and the third is down for a while. */
static void tell_damaged_and_empty(struct sim *s, struct sim_node *leader)
{
    struct sim_node *damaged = after(s, leader, 1);
    leader_hush(s);
    write_id(s, leader, "100");
    operator_restart(s, leader, MEMORY_KILL, 3 * SETTLE_MS);
    operator_wipe(s, after(s, leader, 2), 0);
    operator_restart(s, damaged, MEMORY_KILL, 0);
    damage_first_file(s, damaged);
    callers_pass(s, 2 * SETTLE_MS);
    if (damaged->node == nullptr || !damaged->node->replica.refilling)
        sim_fail(s, 8, "%s takes an empty peer as its repair", damaged->name);
    operator_calm(s);
    expect_id(s, "100");
}

static void tell_lost_writes(struct sim *s, struct sim_node *leader)
{
    if (s->plan.seed / OPERATOR_SEEDS % 2 == 1)
        tell_old_image(s, leader);
    else
        tell_damaged_and_empty(s, leader);
}

/* A node is killed before it has synced a promise. Its next start finds the promise behind a damage, and then the power
 * fails. */
static void tell_damaged_and_unsynced(struct sim *s, struct sim_node *leader)
{
    struct sim_node *damaged = after(s, leader, 1);
    damaged->disk.storage->snapshot.wanted = true;
    callers_pass(s, 2000);
    leader_hush(s);
    disk_hang(s, damaged, LONG_MS);
    operator_restart(s, leader, MEMORY_KILL, 0);
    callers_pass(s, SETTLE_MS);
    leader_isolate(s, damaged);
    operator_restart(s, damaged, MEMORY_KILL, 0);
    damage_first_file(s, damaged);
    callers_pass(s, 500);
    operator_restart(s, damaged, MEMORY_POWER_CUT_LOSES, 0);
    callers_pass(s, 500);
    operator_calm(s);
}

/* Only the leader has the renewal of a field. The others forget it, but their disks let them elect no leader, so its tail
 * is committed long after the old deadline. */
static void tell_forgotten_tail(struct sim *s, struct sim_node *leader)
{
    leader_hush(s);
    leader_ask(s, leader, "MULTI;DEL cart;HSET cart 1 #;HSETEX cart PX 1500 FIELDS 1 0 #;EXEC");
    callers_pass(s, 500);
    leader_cut_off(s, leader, nullptr);
    leader_ask(s, leader, "HPERSIST cart FIELDS 2 0 3");
    for (uint32_t i = 1; i < s->size; i++) {
        struct sim_node *n = after(s, leader, i);
        n->node->replica.config.forget_after_ms = SETTLE_MS;
        disk_hang(s, n, LONG_MS);
    }
    callers_pass(s, 3 * SETTLE_MS);
    network_heal(s);
    callers_pass(s, SETTLE_MS);
    operator_calm(s);
    s->leader->kinds = KIND_BIT(AUDIT);
    callers_pass(s, 2000);
}

static const struct operator_story STORIES[] = {
    {"first wiped", tell_first_wiped, 3, 3},
    {"first of four wiped", tell_first_wiped, 4, 4},
    {"shrunk", tell_shrunk, 5, 5},
    {"lost writes", tell_lost_writes, 3, 3},
    {"damaged and unsynced", tell_damaged_and_unsynced, 3, 3},
    {"forgotten tail", tell_forgotten_tail, 3, 3}};

const struct operator_story *member_story_at(uint64_t place)
{
    return place < sizeof STORIES / sizeof STORIES[0] ? &STORIES[place] : nullptr;
}
