/* XREAD and XREADGROUP. A reply begins with the number of streams that have something. So a call first notes what each
 * stream gives, and writes what that changes in the group. Then it replies. */
#include "kv/client/blocking.h"
#include "kv/commands/table.h"
#include "streams.h"

/* About what an entry takes in a reply, besides its fields and values. */
#define ENTRY_REPLY_BYTES 48u

struct reading {
    struct command_call *call;
    bool of_group, blocks, no_ack;
    int64_t count, timeout_ms;
    const struct bytes *group; /* the consumer follows it */
    const struct bytes *keys; /* the ids follow them */
    size_t key_count;
    struct buffer batches; /* each a struct batch and its items */
    uint64_t batch_count;
    uint64_t reply_bytes; /* for a group: estimated */
};

/* What one stream gives. */
struct batch {
    size_t key; /* its number */
    uint64_t first, count; /* first: the rank of an entry, unless `again` */
    bool again; /* the consumer reads its pending entries */
};

/* An entry that a consumer gets. */
struct item {
    struct xid id;
    uint64_t deliveries; /* 0 = the entry was deleted */
};

/* --- words ----------------------------------------------------------------------------------- */

static bool refuse_reading(const struct reading *r, const char *text)
{
    reply_error(r->call->reply, "%s", text);
    return false;
}

static bool refuse_last_id(const struct reading *r, char id)
{
    reply_error(r->call->reply,
                "The %c ID is meaningless in the context of XREADGROUP: you want to read the "
                "history of this consumer by specifying a proper ID, or use the > ID to get new "
                "messages. The %c ID would just return an empty result set.",
                id, id);
    return false;
}

static bool read_timeout(struct reading *r, size_t at)
{
    struct command_call *call = r->call;
    r->blocks = true;
    if (!command_parse_integer(call->words[at], &r->timeout_ms))
        return refuse_reading(r, "timeout is not an integer or out of range");
    if (r->timeout_ms > INT64_MAX - (int64_t)call->now.wall_ms)
        return refuse_reading(r, "timeout is out of range");
    return r->timeout_ms >= 0 || refuse_reading(r, "timeout is negative");
}

static bool read_keys(struct reading *r, size_t first)
{
    r->keys = r->call->words + first;
    r->key_count = (r->call->word_count - first) / 2;
    if ((r->call->word_count - first) % 2 != 0)
        return refuse_reading(r, r->of_group
                                     ? "Unbalanced 'xreadgroup' list of streams: for each stream "
                                       "key an ID or '>' must be specified."
                                     : "Unbalanced 'xread' list of streams: for each stream key an "
                                       "ID or '$' must be specified.");
    return !r->of_group || r->group != nullptr ||
           refuse_reading(r, "Missing GROUP option for XREADGROUP");
}

/* Must find the same STREAMS as keys_search(). */
static bool read_words(struct reading *r)
{
    struct command_call *call = r->call;
    bool valid = true;
    for (size_t i = 1; valid && i < call->word_count; i++) {
        size_t more = call->word_count - i - 1;
        if (more > 0 && command_word_is(call, i, "STREAMS"))
            return read_keys(r, i + 1);
        if (more > 0 && command_word_is(call, i, "BLOCK")) {
            valid = read_timeout(r, ++i);
        } else if (more > 0 && command_word_is(call, i, "COUNT")) {
            valid = command_integer(call, ++i, &r->count);
        } else if (more > 1 && command_word_is(call, i, "GROUP")) {
            r->group = call->words + i + 1;
            i += 2;
            valid = r->of_group ||
                    refuse_reading(r, "The GROUP option is only supported by XREADGROUP. "
                                      "You called XREAD instead.");
        } else if (command_word_is(call, i, "NOACK")) {
            r->no_ack = true;
            valid = r->of_group ||
                    refuse_reading(r, "The NOACK option is only supported by XREADGROUP. "
                                      "You called XREAD instead.");
        } else {
            break;
        }
    }
    if (valid)
        reply_error_syntax(call->reply);
    return false;
}

static bool id_is(const struct reading *r, size_t key, const char *text)
{
    return bytes_equal(r->keys[r->key_count + key], bytes_text(text));
}

/* Returns the id after which the call reads. XID_MAX for $, + and >. */
static struct xid id_of(const struct reading *r, size_t key)
{
    struct xid id = XID_ZERO;
    return xid_parse(r->keys[r->key_count + key], &id) ? id : XID_MAX;
}

