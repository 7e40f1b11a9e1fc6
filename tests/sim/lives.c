/* Five ways to use a key, and what an application relies on for each of them. */
#include "lives.h"

#include "parts.h"
#include "stories.h"
#include "visits.h"

#include "kv/base/check.h"
#include "kv/data/deadlines.h"
#include "kv/peer/clocks.h"

#include <inttypes.h>
#include <stdlib.h>

#define WRITES_MAX 24u

/* Clients use so many of the newest keys. A new key comes at most every BIRTH_MS. */
#define ACTIVE_LIVES 24u
#define BIRTH_MS     700u

#define SESSION_MS UINT64_C(3000)
#define SHORT_MS   UINT64_C(300)
#define LONG_MS    UINT64_C(1000000) /* longer than a run, and less than a wrong clock is ahead */

/* Two clocks differ by less than this, unless one is wrong. */
#define SKEW_MS 4300u

enum use {
    USE_SESSION, /* is written once, and then only renewed. 35: it lives, whole, until its last expiry */
    USE_CART, /* gets elements on all nodes, and an expiry once. 36: the elements and the expiry stay */
    USE_REBORN, /* expires, and is created again without an expiry. 37: clients see the new life, and only that */
    USE_MIXED, /* is written as every type. 38: all nodes show the same */
    USE_WINDOW, /* each write sets a short expiry, on any node. 36: it expires. Only in the mode "windows" */
    USES
};

/* In the formats, the first number is that of the key. The second one is that of the write. */
struct type {
    const char *add; /* adds one to what `count` answers */
    const char *count;
    bool adds_up; /* the adds of two nodes both stay */
    const char *fields; /* these expire, instead of the key */
};

static const struct type TYPES[] = {
    {"HSET life%u f%u v\n", "HLEN life%u\n", true, nullptr},
    {"INCR life%u\n", "GET life%u\n", true, nullptr},
    {"RPUSH life%u %u\n", "LLEN life%u\n", true, nullptr},
    {"ZINCRBY life%u 1 m%u\n", "ZCARD life%u\n", true, nullptr},
    {"SETBIT life%u 1%02u0000 1\n", "BITCOUNT life%u\n", true, nullptr},
    {"APPEND life%u x\n", "STRLEN life%u\n", false, nullptr},
};
#define TYPE_COUNT (unsigned)(sizeof TYPES / sizeof TYPES[0])

/* In a quarter of the runs, these replace the types above. Only sessions have the second one. */
static const struct type FIELD_TYPES[] = {
    {"HINCRBY life%u f 1\n", "HGET life%u f\n", true, " FIELDS 1 f"},
    {"HSET life%u f%u v\n", "HLEN life%u\n", true, " FIELDS 2 f0 f1"},
};

/* In some other runs, sessions are long strings. A long renewal gives them an expiry part. */
static const struct type LONG_STRING = {"SET life%u 2x%01100u\n", "GET life%u\n", false, nullptr};

struct life_write {
    uint64_t origin, stamp;
    uint64_t expires_ms; /* 0 = the write adds an element */
};

struct life {
    unsigned number;
    enum use use;
    unsigned type;
    uint32_t home; /* the only node that renews a session; SIM_NODES_MAX = any */
    unsigned excuses; /* bits of enum excuse */
    uint32_t
        seen_early; /* bits: the nodes whose wrong clocks have been past an expiry of the key */
    uint64_t ended_ms[SIM_NODES_MAX]; /* a wrong clock has ended this expiry for good on the node */
    uint64_t next_ms;
    unsigned count;
    struct life_write writes[WRITES_MAX]; /* the first one creates the key */
};

static unsigned draw(struct sim *s, unsigned bound)
{
    return (unsigned)random_below(&s->work, bound);
}

static unsigned life_count(const struct sim *s)
{
    return (unsigned)(buffer_size(&s->lives) / sizeof(struct life));
}

static struct life *life_at(const struct sim *s, unsigned number)
{
    return (struct life *)(void *)s->lives.data + number;
}

