/* What clients do with hashes whose fields expire. */
#include "fields_internal.h"

#include "libraries.h"

#include <inttypes.h>

#define ACTIVE_HASHES 64u /* clients use so many of the newest ones */
#define BIRTH_MS      300u
#define LONG_MS       UINT64_C(1000000) /* longer than a run, and less than a wrong clock is ahead */

/* Letters of enum hash_verb: the first commands, and those that are drawn afterwards. */
static const struct {
    const char *first, *drawn;
} VERBS[SCENARIOS] = {
    [SCENARIO_IN_TURN] = {"", "sxxeenpdiiDEE"}, [SCENARIO_ONE_WRITER] = {"", "sxxeenpdiiDEE"},
    [SCENARIO_MIXED] = {"", "sxxeenpdiiDEE"},   [SCENARIO_SESSION] = {"", "sxepE"},
    [SCENARIO_COUNTER] = {"x", "iiep"},         [SCENARIO_NEW_COUNTER] = {"", "iiinnep"},
    [SCENARIO_LIMITER] = {"", "iiiiiidDEx"},    [SCENARIO_SPLIT_LIMITER] = {"", "iiiiiidDEx"},
    [SCENARIO_CACHE] = {"", "sxxEE"},           [SCENARIO_TOKENS] = {"sE", "sxegg"}};

static unsigned draw(struct sim *s, unsigned bound)
{
    return (unsigned)random_below(&s->work, bound);
}

static void begin_hash(struct sim *s, const struct sim_node *n)
{
    struct used_hash h = {.scenario = (enum scenario)draw(s, SCENARIOS), .home = n->index};
    snprintf(h.name, sizeof h.name, "hash%u", fields_count(s));
    h.unused = draw(s, UINT16_MAX);
    h.unused &= draw(s, UINT16_MAX);
    h.tempo_ms = 40u << draw(s, 4);
    h.uses_nx = draw(s, 2) == 0;
    buffer_append(&s->hashes, bytes_of(&h, sizeof h));
}

static struct hash_command draw_command(struct sim *s, const struct used_hash *h, uint64_t now_ms)
{
    static const uint64_t LIVES[] = {3, 10, 40};
    const char *first = VERBS[h->scenario].first, *drawn = VERBS[h->scenario].drawn;
    struct hash_command c = {.value = UINT64_C(1) << 2 * h->commands,
                             .deadline_ms = now_ms + LONG_MS};
    if (h->commands < strlen(first)) {
        c.verb = (enum hash_verb)first[h->commands];
        c.field = h->scenario == SCENARIO_TOKENS;
        return c;
    }
    unsigned place = draw(s, (unsigned)strlen(drawn));
    c.verb = (h->unused >> place & 1) != 0 ? VERB_HGET : (enum hash_verb)drawn[place];
    if (h->scenario == SCENARIO_TOKENS) {
        c.deadline_ms = now_ms + h->tempo_ms * LIVES[0];
    } else if (!fields_is_counter(h)) {
        c.field = draw(s, 4) == 0;
        c.deadline_ms = now_ms + h->tempo_ms * LIVES[draw(s, 3)];
    }
    return c;
}

static bool may_write(const struct sim *s, const struct sim_node *n, const struct used_hash *h)
{
    if (h->commands == FIELDS_COMMANDS_MAX || h->next_ms > s->now_ms)
        return false;
    if (h->scenario == SCENARIO_ONE_WRITER && h->home != n->index)
        return false;
    if (h->scenario == SCENARIO_COUNTER && h->write_count > 0)
        return fields_covers(n, &h->writes[0].record);
    /* The time of one Redis does not go back. */
    return !fields_is_serial(h) || h->commands == 0 ||
           (fields_has_all(n, h, true) && sim_now(s, n).wall_ms >= h->command_ms[h->commands - 1]);
}

/* --- limiters -------------------------------------------------------------------------------- */

static void check_limiter(struct sim *s, const struct used_hash *h)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (h->owed[i].value != 0)
            return;
    }
    struct hash_view left = hash_shown(&h->whole, SIM_START_WALL_MS + s->now_ms + LONG_MS);
    for (unsigned f = 0; f < HASH_FIELDS; f++) {
        unsigned limit = (left.values[f] & h->late) != 0 ? EXCUSE_BIT(LATE_NX) : 0;
        if (!excused(s, CHECK_LIMITER, h->excuses | limit) && left.values[f] != 0)
            sim_fail(s, 44, "%" PRIx64 " in field %u of %s never expires", left.values[f], f,
                     h->name);
    }
}

static struct hash_view shown_on(const struct sim *s, const struct sim_node *n,
                                 const struct used_hash *h)
{
    struct hash_records mine;
    hash_load(&mine, n->node->replica.store, FIELDS_DATABASE, h->name);
    return hash_shown(&mine, sim_now(s, n).wall_ms);
}

static void set_limit(struct sim *s, struct sim_node *n, struct used_hash *h)
{
    struct hash_command *c = &h->owed[n->index];
    c->deadline_ms = draw_command(s, h, sim_now(s, n).wall_ms).deadline_ms;
    if (h->uses_nx && shown_on(s, n, h).deadlines_ms[c->field] != 0)
        h->late |= h->unlimited & c->value;
    if (fields_run(s, n, h, c))
        c->value = 0;
}

static void after_increment(struct sim *s, struct sim_node *n, struct used_hash *h,
                            struct hash_command c)
{
    struct hash_view view = shown_on(s, n, h);
    if (!h->uses_nx && view.values[c.field] != c.value)
        return;
    h->unlimited |= view.deadlines_ms[c.field] == 0 ? c.value : 0;
    c.verb = h->uses_nx ? VERB_HEXPIRE_NX : VERB_HEXPIRE;
    h->owed[n->index] = c;
    if (h->scenario == SCENARIO_LIMITER)
        set_limit(s, n, h);
}

/* --- steps ----------------------------------------------------------------------------------- */

static void use_hash(struct sim *s, struct sim_node *n, struct used_hash *h)
{
    static const unsigned PAUSES[] = {0, 1, 4, 12};
    struct hash_view view;
    uint64_t now_ms = sim_now(s, n).wall_ms;
    struct hash_command c = draw_command(s, h, now_ms);
    h->next_ms = s->now_ms + draw(s, 1 + h->tempo_ms * PAUSES[draw(s, 4)]);
    h->command_ms[h->commands] = now_ms;
    if (!fields_read(s, n, h, &view) || !fields_run(s, n, h, &c))
        return;
    h->commands++;
    if (fields_is_limiter(h) && c.verb == VERB_HINCRBY)
        after_increment(s, n, h, c);
    fields_read(s, n, h, &view);
}

void fields_step(struct sim *s, struct sim_node *n)
{
    struct hash_view view;
    if (fields_count(s) <= s->now_ms / BIRTH_MS)
        begin_hash(s, n);
    unsigned count = fields_count(s);
    fields_read(s, n, fields_at(s, draw(s, count)), &view);
    for (unsigned i = count < ACTIVE_HASHES ? 0 : count - ACTIVE_HASHES; i < count; i++) {
        struct used_hash *h = fields_at(s, i);
        if (h->owed[n->index].value != 0)
            set_limit(s, n, h);
        else if (may_write(s, n, h))
            use_hash(s, n, h);
        else
            continue;
        if (fields_is_limiter(h))
            check_limiter(s, h);
    }
    libraries_step(s, n);
}
