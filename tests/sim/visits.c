/* Three keys only grow, so each visit that the cluster has kept must be in them. Other keys are also trimmed, deleted,
 * renamed and given another type. They must only end up equal. */
#include "visits.h"

#include "evictions.h"
#include "parts_internal.h"

#include "kv/data/piece.h"

#include <stdarg.h>

#define TEXT_BYTES 128u

/* The newest write of a piece wins, so each run of a node has its own. They lie so far out that the string is long. */
#define FIRST_PIECE 64u
#define PIECE_BITS  (8 * PIECE_BYTES)

enum visit_way { VISIT_ENTRY, VISIT_ELEMENT, VISIT_BIT, VISIT_WAYS };

struct visit {
    enum visit_way way;
    unsigned number; /* the value of the entry, the element, or the offset of the bit */
    char id[48]; /* of the entry */
    uint64_t origin, stamp; /* of its write */
};

static unsigned draw(struct sim *s, unsigned bound)
{
    return (unsigned)random_below(&s->work, bound);
}

uint64_t visits_ask(struct sim *s, struct sim_node *n, const char *format, ...)
{
    char line[VISITS_LINE_BYTES];
    struct session client;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    session_init(&client, &n->node->clients);
    client.database = VISITS_DATABASE;
    session_read(&client, sim_now(s, n), bytes_text(line));
    buffer_truncate(&s->scratch, 0);
    buffer_append(&s->scratch, buffer_bytes(session_output(&client)));
    buffer_append(&s->scratch, buffer_bytes(&client.pending_text));
    buffer_append(&s->scratch, bytes_of("", 1));
    uint64_t written = client.failed ? 0 : client.last_write;
    session_close(&client);
    return written;
}

static const char *reply_of(const struct sim *s)
{
    return (const char *)buffer_bytes(&s->scratch).data;
}

/* --- writes ---------------------------------------------------------------------------------- */

static void note_visit(struct sim *s, struct sim_node *n)
{
    struct visit v = {.way = (enum visit_way)draw(s, VISIT_WAYS),
                      .number = s->events,
                      .origin = n->node->replica.origin};
    if (v.way == VISIT_BIT)
        v.number =
            (FIRST_PIECE + n->runs * SIM_NODES_MAX + n->index) * PIECE_BITS + draw(s, PIECE_BITS);
    if (v.way == VISIT_ENTRY)
        v.stamp = visits_ask(s, n, "XADD log * visit %u\n", v.number);
    else if (v.way == VISIT_ELEMENT)
        v.stamp = visits_ask(s, n, "PFADD visitors %u\n", v.number);
    else
        v.stamp = visits_ask(s, n, "SETBIT days %u 1\n", v.number);
    snprintf(v.id, sizeof v.id, "%.*s", (int)strcspn(reply_of(s), "\n"), reply_of(s));
    sim_tell(s, "%s: visit %u of way %d: %s", n->name, v.number, (int)v.way, v.id);
    if (v.stamp != 0 && strncmp(v.id, "ERROR", 5) != 0)
        buffer_append(&s->visits, bytes_of(&v, sizeof v));
}

/* In each line, the first number is a key, and the second one is small. */
static const char *const CHANGES[] = {"XADD c%u * f %u\n",
                                      "XADD c%u MAXLEN %u * f v\n",
                                      "XTRIM c%u MAXLEN %u\n",
                                      "XGROUP CREATE c%u g 0 MKSTREAM\n",
                                      "XGROUP DESTROY c%u g\n",
                                      "XGROUP DELCONSUMER c%u g w\n",
                                      "XREADGROUP GROUP g w COUNT 2 STREAMS c%u >\n",
                                      "XAUTOCLAIM c%u g other 0 0 COUNT 1%u\n",
                                      "SETBIT c%u 9%u000 1\n",
                                      "SETRANGE c%u 2%u00 text\n",
                                      "APPEND c%u %u\n",
                                      "PFADD c%u %u\n",
                                      "PFMERGE c%u visitors\n",
                                      "SET c%u %u\n",
                                      "INCRBY c%u %u\n",
                                      "RENAME c%u c0\n",
                                      "COPY c%u c1 REPLACE\n",
                                      "EXPIRE c%u 1%u\n",
                                      "PERSIST c%u\n",
                                      "DEL c%u\n"};
#define CHANGED_KEYS 3u

/* Now and then the limit is so low that the node evicts all that it may. The visits have no expiry, and must stay. */
static void vary_limit(struct sim *s, struct sim_node *n)
{
    struct node_config *config = &n->node->replica.config;
    config->eviction_policy = EVICTION_VOLATILE_LRU;
    config->max_memory_bytes = draw(s, 8) == 0 ? 1000 + draw(s, 4000) : UINT32_MAX;
    if (draw(s, 4) == 0)
        visits_ask(s, n, "EXPIRE c%u 1000\n", draw(s, CHANGED_KEYS));
    sim_tell(s, "%s: has evicted %llu keys", n->name,
             (unsigned long long)n->node->replica.counters.evicted);
}

