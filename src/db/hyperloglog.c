/* Reads and writes HyperLogLogs. registers.h says how they are stored. */
#include "key_record.h"
#include "kv/client/clients.h"
#include "kv/data/registers.h"
#include "kv/db/hyperloglog_math.h"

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

/* Finds the HyperLogLog, or replies with an error. The caller always calls hll_close(). */
static bool hll_open(struct command_call *call, struct bytes name, enum db_purpose purpose,
                     struct hll *h)
{
    struct store *s = call->replica->store;
    struct db_key key;
    *h = (struct hll){.exists = db_find(call, name, purpose, &key),
                      .shares = {.store = s, .kind = RECORD_REGISTERS}};
    buffer_init(&h->whole, call->replica->allocator);
    if (key.type != DB_STRING)
        return db_check_type(call, &key, DB_STRING);
    h->string = key.inside.value;
    h->expires_ms = key.inside.expires_ms;
    bool found = parts_of(s, &key.inside, RECORD_REGISTERS, &h->shares);
    if (found && hll_has_pieces(h, &key.inside)) {
        parts_whole_string(s, &key.inside, &h->whole);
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

/* The same for several keys, or replies with an error. registers: NULL = only checks the keys. */
static bool hll_read_keys(struct command_call *call, const struct bytes *names, size_t count,
                          uint8_t *registers)
{
    bool valid = true;
    for (size_t i = 0; valid && i < count; i++) {
        struct hll h;
        valid = hll_open(call, names[i], DB_READ, &h);
        if (valid && registers != nullptr)
            hll_read(&h, registers);
        hll_close(&h);
    }
    return valid;
}

/* --- writing --------------------------------------------------------------------------------- */

/* A copy of this node's share of a page. */
struct own_share {
    uint8_t name[REGISTERS_NAME_BYTES];
    uint64_t since; /* 0 = the key does not have the share yet */
    struct registers registers;
};

/* Can miss the share if out of memory, but not after hll_open() has succeeded. */
static void own_share_read(struct command_call *call, struct bytes key, unsigned page,
                           struct own_share *own)
{
    struct parts shares = {.store = call->replica->store, .kind = RECORD_REGISTERS};
    struct bytes name = registers_name(page, replica_share(call->replica), own->name);
    struct part part;
    own->since = own->registers.size = 0;
    if (!parts_use(&shares, call->database, key, call->now.wall_ms) ||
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
static bool own_share_write(struct command_call *call, struct bytes key,
                            const struct own_share *own)
{
    struct record rec = {.key = key,
                         .value = own_share_value(own),
                         .part = bytes_of(own->name, sizeof own->name),
                         .since = own->since,
                         .database = call->database,
                         .kind = RECORD_REGISTERS};
    if ((own->since == 0 ? replica_write_part : replica_write)(call->replica, call->now, &rec) == 0)
        return true;
    reply_error(call->reply, "out of memory; not everything was written");
    return false;
}

/* Checks that the call may write so many shares, or replies with an error. */
static bool hll_admits(struct command_call *call, struct bytes key, size_t shares)
{
    uint64_t each = PARTS_HEAD_BYTES + REGISTERS_NAME_BYTES + REGISTERS_DENSE_BYTES;
    return db_admits_memory(call, key, each * (shares < REGISTERS_PAGES ? shares : REGISTERS_PAGES),
                            0);
}

/* Writes a string that has pieces as one value, so that later calls need not put it together. */
static bool hll_make_whole(struct command_call *call, struct bytes key, const struct hll *h)
{
    return buffer_size(&h->whole) == 0 ||
           db_string_write(call, key, buffer_bytes(&h->whole), h->expires_ms);
}

static enum hll_outcome hll_add_mark(struct command_call *call, struct bytes key,
                                     struct hll_mark mark)
{
    unsigned page = mark.index / REGISTERS_PER_PAGE, index = mark.index % REGISTERS_PER_PAGE;
    struct own_share own;
    struct hll h;
    own_share_read(call, key, page, &own);
    if (registers_get(own_share_value(&own), index) >= mark.value)
        return HLL_SAME; /* nearly all calls on a large HyperLogLog end here */
    enum hll_outcome outcome = !hll_open(call, key, DB_CHANGE, &h) ? HLL_FAILED
                               : hll_has_mark(&h, mark)            ? HLL_SAME
                               : hll_make_whole(call, key, &h)     ? HLL_CHANGED
                                                                   : HLL_FAILED;
    if (outcome == HLL_CHANGED) {
        if (h.exists && (own.since == 0 || buffer_size(&h.whole) > 0))
            own_share_read(call, key, page, &own);
        registers_set(&own.registers, index, mark.value);
        outcome = own_share_write(call, key, &own) ? HLL_CHANGED : HLL_FAILED;
    }
    hll_close(&h);
    return outcome;
}

/* Writes the registers of a page that are higher in `wanted` than in `old`. */
static enum hll_outcome hll_raise_page(struct command_call *call, struct bytes key, unsigned page,
                                       const uint8_t *old, const uint8_t *wanted)
{
    struct own_share own;
    uint8_t raised[REGISTERS_PER_PAGE], any = 0;
    size_t first = (size_t)page * REGISTERS_PER_PAGE;
    for (size_t i = 0; i < REGISTERS_PER_PAGE; i++) {
        uint8_t value = wanted[first + i];
        raised[i] = value > old[first + i] ? value : 0;
        any |= raised[i];
    }
    if (any == 0)
        return HLL_SAME;
    own_share_read(call, key, page, &own);
    registers_read(own_share_value(&own), raised);
    registers_write(&own.registers, raised);
    return own_share_write(call, key, &own) ? HLL_CHANGED : HLL_FAILED;
}

/* Raises each register of the key to the wanted one. Creates the key if it is missing. */
static enum hll_outcome hll_raise(struct command_call *call, struct bytes key,
                                  const uint8_t wanted[HLL_REGISTERS])
{
    uint8_t old[HLL_REGISTERS] = {};
    struct own_share empty;
    struct hll h;
    bool ready = hll_open(call, key, DB_CHANGE, &h), changed = false;
    if (ready)
        hll_read(&h, old);
    ready = ready && hll_make_whole(call, key, &h);
    hll_close(&h);
    if (!ready)
        return HLL_FAILED;
    for (unsigned page = 0; page < REGISTERS_PAGES; page++) {
        enum hll_outcome outcome = hll_raise_page(call, key, page, old, wanted);
        if (outcome == HLL_FAILED)
            return HLL_FAILED;
        changed |= outcome == HLL_CHANGED;
    }
    if (changed || h.exists)
        return changed ? HLL_CHANGED : HLL_SAME;
    /* The key's own record would delete what other nodes have added meanwhile. */
    own_share_read(call, key, 0, &empty);
    return own_share_write(call, key, &empty) ? HLL_CHANGED : HLL_FAILED;
}

/* --- elements and estimates ------------------------------------------------------------------ */

static enum hll_outcome hll_add_together(struct command_call *call, struct bytes key,
                                         const struct bytes *elements, size_t count)
{
    uint8_t wanted[HLL_REGISTERS] = {};
    for (size_t i = 0; i < count; i++) {
        struct hll_mark mark = hll_mark_of(elements[i]);
        wanted[mark.index] = hll_greater(wanted[mark.index], mark.value);
    }
    return hll_raise(call, key, wanted);
}

int db_hll_add(struct command_call *call, struct bytes name, const struct bytes *elements,
               size_t count)
{
    bool changed = false;
    if (!hll_admits(call, name, count > 0 ? count : 1))
        return HLL_FAILED;
    if (count == 0 || count > ONE_BY_ONE_MAX)
        return hll_add_together(call, name, elements, count);
    for (size_t i = 0; i < count; i++) {
        enum hll_outcome outcome = hll_add_mark(call, name, hll_mark_of(elements[i]));
        if (outcome == HLL_FAILED)
            return HLL_FAILED;
        changed |= outcome == HLL_CHANGED;
    }
    return changed ? HLL_CHANGED : HLL_SAME;
}

/* Like Redis, trusts the count in a string that a client has set. */
static bool hll_known_count(struct command_call *call, struct bytes name, uint64_t *count)
{
    struct db_key key;
    return db_find(call, name, DB_PEEK, &key) && key.inside.holds == RECORD_KEY &&
           hll_string_has_header(key.inside.value) && hll_string_count(key.inside.value, count) &&
           db_find(call, name, DB_READ, &key);
}

static int64_t hll_count_anew(struct hll *h)
{
    uint8_t registers[HLL_REGISTERS] = {};
    hll_read(h, registers);
    return hll_estimate(registers);
}

/* Counting takes fifty times as long as the rest of PFCOUNT, so the node keeps its last results. It finds them by a
 * digest of the content. So no write, expiry or rollback has to remove one. */
static bool hll_count_one(struct command_call *call, struct bytes name, int64_t *estimate)
{
    struct hll h;
    bool valid = hll_open(call, name, DB_READ, &h);
    if (valid) {
        uint64_t digest = hash_seeded(h.string, hash_seeded(name, parts_digest(&h.shares)));
        struct known_estimate *known = &call->clients->estimates[digest % CLIENTS_ESTIMATES];
        if (known->digest != digest || digest == 0)
            *known = (struct known_estimate){digest, hll_count_anew(&h)};
        *estimate = known->estimate;
    }
    hll_close(&h);
    return valid;
}

static bool hll_count_union(struct command_call *call, const struct bytes *names, size_t count,
                            int64_t *estimate)
{
    uint8_t registers[HLL_REGISTERS] = {};
    if (!hll_read_keys(call, names, count, registers))
        return false;
    *estimate = hll_estimate(registers);
    return true;
}

bool db_hll_count(struct command_call *call, const struct bytes *names, size_t count,
                  int64_t *estimate)
{
    uint64_t known;
    if (count != 1)
        return hll_count_union(call, names, count, estimate);
    if (!hll_known_count(call, names[0], &known))
        return hll_count_one(call, names[0], estimate);
    *estimate = (int64_t)known;
    return true;
}

bool db_hll_merge(struct command_call *call, const struct bytes *names, size_t count)
{
    uint8_t wanted[HLL_REGISTERS] = {};
    return hll_admits(call, names[0], REGISTERS_PAGES) && hll_read_keys(call, names, 1, nullptr) &&
           hll_read_keys(call, names + 1, count - 1, wanted) &&
           hll_raise(call, names[0], wanted) != HLL_FAILED;
}
