/* What the clients of the leader ports send, and which replies one Redis could have given. */
#include "leader_internal.h"

#include <stdlib.h>

/* Not APPEND, which writes a long string in pieces: the checker reads which record of the log has won. */
#define APPEND_SCRIPT                                                                              \
    "local v=(redis.call('GET',KEYS[1])or'')..ARGV[1] redis.call('SET',KEYS[1],v) return v"
#define UNLOCK_SCRIPT                                                                              \
    "if redis.call('GET',KEYS[1])==ARGV[1] then return redis.call('DEL',KEYS[1]) end return 0"
#define AUDIT_SCRIPT                                                                               \
    "return {redis.call('LRANGE',KEYS[1],0,-1),0,redis.call('LRANGE',KEYS[2],0,-1)}"

/* --- requests -------------------------------------------------------------------------------- */

/* words: parted by '|'. */
static void put_command(struct buffer *out, const char *words)
{
    unsigned count = 1;
    for (const char *at = words; *at != 0; at++)
        count += *at == '|';
    buffer_printf(out, "*%u\r\n", count);
    for (const char *at = words; count > 0; count--) {
        int size = (int)strcspn(at, "|");
        buffer_printf(out, "$%d\r\n%.*s\r\n", size, size, at);
        at += size + 1;
    }
}

/* The lock has no expiry. So clients also remove one whose owner never learnt that it has it. */
static uint32_t lock_to_release(struct history *h)
{
    uint32_t lock = h->holder != 0 && !h->requests[h->holder].released ? h->holder : h->obstacle;
    if (h->requests[lock].state == REQUEST_SENT)
        return 0;
    h->requests[lock].released = true;
    return lock;
}

uint32_t history_request(struct sim *s, enum request_kind kind, struct buffer *out)
{
    static const char *const commands[] = {
        [REQUEST_APPEND] = "EVAL|" APPEND_SCRIPT "|1|" LOG_KEY "|%05u ",
        [REQUEST_READ] = "GET|" LOG_KEY,
        [REQUEST_ID] = "INCR|ids",
        [REQUEST_LOCK] = "SET|lock|%u|NX|GET",
        [REQUEST_UNLOCK] = "EVAL|" UNLOCK_SCRIPT "|1|lock|%u",
        [REQUEST_PUSH] = "LPUSH|jobs|%u",
        [REQUEST_POP] = "BRPOP|jobs|0.2",
        [REQUEST_MOVE] = "LMOVE|jobs|active|RIGHT|LEFT",
        [REQUEST_AUDIT] = "EVAL|" AUDIT_SCRIPT "|2|jobs|active",
        [REQUEST_ADD] = "XADD|events|*|n|%u",
        [REQUEST_FOLLOW] = "XREAD|BLOCK|200|STREAMS|events|",
        [REQUEST_RANGE] = "XREAD|STREAMS|events|0",
    };
    struct history *h = &s->leader->history;
    char words[256];
    if (h->count + (s->healing ? 1 : 1000) >= REQUESTS_MAX)
        return 0;
    uint32_t number = ++h->count;
    h->requests[number] = (struct request){.kind = kind,
                                           .sent_ms = s->now_ms,
                                           .fixed = h->fixed,
                                           .seen = h->seen,
                                           .seen_before = h->seen_before,
                                           .last_id = h->last_id};
    h->ids_asked += kind == REQUEST_ID;
    snprintf(words, sizeof words, commands[kind],
             kind == REQUEST_UNLOCK ? lock_to_release(h) : number);
    if (kind == REQUEST_FOLLOW)
        xid_text(h->position, words + strlen(words));
    put_command(out, words);
    return number;
}

struct request *history_request_named(struct sim *s, uint64_t number, enum request_kind kind)
{
    struct history *h = &s->leader->history;
    struct request *r = number == 0 || number > h->count ? NULL : &h->requests[number];
    if (r == NULL || r->kind != kind)
        sim_fail(s, 28, "no client has written %llu", (unsigned long long)number);
    else if (r->state == REQUEST_REFUSED)
        sim_fail(s, 28, "request %u was refused, and has run", (unsigned)number);
    else if (r->state == REQUEST_SKIPPED)
        sim_fail(s, 32, "a leader that stopped has run request %u, and not answered it",
                 (unsigned)number);
    else
        return r;
    return NULL;
}

