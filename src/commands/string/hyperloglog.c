/* PFADD, PFCOUNT and PFMERGE. */
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/db/string.h"

static void cmd_pfadd(struct command_call *call)
{
    int changed = db_hll_add(call, call->words[1], call->words + 2, call->word_count - 2);
    if (changed > 0)
        command_notify(call, EVENT_STRING, "pfadd", call->words[1]);
    if (changed >= 0)
        reply_number(call->reply, changed);
}

static void cmd_pfcount(struct command_call *call)
{
    int64_t estimate;
    if (db_hll_count(call, call->words + 1, call->word_count - 1, &estimate))
        reply_number(call->reply, estimate);
}

static void cmd_pfmerge(struct command_call *call)
{
    if (!db_hll_merge(call, call->words + 1, call->word_count - 1))
        return;
    command_notify(call, EVENT_STRING, "pfadd", call->words[1]);
    reply_ok(call->reply);
}

/* Redis stores the estimate in the key, so its PFCOUNT waits in a pause of writes. */
static bool pfcount_may_write(const struct command_call *)
{
    return true;
}

const struct command commands_hyperloglog[] = {
    {"PFADD", cmd_pfadd, "hyperloglog", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST, .usage = "key [element ...]",
     .summary = "Adds elements to a HyperLogLog, and returns 1 if it has changed."},
    {"PFCOUNT", cmd_pfcount, "hyperloglog", ACCESS_READ, .arity = -2,
     .keys = {KEYS(1, -1, 1, "RW access")}, .flags = READONLY | SLOW, .usage = "key [key ...]",
     .summary = "Estimates the number of distinct elements in the union of HyperLogLogs.",
     .may_write = pfcount_may_write},
    {"PFMERGE", cmd_pfmerge, "hyperloglog", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access insert"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "key [other-key ...]",
     .summary = "Merges other HyperLogLogs into the first one."},
    {},
};
