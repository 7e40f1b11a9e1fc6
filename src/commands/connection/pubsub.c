/* PUBLISH, SUBSCRIBE and PUBSUB. */
#include "kv/client/pubsub.h"
#include "kv/base/glob.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <errno.h>

/* --- access ---------------------------------------------------------------------------------- */

/* Checks the channels words[first] to words[last], or replies with an error. */
static bool may_use_all(struct command_call *call, size_t first, size_t last)
{
    for (size_t i = first; i <= last; i++) {
        if (call->words[i].size > TOPIC_NAME_BYTES_MAX) {
            reply_error(call->reply, "channel of %zu bytes; a channel takes at most %u",
                        call->words[i].size, TOPIC_NAME_BYTES_MAX);
            return false;
        }
    }
    return access_check_channels(call);
}

/* --- SUBSCRIBE and UNSUBSCRIBE --------------------------------------------------------------- */

/* Returns where to confirm subscriptions. Like a message, CLIENT REPLY does not suppress this. apart:
 * the caller's memory for another reply. NULL when out of memory. */
static struct reply *confirmation(struct command_call *call, struct reply *apart)
{
    if (call->session->replies == SESSION_REPLIES)
        return call->reply;
    struct subscriber *subscriber = pubsub_subscriber(call->session);
    if (subscriber == nullptr)
        return nullptr;
    reply_init(apart, &subscriber->late, call->reply->form);
    return apart;
}

/* Begins the confirmation: the name of the command, then that of the topic, or nothing. */
static void begin_confirmation(const struct command_call *call, struct reply *r,
                               const struct bytes *name)
{
    char command[COMMAND_NAME_BYTES_MAX + 1] = "";
    bytes_lower(bytes_text(call->command->name), command);
    reply_push(r, 3);
    reply_value_text(r, command);
    if (name == nullptr)
        reply_missing(r);
    else
        reply_key(r, *name);
}

/* Ends it with the number of subscriptions. Shard channels count for themselves. */
static void end_confirmation(const struct command_call *call, struct reply *r, enum topic_kind kind)
{
    const struct session *s = call->session;
    reply_number(r, kind == TOPIC_SHARD
                        ? pubsub_count(s, TOPIC_SHARD)
                        : pubsub_count(s, TOPIC_CHANNEL) + pubsub_count(s, TOPIC_PATTERN));
}

static void subscribe(struct command_call *call, enum topic_kind kind)
{
    struct reply apart, *r;
    if (call->in_exec && call->reply->form == REPLY_LINE) {
        /* EXEC could not say how many lines it replies. */
        reply_error(call->reply, "the line protocol has no %s within MULTI", call->command->name);
        return;
    }
    if (!may_use_all(call, 1, call->word_count - 1))
        return;
    for (size_t i = 1; i < call->word_count; i++) {
        int error = pubsub_subscribe(call->session, kind, call->words[i]);
        r = confirmation(call, &apart);
        if (error != 0 || r == nullptr) {
            reply_error(call->reply, "%s",
                        error == -ENOSPC ? "the clients of this node have too many subscriptions"
                                         : "out of memory; not subscribed");
            return;
        }
        begin_confirmation(call, r, &call->words[i]);
        end_confirmation(call, r, kind);
    }
}

static void unsubscribe_from(struct command_call *call, struct reply *r, enum topic_kind kind,
                             struct bytes name)
{
    begin_confirmation(call, r, &name);
    pubsub_unsubscribe(call->session, kind, name); /* may free the name */
    end_confirmation(call, r, kind);
}

static void unsubscribe(struct command_call *call, enum topic_kind kind)
{
    struct reply apart, *r = confirmation(call, &apart);
    const struct topic *topic = pubsub_first(call->session, kind);
    if (r == nullptr) {
        reply_error(call->reply, "out of memory");
        return;
    }
    for (size_t i = 1; i < call->word_count; i++)
        unsubscribe_from(call, r, kind, call->words[i]);
    if (call->word_count > 1)
        return;
    if (topic == nullptr) {
        begin_confirmation(call, r, nullptr);
        end_confirmation(call, r, kind);
    }
    for (; topic != nullptr; topic = pubsub_first(call->session, kind))
        unsubscribe_from(call, r, kind, topic_name(topic));
}

static void cmd_subscribe(struct command_call *call)
{
    subscribe(call, TOPIC_CHANNEL);
}

static void cmd_psubscribe(struct command_call *call)
{
    subscribe(call, TOPIC_PATTERN);
}

