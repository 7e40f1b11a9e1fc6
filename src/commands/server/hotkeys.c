/* HOTKEYS SAMPLES: the waits and the sampled calls of the last minute. `simple-kv top` adds them up.
 *
 *     1) 1 if the user may see keys, else 0
 *     2) for each cause: its name, and the number, the sum and the longest of its waits, in µs
 *     3) for each sample: calls, µs, bytes, command, user, client's name, IP, database or -1, checksum of a cut key or 0, key */
#include "kv/client/clients.h"
#include "kv/client/waits.h"
#include "kv/commands/table.h"

static void count_sample(void *count, const struct call_sample *, struct call_load)
{
    ++*(uint64_t *)count;
}

/* The name of a key can be a secret. */
static bool may_see_sampled_keys(const struct command_call *call)
{
    return user_has_all_keys(call->session->user, KEY_READ);
}

static void reply_sample(void *context, const struct call_sample *s, struct call_load load)
{
    const struct command_call *call = context;
    struct reply *r = call->reply;
    char name[COMMAND_FULL_NAME_BYTES];
    const bool shows_key = s->has_key && may_see_sampled_keys(call);
    reply_list(r, 10);
    reply_number(r, (int64_t)load.calls);
    reply_number(r, (int64_t)load.us);
    reply_number(r, (int64_t)load.bytes);
    reply_value_text(r, command_name(s->row, name));
    reply_key(r, bytes_text(s->client.user));
    reply_key(r, bytes_text(s->client.name));
    reply_key(r, bytes_text(s->client.ip));
    reply_number(r, shows_key ? s->database : -1);
    reply_number(r, shows_key ? s->key_checksum : 0);
    reply_key(r, bytes_of(s->key, shows_key ? s->key_bytes : 0));
}

static void reply_waits(struct command_call *call)
{
    const struct waits *waits = call->clients->host.waits;
    reply_list(call->reply, waits == nullptr ? 0 : WAIT_CAUSES);
    for (enum wait_cause cause = WAIT_CPU; waits != nullptr && cause < WAIT_CAUSES; cause++) {
        const struct wait_sum sum = waits_of_minute(waits, call->now.mono_ms, cause);
        reply_list(call->reply, 4);
        reply_value_text(call->reply, wait_cause_name(cause));
        reply_number(call->reply, (int64_t)sum.count);
        reply_number(call->reply, (int64_t)sum.us);
        reply_number(call->reply, (int64_t)sum.longest_us);
    }
}

static void cmd_hotkeys_samples(struct command_call *call)
{
    const struct call_samples *all = call->clients->host.samples;
    uint64_t count = 0;
    call->session->reads_samples = true;
    reply_list(call->reply, 3);
    reply_number(call->reply, may_see_sampled_keys(call));
    reply_waits(call);
    call_samples_visit(all, call->now.mono_ms, count_sample, &count);
    reply_list(call->reply, count);
    call_samples_visit(all, call->now.mono_ms, reply_sample, call);
}

static void cmd_hotkeys_help(struct command_call *call)
{
    static const char *const lines[] = {
        "SAMPLES",
        "    Return the waits and the sampled calls of the last minute. The node always",
        "    records them, and `simple-kv top` names the hot keys.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_hotkeys[] = {
    {"HELP", cmd_hotkeys_help, .access = ACCESS_MONITOR, .arity = 2},
    {"SAMPLES", cmd_hotkeys_samples, .access = ACCESS_MONITOR, .arity = 2, .flags = COMMAND_LONG},
    {},
};

const struct command commands_hotkeys[] = {
    {"HOTKEYS", subcommand_run, "server", ACCESS_MONITOR, .arity = -2,
     .flags = ADMIN | LOADING | NO_SCRIPT | COMMAND_BUSY, .usage = "subcommand",
     .summary = "Lists samples of the last minute, for `simple-kv top`. See HOTKEYS HELP.",
     .subcommands = subcommands_hotkeys},
    {},
};
