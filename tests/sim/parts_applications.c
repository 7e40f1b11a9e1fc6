/* Four applications, each with one key that all nodes use: a rate limiter, a session, a cached list and a cart.
 * Invariant 26 is what their users rely on. No item of the cart may be lost, which parts.c checks for every list. */
#include "parts_internal.h"

#include "kv/base/check.h"
#include "kv/data/expiry.h"

#include <stdarg.h>
#include <string.h>

#define TTL_MS 3000u

/* In some periods of this length, no client uses the keys. So they expire. */
#define PERIOD_MS 5000u

/* For so long, all clients use the same key, or none. */
#define BURST_MS 300u

#define CACHED_ITEMS 3u

/* From the DEL to the PEXPIRE of a fill. Stamps of writes are even. */
#define FILL_STAMPS (2 * (CACHED_ITEMS + 1))

enum application { LIMITER, SESSION, CACHE, CART, APPLICATIONS };

static const uint32_t KEYS[APPLICATIONS] = {KEY_COUNTER, KEY_HASH, KEY_LIST, KEY_LIST + 1};

struct request {
    struct sim *sim;
    struct sim_node *node;
    enum application application;
    uint32_t written; /* commands */
    bool is_new; /* the key was missing */
    bool is_unaware; /* the node had an expiry of the key, and may have lacked its elements */
    bool failed;
};

static bool find_key(const struct sim *s, const struct sim_node *n, enum application a,
                     struct record *rec)
{
    return store_get_in(n->node->replica.store, PARTS_DATABASE, bytes_text(parts_name(KEYS[a])),
                        sim_now(s, n).wall_ms, rec);
}

/* Runs one command of a request, unless an earlier one has failed. */
[[gnu::format(printf, 3, 4)]] static void run(struct request *r, enum part_way way,
                                              const char *format, ...)
{
    struct order o = {.way = way, .adds = 1};
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(o.lines, sizeof o.lines, format, arguments);
    va_end(arguments);
    const struct error_counts *errors = &r->node->node->clients.errors;
    uint64_t errors_before = error_counts_sum(errors);
    r->failed = r->failed || !parts_write(r->sim, r->node, &o);
    r->written += !r->failed;
    /* A command that runs out of memory can stop in its middle, and says so. */
    if (r->sim->allocator.fail_one_in != 0 && error_counts_sum(errors) != errors_before)
        r->failed = true;
}

static bool lacks_writes(const struct sim *s, const struct sim_node *n, uint32_t key)
{
    for (uint32_t i = s->parts->count; i > 0; i--) {
        const struct part_write *w = &s->parts->list[i - 1];
        if (w->key == key && !vector_covers(&n->node->replica.vector, w->origin, w->stamp))
            return true;
    }
    return false;
}

/* Rule 5: a new key keeps an expiry only if this expiry may have overtaken its elements. No other missing write counts. */
static bool has_early_expiry(const struct sim *s, const struct sim_node *n, uint32_t key)
{
    const struct replica *r = &n->node->replica;
    const struct record rec = {.key = bytes_text(parts_name(key)), .database = PARTS_DATABASE};
    struct expiry x;
    return store_find_expiry(r->store, &rec, &x) && x.expires_ms > sim_now(s, n).wall_ms &&
           !(vector_covers(&r->vector, x.origin, x.stamp) &&
             vector_covers(&r->vector, x.dependency_origin, x.dependency_stamp)) &&
           lacks_writes(s, n, key);
}

static void expire(struct request *r, uint64_t ms)
{
    struct record rec;
    const char *name = parts_name(KEYS[r->application]);
    if (r->is_new && find_key(r->sim, r->node, r->application, &rec) &&
        !excused(r->sim, CHECK_NEW_KEY, r->is_unaware ? EXCUSE_BIT(UNAWARE) : 0) &&
        rec.expires_ms != 0)
        sim_fail(r->sim, 26, "%s on %s is new, and has an old expiry", name, r->node->name);
    run(r, WAY_KEEPS, "PEXPIRE %s %llu\n", name, (unsigned long long)ms);
}

static void hit_limit(struct request *r)
{
    struct record rec;
    run(r, WAY_ADDS, "INCR n0\n");
    if (find_key(r->sim, r->node, LIMITER, &rec) && bytes_equal(rec.value, bytes_text("1")))
        expire(r, TTL_MS);
}

/* The value of a field is the time at which it was written. */
static void write_session(struct request *r, unsigned field)
{
    run(r, WAY_ADDS, "HSET h0 f%u %llu\n", field, (unsigned long long)r->sim->now_ms);
    expire(r, TTL_MS);
}

