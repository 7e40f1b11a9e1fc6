/* Stories: faults that are told one after another at the right moments, since by chance they meet
 * too rarely. Each leads up to the moment at which one rule alone keeps a deleted key deleted (see
 * docs/internals/replication.md); whom they strike, and what else goes wrong meanwhile, is drawn.
 *
 * The last key is theirs: the clients leave it alone. */
#include "stories.h"

#include "checker.h"
#include "names.h"
#include "parts.h"
#include "visits.h"

#include "kv/base/hash.h"

#include <string.h>

#define WAIT_MS    12000u /* for a step; then the story is given up */
#define RESTART_MS 300u
#define REQUEST_MS 1500u /* so long a request is on its way: more than a heartbeat */
#define DELTA_MS   4000u /* so long a delta stands still: less than a link's silence may last */

#define AHEAD_MS     3600000
#define AHEAD_MAX_MS 8000u
#define LATER_MS     500u
#define LONG_WAIT_MS 60000u

#define DOWN_MS 11000u /* by then the checker makes no exceptions for the faults before */

/* A step: true when it is done, and the next one's turn. */
typedef bool step(struct sim *s, struct story *t);

static uint32_t pick(struct sim *s, uint32_t bound)
{
    return (uint32_t)random_below(&s->story_told.random, bound);
}

static struct sim_node *role(struct sim *s, uint32_t index)
{
    return &s->nodes[s->story_told.roles[index]];
}

/* --- what is looked at --------------------------------------------------------------------- */

static bool finds(struct sim *s, const struct sim_node *n, struct record *rec)
{
    char key[16];
    workload_key(s->plan.keys - 1, key);
    return n->node != nullptr && store_find(n->node->replica.store, bytes_text(key), rec);
}

static bool lacks(struct sim *s, const struct sim_node *n)
{
    struct record rec;
    return n->node != nullptr && !finds(s, n, &rec);
}

static bool holds_written(struct sim *s, const struct sim_node *n)
{
    struct record rec;
    return finds(s, n, &rec) && !rec.tombstone && rec.stamp == s->story_told.written_stamp;
}

/* Whether all hold what was written, but for one. */
static bool all_hold_but(struct sim *s, const struct sim_node *one)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != one && !holds_written(s, &s->nodes[i]))
            return false;
    }
    return true;
}

static bool is_calm(const struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct node *n = s->nodes[i].node;
        if (n == nullptr || mesh_linked_count(&n->mesh) != s->size - 1 ||
            n->mesh.delta_source != nullptr || n->mesh.deltas_out > 0)
            return false;
    }
    return true;
}

/* The delta that the node is receiving, of everything; NULL = none. */
static const struct link *delta_of(const struct sim_node *n)
{
    const struct link *l = n->node == nullptr ? nullptr : n->node->mesh.delta_source;
    return l != nullptr && !l->delta_in.scrub && l->member != nullptr ? l : nullptr;
}

static struct sim_node *sender_of(struct sim *s, const struct link *l)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (strcmp(s->nodes[i].name, l->member->name) == 0)
            return &s->nodes[i];
    }
    return nullptr;
}

/* Whether the node's vector covers the story's delete. */
static bool covers_delete(const struct sim *s, const struct sim_node *n)
{
    return n->node != nullptr &&
           vector_covers(&n->node->replica.vector, s->story_told.delete_origin,
                         s->story_told.delete_stamp);
}

static bool all_cover_written(const struct sim *s, const struct story *t)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct node *n = s->nodes[i].node;
        if (n == nullptr || !vector_covers(&n->replica.vector, t->written_origin, t->written_stamp))
            return false;
    }
    return true;
}

/* --- what is done -------------------------------------------------------------------------- */

static bool write(struct sim *s, struct sim_node *n)
{
    s->story_told.written_stamp = workload_order(s, n, s->plan.keys - 1, WRITE_VALUE);
    return s->story_told.written_stamp != 0;
}

static bool delete (struct sim *s, struct sim_node *n)
{
    if (!holds_written(s, n))
        return false;
    s->story_told.delete_stamp = workload_order(s, n, s->plan.keys - 1, WRITE_DELETE);
    s->story_told.delete_origin = n->config.origin;
    return s->story_told.delete_stamp != 0;
}

static void restart(struct sim *s, struct sim_node *n)
{
    faults_crash(s, n);
    if (n->node == nullptr)
        n->restart_ms = s->now_ms + RESTART_MS;
}

static void stop_for(struct sim *s, struct sim_node *n, uint32_t ms)
{
    if (n->node != nullptr)
        sim_stop_node(s, n, MEMORY_KILL);
    n->restart_ms = s->now_ms + ms;
}

/* Removes the node's writes from its backlog, so that the peer needs a delta. */
static void interrupt(struct sim *s, struct sim_node *from, const struct sim_node *to)
{
    backlog_skip(&from->node->replica.backlog, from->node->replica.backlog.last);
    network_reset(s, from->index, to->index);
}

static void block(struct sim *s, uint32_t a, bool blocked)
{
    checker_upset_all(s);
    for (uint32_t i = 0; i < s->size; i++) {
        if (i != a)
            s->blocked[a][i] = s->blocked[i][a] = blocked;
    }
}

/* --- an older record is in a delta while its delete is confirmed by all --------------------- */

/* What role 0 writes reaches all but role 1 before role 0 ends. */
static bool overtaken_begin(struct sim *s, struct story *)
{
    if (s->size < 4 || !is_calm(s))
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, true);
    return write(s, role(s, 0));
}

