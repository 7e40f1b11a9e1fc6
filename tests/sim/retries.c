/* One client at a time writes to a local port, and at once repeats or reads its write on either port. */
#include "retries.h"

#include "dialogues.h"
#include "parts.h"

#include "kv/base/hash.h"
#include "kv/client/route.h"
#include "kv/peer/roles.h"

#define RETRY_ONE_IN        40U /* turns */
#define RETRY_PATIENCE_MS   5000U
#define RETRY_HANG_ONE_IN   32U /* clients */
#define RETRY_HANG_TIMEOUTS 12ULL /* at most; the disks count as hung after five */

/* Each client takes the next of these databases, so a request that an earlier one has left is not mistaken for its own. */
#define RETRY_DATABASE_FIRST 4U
#define RETRY_DATABASES      12U

/* None of these writes. */
static const char *const REQUESTS[] = {
    "GET retried",      "EXISTS other retried",
    "SET retried 2 NX", "DBSIZE",
    "KEYS *",           "SCAN 0",
    "RANDOMKEY",        "EVAL_RO return(redis.call('GET','retried')) 0"};

static struct retry *retry_of(struct sim *s)
{
    const bool is_used =
        s->leader != nullptr && dialogues_of(s) == nullptr && plan_uses(&s->plan, FEATURE_RETRIES);
    return is_used ? &s->leader->retry : nullptr;
}

static uint8_t database_of(const struct retry *r)
{
    return (uint8_t)(RETRY_DATABASE_FIRST + (r->count % RETRY_DATABASES));
}

static void end_retry(struct retry *r)
{
    session_close(&r->session);
    r->entrance = nullptr;
}

static bool write_unanswered(struct sim *s, struct retry *r, struct sim_node *n)
{
    struct session client;
    session_init(&client, &n->node->clients);
    client.database = database_of(r);
    local_send(s, n, &client, "SET retried 1");
    r->writer = n;
    r->origin = n->node->replica.origin;
    r->stamp = client.last_write;
    r->shows_write = false;
    session_close(&client);
    return r->stamp != 0;
}

/* A follower passes the request on, and may release the reply by itself. */
static struct sim_node *choose_entrance(struct sim *s, struct sim_node *writer, uint64_t draw)
{
    struct sim_node *other = &s->nodes[draw % s->size];
    const bool serves = other->node != nullptr && other->config.leader_port != 0 &&
                        other->paused_until_ms <= s->now_ms;
    return serves ? other : writer;
}

/* As when a shared storage system stalls. Only the checks of this mode know disks that hang. */
static void hang_all_disks(struct sim *s, uint64_t draw)
{
    if (s->plan.parts != PARTS_OPERATOR || operator_story_of(&s->plan) != nullptr)
        return;
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].disk.failing_until_ms == 0)
            disk_hang(s, &s->nodes[i],
                      (uint32_t)(draw % (RETRY_HANG_TIMEOUTS * s->leader->timeout_ms)));
    }
}

static void begin_retry(struct sim *s, struct retry *r, struct sim_node *n)
{
    r->count++;
    const uint64_t draw = hash_mix(s->plan.seed, r->count);
    const bool uses_leader_port = election_is_leader(&n->node->mesh.election) && draw % 4 != 0;
    if ((draw >> 24U) % RETRY_HANG_ONE_IN == 0)
        hang_all_disks(s, draw >> 32U);
    if (!write_unanswered(s, r, n))
        return;
    r->entrance = uses_leader_port ? choose_entrance(s, n, draw >> 8U) : n;
    r->give_up_ms = s->now_ms + RETRY_PATIENCE_MS;
    session_init(&r->session, &r->entrance->node->clients);
    char request[128];
    (void)snprintf(request, sizeof request, "SELECT %u;%s", database_of(r),
                   REQUESTS[(draw >> 16U) % (sizeof REQUESTS / sizeof REQUESTS[0])]);
    sim_tell(s, "%s: a retry on the %s port of %s: %s", n->name,
             uses_leader_port ? "leader" : "local", r->entrance->name, request);
    if (uses_leader_port && !route_begin(&r->session))
        end_retry(r);
    else
        local_send(s, r->entrance, &r->session, request);
}

bool retries_note_run(struct sim *s, const struct command_call *call)
{
    struct retry *r = retry_of(s);
    if (r == nullptr || call->database < RETRY_DATABASE_FIRST)
        return false;
    /* An export reads these databases, too. */
    if (call->database == database_of(r) &&
        (call->session == &r->session || call->session->of_leader_port))
        r->shows_write = call->replica->origin == r->origin && !call->replica->outbox.blocked;
    return true;
}

static void judge_replies(struct sim *s, struct retry *r, struct buffer *out)
{
    struct bytes reply = buffer_bytes(out);
    const struct bytes selected = bytes_text("+OK\r\n");
    if (reply.size >= selected.size && memcmp(reply.data, selected.data, selected.size) == 0)
        reply = bytes_after(reply, selected.size);
    const struct node *writer = r->writer->node;
    if (reply.size > 0 && reply.data[0] != '-' && r->shows_write) {
        s->uses[FEATURE_RETRIES]++;
        if (!vector_covers(&writer->replica.durable, r->origin, r->stamp))
            sim_fail(s, 64, "the %s port of %s shows a write that %s has not synced",
                     r->session.of_leader_port ? "leader" : "local", r->entrance->name,
                     r->writer->name);
    }
    if (reply.size > 0)
        r->give_up_ms = 0;
    buffer_consume(out, buffer_size(out));
}

/* While its disk refuses writes, a node serves reads without a sync. */
static void excuse_failed_disk(struct retry *r)
{
    if (r->shows_write && r->writer->node->replica.outbox.blocked)
        r->shows_write = false;
}

bool retries_reply(struct sim *s, struct sim_node *n, struct session *session)
{
    struct retry *r = retry_of(s);
    if (r == nullptr || session != &r->session)
        return false;
    struct buffer *out = node_reply(n->node, session, sim_now(s, n));
    excuse_failed_disk(r);
    if (buffer_size(out) > 0 && !session->failed) {
        judge_replies(s, r, out);
        session_ask_turn(session);
    }
    return true;
}

void retries_turn(struct sim *s, struct sim_node *n)
{
    struct retry *r = retry_of(s);
    if (r == nullptr)
        return;
    const bool syncs_all = n->keeps_disk && n->disk.config.sync == STORAGE_SYNC_ALWAYS;
    if (r->entrance == nullptr && syncs_all && !s->healing &&
        hash_mix(s->events, n->index) % RETRY_ONE_IN == 0)
        begin_retry(s, r, n);
    if (r->entrance == nullptr)
        return;
    excuse_failed_disk(r);
    if (r->entrance != n)
        return;
    if (!r->session.of_leader_port && !r->session.failed)
        judge_replies(s, r, session_output(&r->session));
    if (s->now_ms >= r->give_up_ms || session_finished(&r->session))
        end_retry(r);
}

void retries_stopped(struct sim *s, const struct sim_node *n)
{
    struct retry *r = retry_of(s);
    if (r == nullptr)
        return;
    r->shows_write = r->shows_write && r->writer != n;
    if (r->entrance == n)
        end_retry(r);
}
