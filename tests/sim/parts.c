/* Keys with parts: on each node a client counts, writes fields, members and items, deletes and reads. The checker
 * knows what was written: parts_writes.c. */
#include "parts_internal.h"

#include "checker.h"
#include "stories.h"

#include "kv/base/check.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#define PARTS_FROM 1000000u /* so that older stories stay as they were */
#define LONG_FROM  3000000u

#define BANK_EVENTS 3000u /* fewer than in other runs, because the audits take long */

/* In some runs, the names of fields and members are so much longer. Then a collection has several pages, and a late
 * delete leaves it half trimmed until the next sweep. */
#define LONGER_BYTES 700

uint32_t parts_drawn(uint64_t seed)
{
    if (seed < PARTS_FROM)
        return PARTS_NONE;
    return hash_mix(seed, 11) % 8 == 0 ? PARTS_BANK : (uint32_t)(hash_mix(seed, 10) % PARTS_BANK);
}

/* Where members are forgotten, disks harmed or clocks wrong, the rules make exceptions. */
#define EXCUSES                                                                                    \
    (1u << FAULT_ROLLBACK | 1u << FAULT_SAME_NAME | 1u << FAULT_JOIN | 1u << FAULT_FORGET |        \
     1u << FAULT_TOMBSTONES | 1u << FAULT_AWAY | 1u << FAULT_CLOCK | 1u << FAULT_DISK_ERRORS |     \
     1u << FAULT_FAILED_SYNC | 1u << FAULT_BIT_FLIP | 1u << FAULT_LOST_FILE)

void parts_plan(struct sim_plan *plan)
{
    if (parts_have_leader(plan))
        return;
    if (plan->parts == PARTS_VISITS || plan->parts == PARTS_CACHE)
        plan->events = BANK_EVENTS;
    if (plan->parts == PARTS_BANK) {
        plan->events = BANK_EVENTS;
        /* As in Redis, a transaction goes on if one of its commands fails. */
        plan->faults &= ~(EXCUSES | 1u << FAULT_ALLOCATION | 1u << FAULT_MEMORY);
    }
    if (parts_use_both_ports(plan)) { /* a node may join, but the checker has no excuses */
        plan->faults &= ~((EXCUSES & ~(1U << FAULT_JOIN)) | 1U << FAULT_MEMORY);
        plan->fault_one_in *= 8; /* a cut needs some calm seconds */
        plan->nodes = plan->nodes < 3 ? plan->nodes : 3;
    }
    if (plan->story >= STORY_SHARE ||
        (plan->parts != PARTS_NONE && hash_mix(plan->seed, 8) % 2 != 0))
        plan->faults &= ~EXCUSES;
    if (plan->parts == PARTS_WINDOWS)
        plan->faults |= 1u << FAULT_TOMBSTONES | 1u << FAULT_PARTITION;
}

void parts_open(struct sim *s, struct sim_node *n)
{
    n->counts = s->plan.parts != PARTS_NONE && s->plan.parts < PARTS_BANK && !n->stranger;
    n->noted = backlog_end(&n->node->replica.backlog);
    if (n->counts && s->parts == nullptr)
        s->parts = calloc(1, sizeof *s->parts);
}

void parts_free(struct sim *s)
{
    if (s->parts != nullptr)
        free(s->parts->list);
    free(s->parts);
    s->parts = nullptr;
}

/* --- the client ---------------------------------------------------------------------------- */

static int longer_bytes(const struct sim *s)
{
    return s->plan.seed >= LONG_FROM && s->plan.parts != PARTS_APPLICATIONS &&
                   hash_mix(s->plan.seed, 9) % 2 == 0
               ? LONGER_BYTES
               : 0;
}

/* Writes the name f0, f1, … as long as it is in this run, and returns its end. If the names differ in their middle, the
 * ranks of members with equal scores keep only half of them. */