static bool overtaken_end_origin(struct sim *s, struct story *)
{
    if (!all_hold_but(s, role(s, 1)))
        return false;
    network_reset(s, role(s, 0)->index, role(s, 1)->index);
    restart(s, role(s, 0));
    return true;
}

/* Role 1 asks somebody for a delta. He gets the request late, and later still the delete. */
static bool overtaken_delete(struct sim *s, struct story *t)
{
    const struct link *l = delta_of(role(s, 1));
    if (l == nullptr || l->delta_in.begun)
        return false;
    const struct sim_node *sender = sender_of(s, l);
    for (uint32_t i = 0; i < s->size && sender != nullptr && sender->node != nullptr; i++) {
        struct sim_node *n = &s->nodes[i];
        if (n == sender || n == role(s, 1) || !delete (s, n))
            continue;
        t->roles[2] = sender->index;
        t->roles[3] = i;
        t->served = sender->node->replica.counters.deltas_served;
        network_stand(s, sender->index, role(s, 1)->index, true, true);
        network_stand(s, i, sender->index, false, true);
        t->due_ms = s->now_ms + REQUEST_MS;
        return true;
    }
    return false;
}

static bool overtaken_serve(struct sim *s, struct story *t)
{
    const struct sim_node *to = role(s, 1), *sender = role(s, 2);
    if (s->now_ms < t->due_ms || to->node == nullptr ||
        vector_get(&to->node->replica.vector, sender->config.origin) < t->delete_stamp)
        return false;
    network_stand(s, sender->index, to->index, true, false);
    network_stand(s, sender->index, to->index, false, true);
    t->due_ms = s->now_ms + DELTA_MS;
    return true;
}

static bool overtaken_confirm(struct sim *s, struct story *t)
{
    const struct node *sender = role(s, 2)->node;
    if (sender == nullptr || sender->replica.counters.deltas_served == t->served ||
        sender->mesh.deltas_out > 0)
        return false;
    network_stand(s, t->roles[3], t->roles[2], false, false);
    return true;
}

static bool wait_until_due(struct sim *s, struct story *t)
{
    return s->now_ms >= t->due_ms;
}

/* --- a third node, served by one that has not held the tombstones itself ------------------- */

static bool third_begin(struct sim *s, struct story *)
{
    return is_calm(s) && write(s, role(s, 0));
}

static bool third_leave(struct sim *s, struct story *)
{
    if (!all_hold_but(s, nullptr) || !delete (s, role(s, 0)))
        return false;
    block(s, role(s, 2)->index, true);
    return true;
}

static bool third_forget(struct sim *s, struct story *)
{
    const char *name = role(s, 2)->name;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct node *n = s->nodes[i].node;
        const struct member *m =
            n == nullptr ? nullptr : members_find(&n->mesh.members, bytes_text(name));
        if (&s->nodes[i] != role(s, 2) &&
            (m == nullptr || m->sender != nullptr || m->receiver != nullptr))
            return false;
    }
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != role(s, 2))
            faults_forget(s, &s->nodes[i], role(s, 2));
    }
    return true;
}

static bool third_restart(struct sim *s, struct story *)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != role(s, 2) && !lacks(s, &s->nodes[i]))
            return false;
    }
    restart(s, role(s, 1));
    return true;
}

static bool third_meet(struct sim *s, struct story *)
{
    if (!covers_delete(s, role(s, 1)))
        return false;
    uint32_t a = role(s, 1)->index, b = role(s, 2)->index;
    checker_upset_all(s);
    s->blocked[a][b] = s->blocked[b][a] = false;
    return true;
}

static bool third_end(struct sim *s, struct story *)
{
    return covers_delete(s, role(s, 2));
}

/* --- a deleted record arrives by another link while a delta is received --------------------- */

static bool late_begin(struct sim *s, struct story *)
{
    if (!is_calm(s))
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, true);
    return write(s, role(s, 0));
}

static bool late_delete(struct sim *s, struct story *)
{
    if (!delete (s, role(s, 2)))
        return false;
    network_stand(s, role(s, 2)->index, role(s, 1)->index, false, true);
    return true;
}

static bool late_interrupt(struct sim *s, struct story *)
{
    if (!lacks(s, role(s, 2)))
        return false;
    interrupt(s, role(s, 2), role(s, 1));
    return true;
}

static bool late_arrive(struct sim *s, struct story *t)
{
    const struct link *l = delta_of(role(s, 1));
    if (l == nullptr || !l->delta_in.begun || sender_of(s, l) != role(s, 2))
        return false;
    network_stand(s, role(s, 2)->index, role(s, 1)->index, false, true);
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, false);
    t->due_ms = s->now_ms + 1000;
    return true;
}

/* --- tombstones go by force while a delta is served ----------------------------------------- */

static bool forced_delete(struct sim *s, struct story *)
{
    if (!all_hold_but(s, nullptr))
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, true);
    if (!delete (s, role(s, 0)))
        return false;
    interrupt(s, role(s, 0), role(s, 1));
    return true;
}

/* --- a tombstone is dropped while a snapshot that relies on it is written ------------------- */

/* Role 1 gets the delete, but not yet what it deletes; role 0, who wrote that, not the delete. */
static bool walked_delete(struct sim *s, struct story *t)
{
    if (!delete (s, role(s, 2)))
        return false;
    t->due_ms = s->now_ms + s->drift_ms + pick(s, SIM_TICK_MS);
    network_stand(s, role(s, 2)->index, role(s, 0)->index, false, true);
    return true;
}

static bool walked_snapshot(struct sim *s, struct story *t)
{
    struct storage *storage = role(s, 1)->disk.storage;
    if (storage == nullptr || s->now_ms < t->due_ms || !covers_delete(s, role(s, 1)) ||
        lacks(s, role(s, 1)) || storage_snapshot(storage) != 0)
        return false;
    t->served = storage->snapshots;
    return true;
}