void history_no_answer(struct sim *s, uint32_t number, enum request_state state)
{
    struct request *r = &s->leader->history.requests[number];
    r->state = state;
    if (r->depth != 0 && !s->leader->excused)
        history_request_named(s, number, r->kind);
}

/* --- the log --------------------------------------------------------------------------------- */

/* Adds a log to the tree, and returns its last entry. */
static uint32_t learn_log(struct sim *s, struct bytes log)
{
    uint32_t last = 0;
    for (uint32_t depth = 1; (size_t)depth * ENTRY_BYTES <= log.size; depth++) {
        const char *entry = (const char *)log.data + (size_t)(depth - 1) * ENTRY_BYTES;
        uint32_t number = 0;
        for (uint32_t i = 0; i + 1 < ENTRY_BYTES; i++)
            number = number * 10 + (uint32_t)(entry[i] - '0');
        struct request *r = history_request_named(s, number, REQUEST_APPEND);
        if (r == NULL)
            break;
        if (r->depth != 0 && r->parent != last) {
            sim_fail(s, 28, "append %u has run twice", number);
            break;
        }
        r->parent = last;
        r->depth = depth;
        last = number;
    }
    return last;
}

static bool extends(const struct history *h, uint32_t log, uint32_t beginning)
{
    while (h->requests[log].depth > h->requests[beginning].depth)
        log = h->requests[log].parent;
    return log == beginning;
}

/* A log that a client has read can end with unanswered appends. Only another one that takes effect late can replace
 * them. */
static bool is_replaced_late(const struct history *h, const struct request *r, uint32_t log)
{
    uint32_t first = 0;
    for (; !extends(h, r->seen, log); log = h->requests[log].parent)
        first = log;
    return first != 0 && first < r->seen_before && h->requests[first].state != REQUEST_ANSWERED;
}

/* Promise 2, before any client can see it broken. Stamps that move back would need their own account. */
static void check_winner(struct sim *s)
{
    const struct history *h = &s->leader->history;
    if (!plan_has(&s->plan, FAULT_CLOCK) && !extends(h, h->winner, h->fixed))
        sim_fail(s, 28, "append %u wins against the answered append %u, which it has not seen",
                 h->winner, h->fixed);
}

void history_look(struct sim *s, const struct sim_node *n)
{
    struct history *h = &s->leader->history;
    uint64_t *known = &s->leader->nodes[n->index].log_stamp;
    struct record rec;
    if (s->leader->excused || !store_find(n->node->replica.store, bytes_text(LOG_KEY), &rec) ||
        rec.stamp == *known)
        return;
    *known = rec.stamp;
    if (rec.stamp <= h->winner_stamp && rec.origin != n->config.origin)
        return;
    uint32_t log = learn_log(s, rec.value);
    if (rec.stamp <= h->winner_stamp)
        return;
    h->winner = log;
    h->winner_stamp = rec.stamp;
    check_winner(s);
}

static void check_log(struct sim *s, uint32_t number, const char *text)
{
    struct history *h = &s->leader->history;
    const struct request *r = &h->requests[number];
    uint32_t log = learn_log(s, bytes_text(text));
    if (r->kind == REQUEST_APPEND && log != number)
        sim_fail(s, 28, "append %u does not find itself at the end of the log", number);
    else if (!extends(h, log, r->fixed))
        sim_fail(s, 28, "request %u does not see the answered append %u", number, r->fixed);
    else if (!extends(h, log, r->seen) && !is_replaced_late(h, r, log))
        sim_fail(s, 28, "request %u does not see append %u, which was read before", number,
                 r->seen);
    if (!extends(h, h->seen, log)) {
        h->seen = log;
        h->seen_before = h->count + 1;
    }
    if (r->kind != REQUEST_APPEND || extends(h, h->fixed, log))
        return;
    if (!extends(h, log, h->fixed))
        sim_fail(s, 28, "the answered appends %u and %u have not seen each other", log, h->fixed);
    h->fixed = log;
    h->fixed_ms = s->now_ms;
    check_winner(s);
}