static char *put_name(const struct sim *s, char digit, char *to)
{
    size_t zeros = (size_t)longer_bytes(s);
    to[0] = 'f';
    memset(to + 1, '0', zeros + 1);
    to[1 + (hash_mix(s->plan.seed, 9) % 4 == 0 ? zeros / 2 : zeros)] = digit;
    return to + 2 + zeros;
}

static void send_lines(struct sim *s, struct sim_node *n, struct session *client, const char *lines)
{
    char sent[sizeof((struct order *)0)->lines + 2 * LONGER_BYTES], *to = sent;
    for (const char *from = lines; *from != 0; from++) {
        bool is_name = *from == 'f' && longer_bytes(s) > 0;
        CHECK(to + (is_name ? 1 + LONGER_BYTES : 0) < sent + sizeof sent);
        if (is_name)
            to = put_name(s, *++from, to);
        else
            *to++ = *from;
    }
    session_read(client, sim_now(s, n), bytes_of(sent, (size_t)(to - sent)));
}

/* Runs lines on the node. Returns whether there was a reply, and its last line. Each call is a client of its own, so
 * that no line waits for the reply to another one. */
static bool run_lines(struct sim *s, struct sim_node *n, const char *lines, char reply[32])
{
    struct session client;
    session_init(&client, &n->node->clients);
    session_read(&client, sim_now(s, n), bytes_text("SELECT 1\n"));
    bool selected = bytes_equal(buffer_bytes(session_output(&client)), bytes_text("OK\n"));
    if (selected) {
        buffer_consume(session_output(&client), 3);
        send_lines(s, n, &client, lines);
    }
    if (client.last_write == 0) /* a read may wait for the sync of an earlier write */
        buffer_append(session_output(&client), buffer_bytes(&client.pending_text));
    struct bytes out = buffer_bytes(session_output(&client));
    bool replied = selected && out.size > 1 && out.size <= 31;
    if (replied)
        memcpy(reply, out.data, out.size - 1);
    reply[replied ? out.size - 1 : 0] = 0;
    session_close(&client);
    return replied;
}

static uint64_t field_of(const struct sim *s, uint32_t key, uint32_t field)
{
    char name[LONGER_BYTES + 16];
    *put_name(s, (char)('0' + field), name) = 0;
    struct record rec = {.key = bytes_text(parts_name(key)),
                         .database = PARTS_DATABASE,
                         .part = bytes_text(key < KEY_HASH ? "" : name),
                         .kind = (uint8_t)parts_kind(key)};
    return record_identity(&rec);
}

/* Returns how many parts of the key are read; more than one by their names. */
static uint32_t fields_of(uint32_t key)
{
    return parts_kind(key) == RECORD_COUNT || parts_kind(key) == RECORD_ITEM ? 1 : FIELDS;
}

/* A client reads a number, or whether a set has a member: what it gets must follow from what was written. */
static void read_number(struct sim *s, struct sim_node *n, uint32_t key, uint32_t field,
                        char reply[32])
{
    static const char *const commands[] = {[RECORD_COUNT] = "GET %s\n",
                                           [RECORD_FIELD] = "HGET %s f%u\n",
                                           [RECORD_MEMBER] = "SISMEMBER %s f%u\n",
                                           [RECORD_SCORE] = "ZSCORE %s f%u\n"};
    char line[32];
    enum record_kind kind = parts_kind(key);
    snprintf(line, sizeof line, commands[kind], parts_name(key), field);
    bool replied = run_lines(s, n, line, reply);
    bool missing = strcmp(reply, kind == RECORD_MEMBER ? "0" : "NOT_FOUND") == 0;
    struct shown is = part_writes_shown(s, n, key, field_of(s, key, field));
    if (!replied || !is.sure || (!missing && (reply[0] < '0' || reply[0] > '9')) ||
        excused(s, CHECK_READ, parts_excuses(s, key)))
        return;
    int64_t number = kind == RECORD_MEMBER  ? 0
                     : kind == RECORD_SCORE ? llround(strtod(reply, nullptr) * 10)
                                            : strtoll(reply, nullptr, 10);
    const char *name = parts_name(key);
    if (missing ? is.exists : number < is.least)
        sim_fail(s, 22, "a client of %s reads %s of %s f%u, which is at least %lld", n->name, reply,
                 name, field, (long long)is.least);
    if (!missing && (!is.may_exist || number > is.most))
        sim_fail(s, 23, "a client of %s reads %s of %s f%u, which is at most %lld", n->name, reply,
                 name, field, (long long)is.most);
}