static bool walked_arrive(struct sim *s, struct story *)
{
    const struct storage *storage = role(s, 1)->disk.storage;
    if (storage == nullptr || storage->snapshot.dump.stage != DUMP_FILE_WRITING ||
        !storage->snapshot.dump.dump.begun)
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, false);
    return true;
}

/* After that it meets role 0 before it meets role 2. */
static bool walked_restart(struct sim *s, struct story *t)
{
    const struct storage *storage = role(s, 1)->disk.storage;
    if (storage == nullptr || storage->snapshots == t->served || !lacks(s, role(s, 1)))
        return false;
    sim_stop_node(s, role(s, 1), MEMORY_POWER_CUT_LOSES);
    role(s, 1)->restart_ms = s->now_ms + RESTART_MS;
    block(s, role(s, 2)->index, true);
    t->due_ms = s->now_ms + 2 * REQUEST_MS;
    return true;
}

/* --- a clock runs ahead of time for a while -------------------------------------------------- */

static void set_clock(struct sim *s, struct sim_node *n, int64_t offset_ms)
{
    checker_upset(s, n);
    n->clock = (struct sim_clock){.offset_ms = offset_ms};
    sim_tell(s, "%s: its clock now differs by %lld ms", n->name, (long long)offset_ms);
}

/* Roles 1 and 2, or role 1 alone. */
static uint32_t count_ahead(const struct story *t)
{
    return t->together ? 2 : 1;
}

static bool ahead_begin(struct sim *s, struct story *t)
{
    if (!is_calm(s) || !write(s, role(s, 0)))
        return false;
    t->together = pick(s, 2) == 0;
    return true;
}

/* Role 1 writes, and role 0 writes later: but by the stamps it is earlier. Role 1 does it before it is found to be
 * wrong, and takes no more writes. */
static bool ahead_write(struct sim *s, struct story *t)
{
    if (!all_hold_but(s, nullptr))
        return false;
    for (uint32_t i = 1; i <= count_ahead(t); i++)
        set_clock(s, role(s, i), AHEAD_MS);
    t->due_ms = s->now_ms + LATER_MS;
    enum write_kind kind = pick(s, 2) == 0 ? WRITE_DELETE : WRITE_VALUE;
    t->delete_stamp = workload_order(s, role(s, 1), s->plan.keys - 1, (int)kind);
    t->delete_origin = role(s, 1)->config.origin;
    return t->delete_stamp != 0;
}

static bool ahead_write_later(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms || !write(s, role(s, 0)))
        return false;
    t->due_ms = s->now_ms + pick(s, AHEAD_MAX_MS);
    return true;
}

static bool ahead_set_right(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms)
        return false;
    for (uint32_t i = 1; i <= count_ahead(t); i++) {
        if (pick(s, 2) == 0)
            restart(s, role(s, i));
        set_clock(s, role(s, i), 0);
    }
    return true;
}

/* The write of the fast clock has kept its stamp. Once role 0 has it, role 0 can replace it. */
static bool ahead_write_last(struct sim *s, struct story *t)
{
    if (!covers_delete(s, role(s, 0)) || !write(s, role(s, 0)))
        return false;
    t->writer = 0;
    t->written_run = role(s, 0)->runs;
    t->written_origin = role(s, 0)->config.origin;
    return true;
}

static bool clocks_end(struct sim *s, struct story *t)
{
    const struct sim_node *writer = role(s, t->writer);
    if (writer->runs != t->written_run)
        return true; /* it may have lost what it wrote */
    if (!is_calm(s) || !all_cover_written(s, t))
        return false;
    for (uint32_t i = 0; i < s->size; i++) {
        if (!holds_written(s, &s->nodes[i]))
            sim_fail(s, 2,
                     "%s does not hold what was written last, though by a clock that was right",
                     s->nodes[i].name);
    }
    return true;
}

/* --- a clock is behind for a while ----------------------------------------------------------- */

/* Role 1 writes alone, by a clock that is right; then it falls back. */
static bool behind_write(struct sim *s, struct story *t)
{
    struct sim_node *n = role(s, 1);
    if (!all_hold_but(s, nullptr))
        return false;
    block(s, n->index, true);
    if (!write(s, n))
        return false;
    t->writer = 1;
    t->written_run = n->runs;
    t->written_origin = n->config.origin;
    set_clock(s, n, -AHEAD_MS);
    t->due_ms = s->now_ms + pick(s, AHEAD_MAX_MS);
    return true;
}

static bool behind_meet(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms)
        return false;
    block(s, role(s, 1)->index, false);
    t->due_ms = s->now_ms + CLOCK_SETTLED_MS + pick(s, AHEAD_MAX_MS);
    return true;
}

static bool behind_set_right(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms)
        return false;
    set_clock(s, role(s, 1), 0);
    return true;
}

/* --- all die and start at once --------------------------------------------------------------- */

static bool together_write(struct sim *s, struct story *t)
{
    if (!all_hold_but(s, nullptr))
        return false;
    block(s, role(s, 1)->index, true);
    t->due_ms = s->now_ms + REQUEST_MS;
    return write(s, role(s, 1));
}

static bool together_die(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms || !holds_written(s, role(s, 1)))
        return false;
    block(s, role(s, 1)->index, false);
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node != nullptr)
            sim_stop_node(s, &s->nodes[i], MEMORY_KILL);
        s->nodes[i].restart_ms = s->now_ms + DOWN_MS;
        s->nodes[i].paused_until_ms = 0;
    }
    return true;
}

