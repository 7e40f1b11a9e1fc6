/* PFADD, PFCOUNT and PFMERGE. registers.h says how a HyperLogLog is stored. */
#include "../../db/hyperloglog_math.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/registers.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"
#include "kv/db/key.h"

/* A PFADD with more elements than this collects them first, so that it writes each page only once. */
#define ONE_BY_ONE_MAX REGISTERS_PAGES

/* The outcome of a write. With HLL_FAILED, the call has its error. */
enum hll_outcome { HLL_FAILED = -1, HLL_SAME, HLL_CHANGED };

/* --- reading --------------------------------------------------------------------------------- */

/* The HyperLogLog in a key. Valid until the next write. */
struct hll {
    bool exists;
    struct bytes string; /* valid, or empty */
    struct parts shares;
    struct buffer whole; /* not empty if the key has pieces. Then it has the shares, too */
    uint64_t expires_ms;
};

static bool hll_has_pieces(struct hll *h, const struct record *key)
{
    struct parts pieces = parts_beside(&h->shares, RECORD_PIECE);
    return key->holds == RECORD_PIECE || (h->shares.first > 0 && parts_count(&pieces) > 0);
}

static bool hll_check_string(struct command_call *call, struct hll *h)
{
    if (hll_string_is_valid(h->string))
        return true;
    if (h->shares.count > 0) { /* as registers_apply() does */
        h->string.size = 0;
        return true;
    }
    if (hll_string_has_header(h->string))
        reply_known_error(call->reply, "INVALIDOBJ Corrupted HLL object detected",
                          "the HyperLogLog in the key is damaged");
    else
        reply_known_error(call->reply, "WRONGTYPE Key is not a valid HyperLogLog string value.",
                          "the key holds a string that is no HyperLogLog");
    return false;
}

/* Finds the HyperLogLog, or replies with an error. key: just found; NULL = it is missing. The caller always calls
 * hll_close(). */
static bool hll_open(struct command_call *call, const struct record *key, struct hll *h)
{
    struct store *s = call->replica->store;
    *h = (struct hll){.exists = key != NULL, .shares = {.store = s, .kind = RECORD_REGISTERS}};
    buffer_init(&h->whole, call->replica->allocator);
    if (key == NULL)
        return true;
    if (!command_is_string(call, key))
        return false;
    h->string = key->value;
    h->expires_ms = key->expires_ms;
    bool found = parts_of(s, key, RECORD_REGISTERS, &h->shares);
    if (found && hll_has_pieces(h, key)) {
        parts_whole_string(s, key, &h->whole);
        h->string = buffer_bytes(&h->whole);
        h->shares = (struct parts){.store = s, .kind = RECORD_REGISTERS};
    }
    if (found && !buffer_failed(&h->whole))
        return hll_check_string(call, h);
    reply_error(call->reply, "out of memory");
    return false;
}

static void hll_close(struct hll *h)
{
    buffer_close(&h->whole);
}

/* The same as hll_open() for words[1], which the call may change. */
static bool hll_open_target(struct command_call *call, struct hll *h)
{
    struct record key;
    return hll_open(call, command_use(call, call->words[1], &key) ? &key : NULL, h);
}

static bool hll_has_mark(struct hll *h, struct hll_mark mark)
{
    uint8_t name[REGISTERS_NAME_BYTES];
    struct part share;
    unsigned page = mark.index / REGISTERS_PER_PAGE;
    uint64_t rank = parts_before_name(&h->shares, registers_name(page, 0, name));
    for (struct parts_walk w = parts_walk(&h->shares, rank);
         parts_next(&w, &share) && registers_page(share.name) == page;)
        if (registers_get(share.value, mark.index % REGISTERS_PER_PAGE) >= mark.value)
            return true;
    return h->string.size > 0 && hll_string_get(h->string, mark.index) >= mark.value;
}

/* Raises each of the registers to that of the HyperLogLog. */
static void hll_read(struct hll *h, uint8_t registers[HLL_REGISTERS])
{
    struct part share;
    if (h->string.size > 0)
        hll_string_read(h->string, registers);
    for (struct parts_walk w = parts_walk(&h->shares, 0); parts_next(&w, &share);)
        registers_read(share.value,
                       registers + (size_t)registers_page(share.name) * REGISTERS_PER_PAGE);
}