/* Finds a stream and its group, and checks the id. Or replies with an error. */
static bool check_key(const struct reading *r, size_t key, struct db_elements *s,
                      struct db_group *g)
{
    struct xid id;
    if (!db_elements_read(r->call, r->keys[key], DB_STREAM, s))
        return false;
    if (r->of_group && !db_group_find(g, s, *r->group)) {
        reply_coded_error(
            r->call->reply, "NOGROUP",
            "No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option",
            XQUOTED(s->key), XQUOTED(g->name));
        return false;
    }
    if (id_is(r, key, "$") || id_is(r, key, "+"))
        return !r->of_group || refuse_last_id(r, id_is(r, key, "$") ? '$' : '+');
    if (id_is(r, key, ">"))
        return r->of_group ||
               refuse_reading(r, "The > ID can be specified only when calling XREADGROUP "
                                 "using the GROUP <group> <consumer> option.");
    return xid_of_word(r->call, r->keys[r->key_count + key], &id);
}

/* --- what a stream gives --------------------------------------------------------------------- */

static struct batch batch_after(const struct reading *r, struct db_elements *s, size_t key,
                                struct xid id)
{
    uint64_t first = db_stream_up_to(s, id), count = db_elements_count(s) - first;
    return (struct batch){key, first, count < (uint64_t)r->count ? count : (uint64_t)r->count};
}

static void note_item(struct reading *r, struct item item, size_t value_bytes)
{
    buffer_append(&r->batches, bytes_of(&item, sizeof item));
    r->reply_bytes += ENTRY_REPLY_BYTES + value_bytes;
}

/* Notes the entries of a batch, and moves g->position past them. */
static void note_new(struct reading *r, struct db_group *g, const struct batch *b)
{
    struct db_range range = {b->first, b->first + b->count};
    struct db_walk w = db_stream_walk_ids(g->stream, range);
    struct db_element entry;
    while (db_elements_next(&w, &entry))
        note_item(r, (struct item){db_entry_id(&entry), 1}, entry.value.size);
    db_group_advance(g, range);
}

/* Notes the consumer's pending entries after an id. Returns how many. */
static uint64_t note_pending(struct reading *r, const struct db_group *g, struct xid id)
{
    struct db_walk w;
    struct xpending pending;
    struct db_element entry;
    int64_t count = 0;
    xid_increment(&id);
    for (w = db_pending_walk(g, &r->group[1], id);
         count < r->count && db_pending_next(&w, &id, &pending);) {
        bool found = db_stream_get(g->stream, id, &entry);
        note_item(r, (struct item){id, found ? pending.deliveries + 1 : 0},
                  found ? entry.value.size : 0);
        count++;
    }
    return (uint64_t)count;
}

static void take(struct bytes *from, void *into, size_t size)
{
    memcpy(into, from->data, size);
    *from = bytes_after(*from, size);
}

/* Writes that the consumer has got a batch, or replies with an error. The position goes last: if memory runs out, the
 * group skips no entry. */
static bool deliver(struct reading *r, const struct db_group *g, const struct batch *b,
                    struct bytes items)
{
    struct command_call *call = r->call;
    struct item item;
    if (!db_consumer_touch(g, r->group[1], !b->again && !r->no_ack))
        return false;
    while (items.size > 0 && (b->again || !r->no_ack)) {
        take(&items, &item, sizeof item);
        struct xpending pending = {call->now.wall_ms, item.deliveries, r->group[1]};
        if (item.deliveries > 0 && !db_pending_put(g, item.id, &pending))
            return false;
    }
    return b->again || db_group_put_read(g);
}