/* What each of them has when it is ready, the checker looks at. */
static bool together_ready(struct sim *s, struct story *)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node == nullptr || s->nodes[i].node->replica.joining)
            return false;
    }
    return true;
}

/* --- an EXPIRE from before a delete is on its way while its node confirms the delete ---------- */

/* Role 1 gets the delete late. */
static bool confirmed_delete(struct sim *s, struct story *)
{
    if (!all_hold_but(s, nullptr))
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, true);
    return delete (s, role(s, 0));
}

/* By then, role 2 has had all that role 1 had written up to the time of the delete. */
static bool confirmed_expire(struct sim *s, struct story *t)
{
    const struct sim_node *to = role(s, 2);
    if (!covers_delete(s, to) || !holds_written(s, role(s, 1)) ||
        vector_get(&to->node->replica.vector, role(s, 1)->config.origin) < t->delete_stamp)
        return false;
    network_stand(s, role(s, 1)->index, to->index, false, true);
    if (workload_order(s, role(s, 1), s->plan.keys - 1, WRITE_EXPIRY) == 0)
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, false);
    t->due_ms = s->now_ms + DELTA_MS;
    return true;
}

static bool confirmed_arrive(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms && !lacks(s, role(s, 2)))
        return false;
    network_stand(s, role(s, 1)->index, role(s, 2)->index, false, false);
    t->due_ms = s->now_ms + REQUEST_MS;
    return true;
}

/* --- increments that only a peer still has --------------------------------------------------- */

static void block_pair(struct sim *s, uint32_t a, uint32_t b, bool blocked)
{
    checker_upset_all(s);
    s->blocked[a][b] = s->blocked[b][a] = blocked;
}

static bool share_begin(struct sim *s, struct story *t)
{
    if (!is_calm(s) || role(s, 0)->disk.storage == nullptr ||
        !parts_command(s, role(s, 0), "INCRBY n0 1", 1))
        return false;
    t->due_ms = s->now_ms + 2 * REQUEST_MS; /* until it is synced */
    return true;
}

static bool share_lose(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms || !is_calm(s))
        return false;
    network_stand(s, role(s, 0)->index, role(s, 1)->index, false, true);
    if (!parts_command(s, role(s, 0), "INCRBY n0 2", 2))
        return false;
    t->written_stamp = role(s, 0)->node->replica.last_write;
    t->written_origin = role(s, 0)->config.origin;
    return true;
}

/* After that it can reach only role 1, which does not have them. */
static bool share_crash(struct sim *s, struct story *t)
{
    const struct node *peer = role(s, 2)->node;
    if (peer == nullptr || role(s, 0)->node == nullptr ||
        !vector_covers(&peer->replica.vector, t->written_origin, t->written_stamp))
        return false;
    sim_stop_node(s, role(s, 0), MEMORY_POWER_CUT_LOSES);
    role(s, 0)->restart_ms = s->now_ms + RESTART_MS;
    for (uint32_t i = 0; i < s->size; i++) {
        if (i != role(s, 0)->index && i != role(s, 1)->index) {
            block_pair(s, i, role(s, 0)->index, true);
            block_pair(s, i, role(s, 1)->index, true);
        }
    }
    return true;
}

static bool share_count(struct sim *s, struct story *t)
{
    if (!parts_command(s, role(s, 0), "INCRBY n0 4", 4))
        return false;
    for (uint32_t i = 0; i < s->size; i++)
        block(s, i, false);
    t->due_ms = s->now_ms + 2 * REQUEST_MS;
    return true;
}

/* --- an old image of a disk, from a clean stop ------------------------------------------------ */

static bool image_take(struct sim *s, struct story *t)
{
    struct sim_node *n = role(s, 0);
    if (s->now_ms < t->due_ms || !is_calm(s) || !disk_stop_cleanly(s, n))
        return false;
    disk_take_image(s, n);
    n->disk.older_taken = false; /* the story says when it comes back, not chance */
    n->restart_ms = s->now_ms + RESTART_MS;
    return true;
}

static bool image_count(struct sim *s, struct story *t)
{
    if (!is_calm(s) || !parts_command(s, role(s, 0), "INCRBY n0 2", 2))
        return false;
    t->written_stamp = role(s, 0)->node->replica.last_write;
    t->written_origin = role(s, 0)->config.origin;
    return true;
}

static bool image_return(struct sim *s, struct story *t)
{
    struct sim_node *n = role(s, 0);
    if (!all_cover_written(s, t))
        return false;
    sim_stop_node(s, n, MEMORY_KILL);
    disk_roll_back(s, n);
    n->restart_ms = s->now_ms + RESTART_MS;
    block(s, n->index, true);
    return true;
}

/* --- a PERSIST from before an expiry is on its way when the key expires ----------------------- */

static bool hidden_begin(struct sim *s, struct story *)
{
    return is_calm(s) && parts_command(s, role(s, 0), "INCRBY n0 1", 1);
}

static bool hidden_expire(struct sim *s, struct story *t)
{
    if (!is_calm(s) || !parts_command(s, role(s, 0), "EXPIRE n0 4", 0))
        return false;
    t->due_ms = s->now_ms + 3500;
    return true;
}

/* By then, all have confirmed the expiry. */
static bool hidden_persist(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms)
        return false;
    network_stand(s, role(s, 1)->index, role(s, 2)->index, false, true);
    t->due_ms = s->now_ms + DELTA_MS;
    return parts_command(s, role(s, 1), "PERSIST n0", 0);
}

static bool hidden_arrive(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms)
        return false;
    network_stand(s, role(s, 1)->index, role(s, 2)->index, false, false);
    t->due_ms = s->now_ms + REQUEST_MS;
    return true;
}

