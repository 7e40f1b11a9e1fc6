/* Commands that count the entries of a stream, or return a range of them. */
#include "kv/commands/table.h"
#include "kv/db/stream.h"

static void length(struct command_call *call)
{
    struct xstream s;
    if (xstream_read(&s, call, call->words[1]))
        reply_number(call->reply, (int64_t)parts_count(&s.entries));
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
    struct xstream s;
    int64_t most = INT64_MAX;
    if (!xid_of_start(call, call->words[back ? 3 : 2], &start) ||
        !xid_of_end(call, call->words[back ? 2 : 3], &end) || !read_count(call, &most) ||
        !xstream_read(&s, call, call->words[1]))
        return;
    if (most <= 0 && xstream_exists(&s)) {
        reply_missing_list(call->reply);
        return;
    }
    uint64_t first = xstream_before(&s, start), after = xstream_up_to(&s, end);
    uint64_t count = after > first ? after - first : 0;
    struct reply_mark begin = reply_mark(call->reply);
    reply_xentries(call, back ? parts_walk_back(&s.entries, after) : parts_walk(&s.entries, first),
                   count < (uint64_t)most ? count : (uint64_t)most, &begin);
}

static void range(struct command_call *call)
{
    reply_range(call, false);
}

static void range_back(struct command_call *call)
{
    reply_range(call, true);
}

const struct command commands_xrange[] = {
    {"XLEN", length, "stream", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "the number of entries of a stream"},
    {"XRANGE", range, "stream", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key start end [COUNT number]",
     .summary = "the entries between two ids; - and + are the ends of the stream"},
    {"XREVRANGE", range_back, "stream", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key end start [COUNT number]",
     .summary = "the same as XRANGE, the newest entry first"},
    {0},
};