static bool has_field_types(const struct sim *s)
{
    return s->plan.seed % 16 >= 6 && s->plan.seed % 16 < 10 && s->plan.story < STORY_SEARCH;
}

static bool has_long_strings(const struct sim *s)
{
    return s->plan.seed % 16 >= 10 && s->plan.seed % 16 < 13 && s->plan.story < STORY_SEARCH;
}

static const struct type *type_of(const struct sim *s, const struct life *l)
{
    if (l->use == USE_SESSION && has_long_strings(s))
        return &LONG_STRING;
    if (!has_field_types(s) || l->use == USE_MIXED)
        return &TYPES[l->type];
    return &FIELD_TYPES[l->use == USE_SESSION ? l->type % 2 : 0];
}

/* Returns the size of the line. */
static size_t print_expiry(const struct sim *s, const struct life *l, uint64_t expires_ms, char *to,
                           size_t room)
{
    const char *fields = type_of(s, l)->fields;
    return (size_t)snprintf(to, room, "%sPEXPIREAT life%u %" PRIu64 "%s\n", fields ? "H" : "",
                            l->number, expires_ms, fields ? fields : "");
}

static const char *reply_of(const struct sim *s)
{
    return (const char *)buffer_bytes(&s->scratch).data;
}

static bool covers(const struct sim_node *n, const struct life_write *w)
{
    return vector_covers(&n->node->replica.vector, w->origin, w->stamp);
}

/* --- writes ---------------------------------------------------------------------------------- */

static void write_lines(struct sim *s, struct sim_node *n, struct life *l, const char *lines,
                        uint64_t expires_ms)
{
    struct replica *r = &n->node->replica;
    uint64_t before = r->last_write, errors = error_counts_sum(&n->node->clients.errors);
    sim_tell(s, "%s: life%u: %.*s", n->name, l->number, (int)strcspn(lines, "\n") % 100, lines);
    visits_ask(s, n, "%s", lines);
    if (r->last_write == before)
        return;
    l->writes[l->count++] = (struct life_write){r->origin, r->last_write, expires_ms};
    if (excuses_clock_is_wrong(s, n))
        l->excuses |= EXCUSE_BIT(WRONG_CLOCK);
    if (error_counts_sum(&n->node->clients.errors) != errors &&
        (s->allocator.fail_one_in != 0 || r->config.max_memory_bytes != 0))
        l->excuses |= EXCUSE_BIT(TORN);
}

static void add(struct sim *s, struct sim_node *n, struct life *l)
{
    char line[VISITS_LINE_BYTES];
    snprintf(line, sizeof line, type_of(s, l)->add, l->number, l->count + 2);
    write_lines(s, n, l, line, 0);
}

static void expire(struct sim *s, struct sim_node *n, struct life *l, uint64_t in_ms)
{
    char expiry[96], lines[VISITS_LINE_BYTES];
    uint64_t expires_ms = sim_now(s, n).wall_ms + in_ms;
    print_expiry(s, l, expires_ms, expiry, sizeof expiry);
    snprintf(lines, sizeof lines, "MULTI\nEXPIRE life%u 1000\n%sEXEC\n", l->number, expiry);
    bool adds_part = type_of(s, l) == &LONG_STRING && draw(s, 3) == 0;
    write_lines(s, n, l, adds_part ? lines : expiry, expires_ms);
}

/* Two elements and an expiry, in one request. */
static void create(struct sim *s, struct sim_node *n, struct life *l, uint64_t in_ms)
{
    char lines[VISITS_LINE_BYTES] = "MULTI\n";
    uint64_t expires_ms = sim_now(s, n).wall_ms + in_ms;
    size_t size = strlen(lines);
    for (unsigned i = 0; i < 2; i++)
        size +=
            (size_t)snprintf(lines + size, sizeof lines - size, type_of(s, l)->add, l->number, i);
    size += print_expiry(s, l, expires_ms, lines + size, sizeof lines - size);
    snprintf(lines + size, sizeof lines - size, "EXEC\n");
    write_lines(s, n, l, lines, expires_ms);
}