static bool hidden_read(struct sim *s, struct story *t)
{
    parts_read(s, role(s, 2));
    return s->now_ms >= t->due_ms;
}

/* --- a restart reads an expired key again, whose tombstone was dropped ------------------------- */

static bool reborn_count(struct sim *s, struct story *t)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (parts_has_record(&s->nodes[i]))
            return false;
    }
    t->due_ms = s->now_ms + 2 * REQUEST_MS; /* until it is synced */
    return image_count(s, t);
}

static bool reborn_restart(struct sim *s, struct story *t)
{
    const struct sim_node *n = role(s, 1);
    if (s->now_ms < t->due_ms || !all_cover_written(s, t) || !parts_shows_counter(s, n))
        return false;
    /* A disk that was full knows of no drop. Then the node has to drop the tombstone again, with all peers. */
    if (n->keeps_disk &&
        !vector_covers(&n->node->replica.durable, t->written_origin, t->written_stamp))
        return false;
    sim_stop_node(s, role(s, 1), MEMORY_KILL);
    role(s, 1)->restart_ms = s->now_ms + RESTART_MS;
    return true;
}

static bool reborn_read(struct sim *s, struct story *t)
{
    const struct sim_node *n = role(s, 1);
    if (!all_cover_written(s, t) || n->node->replica.joining)
        return false;
    if (!parts_shows_counter(s, n))
        sim_fail(s, 22, "since its restart, %s hides a counter that began after an expiry",
                 n->name);
    return true;
}

/* --- applications ------------------------------------------------------------------------------ */

static bool applications_begin(struct sim *s, struct story *t)
{
    t->script = nullptr;
    return is_calm(s);
}

/* --- only a third node has the PERSIST of a run that has crashed --------------------------- */

static bool orphan_crash(struct sim *s, struct story *t)
{
    const struct node *writer = role(s, 1)->node, *third = role(s, 0)->node;
    if (writer == nullptr || third == nullptr ||
        !vector_covers(&third->replica.vector, writer->replica.origin, writer->replica.last_write))
        return false;
    network_reset(s, t->roles[1], t->roles[2]);
    stop_for(s, role(s, 1), 1);
    checker_upset_all(s);
    /* With even seeds, the third node does not meet the next run. */
    s->blocked[t->roles[0]][t->roles[1]] = s->plan.seed % 2 == 0;

    return true;
}

/* --- new nodes ----------------------------------------------------------------------------- */

static void restart_with_peer(struct sim *s, struct sim_node *n, const struct sim_node *peer)
{
    uint32_t peers = n->peers;
    stop_for(s, n, RESTART_MS);
    n->peers = 1u << peer->index;
    sim_start_node(s, n);
    n->peers = peers;
}

static bool search_start(struct sim *s, struct story *t)
{
    block(s, role(s, 0)->index, true);
    restart_with_peer(s, role(s, 1), role(s, 0));
    restart_with_peer(s, role(s, 2), role(s, 1));
    t->due_ms = s->now_ms + DELTA_MS;
    return true;
}

static bool search_end(struct sim *s, struct story *t)
{
    if (s->now_ms < t->due_ms)
        return false;
    block(s, role(s, 0)->index, false);
    return true;
}

/* Only the first node has run so far, and only it has a disk. */
static bool part_write(struct sim *s, struct story *t)
{
    if (s->nodes[0].node == nullptr || s->nodes[0].node->replica.joining || s->nodes[1].exists)
        return false;
    for (unsigned i = 0; i < 6; i++) {
        uint64_t stamp =
            visits_ask(s, s->nodes, "EVAL redis.call('SET',KEYS[1],('x'):rep(%u)) 1 large%u\n",
                       LINK_FRAME_BYTES, i);
        t->written_stamp = i == 2 ? stamp : t->written_stamp;
    }
    t->written_origin = s->nodes[0].config.origin;
    return true;
}

/* The second node gets the data as a stream, so its vector grows while it is still new. */
static bool part_begin(struct sim *s, struct story *t)
{
    if (!part_write(s, t))
        return false;
    stop_for(s, &s->nodes[1], RESTART_MS);
    return true;
}

static bool part_interrupt(struct sim *s, struct story *t)
{
    const struct node *n = s->nodes[1].node;
    if (n == nullptr || !vector_covers(&n->replica.vector, t->written_origin, t->written_stamp))
        return false;
    network_reset(s, 0, 1);
    stop_for(s, &s->nodes[0], LONG_WAIT_MS);
    stop_for(s, &s->nodes[2], RESTART_MS);
    return true;
}

static bool part_pass_on(struct sim *s, struct story *t)
{
    const struct node *n = s->nodes[2].node;
    if (n == nullptr || n->replica.counters.records_received == 0)
        return false;
    network_reset(s, 1, 2);
    stop_for(s, &s->nodes[0], DELTA_MS);
    stop_for(s, &s->nodes[1], DELTA_MS);
    t->due_ms = s->now_ms + DELTA_MS;
    return true;
}

static bool part_end(struct sim *s, struct story *t)
{
    const struct node *n = s->nodes[2].node;
    if (n != nullptr && !n->replica.joining && n->replica.counters.records_received > 0 &&
        !vector_covers(&n->replica.vector, t->written_origin, t->written_stamp))
        sim_fail(s, 19, "%s serves clients with a part of the data", s->nodes[2].name);
    return s->now_ms >= t->due_ms;
}

/* --- a peer that has only begun to fetch the data of a damaged node ------------------------- */

