/* Notes what happens to a key with parts for which the rules make an exception: see excuses.h. */
#include "parts_internal.h"

static void excuse_key(struct sim *s, uint32_t key, enum excuse reason)
{
    for (uint32_t k = 0; k < KEY_ALL; k++) {
        if ((k != key && key != KEY_ALL) || (s->parts->excuses[k] & (1u << reason)) != 0)
            continue;
        s->parts->excuses[k] |= 1u << reason;
        if (s->story != nullptr)
            fprintf(s->story, "                    %s is excused for reason %d\n", parts_name(k),
                    (int)reason);
    }
}

unsigned parts_excuses(const struct sim *s, uint32_t key)
{
    return key == KEY_ALL ? 0 : s->parts->excuses[key];
}

/* True if the write loses against the tombstone. */
static bool is_ended_by(const struct part_write *x, const struct part_write *tombstone)
{
    if (x->key != tombstone->key || x == tombstone)
        return false;
    if (x->identity == tombstone->identity)
        return part_writes_compare(x, tombstone) < 0;
    return (tombstone->kind == RECORD_KEY || x->of == tombstone->identity) &&
           x->since < tombstone->since;
}

static bool has_dropped(const struct sim_node *n, const struct part_write *w)
{
    return w->key != KEY_ALL && vector_covers(&n->node->replica.dropped, w->origin, w->stamp);
}

static void note_dropped_delete(struct sim *s, const struct sim_node *n, struct part_write *w)
{
    w->was_forced = true;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (is_ended_by(x, w) && !vector_covers(&n->node->replica.vector, x->origin, x->stamp))
            excuse_key(s, w->key, EXCUSE_UNSEEN_WRITE);
    }
}

static void note_drops(struct sim *s, const struct sim_node *n, bool is_unawaited, bool is_full)
{
    uint64_t wall_ms = sim_now(s, n).wall_ms;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        struct part_write *w = &s->parts->list[i];
        bool has_expired = w->expires_ms != 0 && w->expires_ms <= wall_ms;
        if (!has_dropped(n, w))
            continue;
        if (has_expired && (is_unawaited || is_full))
            excuse_key(s, w->key, is_full ? EXCUSE_FORCED_OUT : EXCUSE_UNAWAITED);
        if ((w->tombstone || has_expired) &&
            (parts_excuses(s, w->key) & EXCUSE_BIT(UNSEEN_WRITE)) == 0)
            note_dropped_delete(s, n, w);
    }
}

/* A key is also excused if a clock that is behind keeps it alive. */
void parts_note_clock(struct sim *s, const struct sim_node *n)
{
    if (!excuses_clock_is_wrong(s, n))
        return;
    uint64_t right_ms = SIM_START_WALL_MS + s->now_ms, own_ms = sim_now(s, n).wall_ms;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *w = &s->parts->list[i];
        if (w->expires_ms != 0 && (w->expires_ms <= own_ms) != (w->expires_ms <= right_ms))
            excuse_key(s, w->key, EXCUSE_WRONG_CLOCK);
    }
}

void parts_note_turn(struct sim *s, struct sim_node *n)
{
    const struct counters *now = &n->node->replica.counters, *before = &n->counted;
    if (now->tombstones_dropped != before->tombstones_dropped) {
        bool is_unawaited = excuses_is_unawaited(s, n);
        if (is_unawaited || now->tombstones_unconfirmed != before->tombstones_unconfirmed)
            note_drops(s, n, is_unawaited, now->expired_forced != before->expired_forced);
    }
    n->counted = *now;
    parts_note_clock(s, n);
}

void parts_note_write(struct sim *s, const struct sim_node *n, const struct part_write *w)
{
    if (excuses_clock_is_wrong(s, n))
        excuse_key(s, w->key, EXCUSE_WRONG_CLOCK);
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->was_forced && is_ended_by(w, x))
            excuse_key(s, w->key, EXCUSE_UNSEEN_WRITE);
    }
}