static void use_session(struct sim *s, struct sim_node *n, struct life *l)
{
    if (l->count == 0)
        create(s, n, l, SESSION_MS);
    else if (l->writes[l->count - 1].expires_ms < sim_now(s, n).wall_ms + 2 * SESSION_MS &&
             (l->home == SIM_NODES_MAX || l->home == n->index))
        expire(s, n, l, l->count + 1 == WRITES_MAX || draw(s, 12) == 0 ? LONG_MS : SESSION_MS);
    l->next_ms = s->now_ms + (l->home == n->index ? SESSION_MS / 3 : draw(s, 200));
}

static bool has_expiry(const struct life *l)
{
    for (unsigned i = 0; i < l->count; i++) {
        if (l->writes[i].expires_ms != 0)
            return true;
    }
    return false;
}

static void use_cart(struct sim *s, struct sim_node *n, struct life *l)
{
    if (l->count > 0 && !has_expiry(l))
        expire(s, n, l, LONG_MS);
    else if (l->count < 5)
        add(s, n, l);
}

static void use_reborn(struct sim *s, struct sim_node *n, struct life *l)
{
    if (l->count == 0) {
        create(s, n, l, SHORT_MS);
        bool is_skewed = plan_has(&s->plan, FAULT_SKEW) || plan_has(&s->plan, FAULT_CLOCK);
        l->next_ms = s->now_ms + 2 * SHORT_MS + (is_skewed ? SKEW_MS : 0) +
                     draw(s, (unsigned)n->config.max_clock_drift_ms + 3000);
    } else if (l->count < 4) {
        if (!covers(n, &l->writes[0]))
            l->excuses |= EXCUSE_BIT(UNAWARE);
        add(s, n, l);
    }
}

/* The long values give the key several pages. */
static void use_mixed(struct sim *s, struct sim_node *n, struct life *l)
{
    static const char *const COMMANDS[] = {"ZADD life%u 5 m\n",
                                           "ZADD life%u 1 %0300u\n",
                                           "ZINCRBY life%u 1 m\n",
                                           "ZINCRBY life%u 1 m\n",
                                           "ZREM life%u m\n",
                                           "SET life%u 1\n",
                                           "SET life%u 1\n",
                                           "DEL life%u\n",
                                           "INCR life%u\n",
                                           "HINCRBY life%u m 1\n",
                                           "HSET life%u f %0900u\n",
                                           "SADD life%u m\n",
                                           "RPUSH life%u %0900u\n",
                                           "SETBIT life%u 90000 1\n",
                                           "PFADD life%u %u\n",
                                           "XADD life%u * f %0900u\n",
                                           "XADD life%u * f %0900u\n",
                                           "XADD life%u * f %0900u\n",
                                           "XGROUP CREATE life%u g 0 MKSTREAM\n",
                                           "PEXPIRE life%u 1000000\n"};
    char line[VISITS_LINE_BYTES];
    for (unsigned i = 0; i < 4 && l->count < WRITES_MAX; i++) {
        snprintf(line, sizeof line, COMMANDS[draw(s, sizeof COMMANDS / sizeof COMMANDS[0])],
                 l->number, l->count);
        write_lines(s, n, l, line, 0);
    }
}