static void read_part(struct sim *s, struct sim_node *n, uint32_t key, uint32_t field,
                      char reply[32])
{
    if (parts_kind(key) == RECORD_SCORE)
        parts_check_ranks(s, n, key);
    if (parts_kind(key) == RECORD_ITEM)
        parts_read_list(s, n, key, reply);
    else
        read_number(s, n, key, field, reply);
}

/* Returns whether the node has written something since the last call. */
static bool note_writes(struct sim *s, struct sim_node *n, const struct order *o, const char *reply)
{
    struct part_writes new = {};
    part_writes_read_new(s, n, &new);
    for (uint32_t i = 0; i < new.count; i++) {
        struct part_write *w = &new.list[i];
        w->way = o->way;
        w->number = w->share ? o->adds : w->number;
        sim_tell(s, "  %s writes %s of kind %u to %s: since %llx, stamp %llx, expires %llu",
                 n->name, w->tombstone ? "a tombstone" : "a value", w->kind, parts_name(w->key),
                 (unsigned long long)w->since, (unsigned long long)w->stamp,
                 (unsigned long long)(w->expires_ms == 0 ? 0 : w->expires_ms - SIM_START_WALL_MS));
        parts_note_write(s, n, w);
        if (o->lines[0] == 0 && w->kind == RECORD_KEY)
            part_writes_check_own(s, n, w);
        else if (!excused(s, CHECK_WRITE, parts_excuses(s, w->key)))
            part_writes_check_new(s, n, w, o->lines[0] != 0);
        if (w->key == KEY_QUEUE)
            parts_check_popped(s, n, w, reply);
        part_writes_add(s->parts, w);
    }
    free(new.list);
    return new.count > 0;
}

/* A node also writes without a command: it deletes expired lives, and the expiries of empty keys. */
static void note_own_writes(struct sim *s, struct sim_node *n)
{
    if (n->counts && backlog_has_more(&n->node->replica.backlog, &n->noted))
        note_writes(s, n, &(struct order){.way = WAY_ADDS}, "");
}

bool parts_write(struct sim *s, struct sim_node *n, const struct order *o)
{
    char reply[32];
    sim_tell(s, "%s: %.*s", n->name, (int)strlen(o->lines) - 1, o->lines);
    run_lines(s, n, o->lines, reply);
    if (note_writes(s, n, o, reply))
        return true;
    /* An older removal can be on its way, also if the member is there. */
    if (strncmp(o->lines, "SADD", 4) == 0 && reply[0] >= '0' && reply[0] <= '9')
        sim_fail(s, 22, "%s has written nothing for %s", n->name, o->lines);
    return false;
}

/* --- a client that waits for an item of the queue ------------------------------------------ */

void parts_close(struct sim_node *n)
{
    if (n->consumes)
        session_close(&n->consumer);
    n->consumes = false;
}

static void consume(struct sim *s, struct sim_node *n)
{
    parts_close(n);
    session_init(&n->consumer, &n->node->clients);
    session_read(&n->consumer, sim_now(s, n), bytes_text("SELECT 1\n"));
    buffer_consume(session_output(&n->consumer), buffer_size(session_output(&n->consumer)));
    session_read(&n->consumer, sim_now(s, n), bytes_text("BLPOP q0 3\n"));
    n->consumes = true;
}

