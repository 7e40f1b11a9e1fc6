#include "late_writes.h"

#include "../shared/info_text.h"
#include "redis_replicas.h"

#include <inttypes.h>
#include <poll.h>

#define LOOK_MS   100
#define REPORT_MS 5000u
/* Redis counts as stopped, and not as restarting, after so many times KV_TIMEOUT. */
#define STOPPED_TIMEOUTS 4

struct watch {
    uint64_t process, changes, seal, replicas, in_sync, refusals; /* at the last look */
    bool was_open, was_unsealed, is_saved;
    uint64_t late, refused; /* writes */
    uint64_t told_late, told_refused, told_ms;
};

uint64_t late_writes_seal(struct remote *redis)
{
    if (fence_run(redis) == 0)
        return 2 * write_calls_count(redis).all;
    struct bytes calls = remote_try(redis, "INFO commandstats").text;
    return 2 * info_text_count(calls, "cmdstat_config|set") + 1; /* odd, unlike the other kind */
}

static void report(struct move *m, struct watch *w)
{
    if (upstream_clock_ms() < w->told_ms + REPORT_MS)
        return;
    if (w->late > w->told_late)
        move_say(m, "Late writes: Redis has accepted %" PRIu64 ". simple-kv does not have them.",
                 w->late);
    else if (w->refused > w->told_refused)
        move_say(m, "A client still uses the old address. Writes that Redis has refused: %" PRIu64,
                 w->refused);
    else
        return;
    w->told_late = w->late;
    w->told_refused = w->refused;
    w->told_ms = upstream_clock_ms();
}

/* The user may have cancelled the move, or begun the way back. If the node does not answer, the switch counts. */
static bool switch_holds(struct move *m)
{
    move_connect(m, m->node);
    bool holds = m->node->status != 0 ||
                 (move_state_is(m, "switched") && remote_number(m->node, "run") == m->run);
    m->node->status = 0;
    return holds;
}

/* Returns false if the user has opened Redis on purpose. */
static bool keep_fence(struct move *m, bool has_restarted)
{
    if (fence_run(m->redis) != 0 || m->redis->status != 0)
        return true;
    if (!has_restarted)
        return m->needs_stopped_writers;
    if (!switch_holds(m))
        return false;
    m->needs_stopped_writers = !fence_write(m->redis, fence_of_run(m->run));
    move_say(m, "Redis has restarted, or another server has its address. It %s.",
             m->needs_stopped_writers ? "accepts writes" : "is fenced again");
    return true;
}

static void mind_replicas(struct move *m, struct watch *w)
{
    uint64_t replicas = remote_number(m->redis, "connected_slaves");
    uint64_t in_sync = redis_replicas_in_sync(buffer_bytes(&m->redis->info));
    if (replicas < w->replicas)
        move_say(m, "Redis has lost a replica. If that server is the primary now, stop it.");
    if (in_sync > w->in_sync && !m->needs_stopped_writers)
        redis_replicas_fence(m);
    w->replicas = replicas;
    w->in_sync = in_sync;
}

/* A write between INFO and the seal shows in the seal now, and in the changes at the next look. */
static void count_late_writes(struct move *m, struct watch *w, bool has_restarted)
{
    uint64_t changes = fields_number(buffer_bytes(&m->redis_info), LATE_WRITES_FIELD);
    uint64_t seal = late_writes_seal(m->redis);
    bool is_unsealed = seal == 0 || seal != w->seal;
    /* The replay of an append-only file counts as changes, but not as calls. Unknown calls wrap around. */
    uint64_t calls = has_restarted && w->was_open ? write_calls_count(m->redis).all - 1 : 0;
    if (has_restarted)
        w->late += calls < changes ? calls : changes;
    else if (is_unsealed || w->was_unsealed) /* a save starts the count anew */
        w->late += changes < w->changes ? changes : changes - w->changes;
    w->changes = changes;
    w->seal = seal;
    w->was_unsealed = has_restarted ? calls > 0 : is_unsealed;
}

/* Returns false if there is nothing more to watch. */
static bool look(struct move *m, struct watch *w)
{
    struct remote *r = m->redis;
    if (r->status != 0)
        move_connect(m, r);
    remote_query(r, "INFO");
    if (r->status != 0 || remote_field_is(r, "loading", "1"))
        return true;
    bool has_restarted = move_process_of(&r->info) != w->process;
    w->was_open |= has_restarted && fence_run(r) == 0;
    w->is_saved &= !w->was_open;
    if (!keep_fence(m, has_restarted))
        return false;
    w->process = move_process_of(&r->info);
    uint64_t refusals = info_text_count(buffer_bytes(&r->info), FENCE_REFUSALS_FIELD);
    w->refused += refusals > w->refusals ? refusals - w->refusals : 0;
    w->refusals = refusals;
    mind_replicas(m, w);
    buffer_move(&m->redis_info, &r->info);
    count_late_writes(m, w, has_restarted);
    w->was_open = false;
    report(m, w);
    return true;
}

void late_writes_watch(struct move *m, bool was_open, bool is_saved)
{
    remote_query(m->redis, "INFO");
    struct bytes info = buffer_bytes(&m->redis->info);
    struct move_note note = move_read_note(m);
    struct watch w = {.process = note.process,
                      .changes = note.changes,
                      .seal = note.seal,
                      .in_sync = redis_replicas_in_sync(info),
                      .refusals = info_text_count(info, FENCE_REFUSALS_FIELD),
                      .was_open = was_open,
                      .is_saved = is_saved};
    uint64_t begun_ms = upstream_clock_ms(), seen_ms = begun_ms;
    uint64_t patience_ms = (uint64_t)(upstream_timeout_s() * 1000 * STOPPED_TIMEOUTS);
    if (m->has_sentinels || remote_number(m->redis, "connected_slaves") > 0)
        move_say(m, "First stop the Sentinels and replicas of Redis.");
    if (m->request.watch_ms > 0)
        move_say(m,
                 "Stop Redis now. Until then, this command reports late writes; Ctrl-C ends it.");
    for (;; poll(nullptr, 0, LOOK_MS)) {
        if (!look(m, &w)) {
            move_say(m, "The fence was lifted: Redis accepts writes again.");
            break;
        }
        uint64_t now_ms = upstream_clock_ms();
        seen_ms = m->redis->status == STATUS_CONNECT ? seen_ms : now_ms;
        if (now_ms - seen_ms > patience_ms)
            move_say(m, "Redis has stopped. If it starts again, it %s writes.",
                     w.is_saved ? "refuses" : "accepts");
        if (now_ms - seen_ms > patience_ms || now_ms - begun_ms >= m->request.watch_ms)
            break;
    }
    m->redis->status = 0;
    if (w.late > 0)
        remote_fail(m->redis, STATUS_FAILED, "late writes, which simple-kv does not have: %" PRIu64,
                    w.late);
    info = buffer_bytes(&m->redis_info);
    if (fields_text(info, "master_host").size > 0 && !redis_replicas_have_fenced_primary(m, info))
        remote_fail(m->redis, STATUS_FAILED,
                    "it has failed over to a server without the fence, which may have accepted "
                    "writes that simple-kv does not have");
}