static void use_window(struct sim *s, struct sim_node *n, struct life *l)
{
    static const char *const ADDS[] = {
        "HSET life%u f%u v\n", "INCR life%u\n",          "RPUSH life%u %u\n",
        "SADD life%u m%u\n",   "ZINCRBY life%u 1 m%u\n", "SETBIT life%u 1%02u0000 1\n",
        "PFADD life%u e%u\n",  "XADD life%u * f %u\n",   "HINCRBY life%u f 1\n"};
    char command[64], expiry[96], lines[VISITS_LINE_BYTES];
    uint64_t expires_ms = sim_now(s, n).wall_ms + (draw(s, 2) == 0 ? SHORT_MS : SESSION_MS);
    const char *format = ADDS[l->number % (sizeof ADDS / sizeof ADDS[0])];
    snprintf(command, sizeof command, has_field_types(s) ? type_of(s, l)->add : format, l->number,
             l->count);
    print_expiry(s, l, expires_ms, expiry, sizeof expiry);
    snprintf(lines, sizeof lines, "MULTI\n%s%sEXEC\n", command, expiry);
    if (draw(s, 10) == 0) {
        snprintf(lines, sizeof lines, "DEL life%u\n", l->number);
        expires_ms = 0;
    }
    write_lines(s, n, l, lines, expires_ms);
    l->next_ms = draw(s, 6) == 0 ? UINT64_MAX : s->now_ms + draw(s, 200);
}

static void begin_life(struct sim *s, const struct sim_node *n)
{
    struct life l = {.number = life_count(s), .use = (enum use)draw(s, USE_WINDOW)};
    if (s->plan.parts == PARTS_WINDOWS && l.use != USE_SESSION)
        l.use = USE_WINDOW;
    l.type = draw(s, l.use == USE_SESSION ? TYPE_COUNT : TYPE_COUNT - 1);
    l.home = draw(s, 4) == 0 ? SIM_NODES_MAX : n->index;
    buffer_append(&s->lives, bytes_of(&l, sizeof l));
}

/* --- checks ---------------------------------------------------------------------------------- */

/* Returns the number in the reply, which is 0 for a missing key, or -1 if the node has refused the command. */
static int64_t count_of(struct sim *s, struct sim_node *n, const struct life *l)
{
    char line[VISITS_LINE_BYTES];
    snprintf(line, sizeof line, type_of(s, l)->count, l->number);
    visits_ask(s, n, "%s", line);
    if (strncmp(reply_of(s), "NOT_FOUND", 9) == 0)
        return 0;
    return reply_of(s)[0] >= '0' && reply_of(s)[0] <= '9' ? strtoll(reply_of(s), nullptr, 10) : -1;
}

static bool never_expires(struct sim *s, struct sim_node *n, const struct life *l)
{
    const char *fields = type_of(s, l)->fields;
    visits_ask(s, n, "%sPTTL life%u%s\n", fields ? "H" : "", l->number, fields ? fields : "");
    return strcmp(reply_of(s), fields ? "1\n-1\n" : "-1\n") == 0;
}

/* Returns the earliest expiry that can count on the node: the newest one that it surely has, or a newer one. */
static uint64_t sure_until_ms(const struct sim_node *n, const struct life *l)
{
    uint64_t newest = 0, until_ms = UINT64_MAX;
    for (unsigned i = 0; i < l->count; i++) {
        if (covers(n, &l->writes[i]))
            newest = stamp_greater(newest, l->writes[i].stamp);
    }
    for (unsigned i = 0; i < l->count; i++) {
        if (l->writes[i].stamp >= newest && l->writes[i].expires_ms < until_ms)
            until_ms = l->writes[i].expires_ms;
    }
    return until_ms;
}

static void check_session(struct sim *s, struct sim_node *n, const struct life *l)
{
    /* A node whose clock was ahead shows the key again once a majority confirms its clock, or after a scrub. */
    bool was_early = !s->settled && (type_of(s, l)->adds_up ? (l->seen_early >> n->index) & 1
                                                            : l->seen_early) != 0;
    uint64_t until_ms = sure_until_ms(n, l);
    /* A key that has expired stays so if a clock that was only a little ahead is set back. */
    uint64_t reached_ms = stamp_greater(sim_now(s, n).wall_ms, n->latest_wall_ms);
    if (until_ms <= reached_ms || until_ms <= SIM_START_WALL_MS + s->now_ms ||
        until_ms <= l->ended_ms[n->index] ||
        excused(s, CHECK_RENEWED, l->excuses | (was_early ? EXCUSE_BIT(WRONG_CLOCK) : 0)))
        return;
    int64_t count = count_of(s, n, l);
    if (count >= 0 && count != 2)
        sim_fail(s, 35, "life%u was renewed in time, and %s has %" PRId64 " of its 2 elements",
                 l->number, n->name, count);
}