void visits_step(struct sim *s, struct sim_node *n)
{
    char line[VISITS_LINE_BYTES];
    if (evictions_planned(s)) {
        evictions_step(s, n);
        return;
    }
    if (s->plan.parts == PARTS_CACHE)
        vary_limit(s, n);
    if (draw(s, 2) == 0) {
        note_visit(s, n);
        return;
    }
    const char *change = CHANGES[draw(s, sizeof CHANGES / sizeof CHANGES[0])];
    unsigned key = draw(s, CHANGED_KEYS), number = draw(s, 4);
    snprintf(line, sizeof line, change, key, number);
    if (strncmp(line, "SET ", 4) == 0 && number >= 2) /* a long string, with an expiry part */
        snprintf(line, sizeof line, "SETEX c%u 100 %01100u\nEXPIRE c%u 100\n", key, number, key);
    sim_tell(s, "%s: %.*s", n->name, (int)strcspn(line, "\n") % 100, line);
    visits_ask(s, n, "%s", line);
}

/* --- checks ---------------------------------------------------------------------------------- */

static bool has_visit(struct sim *s, struct sim_node *n, const struct visit *v)
{
    char end[TEXT_BYTES];
    if (v->way == VISIT_ELEMENT)
        return visits_ask(s, n, "PFADD visitors %u\n", v->number) == 0;
    if (v->way == VISIT_BIT)
        visits_ask(s, n, "GETBIT days %u\n", v->number);
    else
        visits_ask(s, n, "XRANGE log %s %s\n", v->id, v->id);
    snprintf(end, sizeof end, "visit\n%u\n", v->number);
    return v->way == VISIT_BIT ? strcmp(reply_of(s), "1\n") == 0
                               : strstr(reply_of(s), end) != nullptr;
}

/* A crash can take a write that no peer has yet. Then no vector covers it. */
static void check_visits(struct sim *s, struct sim_node *n)
{
    struct bytes all = buffer_bytes(&s->visits);
    for (struct visit v; all.size > 0; all = bytes_after(all, sizeof v)) {
        memcpy(&v, all.data, sizeof v);
        if (vector_covers(&n->node->replica.vector, v.origin, v.stamp) && !has_visit(s, n, &v)) {
            sim_fail(s, 33, "%s has lost visit %u of way %d", n->name, v.number, (int)v.way);
            return;
        }
    }
}

static bool expires_now(struct sim *s, struct sim_node *n, unsigned key)
{
    struct expiry x;
    char name[] = {'c', (char)('0' + key), 0};
    uint64_t wall_ms = sim_now(s, n).wall_ms;
    store_find_expiry(n->node->replica.store,
                      &(struct record){.key = bytes_text(name), .database = VISITS_DATABASE}, &x);
    return x.expires_ms + CLOCKS_MS > wall_ms && x.expires_ms < wall_ms + CLOCKS_MS;
}

/* Returns a hash of what clients read of a key. */
static uint64_t read_key(struct sim *s, struct sim_node *n, unsigned key)
{
    static const char *const READS[] = {"TYPE c%u\n", "PEXPIRETIME c%u\n", "GET c%u\n",
                                        "PFCOUNT c%u\n", "XINFO STREAM c%u FULL COUNT 0\n"};
    char line[TEXT_BYTES];
    uint64_t hash = 1;
    for (size_t i = 0; i < sizeof READS / sizeof READS[0]; i++) {
        snprintf(line, sizeof line, READS[i], key);
        visits_ask(s, n, "%s", line);
        hash = hash_mix(hash, hash_key(buffer_bytes(&s->scratch)));
    }
    return hash;
}

void visits_check(struct sim *s)
{
    if (evictions_planned(s)) {
        evictions_check(s);
        return;
    }
    if (s->plan.parts != PARTS_VISITS && s->plan.parts != PARTS_CACHE)
        return;
    for (uint32_t i = 0; i < s->size; i++) {
        check_visits(s, &s->nodes[i]);
        for (unsigned key = 0; key < CHANGED_KEYS; key++) {
            bool is_ending = expires_now(s, &s->nodes[0], key) || expires_now(s, &s->nodes[i], key);
            if (!excused(s, CHECK_EQUAL, is_ending ? EXCUSE_BIT(ENDING) : 0) &&
                read_key(s, &s->nodes[0], key) != read_key(s, &s->nodes[i], key))
                sim_fail(s, 33, "%s and %s differ in c%u", s->nodes[0].name, s->nodes[i].name, key);
        }
    }
}
