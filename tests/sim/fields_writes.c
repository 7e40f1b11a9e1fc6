/* Invariant 43: what a command on a field does once all nodes have its records. */
#include "fields_internal.h"

#include "requests.h"

#include <inttypes.h>

/* A command, and what was there before it. */
struct attempt {
    struct hash_command c;
    struct hash_records mine; /* on its node */
    uint64_t now_ms, drift_ms; /* of its node */
    uint64_t stored; /* in the field, on all nodes together */
    unsigned first; /* the place of its first record among the writes of the hash */
};

static void put_command(struct buffer *to, const char *key, const struct hash_command *c)
{
    switch (c->verb) {
    case VERB_HSET:
    case VERB_HINCRBY:
        buffer_printf(to, "%s %s %u %" PRIu64, c->verb == VERB_HSET ? "HSET" : "HINCRBY", key,
                      c->field, c->value);
        break;
    case VERB_HSETEX:
        buffer_printf(to, "HSETEX %s PXAT %" PRIu64 " FIELDS 1 %u %" PRIu64, key, c->deadline_ms,
                      c->field, c->value);
        break;
    case VERB_HEXPIRE:
    case VERB_HEXPIRE_NX:
        buffer_printf(to, "HPEXPIREAT %s %" PRIu64 "%s FIELDS 1 %u", key, c->deadline_ms,
                      c->verb == VERB_HEXPIRE ? "" : " NX", c->field);
        break;
    case VERB_HPERSIST:
        buffer_printf(to, "HPERSIST %s FIELDS 1 %u", key, c->field);
        break;
    case VERB_HDEL:
    case VERB_HGET:
        buffer_printf(to, "%s %s %u", c->verb == VERB_HDEL ? "HDEL" : "HGET", key, c->field);
        break;
    case VERB_DEL:
        buffer_printf(to, "DEL %s", key);
        break;
    case VERB_EXPIRE:
        buffer_printf(to, "PEXPIREAT %s %" PRIu64, key, c->deadline_ms);
        break;
    }
    buffer_append(to, bytes_of("", 1));
}

/* Nodes whose clocks are behind a stamp that they have seen can choose the same next one. */
static bool renews_tied_write(const struct used_hash *h, const struct attempt *a)
{
    uint64_t since = a->mine.fields[a->c.field].since;
    unsigned count = 0;
    for (const struct field_write *w = h->writes; w < h->writes + a->first; w++) {
        const struct hash_record *x = &w->record;
        count += w->of_client && x->kind == RECORD_FIELD && x->share == 0 &&
                 x->field == a->c.field && x->since == since && x->stamp == since;
    }
    return count > 1;
}

static void check_renewal(struct sim *s, struct used_hash *h, const struct attempt *a,
                          uint64_t stored)
{
    const struct hash_record *deadline = hash_deadline(&a->mine, a->c.field);
    unsigned limit = renews_tied_write(h, a) ? EXCUSE_BIT(TIE) : 0;
    for (const struct field_write *w = h->writes; w < h->writes + a->first; w++) {
        if (w->is_blind && w->record.field == a->c.field &&
            w->record.since == a->mine.fields[a->c.field].since)
            limit |= EXCUSE_BIT(BLIND);
    }
    h->deleted &= limit != 0 ? ~stored : UINT64_MAX;
    h->writes[h->write_count - 1].persists = a->c.verb == VERB_HPERSIST;
    if (hash_is_due(&a->mine.expiry, a->now_ms) || hash_is_due(deadline, a->now_ms))
        return; /* it has deleted the expired life */
    if (!excused(s, CHECK_RENEWAL, h->excuses | limit) && stored != a->stored)
        sim_fail(s, 43, "a renewal changes a field of %s from %" PRIx64 " to %" PRIx64, h->name,
                 a->stored, stored);
}

/* Nothing deletes a counter, so no deadline but a later one may count instead of this one. */
static void check_last_deadline(struct sim *s, const struct used_hash *h, const struct attempt *a)
{
    uint64_t stamp = h->writes[h->write_count - 1].record.stamp;
    uint64_t wanted_ms = a->c.verb == VERB_HPERSIST ? 0 : a->c.deadline_ms;
    uint64_t shown_ms = hash_shown(&h->whole, a->now_ms).deadlines_ms[a->c.field];
    for (const struct field_write *w = h->writes; w < h->writes + a->first; w++) {
        if (w->record.expires_ms != 0 && w->record.stamp >= stamp)
            return;
    }
    if (!excused(s, CHECK_LAST_DEADLINE, h->excuses) && shown_ms != wanted_ms)
        sim_fail(s, 43, "the last deadline of %s loses against %" PRIu64, h->name, shown_ms);
}