static void check_cart(struct sim *s, struct sim_node *n, const struct life *l)
{
    for (unsigned i = 0; i < l->count; i++) {
        if (!covers(n, &l->writes[i]))
            return;
    }
    bool is_early = excuses_clock_is_wrong(s, n) || (!s->settled && l->seen_early != 0);
    if (!has_expiry(l) || l->ended_ms[n->index] != 0 ||
        excused(s, CHECK_EXPIRES, l->excuses | (is_early ? EXCUSE_BIT(WRONG_CLOCK) : 0)))
        return;
    int64_t count = count_of(s, n, l);
    if (count >= 0 && count != l->count - 1)
        sim_fail(s, 36, "%s has %" PRId64 " of the %u elements of life%u", n->name, count,
                 l->count - 1, l->number);
    if (never_expires(s, n, l))
        sim_fail(s, 36, "life%u has lost its expiry on %s", l->number, n->name);
}

static void check_reborn(struct sim *s, struct sim_node *n, const struct life *l)
{
    unsigned excuses = s->settled ? l->excuses & ~EXCUSE_BIT(UNAWARE) : l->excuses;
    int64_t least = 0;
    while (least + 1 < l->count && covers(n, &l->writes[least + 1]))
        least++;
    if (least == 0 ||
        excused(s, CHECK_REBORN,
                excuses | (excuses_clock_is_wrong(s, n) ? EXCUSE_BIT(WRONG_CLOCK) : 0)))
        return;
    int64_t count = count_of(s, n, l);
    if (count >= 0 && (count < least || count >= l->count))
        sim_fail(s, 37,
                 "life%u was created again, and %s shows %" PRId64 " elements instead of %" PRId64,
                 l->number, n->name, count, least);
}

/* No drop excuses the key, whether its node has waited for the members or not. */
static void check_window(struct sim *s, struct sim_node *n, const struct life *l)
{
    unsigned counting = EXCUSE_BIT(TORN) | EXCUSE_BIT(WRONG_CLOCK) | EXCUSE_BIT(DAMAGED);
    if (s->settled && !excused(s, CHECK_EXPIRES, l->excuses & counting) && never_expires(s, n, l))
        sim_fail(s, 36, "each write to life%u has set an expiry, but it has none on %s", l->number,
                 n->name);
}

static uint64_t read_mixed(struct sim *s, struct sim_node *n, const struct life *l)
{
    static const char *const READS[] = {"TYPE life%u\n",
                                        "PEXPIRETIME life%u\n",
                                        "GET life%u\n",
                                        "HGETALL life%u\n",
                                        "SMEMBERS life%u\n",
                                        "LRANGE life%u 0 -1\n",
                                        "ZRANGE life%u 0 -1 WITHSCORES\n",
                                        "ZSCORE life%u m\n",
                                        "XRANGE life%u - +\n"};
    char line[VISITS_LINE_BYTES];
    uint64_t hash = 0;
    for (size_t i = 0; i < sizeof READS / sizeof READS[0]; i++) {
        snprintf(line, sizeof line, READS[i], l->number);
        visits_ask(s, n, "%s", line);
        hash = hash_mix(hash, hash_key(buffer_bytes(&s->scratch)));
    }
    return hash;
}

static void check_life(struct sim *s, struct sim_node *n, const struct life *l)
{
    if (l->use == USE_WINDOW)
        check_window(s, n, l);
    if (l->count == 0 || !covers(n, &l->writes[0]))
        return;
    if (l->use == USE_SESSION)
        check_session(s, n, l);
    else if (l->use == USE_CART)
        check_cart(s, n, l);
    else if (l->use == USE_REBORN)
        check_reborn(s, n, l);
}

