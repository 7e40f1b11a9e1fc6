/* The states of a move, and what each command does in them. docs/internals/moves.md shows them as a table. */
#include "../shared/tool.h"
#include "move_mark.h"
#include "move_sources.h"
#include "move_ways.h"

enum task { IN, BACK, RETIRE_IN, RETIRE_BACK, CANCEL };

/* What Redis shows, compared with the cluster's record. */
enum sign {
    ANY = 0,
    OTHER_FENCE = 1, /* a move that is not the record's has fenced it */
    NAMED = 2, /* the record names it, or its fence */
    SAME = 4, /* it is the process in the record's note, and still a primary */
    NO_NOTE = 8, /* the run has copied nothing */
    MARKED = 16, /* it has the incomplete copy of a way back */
    ONLY_COPY = 32, /* and nothing else */
    ABANDONED = 64, /* the cluster has moved from it, and --force is not given */
    FORCED = 128, /* the same with --force */
    IN_USE = 256 /* the cluster has keys */
};

enum action {
    GO, /* deletes nothing */
    RESUME, /* deletes an incomplete copy, whose source still has the data */
    REPLACE, /* deletes the target's data only with --flush */
    REFUSE
};

#define MAY_BE_NEWEST                                                                              \
    "Redis has stopped, restarted or failed over, so the cluster's copy may be the newest one. "   \
    "simple-kv backup -n NODE FILE saves its keys"
#define HAS_NOT_SWITCHED "no move between these servers has switched; leave out --retire"

/* The first rule that fits applies. state: of the record; NULL = any. */
static const struct rule {
    enum task task;
    const char *state;
    unsigned signs;
    enum action action;
    const char *reason;
} RULES[] = {
    {IN, nullptr, OTHER_FENCE, REFUSE,
     "another move has fenced Redis, so its data may be stale. To open it, add --cancel"},
    {IN, nullptr, MARKED, REFUSE,
     "Redis has only the incomplete copy of a move to it. To go on with that move, swap FROM and "
     "TO. To give it up, add --cancel"},
    {IN, "filling", SAME | NAMED, RESUME, nullptr},
    {IN, "filling", NO_NOTE, REPLACE, nullptr},
    {IN, "filling", ANY, REPLACE, MAY_BE_NEWEST},
    {IN, "switched", FORCED, REPLACE, nullptr},
    {IN, "switched", ABANDONED, REFUSE,
     "a move into this cluster has switched, and another copy would delete the writes since then. "
     "If that move was interrupted, redirect the applications, and add --retire. If it was a "
     "rehearsal, first end it with --cancel. To give up those writes, add --flush --force"},
    {IN, "switched", ANY, REFUSE,
     "a move from another address has switched, and another copy would delete the writes since "
     "then. If that move was a rehearsal, first end it with --cancel"},
    {IN, "fenced", ANY, REFUSE, "a move out of this cluster is not complete. End it with --cancel"},
    {IN, nullptr, ABANDONED | IN_USE, REFUSE,
     "this cluster has moved from that Redis, so another copy would delete the writes since then. "
     "To give up those writes, add --flush --force"},
    {IN, nullptr, ANY, REPLACE, nullptr},

    {BACK, "filling", ANY, REFUSE,
     "the cluster has only the incomplete copy of a move into it. To go on with that move, swap "
     "FROM and TO. To give it up, add --cancel"},
    {BACK, "left", ANY, REFUSE,
     "a move out of this cluster has switched, so its data is stale. Redirect the applications to "
     "Redis, and add --retire. If Redis has lost the data, --cancel opens the cluster as it was at "
     "the switch"},
    {BACK, nullptr, ONLY_COPY, RESUME, nullptr},
    {BACK, nullptr, MARKED, REPLACE,
     "another client has written to it since the last copy began, or one side has restarted, so "
     "it may have the newest data"},
    {BACK, "fenced", ANY, REPLACE,
     "the last run stopped just before the switch, so clients may have written to it since"},
    {BACK, nullptr, ANY, REPLACE, nullptr},

    {RETIRE_IN, nullptr, MARKED, REFUSE,
     "the way back has begun; swap FROM and TO, and leave out --retire"},
    {RETIRE_IN, "switched", NAMED, GO, nullptr},
    {RETIRE_IN, nullptr, ANY, REFUSE, HAS_NOT_SWITCHED},

    {RETIRE_BACK, "left", SAME, GO, nullptr},
    {RETIRE_BACK, "left", ANY, REFUSE,
     "Redis has restarted since the switch, or is another server. Check its data before you stop "
     "the nodes. If it has lost the data, --cancel opens the cluster as it was at the switch"},
    {RETIRE_BACK, nullptr, ANY, REFUSE, HAS_NOT_SWITCHED},

    {CANCEL, "filling", SAME, RESUME, nullptr},
    {CANCEL, "filling", NO_NOTE, GO, nullptr},
    {CANCEL, "filling", ANY, REPLACE, MAY_BE_NEWEST},
    {CANCEL, nullptr, ANY, GO, nullptr}};