/* Notes what the client has got: the reply is a list of the key and the item. */
static void end_wait(struct sim *s, struct sim_node *n)
{
    char reply[32];
    const struct order o = {.way = WAY_ADDS};
    struct bytes out = buffer_bytes(session_output(&n->consumer));
    int size = out.size < sizeof reply ? (int)out.size : 0;
    snprintf(reply, sizeof reply, "%.*s", size, (const char *)out.data);
    char *item = strstr(reply, "q0\n");
    item = item == nullptr ? reply + size : item + 3;
    item[strcspn(item, "\n")] = 0;
    sim_tell(s, "%s: BLPOP q0 gets %s", n->name, item);
    note_writes(s, n, &o, item);
    parts_close(n);
}

/* Chance would seldom let a client read in the moments in which a key is half trimmed. */
static void read_by_name(struct sim *s, struct sim_node *n)
{
    char reply[32];
    for (uint32_t k = parts_first(s); k < parts_end(s); k++) {
        for (uint32_t f = 0; f < FIELDS && fields_of(k) == FIELDS; f++)
            read_number(s, n, k, f, reply);
    }
}

void parts_check_served(struct sim *s, struct sim_node *n)
{
    struct parts queue;
    /* A pop is judged by what the node had then, so before link_output() merges more. */
    if (n->consumes && n->consumer.job == nullptr)
        end_wait(s, n);
    if (n->consumes && parts_use_key(s, n, KEY_QUEUE, &queue) && parts_count(&queue) > 0)
        sim_fail(s, 14, "a client of %s waits for an item although there is one", n->name);
}

void parts_turn(struct sim *s, struct sim_node *n)
{
    if (n->consumes && n->consumer.job == nullptr)
        end_wait(s, n);
    /* link_output() can merge an item. The node then takes another turn at once, and runs no command before the waiting one. */
    if (n->consumes && !awaited_has_ready(&n->node->clients.awaited))
        parts_check_served(s, n);
    if (n->node == nullptr)
        return;
    note_own_writes(s, n);
    if (n->counts)
        parts_note_turn(s, n);
    if (n->counts && store_is_trimming(n->node->replica.store))
        read_by_name(s, n);
}

/* --- what clients do -------------------------------------------------------------------------- */

/* Returns the type of the key that clients see; 0 = there is none. */
static uint8_t type_of(const struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct record rec;
    return store_get_in(n->node->replica.store, PARTS_DATABASE, bytes_text(parts_name(key)),
                        sim_now(s, n).wall_ms, &rec)
               ? rec.holds
               : 0;
}

void parts_step(struct sim *s, struct sim_node *n)
{
    struct order o;
    char reply[32];
    if (n->node == nullptr || !n->counts || s->plan.story >= STORY_SHARE ||
        random_below(&s->work, 2) != 0)
        return;
    parts_note_clock(s, n); /* it may have been set since the node's last turn */
    if (s->plan.parts == PARTS_APPLICATIONS) {
        applications_step(s, n);
        return;
    }
    uint32_t key = parts_first(s) + (uint32_t)random_below(&s->work, parts_end(s) - parts_first(s));
    uint32_t field = (uint32_t)random_below(&s->work, FIELDS);
    if (random_below(&s->work, 3) == 0) {
        read_part(s, n, key, field, reply);
        return;
    }
    if (key == KEY_QUEUE && !n->consumes && random_below(&s->work, 5) == 0) {
        consume(s, n);
        return;
    }
    part_command_draw(s, &o, key, field);
    uint8_t before = type_of(s, n, key);
    parts_write(s, n, &o);
    uint8_t after = type_of(s, n, key);
    if (key == KEY_MIXED && before != 0 && after != 0 && after != before)
        sim_fail(s, 23, "the removal of the last element from %s on %s has shown another type",
                 parts_name(key), n->name);
}