void lives_check(struct sim *s)
{
    for (unsigned i = 0; i < life_count(s); i++) {
        const struct life *l = life_at(s, i);
        for (struct sim_node *n = s->nodes; n < s->nodes + s->size && n->node != nullptr; n++) {
            check_life(s, n, l);
            if (l->use == USE_MIXED && read_mixed(s, n, l) != read_mixed(s, s->nodes, l))
                sim_fail(s, 38, "%s and %s differ in life%u", s->nodes->name, n->name, l->number);
        }
    }
}

void lives_step(struct sim *s, struct sim_node *n)
{
    static void (*const USE[USES])(struct sim *, struct sim_node *, struct life *) = {
        use_session, use_cart, use_reborn, use_mixed, use_window};
    if (life_count(s) <= s->now_ms / BIRTH_MS)
        begin_life(s, n);
    unsigned count = life_count(s), active = count < ACTIVE_LIVES ? count : ACTIVE_LIVES;
    check_life(s, n, life_at(s, draw(s, count)));
    for (unsigned i = count - active; i < count; i++) {
        struct life *l = life_at(s, i);
        check_life(s, n, l);
        if (l->count < WRITES_MAX && l->next_ms <= s->now_ms && draw(s, 2) == 0)
            USE[l->use](s, n, l);
    }
}

/* --- excuses --------------------------------------------------------------------------------- */

/* Returns true if an expiry of the key is later than after_ms, and has passed by until_ms. */
static bool expires_within(const struct life *l, uint64_t after_ms, uint64_t until_ms)
{
    for (unsigned i = 0; i < l->count; i++) {
        if (l->writes[i].expires_ms > after_ms && l->writes[i].expires_ms <= until_ms)
            return true;
    }
    return false;
}

/* The two fields of a session go one by one. */
static bool has_freed_one(struct store *store, struct record field)
{
    struct stored_field first, second;
    field.part = bytes_text("f0");
    store_find_field(store, &field, &first);
    field.part = bytes_text("f1");
    store_find_field(store, &field, &second);
    return (first.deadline.stamp == 0) != (second.deadline.stamp == 0);
}

/* True if the node has had the key, and has nothing of it now. */
static bool has_dropped(const struct sim_node *n, const struct life *l)
{
    char name[16];
    struct record rec;
    snprintf(name, sizeof name, "life%u", l->number);
    if (has_freed_one(n->node->replica.store,
                      (struct record){.key = bytes_text(name), .database = VISITS_DATABASE}))
        return true;
    return l->count > 0 && covers(n, &l->writes[0]) &&
           !store_find_in(n->node->replica.store, VISITS_DATABASE, bytes_text(name), &rec);
}

/* If most clocks say that a string has expired, the nodes free its value. No node can know better. */
static bool is_swept_by_most_clocks(const struct sim *s, const struct sim_node *n,
                                    const struct life *l)
{
    char name[16];
    struct record rec;
    snprintf(name, sizeof name, "life%u", l->number);
    return 2 * (uint32_t)__builtin_popcount(l->seen_early) > s->size &&
           store_find_in(n->node->replica.store, VISITS_DATABASE, bytes_text(name), &rec) &&
           rec.tombstone && rec.expires_ms > SIM_START_WALL_MS + s->now_ms;
}

/* A node that has never started is no member. */
static bool is_seen_early_by_all(const struct sim *s, const struct life *l)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].runs > 0 && ((l->seen_early >> i) & 1) == 0)
            return false;
    }
    return true;
}

/* Fields and collections go only after each member has confirmed their expiry by its own clock. If all clocks have passed
 * it, the key has ended, whatever the right time is. */
static void note_end_by_all_clocks(const struct sim *s, const struct sim_node *n, struct life *l)
{
    if (!is_seen_early_by_all(s, l) || !has_dropped(n, l))
        return;
    for (const struct life_write *w = l->writes; w < l->writes + l->count; w++) {
        for (uint32_t i = 0; i < s->size && w->expires_ms <= sim_now(s, n).wall_ms; i++)
            l->ended_ms[i] = stamp_greater(l->ended_ms[i], w->expires_ms);
    }
}