/* All items have the same number. */
static void fill_cache(struct request *r)
{
    uint32_t fill = ++r->sim->parts->pushed;
    run(r, WAY_ENDS, "DEL l0\n");
    if (!plan_has(&r->sim->plan, FAULT_ALLOCATION)) /* an application ignores the reply 0 */
        r->failed = false;
    run(r, WAY_ADDS, "RPUSH l0 %u %u %u\n", fill, fill, fill);
    expire(r, TTL_MS);
}

static void add_to_cart(struct request *r)
{
    run(r, WAY_ADDS, "RPUSH l1 %u\n", ++r->sim->parts->pushed);
    if (random_below(&r->sim->work, 2) == 0)
        expire(r, UINT64_C(1000000000));
}

/* --- what users rely on -------------------------------------------------------------------- */

/* True if all nodes run, and have all that was written to the key. */
static bool is_delivered(const struct sim *s, uint32_t key)
{
    for (uint32_t k = 0; k < s->size; k++) {
        const struct node *n = s->nodes[k].node;
        if (n == nullptr || n->replica.joining || lacks_writes(s, &s->nodes[k], key))
            return false;
    }
    return true;
}

/* True if a node has deleted the list between the stamps of another node's fill. Microseconds make that rare. */
static bool fills_alternate(const struct sim *s, int64_t fill)
{
    const struct part_write *w = s->parts->list, *end = w + s->parts->count;
    while (w < end && (w->key != KEYS[CACHE] || w->kind != RECORD_ITEM || w->number != fill))
        w++;
    for (const struct part_write *x = s->parts->list; w < end && x < end; x++) {
        if (x->key == w->key && x->kind == RECORD_KEY && x->origin != w->origin &&
            x->stamp + FILL_STAMPS >= w->stamp && x->stamp <= w->stamp + FILL_STAMPS)
            return true;
    }
    return false;
}

static void check_elements(struct sim *s, struct sim_node *n, enum application a)
{
    struct parts parts;
    struct part part;
    int64_t number, first = 0;
    CHECK(parts_use_key(s, n, KEYS[a], &parts));
    for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &part);) {
        CHECK(bytes_parse_i64(part.value, &number));
        first = first == 0 ? number : first;
        if (a == SESSION && (uint64_t)number < s->parts->session_begun_ms)
            sim_fail(s, 26, "%s has a field of the session back that had expired", n->name);
        if (a == CACHE && (number != first || parts.count != CACHED_ITEMS) &&
            !fills_alternate(s, number))
            sim_fail(s, 26, "the cached list on %s is a mix", n->name);
    }
}

static void check(struct sim *s, struct sim_node *n, enum application a)
{
    struct record rec;
    if (a == CART || !is_delivered(s, KEYS[a]) || !find_key(s, n, a, &rec))
        return;
    unsigned excuses = parts_excuses(s, KEYS[a]) | (s->parts->torn[a] ? EXCUSE_BIT(TORN) : 0);
    /* After an unconfirmed drop, the expiry can be missing until the nodes have compared the key. */
    unsigned passing =
        s->settled ? EXCUSE_BIT(UNSEEN_WRITE) | EXCUSE_BIT(UNAWAITED) | EXCUSE_BIT(FORCED_OUT) : 0;
    if (!excused(s, CHECK_APPLICATION, excuses & ~passing) && rec.expires_ms == 0)
        sim_fail(s, 26, "%s on %s never expires", parts_name(KEYS[a]), n->name);
    if (a != LIMITER && excuses == 0)
        check_elements(s, n, a);
}

/* Before this session's first write, all nodes had left the key alone for longer than it lives. */
static void note_session(struct sim *s)
{
    uint64_t lives_ms = TTL_MS + 1000 + (plan_has(&s->plan, FAULT_SKEW) ? CLOCKS_MS : 0);
    if (s->now_ms - s->parts->session_used_ms > lives_ms)
        s->parts->session_begun_ms = s->now_ms;
    s->parts->session_used_ms = s->now_ms;
}

/* --- requests ------------------------------------------------------------------------------ */

/* A letter for each request, by application; frequent ones are there several times.
 *
 *     h  a hit of the limiter   r  its reset          a b c  the session writes a field   A B C  … removes it
 *     o  logout                 f  fill the cache     k      add to the cart
 */
static const char *const REQUESTS[APPLICATIONS] = {"hhhhr", "aabbcABCo", "f", "k"};