/* Notes what a group gives, and delivers it. False after replying with an error. */
static bool read_group(struct reading *r, size_t key, struct db_group *g)
{
    struct xid id = id_of(r, key);
    struct batch b = {.key = key, .again = xid_compare(id, XID_MAX) != 0};
    size_t before = buffer_size(&r->batches);
    if (!b.again)
        b = batch_after(r, g->stream, key, g->position.delivered);
    if (!b.again && b.count == 0) /* a call that goes on waiting must not write */
        return r->call->served != nullptr || db_consumer_touch(g, r->group[1], false);
    buffer_append(&r->batches, bytes_of(&b, sizeof b));
    if (b.again)
        b.count = note_pending(r, g, id);
    else
        note_new(r, g, &b);
    if (!xstream_has_memory(r->call, &r->batches))
        return false;
    struct bulk bulk =
        db_pending_bulk(g, r->group[1], b.again || !r->no_ack ? b.count : 0, !b.again);
    bulk.added_bytes += r->reply_bytes;
    bool is_too_long = r->reply_bytes > command_reply_bytes_max(r->call);
    if (is_too_long || !bulk_fits(r->call, &bulk)) {
        /* What other streams have delivered must reach the client. Its next call gets the rest. */
        buffer_truncate(&r->batches, before);
        if (r->batch_count == 0 && is_too_long)
            command_refuse_reply(r->call);
        else if (r->batch_count == 0)
            bulk_refuse(r->call, &bulk, BULK_USE_A_COUNT);
        return r->batch_count > 0;
    }
    memcpy(r->batches.data + before, &b, sizeof b);
    r->batch_count++;
    return deliver(r, g, &b, bytes_after(buffer_bytes(&r->batches), before + sizeof b));
}

static bool read_stream(struct reading *r, size_t key, struct db_elements *s, struct db_group *g)
{
    if (r->of_group)
        return read_group(r, key, g);
    struct batch b = batch_after(r, s, key, id_of(r, key));
    if (id_is(r, key, "+") && db_elements_count(s) > 0)
        b = (struct batch){key, db_elements_count(s) - 1, 1};
    if (b.count == 0)
        return true;
    buffer_append(&r->batches, bytes_of(&b, sizeof b));
    r->batch_count++;
    return xstream_has_memory(r->call, &r->batches);
}

static bool read_all(struct reading *r)
{
    struct db_elements s;
    struct db_group g;
    if (r->of_group && !db_consumer_is_valid(r->call, r->group[1]))
        return false;
    for (size_t key = 0; key < r->key_count; key++) {
        if (!check_key(r, key, &s, &g))
            return false;
    }
    if (r->key_count == 1)
        return read_stream(r, 0, &s, &g);
    for (size_t key = 0; key < r->key_count; key++) {
        if (!db_elements_open(r->call, r->keys[key], DB_STREAM, &s))
            return false;
        if ((!r->of_group || db_group_find(&g, &s, *r->group)) && !read_stream(r, key, &s, &g))
            return false;
    }
    return true;
}

/* As in Redis, XREAD goes on waiting if its key has got another type. XREADGROUP fails. */
static bool was_woken_in_vain(const struct reading *r)
{
    struct db_key key;
    return r->call->served != nullptr && !r->of_group &&
           (!db_find(r->call, *r->call->served, DB_PEEK, &key) || key.type != DB_STREAM);
}

/* --- the reply ------------------------------------------------------------------------------- */

static void reply_pending(struct db_elements *s, struct bytes items, uint64_t count)
{
    struct reply *reply = s->call->reply;
    struct item item;
    struct db_element entry;
    reply_list(reply, count);
    for (; count > 0; count--) {
        take(&items, &item, sizeof item);
        if (db_stream_get(s, item.id, &entry)) {
            reply_xentry(reply, &entry);
            continue;
        }
        reply_list(reply, 2);
        reply_xid(reply, item.id);
        reply_missing_list(reply);
    }
}

static void reply_batches(const struct reading *r)
{
    struct command_call *call = r->call;
    struct reply_mark begin = reply_mark(call->reply);
    struct bytes rest = buffer_bytes(&r->batches);
    bool is_map = call->reply->form == REPLY_RESP3;
    (is_map ? reply_map : reply_list)(call->reply, r->batch_count);
    while (rest.size > 0) {
        struct batch b;
        struct db_elements s;
        take(&rest, &b, sizeof b);
        if (!is_map)
            reply_list(call->reply, 2);
        reply_key(call->reply, r->keys[b.key]);
        if (!db_elements_open(call, r->keys[b.key], DB_STREAM, &s)) {
            reply_take_back(call->reply, &begin);
            reply_error(call->reply, "out of memory");
            return;
        }
        struct db_range range = {b.first, b.first + b.count};
        if (b.again)
            reply_pending(&s, rest, b.count);
        else if (!reply_xentries(call, db_elements_walk(&s, range, DB_FORWARD),
                                 r->of_group ? nullptr : &begin))
            return;
        rest = bytes_after(rest, r->of_group ? b.count * sizeof(struct item) : 0);
    }
}

/* --- waiting --------------------------------------------------------------------------------- */