static void cmd_ssubscribe(struct command_call *call)
{
    subscribe(call, TOPIC_SHARD);
}

static void cmd_unsubscribe(struct command_call *call)
{
    unsubscribe(call, TOPIC_CHANNEL);
}

static void cmd_punsubscribe(struct command_call *call)
{
    unsubscribe(call, TOPIC_PATTERN);
}

static void cmd_sunsubscribe(struct command_call *call)
{
    unsubscribe(call, TOPIC_SHARD);
}

/* --- PUBLISH --------------------------------------------------------------------------------- */

static void publish(struct command_call *call, enum topic_kind kind)
{
    struct message m = {.kind = kind, .channel = call->words[1], .text = call->words[2]};
    if (!may_use_all(call, 1, 1))
        return;
    if (save_round_owns(&m) || bus_is_envelope(&m)) {
        reply_error(call->reply, "the nodes use this shard channel; choose another name");
        return;
    }
    if (!logged_messages_admit(call))
        return;
    struct session *caller = call->session->caller; /* of a script */
    uint64_t clients =
        pubsub_publish(call->clients, call->now, caller != nullptr ? caller : call->session, &m);
    reply_number(call->reply, (int64_t)clients);
}

static void cmd_publish(struct command_call *call)
{
    publish(call, TOPIC_CHANNEL);
}

static void cmd_spublish(struct command_call *call)
{
    publish(call, TOPIC_SHARD);
}

/* --- PUBSUB ---------------------------------------------------------------------------------- */

/* Removes the names that the pattern does not match, and those that the user may not use. */
static void filter(const struct command_call *call, struct buffer *names, const struct glob *glob)
{
    struct bytes *all = (struct bytes *)(void *)(names->data + names->start);
    size_t count = buffer_size(names) / sizeof *all, kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct message about = {.kind = TOPIC_CHANNEL, .channel = all[i]};
        if (user_has_channel(call->session->user, all[i], CHANNEL_BY_NAME) &&
            !pubsub_hides(call->session->user, &about) &&
            (glob == nullptr || glob_matches(glob, all[i])))
            all[kept++] = all[i];
    }
    buffer_truncate(names, kept * sizeof *all);
}

static void list_topics(struct command_call *call, enum topic_kind kind)
{
    struct buffer names;
    struct glob glob;
    bool all = call->word_count == 2;
    if (call->word_count > 3) {
        subcommand_refuse(call);
        return;
    }
    buffer_init(&names, call->replica->allocator);
    bool made = glob_init(&glob, all ? bytes_of(nullptr, 0) : call->words[2], false,
                          call->replica->allocator);
    messages_topics(call->clients->mesh, kind, &names);
    if (!made || buffer_failed(&names)) {
        reply_error(call->reply, "out of memory");
    } else {
        if (buffer_size(&names) > 0)
            filter(call, &names, all ? nullptr : &glob);
        const struct bytes *name = (const void *)buffer_bytes(&names).data;
        size_t count = buffer_size(&names) / sizeof *name;
        reply_list(call->reply, count);
        for (size_t i = 0; i < count; i++)
            reply_key(call->reply, name[i]);
    }
    glob_close(&glob);
    buffer_close(&names);
}

static void cmd_pubsub_channels(struct command_call *call)
{
    list_topics(call, TOPIC_CHANNEL);
}

static void cmd_pubsub_shardchannels(struct command_call *call)
{
    list_topics(call, TOPIC_SHARD);
}

/* Replies with the subscribers of each channel on this node and its linked peers. */
static void count_clients(struct command_call *call, enum topic_kind kind)
{
    const struct mesh *mesh = call->clients->mesh;
    if (!may_use_all(call, 2, call->word_count - 1))
        return;
    reply_list(call->reply, 2 * (call->word_count - 2));
    for (size_t i = 2; i < call->word_count; i++) {
        const struct topic *topic = topics_find(&mesh->topics, kind, call->words[i]);
        uint64_t clients = messages_clients(mesh, kind, call->words[i]);
        reply_key(call->reply, call->words[i]);
        reply_number(call->reply, (int64_t)(clients + (topic == nullptr ? 0 : topic->clients)));
    }
}

static void cmd_pubsub_numsub(struct command_call *call)
{
    count_clients(call, TOPIC_CHANNEL);
}

static void cmd_pubsub_shardnumsub(struct command_call *call)
{
    count_clients(call, TOPIC_SHARD);
}

