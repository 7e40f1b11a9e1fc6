/* Commands that count the entries of a stream, or return a range of them. */
#include "kv/commands/table.h"
#include "streams.h"

static void cmd_xlen(struct command_call *call)
{
    struct db_elements s;
    if (db_elements_read(call, call->words[1], DB_STREAM, &s))
        reply_number(call->reply, (int64_t)db_elements_count(&s));
}

static bool read_count(struct command_call *call, int64_t *count)
{
    for (size_t i = 4; i < call->word_count; i += 2) {
        if (i + 1 == call->word_count || !command_word_is(call, i, "COUNT")) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_integer(call, i + 1, count))
            return false;
    }
    return true;
}

static void reply_range(struct command_call *call, bool back)
{
    struct xid start, end;
    struct db_elements s;
    int64_t most = INT64_MAX;
    if (!xid_of_start(call, call->words[back ? 3 : 2], &start) ||
        !xid_of_end(call, call->words[back ? 2 : 3], &end) || !read_count(call, &most) ||
        !db_elements_read(call, call->words[1], DB_STREAM, &s))
        return;
    if (most <= 0 && db_elements_exist(&s)) {
        reply_missing_list(call->reply);
        return;
    }
    uint64_t first = db_stream_before(&s, start), after = db_stream_up_to(&s, end);
    if (after > first && after - first > (uint64_t)most) {
        first = back ? after - (uint64_t)most : first;
        after = first + (uint64_t)most;
    }
    struct db_range range = {first, after};
    reply_xentries(call, db_elements_walk(&s, range, back ? DB_BACKWARD : DB_FORWARD), &s.begin);
}

static void cmd_xrange(struct command_call *call)
{
    reply_range(call, false);
}

static void cmd_xrevrange(struct command_call *call)
{
    reply_range(call, true);
}

const struct command commands_xrange[] = {
    {"XLEN", cmd_xlen, "stream", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "Counts the entries of a stream."},
    {"XRANGE", cmd_xrange, "stream", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key start end [COUNT number]",
     .summary = "Returns the stream entries between two IDs. - and + are the ends of the stream."},
    {"XREVRANGE", cmd_xrevrange, "stream", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key end start [COUNT number]",
     .summary = "Returns the stream entries between two IDs, newest first."},
    {},
};