static bool is_written_to_disk(const struct sim *s, const struct story *t)
{
    const struct node *n = s->nodes[0].node;
    return n != nullptr && vector_covers(&n->replica.durable, t->written_origin, t->written_stamp);
}

/* The new run has written nothing, so the second node gets its stream from the beginning, and the data by a delta. */
static bool witness_restart(struct sim *s, struct story *)
{
    stop_for(s, &s->nodes[0], RESTART_MS);
    stop_for(s, &s->nodes[1], RESTART_MS);
    s->bytes_per_s[0][1] = LINK_FRAME_BYTES;
    return true;
}

static bool witness_interrupt(struct sim *s, struct story *t)
{
    const struct link *l = delta_of(&s->nodes[1]);
    if (l == nullptr || l->delta_in.records == 0 || !is_written_to_disk(s, t))
        return false;
    network_reset(s, 0, 1);
    block(s, 0, true);
    s->bytes_per_s[0][1] = 0;
    return true;
}

/* The record stays intact, so a peer that knows its run counts as one that has had the data. */
static bool witness_write(struct sim *s, struct story *t)
{
    t->due_ms = s->now_ms + LATER_MS;
    return s->nodes[0].node != nullptr && visits_ask(s, s->nodes, "SET intact v\n") != 0;
}

static bool witness_damage(struct sim *s, struct story *t)
{
    if (!wait_until_due(s, t) || !is_written_to_disk(s, t))
        return false;
    disk_damage_text(s, s->nodes, "large2");
    block(s, 0, false);
    t->due_ms = s->now_ms + DOWN_MS;
    return true;
}

static bool witness_end(struct sim *s, struct story *t)
{
    const struct node *n = s->nodes[0].node;
    if (n != nullptr && !n->replica.joining &&
        !vector_covers(&n->replica.vector, t->written_origin, t->written_stamp))
        sim_fail(s, 19, "%s counts as repaired by a peer that never had its data",
                 s->nodes[0].name);
    return s->now_ms >= t->due_ms;
}

/* --- a delta brings the new life of a key -------------------------------------------------- */

/* Role 1 does not hear role 2, so it cannot drop the key when it has expired. */
static bool first_begin(struct sim *s, struct story *t)
{
    if (!is_calm(s))
        return false;
    checker_upset_all(s);
    s->blocked[t->roles[2]][t->roles[1]] = true;
    visits_ask(s, role(s, 0), "MULTI\nHSET first old v\nPEXPIRE first 300\nEXEC\n");
    return true;
}

static bool first_create_again(struct sim *s, struct story *t)
{
    struct sim_node *n = role(s, 0);
    struct record rec;
    if (n->node == nullptr || n->node->replica.joining ||
        store_find_in(n->node->replica.store, VISITS_DATABASE, bytes_text("first"), &rec))
        return false;
    t->written_stamp = visits_ask(s, n, "HSET first new v\n");
    t->written_origin = n->config.origin;
    interrupt(s, n, role(s, 1));
    return buffer_bytes(&s->scratch).data[0] == '1';
}

static bool first_read(struct sim *s, struct story *t)
{
    if (!all_cover_written(s, t))
        return false;
    visits_ask(s, role(s, 1), "HLEN first\n");
    if (buffer_bytes(&s->scratch).data[0] == '0')
        sim_fail(s, 37, "%s hides a key that was created again", role(s, 1)->name);
    return true;
}

/* --- a late delete changes a score in a key that is also a stream -------------------------- */

/* Each telling has a key of its own. */
static bool types_ask(struct sim *s, uint32_t by, const char *command, const char *rest)
{
    if (role(s, by)->node == nullptr)
        return false;
    visits_ask(s, role(s, by), "%s types%llu %s\n", command,
               (unsigned long long)s->story_told.next_ms, rest);
    s->story_told.due_ms = s->now_ms + RESTART_MS;
    return true;
}

static bool types_begin(struct sim *s, struct story *t)
{
    if (!is_calm(s))
        return false;
    network_stand(s, t->roles[1], t->roles[0], false, true);
    network_stand(s, t->roles[2], t->roles[0], false, true);
    char entry[VISITS_LINE_BYTES];
    snprintf(entry, sizeof entry, "* f %0200u", 0u);
    for (unsigned i = 0; i < 64; i++) /* so that the member's page ends with an entry */
        types_ask(s, 2, "XADD", entry);
    return types_ask(s, 0, "ZADD", "5 m");
}

static bool types_delete(struct sim *s, struct story *t)
{
    return wait_until_due(s, t) && types_ask(s, 1, "DEL", "");
}

static bool types_count(struct sim *s, struct story *t)
{
    if (!wait_until_due(s, t))
        return false;
    network_stand(s, t->roles[2], t->roles[0], false, false);
    types_ask(s, 0, "ZADD", "7 n"); /* so that the set keeps its ranks */
    return types_ask(s, 0, "ZINCRBY", "1 m");
}

static bool types_arrive(struct sim *s, struct story *t)
{
    if (!wait_until_due(s, t))
        return false;
    network_stand(s, t->roles[1], t->roles[0], false, false);
    t->due_ms = s->now_ms + RESTART_MS;
    return true;
}

/* The store checks that the member has the rank of its score. */
static bool types_read(struct sim *s, struct story *t)
{
    return wait_until_due(s, t) && types_ask(s, 0, "ZREM", "m");
}

/* --- a hash is deleted while the walk of a snapshot is among its fields --------------------- */

/* This story is never drawn, so that the seeds keep their stories. */

#define HOLLOW_FIELDS  100u
#define HOLLOW_WAIT_MS 50u /* so that a rewind can name a time before the delete */

