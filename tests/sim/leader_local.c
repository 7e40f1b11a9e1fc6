/* Invariant 34: clients of the local ports, also of the leader's, see only requests of the leader port that count, and
 * wait for no other node. They write none of its keys. Invariant 27: they see these requests whole. */
#include "leader_internal.h"

#include "mixed.h"

#include <stdlib.h>

#define READ_ONE_IN 24u /* turns of a node */

/* Each of these has the tags of requests in its replies. */
#define READ  "GET " LAST_KEY ";SELECT 1;MGET value lock;LRANGE jobs 0 -1;HMGET cart 0 1 2"
#define HEAR  "SUBSCRIBE done __keyevent@1__:del"
#define AWAIT "SELECT 1;XREAD BLOCK 0 STREAMS events $"

void local_send(struct sim *s, struct sim_node *n, struct session *client, const char *commands)
{
    struct buffer out;
    buffer_init(&out, &s->plain);
    requests_encode(commands, &out);
    session_read(client, sim_now(s, n), buffer_bytes(&out));
    buffer_close(&out);
}

static void take_tags(struct sim *s, const struct sim_node *n, struct session *client)
{
    struct buffer *out = session_output(client);
    struct bytes text = buffer_bytes(out);
    bool failed = s->failed_invariant != 0;
    uint64_t tag = 0;
    for (size_t at = 0; at + TAG_BYTES + 2 <= text.size; at++) {
        if (text.data[at] != '\n' || text.data[at + TAG_BYTES + 1] != '\r' ||
            !bytes_parse_u64(bytes_of(text.data + at + 1, TAG_BYTES), &tag))
            continue;
        uint32_t run = history_run_of_tag(&s->leader->history, tag);
        const struct request *r = &s->leader->history.requests[run];
        if (r->unlogged.stamp != 0)
            continue; /* a lone node has no commit: its local port shows each write at once */
        if (!r->counts)
            sim_tell(s, "%s: its local port shows request %u", n->name, r->of);
        history_count(s, run);
    }
    s->failed_invariant = !failed && s->failed_invariant != 0 ? 34 : s->failed_invariant;
    buffer_consume(out, text.size);
}

void local_read(struct sim *s, struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    /* If an allocation for the undo log has failed, only the commit ends the wait: rule 5. */
    bool may_wait = outbox_is_full(&r->outbox) || store_is_removing(r->store) ||
                    r->request.paused || s->allocator.fail_one_in != 0 ||
                    !store_can_rollback(r->store);
    struct session client;
    session_init(&client, &n->node->clients);
    local_send(s, n, &client, READ);
    if (buffer_size(&client.in) > 0 && !may_wait)
        sim_fail(s, 34, "the local port of %s lets a read wait", n->name);
    take_tags(s, n, &client);
    session_close(&client);
}

/* A sweep rolls the tail back. */
void leader_ticked(struct sim *s, const struct sim_node *n)
{
    if (s->leader == nullptr || n->stranger)
        return;
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    if (!r->log.is_open || replica_is_paused(r)) {
        ln->unswept_ms = ln->unswept_records = 0;
        return;
    }
    if (ln->unswept_ms == 0)
        ln->unswept_ms = s->now_ms;
    if (ln->unswept_records < r->log.large_records)
        ln->unswept_records = r->log.large_records;
    uint64_t ticks = ln->unswept_records / r->config.large_request_records;
    if (s->now_ms - ln->unswept_ms >= ticks * NODE_TICK_MS)
        sim_fail(s, 34, "the sweep of %s starves", n->name);
}

bool local_write(struct sim *s, struct sim_node *n)
{
    struct session client;
    session_init(&client, &n->node->clients);
    local_send(s, n, &client, "SET other 1");
    bool has_written = client.last_write != 0;
    session_close(&client);
    return has_written;
}

/* Like an import, the writes of the local ports are outside of the log. */
static void note_import(struct sim *s, const struct sim_node *n)
{
    struct import import = {.origin = n->node->replica.origin};
    uint32_t holders = 0;
    import.stamp = n->node->replica.last_write;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct replica *r =
            s->nodes[i].node != nullptr ? &s->nodes[i].node->replica : nullptr;
        if (r == nullptr)
            return;
        holders +=
            vector_covers(r->outbox.open ? &r->durable : &r->vector, import.origin, import.stamp);
        import.term = stamp_greater(import.term, r->log.now.promised);
    }
    if (holders * 2 > s->size && import.stamp != 0)
        s->leader->nodes[n->index].import = import;
}