/* The same for all keys of the call, or replies with an error. */
static bool hll_read_keys(struct command_call *call, uint8_t registers[HLL_REGISTERS])
{
    bool valid = true;
    for (size_t i = 1; valid && i < call->word_count; i++) {
        struct record key;
        struct hll h;
        valid = hll_open(call, command_read(call, call->words[i], &key) ? &key : NULL, &h);
        if (valid)
            hll_read(&h, registers);
        hll_close(&h);
    }
    return valid;
}

/* --- writing --------------------------------------------------------------------------------- */

/* A copy of this node's share of a page of words[1]. */
struct own_share {
    uint8_t name[REGISTERS_NAME_BYTES];
    uint64_t since; /* 0 = the key does not have the share yet */
    struct registers registers;
};

/* Can miss the share if out of memory, but not after hll_open() has succeeded. */
static void own_share_read(struct command_call *call, unsigned page, struct own_share *own)
{
    struct parts shares = {.store = call->replica->store, .kind = RECORD_REGISTERS};
    struct bytes name = registers_name(page, call->replica->share, own->name);
    struct part part;
    own->since = own->registers.size = 0;
    if (!parts_use(&shares, call->database, call->words[1], call->now.wall_ms) ||
        !parts_find(&shares, name, &part))
        return;
    own->since = part.since;
    own->registers.size = part.value.size;
    memcpy(own->registers.bytes, part.value.data, part.value.size);
}

static struct bytes own_share_value(const struct own_share *own)
{
    return bytes_of(own->registers.bytes, own->registers.size);
}

/* A share keeps its `since`, like that of a counter. Otherwise it would bring back the older registers in it, if a
 * delete is on its way from another node. */
static bool own_share_write(struct command_call *call, const struct own_share *own)
{
    struct record rec = {.key = call->words[1],
                         .value = own_share_value(own),
                         .part = bytes_of(own->name, sizeof own->name),
                         .since = own->since,
                         .database = call->database,
                         .kind = RECORD_REGISTERS};
    if (own->since == 0)
        return command_put_part(call, rec.key, RECORD_REGISTERS, rec.part, rec.value);
    if (replica_write(call->replica, call->now, &rec) == 0)
        return true;
    reply_error(call->reply, "out of memory; not everything was written");
    return false;
}

/* Checks that the call may write so many shares, or replies with an error. */
static bool hll_admits(struct command_call *call, size_t shares)
{
    uint64_t each = PARTS_HEAD_BYTES + REGISTERS_NAME_BYTES + REGISTERS_DENSE_BYTES;
    return command_admits_parts(call, call->words[1],
                                each * (shares < REGISTERS_PAGES ? shares : REGISTERS_PAGES));
}

/* Writes a string that has pieces as one value, so that later calls need not put it together. */
static bool hll_make_whole(struct command_call *call, const struct hll *h)
{
    return buffer_size(&h->whole) == 0 ||
           command_write(call, call->words[1], buffer_bytes(&h->whole), h->expires_ms);
}

static enum hll_outcome hll_add_mark(struct command_call *call, struct hll_mark mark)
{
    unsigned page = mark.index / REGISTERS_PER_PAGE, index = mark.index % REGISTERS_PER_PAGE;
    struct own_share own;
    struct hll h;
    own_share_read(call, page, &own);
    if (registers_get(own_share_value(&own), index) >= mark.value)
        return HLL_SAME; /* nearly all calls on a large HyperLogLog end here */
    enum hll_outcome outcome = !hll_open_target(call, &h) ? HLL_FAILED
                               : hll_has_mark(&h, mark)   ? HLL_SAME
                               : hll_make_whole(call, &h) ? HLL_CHANGED
                                                          : HLL_FAILED;
    if (outcome == HLL_CHANGED) {
        if (h.exists && (own.since == 0 || buffer_size(&h.whole) > 0))
            own_share_read(call, page, &own);
        registers_set(&own.registers, index, mark.value);
        outcome = own_share_write(call, &own) ? HLL_CHANGED : HLL_FAILED;
    }
    hll_close(&h);
    return outcome;
}

/* Writes the registers of a page that are higher in `wanted` than in `old`. */
static enum hll_outcome hll_raise_page(struct command_call *call, unsigned page, const uint8_t *old,
                                       const uint8_t *wanted)
{
    struct own_share own;
    size_t first = (size_t)page * REGISTERS_PER_PAGE;
    unsigned i = 0;
    while (i < REGISTERS_PER_PAGE && wanted[first + i] <= old[first + i])
        i++;
    if (i == REGISTERS_PER_PAGE)
        return HLL_SAME;
    own_share_read(call, page, &own);
    for (; i < REGISTERS_PER_PAGE; i++)
        if (wanted[first + i] > old[first + i])
            registers_set(&own.registers, i, wanted[first + i]);
    return own_share_write(call, &own) ? HLL_CHANGED : HLL_FAILED;
}