static void cmd_pubsub_numpat(struct command_call *call)
{
    struct buffer names;
    buffer_init(&names, call->replica->allocator);
    messages_topics(call->clients->mesh, TOPIC_PATTERN, &names);
    if (buffer_failed(&names))
        reply_error(call->reply, "out of memory");
    else
        reply_number(call->reply, (int64_t)(buffer_size(&names) / sizeof(struct bytes)));
    buffer_close(&names);
}

static void cmd_pubsub_help(struct command_call *call)
{
    static const char *const lines[] = {
        "CHANNELS [<pattern>]",
        "    Return the currently active channels matching a <pattern> (default: '*').",
        "NUMPAT",
        "    Return number of subscriptions to patterns.",
        "NUMSUB [<channel> ...]",
        "    Return the number of subscribers for the specified channels, excluding",
        "    pattern subscriptions(default: no channels).",
        "SHARDCHANNELS [<pattern>]",
        "    Return the currently active shard level channels matching a <pattern> (default: '*').",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    Return the number of subscribers for the specified shard level channel(s)",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_pubsub[] = {
    {"CHANNELS", cmd_pubsub_channels, .access = ACCESS_READ, .arity = -2},
    {"HELP", cmd_pubsub_help, .access = ACCESS_MONITOR, .arity = 2},
    {"NUMPAT", cmd_pubsub_numpat, .access = ACCESS_READ, .arity = 2},
    {"NUMSUB", cmd_pubsub_numsub, .access = ACCESS_READ, .arity = -2},
    {"SHARDCHANNELS", cmd_pubsub_shardchannels, .access = ACCESS_READ, .arity = -2},
    {"SHARDNUMSUB", cmd_pubsub_shardnumsub, .access = ACCESS_READ, .arity = -2},
    {},
};

const struct command commands_pubsub[] = {
    {"PSUBSCRIBE", cmd_psubscribe, "pubsub", ACCESS_READ, .arity = -2,
     .flags = LOADING | NO_SCRIPT | SUBSCRIBED, .usage = "pattern [pattern ...]",
     .summary = "Subscribes to all channels that match a pattern."},
    {"PUBLISH", cmd_publish, "pubsub", ACCESS_WRITE, .arity = 3,
     .flags = FAST | LOADING | PUBLISHES, .rest_index = 2, .usage = "channel message",
     .summary = "Sends a message to the subscribers on all nodes, and returns their number."},
    {"PUBSUB", subcommand_run, "pubsub", ACCESS_READ, .arity = -2, .flags = LOADING,
     .usage = "subcommand [argument ...]",
     .summary = "Lists channels and counts subscribers. See PUBSUB HELP.",
     .subcommands = subcommands_pubsub},
    {"PUNSUBSCRIBE", cmd_punsubscribe, "pubsub", ACCESS_READ, .arity = -1,
     .flags = LOADING | NO_SCRIPT | SUBSCRIBED, .usage = "[pattern ...]",
     .summary = "Unsubscribes from the given patterns, or from all."},
    {"SPUBLISH", cmd_spublish, "pubsub", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "not_key")},
     .flags = FAST | LOADING | PUBLISHES, .rest_index = 2, .usage = "channel message",
     .summary = "Sends a message to the subscribers of a shard channel."},
    {"SSUBSCRIBE", cmd_ssubscribe, "pubsub", ACCESS_READ, .arity = -2,
     .keys = {KEYS(1, -1, 1, "not_key")}, .flags = LOADING | NO_SCRIPT | SUBSCRIBED,
     .usage = "channel [channel ...]", .summary = "Subscribes to shard channels."},
    {"SUBSCRIBE", cmd_subscribe, "pubsub", ACCESS_READ, .arity = -2,
     .flags = LOADING | NO_SCRIPT | SUBSCRIBED, .usage = "channel [channel ...]",
     .summary = "Subscribes to channels."},
    {"SUNSUBSCRIBE", cmd_sunsubscribe, "pubsub", ACCESS_READ, .arity = -1,
     .keys = {KEYS(1, -1, 1, "not_key")}, .flags = LOADING | NO_SCRIPT | SUBSCRIBED,
     .usage = "[channel ...]",
     .summary = "Unsubscribes from the given shard channels, or from all."},
    {"UNSUBSCRIBE", cmd_unsubscribe, "pubsub", ACCESS_READ, .arity = -1,
     .flags = LOADING | NO_SCRIPT | SUBSCRIBED, .usage = "[channel ...]",
     .summary = "Unsubscribes from the given channels, or from all."},
    {},
};