bool parts_command(struct sim *s, struct sim_node *n, const char *line, int64_t adds)
{
    struct order o = {.way = adds != 0 ? WAY_ADDS : WAY_KEEPS, .adds = adds};
    snprintf(o.lines, sizeof o.lines, "%s\n", line);
    return n->node != nullptr && !n->node->replica.joining && parts_write(s, n, &o);
}

bool parts_has_record(const struct sim_node *n)
{
    struct record rec = {.key = bytes_text(parts_name(KEY_COUNTER)), .database = PARTS_DATABASE};
    struct expiry x;
    return n->node == nullptr || store_find_expiry(n->node->replica.store, &rec, &x) ||
           (store_find_in(n->node->replica.store, rec.database, rec.key, &rec) && rec.stamp != 0);
}

bool parts_shows_counter(const struct sim *s, const struct sim_node *n)
{
    return type_of(s, n, KEY_COUNTER) != 0;
}

void parts_read(struct sim *s, struct sim_node *n)
{
    char reply[32];
    for (uint32_t k = parts_first(s); k < parts_end(s) && n->node != nullptr; k++) {
        for (uint32_t f = 0; f < fields_of(k); f++)
            read_part(s, n, k, f, reply);
    }
}

void parts_stopped(struct sim *s, struct sim_node *n)
{
    if (n->consumes && n->consumer.job == nullptr)
        end_wait(s, n);
    note_own_writes(s, n);
    for (uint32_t i = 0; s->parts != nullptr && i < s->parts->count; i++) {
        struct part_write *w = &s->parts->list[i];
        bool safe = w->maybe_lost;
        for (uint32_t k = 0; k < s->size && !safe; k++) {
            const struct node *other = s->nodes[k].node;
            safe = k != n->index && other != nullptr &&
                   vector_covers(&other->replica.vector, w->origin, w->stamp);
        }
        w->maybe_lost = w->maybe_lost || !safe;
    }
}

/* --- when all is calm ---------------------------------------------------------------------- */

/* Whether something has ended the part, or may have, though it was lost, or taken back since. */
static bool may_have_ended(const struct sim *s, const struct part_write *w)
{
    uint64_t latest_ms = SIM_START_WALL_MS + s->now_ms + CLOCKS_MS;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key != w->key && x->key != KEY_ALL)
            continue;
        bool over = x->expires_ms != 0 && x->expires_ms < latest_ms &&
                    part_writes_end(x) > w->since && !part_writes_is_renewed(s, x);
        if ((x->kind == RECORD_KEY && x->way != WAY_KEEPS && x->since > w->since) || over)
            return true;
        if (w->share && !x->share && x->identity == w->of && x->since > w->since)
            return true;
        if (x->tombstone && x->identity == w->identity && part_writes_compare(x, w) > 0)
            return true;
    }
    return false;
}

static const struct part_write *find_part(const struct part_writes *have, uint64_t identity)
{
    for (uint32_t i = have->count; i > 0; i--) {
        if (have->list[i - 1].identity == identity)
            return &have->list[i - 1];
    }
    return nullptr;
}

/* An expired key keeps its parts for a while, and no client sees them. Its delete may be gone with the rest of the key. */
static bool has_expired_in(const struct sim *s, const struct part_writes *have,
                           const struct part_write *part)
{
    for (const struct part_write *x = have->list; x < have->list + have->count; x++) {
        if (x->key == part->key && x->kind == RECORD_EXPIRY && !x->tombstone &&
            x->expires_ms != 0 && x->expires_ms < sim_now(s, &s->nodes[0]).wall_ms &&
            part->since < part_writes_end(x))
            return true;
    }
    return false;
}

/* An unconfirmed drop may let a deleted part back in. A wrong clock alone may not. */
#define MAY_RETURN (~EXCUSE_BIT(WRONG_CLOCK))