/* Raises each register of words[1] to the wanted one. Creates the key if it is missing. */
static enum hll_outcome hll_raise(struct command_call *call, const uint8_t wanted[HLL_REGISTERS])
{
    uint8_t old[HLL_REGISTERS] = {0};
    struct own_share empty;
    struct hll h;
    bool ready = hll_open_target(call, &h), changed = false;
    if (ready)
        hll_read(&h, old);
    ready = ready && hll_make_whole(call, &h);
    hll_close(&h);
    if (!ready)
        return HLL_FAILED;
    for (unsigned page = 0; page < REGISTERS_PAGES; page++) {
        enum hll_outcome outcome = hll_raise_page(call, page, old, wanted);
        if (outcome == HLL_FAILED)
            return HLL_FAILED;
        changed |= outcome == HLL_CHANGED;
    }
    if (changed || h.exists)
        return changed ? HLL_CHANGED : HLL_SAME;
    /* The key's own record would delete what other nodes have added meanwhile. */
    own_share_read(call, 0, &empty);
    return own_share_write(call, &empty) ? HLL_CHANGED : HLL_FAILED;
}

/* --- the commands ---------------------------------------------------------------------------- */

static enum hll_outcome hll_add_one_by_one(struct command_call *call)
{
    bool changed = false;
    for (size_t i = 2; i < call->word_count; i++) {
        enum hll_outcome outcome = hll_add_mark(call, hll_mark_of(call->words[i]));
        if (outcome == HLL_FAILED)
            return HLL_FAILED;
        changed |= outcome == HLL_CHANGED;
    }
    return changed ? HLL_CHANGED : HLL_SAME;
}

static enum hll_outcome hll_add_together(struct command_call *call)
{
    uint8_t wanted[HLL_REGISTERS] = {0};
    for (size_t i = 2; i < call->word_count; i++) {
        struct hll_mark mark = hll_mark_of(call->words[i]);
        wanted[mark.index] = hll_greater(wanted[mark.index], mark.value);
    }
    return hll_raise(call, wanted);
}

static void pfadd(struct command_call *call)
{
    size_t count = call->word_count - 2;
    if (!hll_admits(call, count > 0 ? count : 1))
        return;
    enum hll_outcome outcome =
        count >= 1 && count <= ONE_BY_ONE_MAX ? hll_add_one_by_one(call) : hll_add_together(call);
    if (outcome == HLL_CHANGED)
        command_notify(call, EVENT_STRING, "pfadd", call->words[1]);
    if (outcome != HLL_FAILED)
        reply_number(call->reply, outcome == HLL_CHANGED);
}

/* Like Redis, trusts the count in a string that a client has set. */
static bool hll_known_count(struct command_call *call, uint64_t *count)
{
    struct record key;
    return call->word_count == 2 && command_look(call, call->words[1], &key) && key.holds == 0 &&
           hll_string_has_header(key.value) && hll_string_count(key.value, count) &&
           command_read(call, call->words[1], &key);
}

static void pfcount(struct command_call *call)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    uint64_t count;
    if (hll_known_count(call, &count))
        reply_number(call->reply, (int64_t)count);
    else if (hll_read_keys(call, registers))
        reply_number(call->reply, hll_estimate(registers));
}

static void pfmerge(struct command_call *call)
{
    uint8_t wanted[HLL_REGISTERS] = {0};
    if (!hll_admits(call, REGISTERS_PAGES) || !hll_read_keys(call, wanted) ||
        hll_raise(call, wanted) == HLL_FAILED)
        return;
    command_notify(call, EVENT_STRING, "pfadd", call->words[1]);
    reply_ok(call->reply);
}

const struct command commands_hyperloglog[] = {
    {"PFADD", pfadd, "hyperloglog", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST, .usage = "key [element ...]",
     .summary = "add elements to a HyperLogLog; answers 1 if it has changed"},
    {"PFCOUNT", pfcount, "hyperloglog", ACCESS_READ, .arity = -2,
     .keys = {KEYS(1, -1, 1, "RW access")}, .flags = READONLY | SLOW, .usage = "key [key ...]",
     .summary = "estimate how many different elements the HyperLogLogs have together"},
    {"PFMERGE", pfmerge, "hyperloglog", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access insert"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "key [other-key ...]",
     .summary = "add the elements of other HyperLogLogs to the first one"},
    {0},
};