static void check_last_wins(struct sim *s, struct used_hash *h, const struct attempt *a,
                            uint64_t stored)
{
    const struct hash_record *own = hash_deadline(&a->mine, a->c.field);
    bool is_blind =
        a->c.verb != VERB_HSETEX && own->expires_ms == 0 && a->mine.expiry.expires_ms > a->now_ms;
    uint64_t stamp = stamp_of_wall(a->now_ms), newest = 0;
    for (const struct field_write *w = h->writes; w < h->writes + a->first; w++) {
        is_blind = is_blind && !(w->persists && w->record.stamp == own->stamp);
        newest = stamp_greater(newest, w->record.stamp);
    }
    for (struct field_write *w = h->writes + a->first; w < h->writes + h->write_count; w++) {
        w->is_blind = is_blind && w->record.kind == RECORD_FIELD;
        stamp = w->record.kind == RECORD_FIELD ? w->record.stamp : stamp;
    }
    if (stamp > newest &&
        !excused(s, CHECK_LAST_WINS, h->excuses | (is_blind ? EXCUSE_BIT(BLIND) : 0)) &&
        stored != (a->c.verb == VERB_HDEL ? 0 : a->c.value))
        sim_fail(s, 43, "the last write to %s loses against %" PRIx64, h->name, stored);
}

static void check_new_life(struct sim *s, const struct used_hash *h, const struct attempt *a)
{
    for (unsigned i = 0; i < h->whole.share_count; i++) {
        const struct hash_record *x = &h->whole.shares[i];
        if (x->field == a->c.field && x->value != 0 &&
            h->command_ms[__builtin_ctzll(x->value) / 2] + a->drift_ms <
                hash_deadline(&a->mine, x->field)->expires_ms)
            sim_fail(s, 43, "the expired increments %" PRIx64 " of %s are back", x->value, h->name);
    }
}

static void check_effect(struct sim *s, struct used_hash *h, const struct attempt *a)
{
    enum hash_verb verb = a->c.verb;
    uint64_t stored = hash_stored(&h->whole, a->c.field, 0);
    bool key_lives = !hash_is_due(&a->mine.expiry, a->now_ms);
    if ((verb == VERB_HEXPIRE || verb == VERB_HEXPIRE_NX || verb == VERB_HPERSIST) &&
        h->write_count > a->first) {
        check_renewal(s, h, a, stored);
        if (fields_is_counter(h))
            check_last_deadline(s, h, a);
    }
    if (verb == VERB_HSET || verb == VERB_HSETEX ||
        (verb == VERB_HDEL && key_lives && hash_stored(&a->mine, a->c.field, 0) != 0))
        check_last_wins(s, h, a, stored);
    h->deleted |= a->stored & ~stored;
    h->counted += verb == VERB_HINCRBY || verb == VERB_HSETEX ? a->c.value : 0;
    if (excused(s, CHECK_FIELD_SUM, h->excuses))
        return;
    if (verb == VERB_HINCRBY && key_lives &&
        hash_is_due(hash_deadline(&a->mine, a->c.field), a->now_ms))
        check_new_life(s, h, a);
    if ((stored & FIELDS_TWICE) != 0)
        sim_fail(s, 43, "an increment of %s counts twice in %" PRIx64, h->name, stored);
    if ((stored & h->deleted) != 0)
        sim_fail(s, 43, "the older value %" PRIx64 " of %s is back", stored & h->deleted, h->name);
    if (fields_is_counter(h) && stored != h->counted)
        sim_fail(s, 43, "%s has lost the increments %" PRIx64, h->name, h->counted - stored);
}

bool fields_run(struct sim *s, struct sim_node *n, struct used_hash *h,
                const struct hash_command *c)
{
    struct replica *r = &n->node->replica;
    struct attempt a = {
        .c = *c, .now_ms = sim_now(s, n).wall_ms, .drift_ms = n->config.max_clock_drift_ms};
    struct buffer line;
    fields_observe(s, n, false);
    hash_load(&a.mine, r->store, FIELDS_DATABASE, h->name);
    fields_prepare(s, n, h, &a.mine);
    a.stored = hash_stored(&h->whole, c->field, 0);
    a.first = h->write_count;
    buffer_init(&line, &s->plain);
    put_command(&line, h->name, c);
    sim_tell(s, "%s at %" PRIu64 ": %s", n->name, a.now_ms, (const char *)buffer_bytes(&line).data);
    uint64_t before = r->last_write;
    bool is_done = requests_ask(s, n, (const char *)buffer_bytes(&line).data) != nullptr;
    buffer_close(&line);
    if (!is_done && r->last_write == before)
        return false;
    h->excuses |= is_done ? 0 : EXCUSE_BIT(TORN);
    fields_observe(s, n, true);
    plain_hash_run(&h->plain, c, a.now_ms);
    check_effect(s, h, &a);
    return true;
}