/* Returns its partition. That is one of the last, so that the walk meets no later write after it. */
static uint32_t hollow_key(char key[24])
{
    uint32_t partition = 0;
    for (unsigned i = 0; partition < STORE_PARTITIONS - 8; i++) {
        snprintf(key, 24, "hollow%u", i);
        partition = store_partition_in(VISITS_DATABASE, bytes_text(key));
    }
    return partition;
}

static bool hollow_write(struct sim *s, struct story *)
{
    char key[24];
    if (!is_calm(s))
        return false;
    hollow_key(key);
    for (unsigned i = 0; i < HOLLOW_FIELDS; i++)
        visits_ask(s, role(s, 0), "HSET %s f%u v\n", key, i);
    return true;
}

static bool hollow_snapshot(struct sim *s, struct story *)
{
    struct storage *storage = role(s, 0)->disk.storage;
    return storage != nullptr && storage_snapshot(storage) == 0;
}

static bool hollow_await_walk(struct sim *s, struct story *t)
{
    char key[24];
    const struct storage *storage = role(s, 0)->disk.storage;
    if (storage == nullptr || storage->snapshot.dump.stage != DUMP_FILE_WRITING)
        return false;
    const struct store_cursor *cursor = &storage->snapshot.dump.dump.cursor;
    t->due_ms = s->now_ms + HOLLOW_WAIT_MS;
    return cursor->in_parts && cursor->partition == hollow_key(key);
}

static bool hollow_delete(struct sim *s, struct story *t)
{
    char key[24];
    hollow_key(key);
    return wait_until_due(s, t) && role(s, 0)->node != nullptr &&
           visits_ask(s, role(s, 0), "DEL %s\n", key) != 0;
}

/* --- the history must shrink after a flush, and the link of its next base fails -------------- */

/* This story is never drawn either. It needs --with history. */

/* Of two snapshots in a row, the second does not become a base. */
static bool base_snapshot(struct sim *s, struct story *t)
{
    struct storage *storage = role(s, 0)->disk.storage;
    if (storage == nullptr || !wait_until_due(s, t))
        return false;
    storage->config.snapshot_bytes = UINT32_MAX; /* no other snapshot follows */
    t->due_ms = s->now_ms + REQUEST_MS;
    return hollow_snapshot(s, t);
}

static bool base_flush(struct sim *s, struct story *t)
{
    struct sim_node *n = role(s, 0);
    if (n->disk.storage == nullptr || !wait_until_due(s, t))
        return false;
    t->segment = n->disk.storage->current.number;
    return visits_ask(s, n, "FLUSHDB\n") != 0;
}

static bool base_fail_link(struct sim *s, struct story *t)
{
    struct sim_node *n = role(s, 0);
    if (n->disk.storage == nullptr || n->disk.storage->current.number < t->segment + 2)
        return false;
    const struct disk_request *r = &n->disk.storage->history.request;
    n->disk.config.history_bytes = n->disk.storage->config.history_bytes = 1;
    if (!r->busy || r->operation != DISK_LINK || strstr(r->name, "snapshot") == nullptr)
        return false;
    n->disk.memory.dials.request_error_one_in = 1;
    n->disk.failing_until_ms = s->now_ms + RESTART_MS;
    t->due_ms = s->now_ms + DELTA_MS;
    return true;
}

/* --- telling them -------------------------------------------------------------------------- */

#define STEPS_MAX 7u

static step *const stories[STORY_COUNT][STEPS_MAX] = {
    [STORY_OVERTAKEN] = {overtaken_begin, overtaken_end_origin, overtaken_delete, overtaken_serve,
                         overtaken_confirm, wait_until_due},
    [STORY_THIRD] = {third_begin, third_leave, third_forget, third_restart, third_meet, third_end},
    [STORY_LATE] = {late_begin, late_delete, late_interrupt, late_arrive, wait_until_due},
    [STORY_FORCED] = {third_begin, forced_delete},
    [STORY_WALKED] = {late_begin, walked_delete, walked_snapshot, walked_arrive, walked_restart,
                      wait_until_due},
    [STORY_AHEAD] = {ahead_begin, ahead_write, ahead_write_later, ahead_set_right, ahead_write_last,
                     clocks_end},
    [STORY_BEHIND] = {ahead_begin, behind_write, behind_meet, behind_set_right, clocks_end},
    [STORY_TOGETHER] = {ahead_begin, together_write, together_die, together_ready},
    [STORY_CONFIRMED] = {third_begin, confirmed_delete, confirmed_expire, confirmed_arrive,
                         wait_until_due},
    [STORY_SHARE] = {share_begin, share_lose, share_crash, share_count, wait_until_due},
    [STORY_HIDDEN] = {hidden_begin, hidden_expire, hidden_persist, hidden_arrive, hidden_read},
    [STORY_IMAGE] = {share_begin, image_take, image_count, image_return, share_count,
                     wait_until_due},
    [STORY_REBORN] = {hidden_begin, hidden_expire, reborn_count, reborn_restart, reborn_read},
    [STORY_APPLICATIONS] = {applications_begin, applications_tell},
    [STORY_ORPHAN] = {hidden_begin, hidden_expire, hidden_persist, orphan_crash, hidden_arrive,
                      hidden_read},
    [STORY_SEARCH] = {third_begin, search_start, search_end},
    [STORY_PART] = {part_begin, part_interrupt, part_pass_on, part_end},
    [STORY_FIRST] = {first_begin, first_create_again, first_read},
    [STORY_TYPES] = {types_begin, types_delete, types_count, types_arrive, types_read},
    [STORY_WITNESS] = {part_write, witness_restart, witness_interrupt, witness_write,
                       witness_damage, witness_end},
    [STORY_HOLLOW] = {hollow_write, hollow_snapshot, hollow_await_walk, hollow_delete},
    [STORY_BASE] = {hollow_write, base_snapshot, base_snapshot, base_flush, base_fail_link,
                    wait_until_due},
};