/* --- ids, locks and jobs --------------------------------------------------------------------- */

static void check_id(struct sim *s, const struct request *r, uint64_t id)
{
    struct history *h = &s->leader->history;
    if (id > h->ids_asked)
        sim_fail(s, 29, "id %u is given after fewer requests", (unsigned)id);
    else if (h->id_given[id])
        sim_fail(s, 29, "id %u is given twice", (unsigned)id);
    else if (id <= r->last_id)
        sim_fail(s, 29, "id %u is given after id %u", (unsigned)id, (unsigned)r->last_id);
    else
        h->id_given[id] = true;
    h->last_id = id > h->last_id ? id : h->last_id;
}

static void check_lock(struct sim *s, uint32_t number, uint64_t obstacle)
{
    struct history *h = &s->leader->history;
    if (obstacle != 0) {
        if (history_request_named(s, obstacle, REQUEST_LOCK) != NULL)
            h->obstacle = (uint32_t)obstacle;
        return;
    }
    if (h->holder != 0 && !h->requests[h->holder].released)
        sim_fail(s, 29, "requests %u and %u both hold the lock", h->holder, number);
    h->holder = number;
}

static void check_job(struct sim *s, uint64_t number)
{
    struct request *job = number == 0 ? NULL : history_request_named(s, number, REQUEST_PUSH);
    if (job != NULL && job->given)
        sim_fail(s, 29, "job %u is given twice", (unsigned)number);
    else if (job != NULL)
        job->given = true;
}

/* text: the jobs that wait, a 0, and those that were moved. Each pop without a reply may have lost one. */
static void check_audit(struct sim *s, const char *text)
{
    struct history *h = &s->leader->history;
    uint32_t lost = 0, pops = 0;
    bool waits = true;
    for (char *end = NULL; *text != 0; text = end + 1) {
        uint64_t number = strtoull(text, &end, 10);
        struct request *job = number == 0 ? NULL : history_request_named(s, number, REQUEST_PUSH);
        waits = waits && number != 0;
        if (job != NULL && waits && (job->given || job->left))
            sim_fail(s, 29, "job %u waits to be given a second time", (unsigned)number);
        else if (job != NULL)
            job->left = true;
    }
    for (uint32_t i = 1; i <= h->count; i++) {
        const struct request *r = &h->requests[i];
        lost += r->kind == REQUEST_PUSH && r->state == REQUEST_ANSWERED && !r->given && !r->left;
        pops += r->kind == REQUEST_POP && r->state == REQUEST_UNANSWERED;
        /* As in Redis, a command that runs out of memory can stop in its middle. */
        pops += r->kind == REQUEST_MOVE && r->state == REQUEST_UNANSWERED &&
                plan_has(&s->plan, FAULT_ALLOCATION);
    }
    if (lost > pops)
        sim_fail(s, 29, "%u jobs are lost, and %u pops got no reply", lost, pops);
}

void history_answer(struct sim *s, uint32_t number, const char *text)
{
    struct request *r = &s->leader->history.requests[number];
    uint64_t value = strtoull(text + strcspn(text, "0123456789"), NULL, 10);
    r->state = REQUEST_ANSWERED;
    s->leader->history.answers++;
    if (s->leader->excused)
        return;
    if (r->kind == REQUEST_APPEND || r->kind == REQUEST_READ)
        check_log(s, number, text);
    else if (r->kind == REQUEST_ID)
        check_id(s, r, value);
    else if (r->kind == REQUEST_LOCK)
        check_lock(s, number, value);
    else if (r->kind == REQUEST_POP || r->kind == REQUEST_MOVE)
        check_job(s, value);
    else if (r->kind == REQUEST_AUDIT)
        check_audit(s, text);
    else if (r->kind >= REQUEST_ADD)
        stream_answer(s, r, text);
}