static void run_request(struct request *r, char letter)
{
    if (letter == 'h')
        hit_limit(r);
    else if (letter == 'r' || letter == 'o')
        run(r, WAY_ENDS, "DEL %s\n", parts_name(KEYS[r->application]));
    else if (letter == 'f')
        fill_cache(r);
    else if (letter == 'k')
        add_to_cart(r);
    else if (letter >= 'a')
        write_session(r, (unsigned)(letter - 'a'));
    else
        run(r, WAY_ADDS, "HDEL h0 f%u\n", (unsigned)(letter - 'A'));
}

static void send_request(struct sim *s, struct sim_node *n, char letter)
{
    struct record rec;
    struct request r = {.sim = s, .node = n};
    while (strchr(REQUESTS[r.application], letter) == nullptr)
        r.application++;
    r.is_new = !find_key(s, n, r.application, &rec);
    r.is_unaware = r.is_new && has_early_expiry(s, n, KEYS[r.application]);
    if (r.application == SESSION)
        note_session(s);
    run_request(&r, letter);
    s->parts->torn[r.application] |= r.failed && r.written > 0;
}

/* Requests come in bursts, so that they meet, and the keys come to rest in between. */
void applications_step(struct sim *s, struct sim_node *n)
{
    uint64_t drawn = hash_mix(s->plan.seed, s->now_ms / BURST_MS) % 20;
    const char *letters = REQUESTS[drawn < 9 ? drawn % CART : CART];
    check(s, n, (enum application)random_below(&s->work, CART));
    if (drawn < 10 && hash_mix(~s->plan.seed, s->now_ms / PERIOD_MS) % 3 != 0 &&
        random_below(&s->work, s->size * s->plan.clients) < 2)
        send_request(s, n, letters[random_below(&s->work, strlen(letters))]);
}

void applications_check(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        for (enum application a = 0; a < APPLICATIONS; a++)
            check(s, &s->nodes[i], a);
    }
}

/* --- what chance seldom brings about --------------------------------------------------------- */

#define PAUSE_MS 400u

/* A word of a script is a request (role and letter), or one of these:
 *
 *     0>1  what role 0 sends to role 1 stands still      =  all goes on      .  a pause
 *     0!1  their links end, and role 0 loses its backlog. So role 1 needs a delta
 */
static const char *const SCRIPTS[] = {
    "0>2 0h . 1h . 1>0 1>2 1r . 2h = .", /* rule 3 */
    "0a . 0>1 1>0 1>2 1b . 0a 0A . . . . . = .", /* rule 4 */
    "0>1 0>2 0a . . . . . . . . . . . 1b = .", /* rule 6 */
    "0a . 0>1 2>1 . . . 0b . . . . . 0b 0!1 = . . . .", /* … which must not delete a session that goes on */
    "0>1 1>0 0f . 1f = .", /* rule 7 */
};

static void tell_word(struct sim *s, struct story *t, const char *word)
{
    struct sim_node *n =
        word[0] >= '0' && word[0] <= '2' ? &s->nodes[t->roles[word[0] - '0']] : nullptr;
    if (word[0] == '.') {
        t->due_ms = s->now_ms + PAUSE_MS;
    } else if (word[0] == '=') {
        for (uint32_t i = 0; i < s->size * s->size; i++)
            network_stand(s, i / s->size, i % s->size, false, false);
    } else if (word[1] == '>') {
        network_stand(s, n->index, t->roles[word[2] - '0'], false, true);
    } else if (word[1] == '!' && n->node != nullptr) {
        network_reset(s, n->index, t->roles[word[2] - '0']);
        backlog_skip(&n->node->replica.backlog, n->node->replica.backlog.last);
    } else if (n->node != nullptr && n->paused_until_ms <= s->now_ms) {
        send_request(s, n, word[1]);
        sim_turn(s, n);
    }
}

bool applications_tell(struct sim *s, struct story *t)
{
    if (t->script == nullptr) {
        t->script = SCRIPTS[random_below(&t->random, sizeof SCRIPTS / sizeof SCRIPTS[0])];
        t->due_ms = s->now_ms + TTL_MS; /* the keys expire */
    }
    while (s->now_ms >= t->due_ms && *t->script != 0) {
        tell_word(s, t, t->script);
        t->script += strcspn(t->script, " ");
        t->script += strspn(t->script, " ");
    }
    if (s->now_ms < t->due_ms)
        return false;
    applications_check(s);
    return true;
}