enum story_kind story_drawn(const struct sim_plan *plan)
{
    uint64_t drawn = hash_mix(plan->seed, 6);
    unsigned count = plan->parts == PARTS_HASHES
                         ? STORY_APPLICATIONS
                         : STORY_SHARE; /* older stories stay as they were */
    if (plan->parts == PARTS_APPLICATIONS && drawn % 4 == 1)
        return STORY_APPLICATIONS;
    return drawn % 4 != 0 || plan->parts >= PARTS_BANK
               ? STORY_NONE
               : (enum story_kind)(1 + drawn / 4 % (count - 1));
}

void story_plan(struct sim_plan *plan, enum story_kind kind)
{
    plan->story = (uint32_t)kind;
    if (kind == STORY_NONE)
        return;
    if (kind == STORY_OVERTAKEN && plan->nodes < 4)
        plan->nodes = 4;
    if (plan->keys < 2)
        plan->keys = 2;
    /* What would keep the story from being told, or let the checker make an exception. */
    plan->faults &=
        ~(1u << FAULT_SKEW | 1u << FAULT_CLOCK | 1u << FAULT_MEMORY | 1u << FAULT_ALLOCATION |
          1u << FAULT_DISK | 1u << FAULT_ROLLBACK | 1u << FAULT_JOIN | 1u << FAULT_SAME_NAME |
          1u << FAULT_AWAY | 1u << FAULT_FORGET | 1u << FAULT_TOMBSTONES);
    if (kind == STORY_LATE || kind == STORY_FORCED || kind == STORY_WALKED)
        plan->faults |= 1u << FAULT_TOMBSTONES;
    if (kind == STORY_FORCED || kind == STORY_WALKED)
        plan->faults |= 1u << FAULT_BUSY; /* so that a scan takes its time */
    if (kind == STORY_WALKED)
        plan->faults |= 1u << FAULT_DISK | 1u << FAULT_POWER;
    if (kind >= STORY_SHARE) {
        plan->parts = kind == STORY_APPLICATIONS ? PARTS_APPLICATIONS : PARTS_HASHES;
        plan->parts = kind >= STORY_SEARCH ? PARTS_LIVES : plan->parts;
        plan->parts = kind == STORY_BASE ? PARTS_BANK : plan->parts; /* the flush would end lives */
        parts_plan(plan);
    } else if (plan->parts >= PARTS_BANK) {
        plan->parts = PARTS_NONE; /* the other modes lack the strings that these stories write */
    }
    if (kind == STORY_SHARE)
        plan->faults |= 1u << FAULT_DISK | 1u << FAULT_POWER;
    if (kind == STORY_AHEAD || kind == STORY_TOGETHER || kind >= STORY_IMAGE)
        plan->faults |= 1u << FAULT_DISK;
    plan->fault_one_in *= 16;
}

void story_open(struct sim *s)
{
    random_init(&s->story_told.random, hash_mix(s->plan.seed, 7));
    s->story_told.next_ms = 2000;
}

static void begin(struct sim *s, struct story *t)
{
    uint32_t order[SIM_NODES_MAX];
    for (uint32_t i = 0; i < s->size; i++)
        order[i] = i;
    for (uint32_t i = 0; i < STORY_ROLES; i++) {
        uint32_t k = i < s->size ? i + pick(s, s->size - i) : 0, other = order[k];
        order[k] = order[i % s->size];
        t->roles[i] = order[i % s->size] = other;
    }
    t->under_way = true;
    t->step = 0;
    t->give_up_ms = s->now_ms + WAIT_MS;
}

static void end(struct sim *s, struct story *t, const char *how)
{
    sim_tell(s, "story '%s': %s at step %u", story_names[s->plan.story], how, t->step);
    for (uint32_t i = 0; i < s->size; i++) {
        for (uint32_t k = 0; k < s->size; k++) {
            network_stand(s, i, k, false, false);
            network_stand(s, i, k, true, false);
        }
    }
    if (s->plan.story == STORY_THIRD || s->plan.story == STORY_WALKED)
        block(s, role(s, 2)->index, false);
    if (s->plan.story == STORY_BEHIND || s->plan.story == STORY_TOGETHER ||
        s->plan.story == STORY_FIRST || s->plan.story == STORY_ORPHAN)
        block(s, role(s, 1)->index, false);
    for (uint32_t i = 0;
         i < s->size && (s->plan.story == STORY_SHARE || s->plan.story == STORY_IMAGE); i++)
        block(s, i, false);
    for (uint32_t i = 1; i <= 2 && s->plan.story >= STORY_AHEAD; i++)
        role(s, i)->clock = (struct sim_clock){};
    t->under_way = false;
    t->next_ms = s->now_ms + 500 + pick(s, 4000);
}

void story_step(struct sim *s)
{
    struct story *t = &s->story_told;
    if (s->plan.story == STORY_NONE || s->now_ms < t->next_ms)
        return;
    if (!t->under_way)
        begin(s, t);
    step *const *steps = stories[s->plan.story];
    if (steps[t->step](s, t)) {
        t->step++;
        t->give_up_ms = s->now_ms + (s->plan.story >= STORY_AHEAD ? LONG_WAIT_MS : WAIT_MS);
        sim_tell(s, "story '%s': step %u", story_names[s->plan.story], t->step);
    }
    if (steps[t->step] == nullptr)
        end(s, t, "told");
    else if (s->now_ms >= t->give_up_ms)
        end(s, t, "given up");
}
