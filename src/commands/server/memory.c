/* MEMORY: the memory of one key, and of the node. The figures of the node are those of INFO. */
#include "facts.h"
#include "kv/client/clients.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"

#include <inttypes.h>

static bool memory_read_samples(struct command_call *call)
{
    for (size_t i = 3; i < call->word_count; i += 2) {
        int64_t samples;
        if (!command_word_is(call, i, "SAMPLES") || i + 1 == call->word_count) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_integer(call, i + 1, &samples))
            return false;
        if (samples < 0) {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return true;
}

static void cmd_memory_usage(struct command_call *call)
{
    struct db_key key;
    if (!memory_read_samples(call))
        return;
    if (!db_find(call, call->words[2], DB_PEEK, &key)) {
        reply_missing(call->reply);
        return;
    }
    reply_number(call->reply, (int64_t)db_memory_bytes(call, &key));
}

static struct memory_figures memory_of_node(const struct command_call *call)
{
    struct facts f = facts_of(call->clients, call->now, nullptr, false);
    return info_memory(&f);
}

/* Leaves out the fields of Redis that the node does not measure. */
static void cmd_memory_stats(struct command_call *call)
{
    struct memory_figures m = memory_of_node(call);
    const struct {
        const char *name;
        int64_t value;
    } numbers[] = {{"peak.allocated", (int64_t)m.peak_bytes},
                   {"total.allocated", (int64_t)m.used_bytes},
                   {"replication.backlog", (int64_t)m.backlog_bytes},
                   {"clients.normal", (int64_t)m.clients_bytes},
                   {"keys.count", (int64_t)store_live_count(call->replica->store)},
                   {"dataset.bytes", (int64_t)m.dataset_bytes},
                   {"fragmentation.bytes", m.fragmentation_bytes}};
    size_t count = sizeof numbers / sizeof numbers[0];
    reply_map(call->reply, count + 2);
    for (size_t i = 0; i < count; i++) {
        reply_value_text(call->reply, numbers[i].name);
        reply_number(call->reply, numbers[i].value);
    }
    reply_value_text(call->reply, "peak.percentage");
    reply_double(call->reply, m.peak_percent);
    reply_value_text(call->reply, "fragmentation");
    reply_double(call->reply, m.fragmentation_ratio);
}

static void cmd_memory_doctor(struct command_call *call)
{
    const struct replica *r = call->replica;
    struct memory_figures m = memory_of_node(call);
    struct buffer text;
    buffer_init(&text, r->allocator);
    buffer_printf(&text,
                  "The data takes %" PRIu64 " bytes, and took %" PRIu64 " at its peak.\n"
                  "Clients take %" PRIu64 " bytes, and the replication backlog takes %" PRIu64 ".\n"
                  "The whole process has %" PRIu64 " bytes in memory.\n",
                  m.used_bytes, m.peak_bytes, m.clients_bytes, m.backlog_bytes, m.resident_bytes);
    if (r->config.max_memory_bytes == 0)
        buffer_append_text(&text, "The data has no limit. To set one, use maxmemory.\n");
    else
        buffer_printf(&text,
                      "The data may take %" PRIu64 " bytes (maxmemory), with the policy %s.\n",
                      r->config.max_memory_bytes, eviction_policy_name(r->config.eviction_policy));
    if ((replica_refusals(r, call->now) & REPLICA_MEMORY_FULL) != 0)
        buffer_append_text(
            &text, "The memory is full, so the node refuses writes that add data. "
                   "Delete keys, raise the limit, or name the keys of a cache in cache-keys.\n");
    command_reply_text(call, &text);
}

/* Redis answers the same unless it is built with jemalloc. */
static void cmd_memory_malloc_stats(struct command_call *call)
{
    reply_text(call->reply, bytes_text("Stats not supported for the current allocator\n"));
}

static void cmd_memory_purge(struct command_call *call)
{
    const struct node_host *host = &call->clients->host;
    if (host->purge != nullptr)
        host->purge(host->owner);
    reply_ok(call->reply);
}

static void cmd_memory_help(struct command_call *call)
{
    static const char *const lines[] = {
        "DOCTOR",
        "    Return a report on the memory of this node, for people.",
        "MALLOC-STATS",
        "    Say that the allocator keeps no statistics.",
        "PURGE",
        "    Return the free memory of this node to the system.",
        "STATS",
        "    Return figures on the memory of this node.",
        "USAGE <key> [SAMPLES <count>]",
        "    Return memory in bytes used by <key> and its value.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

#define READS_NO_KEY "-readonly -@read"

static const struct command subcommands_memory[] = {
    {"DOCTOR", cmd_memory_doctor, .access = ACCESS_MONITOR, .arity = 2, .info = READS_NO_KEY},
    {"HELP", cmd_memory_help, .access = ACCESS_MONITOR, .arity = 2},
    {"MALLOC-STATS", cmd_memory_malloc_stats, .access = ACCESS_MONITOR, .arity = 2,
     .info = READS_NO_KEY},
    {"PURGE", cmd_memory_purge, .access = ACCESS_ADMIN, .arity = 2, .info = READS_NO_KEY},
    {"STATS", cmd_memory_stats, .access = ACCESS_MONITOR, .arity = 2, .info = READS_NO_KEY},
    {"USAGE", cmd_memory_usage, .access = ACCESS_READ, .arity = -3, .keys = {KEY(2, "RO")}},
    {},
};

const struct command commands_memory[] = {
    {"MEMORY", subcommand_run, "server", ACCESS_MONITOR, .arity = -2, .flags = READONLY,
     .usage = "subcommand [argument ...]",
     .summary = "Reports the memory of a key, or of this node. See MEMORY HELP.",
     .subcommands = subcommands_memory},
    {},
};