void local_check_imports(struct sim *s, const struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct import *import = &s->leader->nodes[i].import;
        if (r->log.term > import->term && !vector_covers(&r->vector, import->origin, import->stamp))
            sim_fail(s, 29, "%s leads without writes of %s that most nodes had", n->name,
                     s->nodes[i].name);
    }
}

void local_forget_imports(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++)
        s->leader->nodes[i].import.stamp = 0;
}

void local_close(struct leader_node *ln)
{
    if (!ln->listens)
        return;
    session_close(&ln->subscriber);
    session_close(&ln->follower);
    ln->listens = false;
}

/* Returns the tag in the first key of the model, or 0 if that key is missing or expires. */
static uint64_t tag_in_model(const struct model *m)
{
    for (uint32_t i = 0; i < m->count && m->expires_ms[0] == 0; i++) {
        if (m->cells[i].key == 0)
            return (uint64_t)m->cells[i].value;
    }
    return 0;
}

static uint64_t tag_in_store(struct store *store)
{
    struct record rec;
    uint64_t tag = 0;
    if (store_get_in(store, 1, bytes_text(model_keys[0]), 0, &rec) && rec.expires_ms == 0)
        (void)bytes_parse_u64(rec.value, &tag);
    return tag;
}

/* Each request that writes has also written LAST_KEY, which is in another partition than the keys of the model. */
static void check_whole(struct sim *s, struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    mixed_look(s, n);
    if (n->mixed.store || replica_is_paused(r) || s->leader->excused)
        return;
    uint32_t last = history_last(n);
    uint64_t wanted = tag_in_model(history_model(&s->leader->history, last));
    if (tag_in_store(r->store) != wanted)
        sim_fail(s, 27, "%s has half of a request: it has request %u, but not that request's '%s'",
                 n->name, last, model_keys[0]);
}

void local_turn(struct sim *s, struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    check_whole(s, n);
    if (limits_leader(s) != nullptr && voters_are_all(s))
        note_import(s, n);
    if (ln->listens) {
        take_tags(s, n, &ln->subscriber);
        take_tags(s, n, &ln->follower);
    }
    if (s->leader->kinds == 0 || !s->leader->has_readers || leader_draw(s, READ_ONE_IN) != 0)
        return;
    if (ln->listens && (session_finished(&ln->subscriber) || session_finished(&ln->follower)))
        local_close(ln);
    if (!ln->listens) {
        session_init(&ln->subscriber, &n->node->clients);
        session_init(&ln->follower, &n->node->clients);
        local_send(s, n, &ln->subscriber, HEAR);
        ln->listens = true;
    }
    if (ln->follower.job == nullptr && buffer_size(&ln->follower.in) == 0)
        local_send(s, n, &ln->follower, AWAIT);
    else
        local_read(s, n);
}

static void audit(struct sim *s, struct sim_node *n, const char *commands)
{
    struct history *h = &s->leader->history;
    struct model model = *history_model(h, h->answered);
    struct buffer wanted, got;
    struct session client;
    buffer_init(&wanted, &s->plain);
    buffer_init(&got, &s->plain);
    struct model_call call = {.model = &model,
                              .now_ms = sim_now(s, n).wall_ms,
                              .gone = history_gone(s, n, &model),
                              .reply = &wanted};
    model_run(&call, commands);
    buffer_append(&wanted, bytes_of("", 1));
    while (node_free_some(n->node)) {
    }
    session_init(&client, &n->node->clients);
    local_send(s, n, &client, "SELECT 1");
    local_send(s, n, &client, commands);
    struct bytes replies = buffer_bytes(session_output(&client));
    do {
        buffer_truncate(&got, 0);
        replies = bytes_after(replies, requests_parse_reply(replies, &got));
    } while (replies.size > 0);
    if (!bytes_equal(buffer_bytes(&got), buffer_bytes(&wanted)))
        sim_fail(s, 29, "in the end, %s has '%.200s' and not '%.200s'", n->name,
                 (const char *)buffer_bytes(&got).data, (const char *)buffer_bytes(&wanted).data);
    session_close(&client);
    buffer_close(&wanted);
    buffer_close(&got);
}

void local_audit(struct sim *s, struct sim_node *n)
{
    audit(s, n, AUDIT);
    if (s->plan.parts == PARTS_LEADER_FIELDS)
        audit(s, n, CALL_FUNCTION);
}