static void check_not_back(struct sim *s, const struct part_write *w,
                           const struct part_writes *have)
{
    const struct part_write *found = find_part(have, w->identity);
    for (uint32_t i = 0; i < have->count; i++) {
        const struct part_write *x = &have->list[i];
        bool ended = w->kind == RECORD_KEY && w->expires_ms == 0 &&
                     (x->key == w->key || w->key == KEY_ALL) && x->kind != RECORD_KEY &&
                     !x->tombstone && x->since < w->since &&
                     (parts_excuses(s, x->key) & MAY_RETURN) == 0;
        if (ended && !has_expired_in(s, have, x))
            sim_fail(s, 23, "%s has a part back that was deleted", parts_name(w->key));
    }
    if (w->kind == RECORD_KEY)
        return;
    if (w->tombstone && found != nullptr && !found->tombstone && part_writes_compare(found, w) < 0)
        sim_fail(s, 23, "%s has a part back that was deleted", parts_name(w->key));
}

/* This holds after unconfirmed drops, too. */
static void check_not_lost(struct sim *s, const struct part_write *w,
                           const struct part_writes *have)
{
    const struct part_write *found = find_part(have, w->identity);
    if (found == nullptr || part_writes_compare(found, w) < 0)
        sim_fail(s, 22, "%s has lost %s that was written at %llx", parts_name(w->key),
                 w->share ? "an increment" : "a part", (unsigned long long)w->stamp);
}

/* True if the key may expire just now, on one node before another. So may an expiry from a clock that was far behind,
 * because the sweep waits after a clock was set ahead. */
static bool is_ending(const struct sim *s, uint32_t key)
{
    uint64_t now_ms = SIM_START_WALL_MS + s->now_ms;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        const bool is_near =
            x->expires_ms + CLOCKS_MS > now_ms && x->expires_ms < now_ms + CLOCKS_MS;
        const bool is_skipped = x->expires_ms != 0 && x->expires_ms < SIM_START_WALL_MS;
        if (x->key == key && (is_near || (is_skipped && !s->settled)))
            return true;
    }
    return false;
}

/* Clients of all nodes read the same. */
static void check_reads(struct sim *s, uint32_t key, uint32_t field)
{
    char first[32], reply[32];
    for (uint32_t i = 0; i < s->size; i++) {
        read_part(s, &s->nodes[i], key, field, i == 0 ? first : reply);
        if (i > 0 && !excused(s, CHECK_EQUAL, is_ending(s, key) ? EXCUSE_BIT(ENDING) : 0) &&
            strcmp(first, reply) != 0)
            sim_fail(s, 1, "clients read %s of %s f%u on %s, and %s on %s", first, parts_name(key),
                     field, s->nodes[0].name, reply, s->nodes[i].name);
    }
}

void parts_check(struct sim *s)
{
    struct part_writes have = {};
    if (s->parts == nullptr)
        return;
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node == nullptr)
            return;
    }
    for (uint32_t k = parts_first(s); k < parts_end(s); k++) {
        for (uint32_t f = 0; f < fields_of(k); f++)
            check_reads(s, k, f);
    }
    if (s->plan.parts == PARTS_APPLICATIONS)
        applications_check(s);
    part_writes_read(&s->nodes[0], &have);
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *w = &s->parts->list[i];
        unsigned excuses = parts_excuses(s, w->key) | (w->maybe_lost ? EXCUSE_BIT(CRASHED) : 0);
        if ((w->tombstone || w->kind == RECORD_KEY) &&
            !excused(s, CHECK_NOT_BACK, excuses & MAY_RETURN))
            check_not_back(s, w, &have);
        if (w->kind != RECORD_KEY && !w->tombstone && !may_have_ended(s, w) &&
            !excused(s, CHECK_NOT_LOST, excuses & ~EXCUSE_BIT(UNSEEN_WRITE)))
            check_not_lost(s, w, &have);
    }
    free(have.list);
}