static bool knows_clock(const struct sim *s, const struct sim_node *n, const struct sim_node *of)
{
    const struct member *m = members_find(&n->node->mesh.members, bytes_text(of->name));
    return m != nullptr && member_is_active(m) &&
           sim_now(s, n).mono_ms - m->clock_told_mono_ms <= CLOCKS_TOLD_MS &&
           (uint64_t)llabs(m->clock_difference_ms) <= n->config.max_clock_drift_ms;
}

/* The sweep waits only for the clocks that its node knows. A node with another clock, which lacks the value of a string, may
 * get only the tombstone. */
static void note_sweep(struct sim *s, const struct sim_node *n)
{
    for (unsigned i = 0; i < life_count(s); i++) {
        char name[16];
        struct record rec;
        struct life *l = life_at(s, i);
        snprintf(name, sizeof name, "life%u", i);
        if (l->use != USE_SESSION || type_of(s, l)->adds_up ||
            !store_find_in(n->node->replica.store, VISITS_DATABASE, bytes_text(name), &rec) ||
            !rec.tombstone || rec.expires_ms > sim_now(s, n).wall_ms)
            continue;
        struct life_write value = {rec.origin, rec.stamp, rec.expires_ms};
        for (const struct sim_node *m = s->nodes; m < s->nodes + s->size; m++) {
            if (m != n && !knows_clock(s, n, m) && (m->node == nullptr || !covers(m, &value)))
                l->ended_ms[m->index] = stamp_greater(l->ended_ms[m->index], rec.expires_ms);
        }
    }
}

static void note_damage(struct sim *s, const struct sim_node *n)
{
    struct store *store = n->node->replica.store;
    for (unsigned i = 0; i < life_count(s); i++) {
        char name[16];
        struct expiry x;
        snprintf(name, sizeof name, "life%u", i);
        struct record key = {.key = bytes_text(name), .database = VISITS_DATABASE};
        if (life_at(s, i)->use == USE_WINDOW && store_parts_newest(store, &key) != 0 &&
            !store_has_deadlines(store, &key) && !store_find_expiry(store, &key, &x))
            life_at(s, i)->excuses |= EXCUSE_BIT(DAMAGED);
    }
}

void lives_turn(struct sim *s, struct sim_node *n)
{
    const struct counters *now = &n->node->replica.counters, *before = &n->counted;
    if (!parts_have_lives(&s->plan) || n->stranger)
        return;
    if (n->node->replica.refilling && now->records_received == 0)
        note_damage(s, n);
    if (now->expired != before->expired)
        note_sweep(s, n);
    unsigned excuses = now->expired_forced != before->expired_forced ? EXCUSE_BIT(FORCED_OUT) : 0;
    bool may_drop = now->tombstones_dropped != before->tombstones_dropped || has_field_types(s);
    if (may_drop && excuses_is_unawaited(s, n))
        excuses |= EXCUSE_BIT(UNAWAITED);
    n->counted = *now;
    uint64_t right_ms = SIM_START_WALL_MS + s->now_ms, own_ms = sim_now(s, n).wall_ms;
    bool is_ahead = own_ms > right_ms && excuses_clock_is_wrong(s, n);
    if (!is_ahead)
        n->latest_wall_ms = stamp_greater(n->latest_wall_ms, own_ms);
    for (unsigned i = 0; i < life_count(s) && (excuses != 0 || is_ahead); i++) {
        struct life *l = life_at(s, i);
        if (is_ahead && expires_within(l, right_ms, own_ms))
            l->seen_early |= 1u << n->index;
        if (is_ahead && is_swept_by_most_clocks(s, n, l))
            l->excuses |= EXCUSE_BIT(WRONG_CLOCK);
        if (is_ahead)
            note_end_by_all_clocks(s, n, l);
        if (excuses != 0 && expires_within(l, 0, own_ms) && has_dropped(n, l))
            l->excuses |= excuses;
    }
}