static unsigned read_signs(struct move *m)
{
    bool is_marked = move_mark_exists(m->redis), is_only_copy = is_marked && move_mark_holds(m);
    uint64_t fence = fence_run(m->redis);
    bool has_keys = move_contents_of(m->node).keys > 0;
    remote_query(m->redis, "INFO");
    move_read_record(m);
    bool is_source = move_sources_have(buffer_bytes(&m->node->info), m->redis);
    uint64_t process = move_read_note(m).process;
    bool has_fence =
        fence != 0 && fence == remote_number(m->node, "run") && !move_state_is(m, "open");
    bool is_same =
        process == move_process_of(&m->redis->info) && remote_field_is(m->redis, "role", "master");
    return (fence != 0 && !has_fence ? OTHER_FENCE : 0u) |
           (has_fence || remote_field_is(m->node, "other", m->redis->name) ? NAMED : 0u) |
           (is_same ? SAME : 0u) | (process == 0 ? NO_NOTE : 0u) | (is_marked ? MARKED : 0u) |
           (is_only_copy ? ONLY_COPY : 0u) | (has_keys ? IN_USE : 0u) |
           (is_source ? m->request.forces ? FORCED : ABANDONED : 0u);
}

static const struct rule *find_rule(const struct move *m, unsigned signs)
{
    const struct move_request *q = &m->request;
    enum task task = q->is_inward ? (q->retires ? RETIRE_IN : IN) : q->retires ? RETIRE_BACK : BACK;
    const struct rule *r = RULES;
    while (r->task != (q->cancels ? CANCEL : task) || (r->signs & ~signs) != 0 ||
           (r->state != nullptr && !move_state_is(m, r->state)))
        r++;
    return r;
}

/* A closed side refuses FLUSHALL, which steps_would_delete() would advise. */
static const char *way_to_delete(struct move *m, bool is_back)
{
    if (!is_back && move_state_is(m, "filling"))
        return "simple-kv backup -n NODE FILE saves it. To delete it, add --cancel --flush";
    bool is_closed = is_back ? fence_run(m->redis) != 0 : move_state_is(m, "left");
    return is_closed
               ? "--cancel opens it with this data. If the data must go, then send it FLUSHALL"
               : nullptr;
}

bool move_would_replace(struct move *m)
{
    return find_rule(m, read_signs(m))->action == REPLACE;
}

/* A node that was away may have missed a switch or a --cancel. The wait for a majority also fetches the newest record. */
static bool has_current_record(struct move *m)
{
    struct remote probe;
    move_connect_like(m, &probe, m->node);
    bool is_current = steps_confirm(&probe);
    move_take_failure(m, &probe);
    if (is_current && !m->has_warned_of_loss) {
        remote_query(&probe, "INFO simple-kv");
        m->has_warned_of_loss = tool_majority_lost_data(&probe);
        if (m->has_warned_of_loss)
            tool_say("warning: %s " TOOL_MAJORITY_LOST_DATA ", such as a step of the move",
                     m->node->name);
    }
    remote_close(&probe);
    if (!is_current)
        steps_object(&m->steps, STATUS_FAILED, m->node->name,
                     "without a majority, it may have missed a step of the move%s",
                     m->request.cancels ? ". If the whole cluster is gone for good, stop this node "
                                          "too: --cancel then opens only Redis"
                                        : "");
    return is_current;
}

bool move_judge(struct move *m)
{
    if (m->node->status == 0 && !has_current_record(m))
        return false;
    struct move_contents cluster = move_contents_of(m->node), redis = move_contents_of(m->redis);
    unsigned signs = read_signs(m);
    const struct rule *r = find_rule(m, signs);
    bool is_back = r->task == BACK, flushes = m->request.flushes;
    if (r->task != CANCEL && mirror_failure(&m->mirror) != nullptr)
        return false;
    if (r->action == REFUSE)
        steps_object(&m->steps, STATUS_FAILED, nullptr, "%s", r->reason);
    if (r->action == REFUSE || r->action == GO)
        return r->action == GO;
    m->replaces_switched = r->task == IN && move_state_is(m, "switched");
    redis.keys -= (signs & MARKED) != 0 && redis.keys > 0;
    struct deletion d = {.who = is_back ? m->redis->name : m->node->name,
                         .keys = is_back ? redis.keys : cluster.keys,
                         .replacements = is_back ? cluster.keys : redis.keys,
                         .doubt = r->reason,
                         .way = way_to_delete(m, is_back),
                         .consent = r->action == RESUME ? "this command" : "--flush",
                         .has_consent = r->action == RESUME || flushes};
    if (r->task == CANCEL && (flushes || r->action == REPLACE))
        d.replacements = d.keys; /* a closed cluster has no other way to be emptied */
    steps_would_delete(&m->steps, &d);
    if (d.keys == 0 && !d.has_consent && (is_back ? redis : cluster).has_libraries)
        steps_object(&m->steps, STATUS_FAILED, d.who,
                     "it has functions. To delete them, add --flush");
    return m->steps.status == 0;
}