/* Lets the call wait with other words: each $ or + becomes the stream's last id. */
static void wait_from_now(const struct reading *r)
{
    struct command_call *call = r->call;
    const struct bytes *given = call->words;
    struct bytes *words = allocator_alloc(db_allocator(call), call->word_count * sizeof *words +
                                                                  r->key_count * XID_TEXT_BYTES);
    if (words == nullptr) {
        refuse_reading(r, "out of memory");
        return;
    }
    memcpy(words, given, call->word_count * sizeof *words);
    struct bytes *keys = words + (r->keys - given);
    char *texts = (char *)(words + call->word_count);
    bool known = true, from_now = false;
    for (size_t key = 0; known && key < r->key_count; key++) {
        struct db_elements s;
        bool is_newest = id_is(r, key, "$") || id_is(r, key, "+");
        from_now = from_now || is_newest;
        if (is_newest && (known = db_elements_open(call, keys[key], DB_STREAM, &s)))
            keys[r->key_count + key] =
                xid_text(db_stream_state(&s).last, texts + key * XID_TEXT_BYTES);
    }
    call->words = words;
    if (known)
        blocking_begin(call, (enum record_kind)DB_STREAM, keys, r->key_count,
                       (uint64_t)r->timeout_ms);
    if (from_now)
        blocking_note_from_now(call, keys + r->key_count, r->key_count);
    call->words = given;
    allocator_free(db_allocator(call), words);
}

static void reply_or_wait(const struct reading *r)
{
    struct command_call *call = r->call;
    if (r->batch_count > 0) {
        reply_batches(r);
    } else if (!r->blocks || call->in_exec) {
        reply_missing_list(call->reply);
    } else if (!r->of_group && call->served == nullptr) {
        wait_from_now(r);
    } else {
        blocking_begin(call, (enum record_kind)DB_STREAM, r->keys, r->key_count,
                       (uint64_t)r->timeout_ms);
        if (r->of_group)
            blocking_needs_group(call, r->group);
    }
}

static void read_or_wait(struct reading *r)
{
    buffer_init(&r->batches, db_allocator(r->call));
    if (was_woken_in_vain(r) || read_all(r))
        reply_or_wait(r);
    buffer_close(&r->batches);
}

/* Goes on with the ids for which $ and + have stood on an earlier leader. */
static void read_from_then(struct reading *r, struct bytes ids)
{
    struct command_call *call = r->call;
    const struct bytes *given = call->words;
    struct bytes *words = allocator_alloc(db_allocator(call), call->word_count * sizeof *words);
    if (words == nullptr) {
        refuse_reading(r, "out of memory");
        return;
    }
    memcpy(words, given, call->word_count * sizeof *words);
    for (size_t key = 0; key < r->key_count; key++)
        words[call->word_count - r->key_count + key] = bytes_take_until(&ids, ' ');
    r->keys = words + (r->keys - given);
    call->words = words;
    read_or_wait(r);
    call->words = given;
    allocator_free(db_allocator(call), words);
}

static void run(struct command_call *call, bool of_group)
{
    struct reading r = {.call = call, .of_group = of_group};
    if (!read_words(&r))
        return;
    if (r.count <= 0)
        r.count = INT64_MAX;
    struct bytes ids = blocking_recalled_ids(call);
    if (of_group || ids.size == 0) {
        read_or_wait(&r);
        return;
    }
    read_from_then(&r, ids);
    blocking_end_recall(call);
}

static void cmd_xread(struct command_call *call)
{
    run(call, false);
}

static void cmd_xreadgroup(struct command_call *call)
{
    run(call, true);
}

const struct command commands_xread[] = {
    {"XREAD", cmd_xread, "stream", ACCESS_READ, .arity = -4,
     .keys = {KEYS_OF_STREAMS(1, "RO access")}, .flags = READONLY | LONG | BLOCKS,
     .usage = "[COUNT number] [BLOCK ms] STREAMS key [key ...] id [id ...]",
     .summary = "Returns the stream entries after an ID. BLOCK waits for new entries."},
    {"XREADGROUP", cmd_xreadgroup, "stream", ACCESS_WRITE, .arity = -7,
     .keys = {KEYS_OF_STREAMS(4, "RO access")}, .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "GROUP group consumer [COUNT number] [BLOCK ms] [NOACK] STREAMS key [key ...] id "
              "[id ...]",
     .summary = "Delivers new entries (ID >) or pending entries to a consumer of a group.",
     .claims = claims_always},
    {},
};
