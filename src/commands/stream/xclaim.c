/* Commands that give pending entries to another consumer. */
#include "kv/commands/table.h"
#include "streams.h"

/* XAUTOCLAIM looks at so many pending entries for each one that it may claim. The limits are those of Redis. */
#define ATTEMPTS_PER_CLAIM  10
#define CLAIM_COUNT_DEFAULT 100
#define CLAIM_COUNT_MAX     (INT64_MAX / 16)

/* About what a claimed entry takes until its reply, besides its fields and values. */
#define CLAIM_REPLY_BYTES 64u

struct claiming {
    struct command_call *call;
    struct db_elements stream;
    struct db_group group;
    int64_t idle_ms; /* at least */
    int64_t delivered_ms, deliveries; /* negative = now, and one more */
    bool force, only_ids;
    struct buffer claimed, deleted; /* ids */
};

static bool read_number(struct command_call *call, size_t at, const char *what, int64_t *number)
{
    if (command_parse_integer(call->words[at], number))
        return true;
    reply_error(call->reply, "Invalid %s argument for %s", what, call->command->name);
    return false;
}

static struct claiming claiming_of(struct command_call *call)
{
    struct claiming c = {.call = call, .delivered_ms = -1, .deliveries = -1};
    buffer_init(&c.claimed, db_allocator(call));
    buffer_init(&c.deleted, db_allocator(call));
    return c;
}

static bool note_id(struct command_call *call, struct buffer *ids, struct xid id)
{
    uint8_t at[XID_BYTES];
    buffer_append(ids, xid_write(id, at));
    return xstream_has_memory(call, ids);
}

/* Claims an entry if it may. If the entry was deleted, it is no longer pending. False after replying with an error. */
static bool claim(struct claiming *c, struct xid id)
{
    struct command_call *call = c->call;
    struct xpending pending = {.deliveries = 1};
    struct db_element entry;
    bool found = db_pending_get(&c->group, id, &pending);
    if (!db_stream_get(&c->stream, id, &entry))
        return !found || (note_id(call, &c->deleted, id) && db_pending_remove(&c->group, id));
    if (found ? xidle_ms(call, pending.delivered_ms) < c->idle_ms : !c->force)
        return true;
    bool is_past = c->delivered_ms >= 0 && (uint64_t)c->delivered_ms < call->now.wall_ms;
    pending.delivered_ms = is_past ? (uint64_t)c->delivered_ms : call->now.wall_ms;
    pending.deliveries =
        c->deliveries >= 0 ? (uint64_t)c->deliveries : pending.deliveries + !c->only_ids;
    pending.consumer = call->words[3];
    return note_id(call, &c->claimed, id) && db_consumer_touch(&c->group, pending.consumer, true) &&
           db_pending_put(&c->group, id, &pending);
}

/* Replies with a list of ids or entries. False if the reply since `begin` was too long, and is an error now. The entries
 * then stay pending, so none is lost. */
static bool reply_ids(struct claiming *c, const struct buffer *ids, bool only_ids,
                      const struct reply_mark *begin)
{
    struct db_element entry;
    reply_list(c->call->reply, buffer_size(ids) / XID_BYTES);
    for (struct bytes rest = buffer_bytes(ids); rest.size > 0;
         rest = bytes_after(rest, XID_BYTES)) {
        struct xid id = xid_read(rest.data);
        if (!only_ids && db_stream_get(&c->stream, id, &entry))
            reply_xentry(c->call->reply, &entry);
        else
            reply_xid(c->call->reply, id);
        if (command_refuse_long_reply(c->call, begin))
            return false;
    }
    return true;
}

/* Counts the entry if claim() would change it, and adds what it takes in the reply. */
static void count_claim(struct claiming *c, struct xid id, struct bulk *reply)
{
    struct xpending pending;
    struct db_element entry;
    bool found = db_pending_get(&c->group, id, &pending);
    bool exists = db_stream_get(&c->stream, id, &entry);
    if (found ? exists && xidle_ms(c->call, pending.delivered_ms) < c->idle_ms : !c->force)
        return;
    reply->records++;
    reply->added_bytes += CLAIM_REPLY_BYTES + (exists && !c->only_ids ? entry.value.size : 0);
}

static bool admits_counted(struct claiming *c, const struct bulk *reply)
{
    struct bulk b = db_pending_bulk(&c->group, c->call->words[3], reply->records, false);
    b.added_bytes += reply->added_bytes;
    return bulk_admits(c->call, &b, "claim fewer entries at a time");
}

/* --- XCLAIM ---------------------------------------------------------------------------------- */

static bool read_claim_options(struct claiming *c, size_t first, struct xid *last)
{
    struct command_call *call = c->call;
    bool valid = true;
    for (size_t i = first; valid && i < call->word_count; i++) {
        bool more = i + 1 < call->word_count;
        if (command_word_is(call, i, "FORCE")) {
            c->force = true;
        } else if (command_word_is(call, i, "JUSTID")) {
            c->only_ids = true;
        } else if (more && command_word_is(call, i, "IDLE")) {
            int64_t idle_ms = 0;
            valid = read_number(call, ++i, "IDLE option", &idle_ms);
            c->delivered_ms = idle_ms < 0 ? -1 : (int64_t)call->now.wall_ms - idle_ms;
        } else if (more && command_word_is(call, i, "TIME")) {
            valid = read_number(call, ++i, "TIME option", &c->delivered_ms);
        } else if (more && command_word_is(call, i, "RETRYCOUNT")) {
            valid = read_number(call, ++i, "RETRYCOUNT option", &c->deliveries);
        } else if (more && command_word_is(call, i, "LASTID")) {
            valid = xid_of_word(call, call->words[++i], last);
        } else {
            reply_error(call->reply, "Unrecognized XCLAIM option '%.*s'", XQUOTED(call->words[i]));
            valid = false;
        }
    }
    return valid;
}

