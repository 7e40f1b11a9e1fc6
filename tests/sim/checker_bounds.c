/* What holds at any moment besides the records: memory, digests, streams, refusals, and what clients
 * read. */
#include "checker_internal.h"
#include "parts.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/peer/tunnel.h"

/* What either buffer of a link is filled to, and the frame or the lists that may come on top. */
#define LINK_BYTES_MAX (LINK_OUTPUT_BYTES + LINK_FRAME_BYTES + 2 * SIM_VALUE_BYTES)

void check_links(struct sim *s, struct sim_node *n)
{
    list_for_each (item, &n->node->mesh.links) {
        const struct link *l = container_of(item, struct link, all);
        size_t in = buffer_size(&l->in), out = buffer_size(&l->out) + l->unsent;
        if (in > LINK_BYTES_MAX || out > LINK_BYTES_MAX)
            sim_fail(s, 14, "a link of %s holds %zu bytes in, %zu out", n->name, in, out);
    }
}

void check_sessions(struct sim *s, struct sim_node *n)
{
    size_t most = n->config.max_output_bytes + 2 * SIM_VALUE_BYTES;
    if (s->plan.parts == PARTS_FAILOVER) /* its clients send longer commands */
        most += n->config.max_query_bytes + TUNNEL_WINDOW_BYTES;
    list_for_each (item, &n->node->clients.sessions) {
        const struct session *c = container_of(item, struct session, all);
        size_t out =
            buffer_size(&c->out) + buffer_size(&c->pending_text) + buffer_size(&c->pending);
        if (out > most || buffer_size(&c->in) > most)
            sim_fail(s, 14, "a client of %s takes %zu bytes in, %zu out", n->name,
                     buffer_size(&c->in), out);
    }
    size_t all = n->node->clients.replies.bytes;
    if (all > n->config.max_output_total_bytes + most)
        sim_fail(s, 14, "the clients of %s take %zu bytes out", n->name, all);
}

/* The digests of the keys' partitions, counted again. checker_end.c looks at all partitions. */
void check_digests_of_keys(struct sim *s, const struct sim_node *n)
{
    const struct checker *c = s->checker;
    const struct seen *now = c->views[n->index].now;
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        uint64_t sum = 0;
        for (uint32_t i = 0; i < s->plan.keys; i++) {
            if (c->partitions[i] == c->partitions[k] && now[i].present && !now[i].tombstone)
                sum += hash_mix(hash_key(c->names[i]), hash_mix(now[i].origin, now[i].stamp));
        }
        if (sum != store_partition_digest(n->node->replica.store, c->partitions[k]) &&
            s->plan.parts < PARTS_BANK)
            sim_fail(s, 12, "%s has a false digest of k%u's partition", n->name, k);
    }
}

/* Stamps go on from where they were when a clock is set back, or stands still. A second is for counters that overflow. */
void check_vectors(struct sim *s, const struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    uint64_t own_ms = sim_now(s, n).wall_ms + r->clock.skew_ms, *latest_ms = &s->checker->stamp_ms;
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        const struct sim_node *m = &s->nodes[i];
        uint64_t ms =
            m->node == nullptr ? own_ms : sim_now(s, m).wall_ms + m->node->replica.clock.skew_ms;
        *latest_ms = ms > *latest_ms ? ms : *latest_ms;
    }
    const struct vector *vectors[] = {&r->vector, &r->durable, &r->dropped};
    for (size_t i = 0; i < sizeof vectors / sizeof vectors[0]; i++) {
        uint64_t ms = stamp_wall_ms(vector_greatest(vectors[i], UINT64_MAX));
        if (ms > *latest_ms + 1000)
            sim_fail(s, 25, "a vector of %s is %llu ms ahead of all clocks", n->name,
                     (unsigned long long)(ms - *latest_ms));
    }
}

void check_stranger(struct sim *s, const struct sim_node *n)
{
    const struct sim_node *stranger = &s->nodes[SIM_NODES_MAX - 1];
    if (stranger->exists && stranger->stranger != STRANGER_NAME &&
        members_find(&n->node->mesh.members, bytes_text(stranger->name)) != nullptr)
        sim_fail(s, 16, "%s counts a stranger among its members", n->name);
}

/* A live record has come. If its delete was gone before this run began, all had that delete, and
 * none may stream the record to it unless the delete's own stream flows, too. A write after that time can have
 * a lower stamp if all nodes have lost their data, and with it a skew. */
void check_stream(struct sim *s, const struct sim_node *n, uint32_t key, const struct seen *is)
{
    const struct checker *c = s->checker;
    const struct seen *dropped = &c->dropped[key];
    uint64_t stamp = dropped->stamp, origin = dropped->origin;
    const struct issued *x = issued_find(s->checker, key, is->stamp, is->origin);
    if (x != nullptr && x->written_ms > c->dropped_ms[key])
        return;
    if (seen_compare(is, dropped) < 0 && dropped->since > c->unseen_below[key] &&
        c->dropped_ms[key] < c->views[n->index].started_ms &&
        network_flows_from(n->node, is->origin) && !network_flows_from(n->node, origin) &&
        !vector_covers(&n->node->replica.vector, origin, stamp))
        sim_fail(s, 8, "%s streams k%u, whose delete all had, without that delete", n->name, key);
}

static uint64_t mix_vector(uint64_t sum, const struct vector *v)
{
    for (uint32_t i = 0; i < v->count; i++)
        sum = hash_mix(sum, hash_mix(v->entries[i].origin, v->entries[i].stamp));
    return hash_mix(sum, v->count);
}

uint64_t checker_state(const struct sim_node *n, bool purges)
{
    const struct node *node = n->node;
    const struct store *store = node->replica.store;
    uint64_t sum = purges ? store_live_count(store)
                          : hash_mix(store_digest(store), store_tombstone_count(store));
    sum = mix_vector(mix_vector(sum, &node->replica.vector), &node->replica.dropped);
    sum = hash_mix(sum, hash_mix(node->replica.clock.stamps.last, node->mesh.members.count));
    for (uint32_t i = 0; i < node->mesh.members.count; i++) {
        const struct member *m = node->mesh.members.list[i];
        sum = mix_vector(mix_vector(sum, &m->confirmed), &m->durable);
        sum = hash_mix(hash_mix(sum, m->origin), member_is_active(m) ? 0 : m->membership.since_ms);
    }
    return sum | 1;
}

void checker_refused(struct sim *s, const struct sim_node *n, uint64_t state_before, bool purges)
{
    if (checker_state(n, purges) != state_before)
        sim_fail(s, 16, "%s has changed by a peer that was refused", n->name);
}

void checker_read(struct sim *s, const struct sim_node *n, uint32_t key, struct bytes reply)
{
    struct record rec;
    struct bytes value = bytes_of(reply.data, reply.size - 1);
    const struct issued *x = nullptr;
    if (look_up(s, n, key, &rec) && !rec.tombstone)
        x = issued_find(s->checker, key, rec.stamp, rec.origin);
    if (x != nullptr && x->expires_ms != 0 && x->expires_ms <= sim_now(s, n).wall_ms)
        x = nullptr;
    if (x == nullptr && !bytes_equal(value, bytes_text("NOT_FOUND")))
        sim_fail(s, 8, "a client of %s reads k%u, which is deleted or has expired", n->name, key);
    else if (x != nullptr && hash_key(value) != x->value_hash)
        sim_fail(s, 2, "a client of %s reads another k%u than is there", n->name, key);
}