/* end: the word after the last id. */
static bool admits_named_claims(struct claiming *c, size_t end)
{
    struct bulk reply = {};
    struct xid id = XID_ZERO;
    for (size_t i = 5; end > CLAIM_COUNT_DEFAULT && i < end; i++) {
        if (xid_parse(c->call->words[i], &id))
            count_claim(c, id, &reply);
    }
    return admits_counted(c, &reply);
}

static void cmd_xclaim(struct command_call *call)
{
    struct claiming c = claiming_of(call);
    struct xid id = XID_ZERO, last = XID_ZERO;
    size_t end = 5;
    while (end < call->word_count && xid_parse(call->words[end], &id))
        end++;
    bool done = group_open(&c.group, &c.stream, call) &&
                read_number(call, 4, "min-idle-time", &c.idle_ms) &&
                read_claim_options(&c, end, &last) && db_consumer_is_valid(call, call->words[3]) &&
                admits_named_claims(&c, end);
    if (done && xid_compare(last, c.group.position.delivered) > 0) {
        c.group.position.delivered = last;
        done = db_group_put(&c.group);
    }
    for (size_t i = 5; done && i < end; i++)
        done = xid_of_word(call, call->words[i], &id) && claim(&c, id);
    struct reply_mark begin = reply_mark(call->reply);
    if (done && db_consumer_touch(&c.group, call->words[3], false))
        reply_ids(&c, &c.claimed, c.only_ids, &begin);
    buffer_close(&c.claimed);
    buffer_close(&c.deleted);
}

/* --- XAUTOCLAIM ------------------------------------------------------------------------------ */

static bool read_scan_options(struct claiming *c, int64_t *count)
{
    struct command_call *call = c->call;
    for (size_t i = 6; i < call->word_count; i++) {
        if (command_word_is(call, i, "JUSTID")) {
            c->only_ids = true;
        } else if (i + 1 == call->word_count || !command_word_is(call, i, "COUNT")) {
            reply_error_syntax(call->reply);
            return false;
        } else if (!command_parse_integer(call->words[++i], count) || *count < 1 ||
                   *count > CLAIM_COUNT_MAX) {
            reply_error(call->reply, "COUNT must be > 0");
            return false;
        }
    }
    return true;
}

/* Checks that the entries that claim_from() will change fit into memory, with their reply. */
static bool admits_claims(struct claiming *c, struct xid id, uint64_t count)
{
    struct xpending pending;
    struct bulk reply = {};
    if (count <= CLAIM_COUNT_DEFAULT)
        return true;
    struct db_walk w = db_pending_walk(&c->group, nullptr, id);
    for (uint64_t attempts = count * ATTEMPTS_PER_CLAIM;
         attempts > 0 && reply.records < count && db_pending_next(&w, &id, &pending); attempts--)
        count_claim(c, id, &reply);
    return admits_counted(c, &reply);
}

/* Claims entries from *cursor on, and sets it to where the next call goes on. False after replying with an error. */
static bool claim_from(struct claiming *c, struct xid *cursor, int64_t count)
{
    struct db_walk w;
    struct xpending pending;
    for (int64_t attempts = count * ATTEMPTS_PER_CLAIM;; attempts--) {
        size_t found = (buffer_size(&c->claimed) + buffer_size(&c->deleted)) / XID_BYTES;
        w = db_pending_walk(&c->group, nullptr, *cursor);
        if (!db_pending_next(&w, cursor, &pending))
            break;
        if (attempts == 0 || found == (uint64_t)count)
            return true;
        if (!claim(c, *cursor))
            return false;
        if (!xid_increment(cursor))
            break;
    }
    *cursor = XID_ZERO;
    return true;
}

static void cmd_xautoclaim(struct command_call *call)
{
    struct claiming c = claiming_of(call);
    struct xid cursor;
    int64_t count = CLAIM_COUNT_DEFAULT;
    if (read_number(call, 4, "min-idle-time", &c.idle_ms) &&
        xid_of_start(call, call->words[5], &cursor) && read_scan_options(&c, &count) &&
        group_open(&c.group, &c.stream, call) && db_consumer_is_valid(call, call->words[3]) &&
        admits_claims(&c, cursor, (uint64_t)count) && claim_from(&c, &cursor, count) &&
        db_consumer_touch(&c.group, call->words[3], false)) {
        struct reply_mark begin = reply_mark(call->reply);
        reply_list(call->reply, 3);
        reply_xid(call->reply, cursor);
        if (reply_ids(&c, &c.claimed, c.only_ids, &begin))
            reply_ids(&c, &c.deleted, true, &begin);
    }
    buffer_close(&c.claimed);
    buffer_close(&c.deleted);
}

const struct command commands_xclaim[] = {
    {"XCLAIM", cmd_xclaim, "stream", ACCESS_WRITE, .arity = -6, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | FAST | LONG,
     .usage = "key group consumer idle-ms id [id ...] [IDLE ms] [TIME unix-ms] [RETRYCOUNT number] "
              "[FORCE] [JUSTID] [LASTID id]",
     .summary = "Transfers the given pending entries to a consumer if they are idle long enough.",
     .claims = claims_always},
    {"XAUTOCLAIM", cmd_xautoclaim, "stream", ACCESS_WRITE, .arity = -6,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | READS_FIRST | FAST | LONG,
     .usage = "key group consumer idle-ms start [COUNT number] [JUSTID]",
     .summary = "Transfers idle pending entries to a consumer, starting at an ID.",
     .claims = claims_always},
    {},
};
