/* How a command is checked and run, from top to bottom. */
#include "session_internal.h"

#include "kv/base/check.h"
#include "kv/client/keys.h"
#include "kv/client/pubsub.h"
#include "kv/client/transaction.h"

/* CLIENT REPLY SKIP suppresses its own reply and the next one. */
static void begin_reply(struct session *s)
{
    if (s->replies == SESSION_SKIPS_NEXT)
        s->replies = SESSION_SKIPS_THIS;
}

/* Returns true if CLIENT REPLY suppresses the reply. */
static bool end_reply(struct session *s)
{
    bool silent = s->replies != SESSION_REPLIES;
    if (s->replies == SESSION_SKIPS_THIS)
        s->replies = SESSION_REPLIES;
    return silent;
}

/* Memory for replies is short: makes the command wait if its reply may be long. At the limit, all
 * commands wait for the next turn, which begins by disconnecting clients. */
static bool waits_for_memory(struct session *s, const struct command *command)
{
    if (command != NULL && (command->flags & COMMAND_LONG) != 0)
        s->waits_for_memory = s->clients->reply_waits = true;
    if (command != NULL && (command->flags & COMMAND_PUBLISHES) != 0 &&
        pubsub_waits(s->clients->pushed_bytes))
        return true;
    return s->waits_for_memory ||
           s->clients->replies.bytes >=
               s->clients->replica->config.max_output_total_bytes + s->clients->spared_bytes;
}

/* Between MULTI and EXEC, a command is checked at once, and runs later. */
static void queue_call(struct command_call *call)
{
    struct transaction *t = call->session->transaction;
    bool failed_before = t->failed;
    t->failed = true; /* before the checks: a malformed EXEC frees the transaction */
    if (command_may_run(call) && transaction_add(call)) {
        t->failed = failed_before;
        reply_status(call->reply, "QUEUED");
    } else {
        command_reject(call);
    }
}

bool session_run(struct session *s, struct moment now, const struct command *command,
                 const struct bytes *words, size_t count)
{
    if (s->clients->replies.bytes >= s->clients->replies_stop_bytes && waits_for_memory(s, command))
        return false;
    if (s->clients->store_removes &&
        session_waits_for_trim(&(struct command_call){.clients = s->clients,
                                                      .replica = s->clients->replica,
                                                      .session = s,
                                                      .command = command,
                                                      .words = words,
                                                      .word_count = count,
                                                      .database = s->database}))
        return false;
    struct buffer *out = session_reply_buffer(s);
    size_t before = buffer_size(out);
    struct reply reply;
    struct command_call call = {.clients = s->clients,
                                .replica = s->clients->replica,
                                .session = s,
                                .command = command,
                                .words = words,
                                .word_count = count,
                                .now = now,
                                .database = s->database,
                                .reply = &reply};
    reply_init(&reply, out, s->form);
    reply.counts = &s->clients->errors;
    reply.returns = s->line_returns;
    begin_reply(s);
    s->last_command = command;
    replica_begin(call.replica);
    if (s->transaction != NULL && transaction_takes(&call))
        queue_call(&call);
    else
        command_run(&call);
    uint64_t written = replica_commit(call.replica);
    if (written != 0)
        session_promise(s, written, &call.wait);
    s->closing = s->closing || call.quit;
    bool silent = end_reply(s);
    if (silent) {
        buffer_truncate(out, before);
        session_trim(out);
        call.wait.wanted = false;
    }
    if (s->job != NULL)
        s->job->silent = silent;
    /* Fast path: nearly every reply may be sent at once. */
    if (call.wait.wanted || out != &s->out || buffer_failed(out))
        session_settle(s, now, before, &call.wait);
    if (silent)
        pubsub_send_late(s, now);
    return true;
}

/* --- one call -------------------------------------------------------------------------------- */

void command_run(struct command_call *call)
{
    call->replica->counters.commands++;
    if (!command_may_run(call)) {
        command_reject(call);
        return;
    }
    struct call_statistics *calls = statistics_of(call);
    if (calls->untimed > 0 && !slowlog_wants(call->clients->slowlog, call)) {
        calls->untimed--;
        call->command->run(call);
    } else {
        statistics_time(call, calls);
    }
    if (call->reply->errors == call->reply->errors_counted)
        calls->calls++;
    else
        statistics_fail(call, calls);
}

void command_reject(struct command_call *call)
{
    statistics_reject(call);
    if (call->command != NULL && (call->command->flags & COMMAND_TAKES_OVER) != 0)
        call->quit = true;
}

/* --- checks ---------------------------------------------------------------------------------- */

static bool subcommand_is_well_formed(struct command_call *call)
{
    const struct command *found = command_row_of(call);
    if (found == NULL)
        subcommand_refuse_unknown(call);
    else if (!command_arity_fits(found->arity, call->word_count))
        subcommand_refuse_arity(call, found);
    else
        return true;
    return false;
}

static bool is_well_formed(struct command_call *call)
{
    const struct command *c = call->command;
    if (c == NULL) {
        command_refuse_unknown(call);
        return false;
    }
    if (!command_arity_fits(c->arity, call->word_count)) {
        if (c->refuse_arity != NULL)
            c->refuse_arity(call);
        else
            command_refuse_arity(call);
        return false;
    }
    return c->subcommands == NULL || subcommand_is_well_formed(call);
}

/* Checks the size of a key, and that all members can store it. */
static bool key_is_valid(struct command_call *call, struct bytes key)
{
    if (key.size == 0 && (call->command->flags & COMMAND_WRITE) != 0)
        return !command_refuse_unstorable(call, record_format(&(struct record){.key = key}));
    if (key.size <= RECORD_KEY_BYTES_MAX)
        return true;
    reply_error(call->reply, "key of %zu bytes; a key takes at most %u", key.size,
                RECORD_KEY_BYTES_MAX);
    return false;
}

static bool keys_are_valid(struct command_call *call)
{
    struct keys keys = keys_of_call(call);
    for (size_t at; (at = keys_next(&keys)) != 0;) {
        if (!key_is_valid(call, call->words[at]))
            return false;
    }
    return true;
}

/* After a failed SELECT, some clients go on as if it had worked. Their commands must not change
 * another database. */
static bool database_is_selected(const struct command_call *call)
{
    const struct command *c = call->command;
    if (!call->session->database_refused ||
        (c->keys[0].search != KEYS_FIXED && (c->flags & (COMMAND_READONLY | COMMAND_WRITE)) == 0))
        return true;
    reply_error(call->reply, "DB index is out of range: the last SELECT failed, so no database is "
                             "selected (--databases)");
    return false;
}

/* RESP2 and the line protocol have no mark that tells messages from replies. So their subscribers
 * may run only few commands, as in Redis. */
static bool subscriber_may_run(struct command_call *call)
{
    const struct session *s = call->session;
    if (s->subscriber == NULL || s->form == REPLY_RESP3 || call->in_exec ||
        (call->command->flags & COMMAND_SUBSCRIBED) != 0 || !pubsub_is_subscribed(s))
        return true;
    command_refuse_subscriber(call);
    return false;
}

bool command_may_run(struct command_call *call)
{
    if (!is_well_formed(call) || !access_allows(call) || !subscriber_may_run(call) ||
        !command_state_allows(call, call->command->flags))
        return false;
    if ((call->command->flags & COMMAND_READS_FIRST) != 0 && command_refuse_rmw(call))
        return false;
    return keys_are_valid(call) && database_is_selected(call);
}

bool command_state_allows(struct command_call *call, unsigned flags)
{
    bool writes = (flags & (COMMAND_WRITE | COMMAND_HEALTH)) != 0;
    const struct session *script = call->clients->script_session;
    if (script != NULL && script != call->session && (flags & COMMAND_BUSY) == 0) {
        command_refuse_busy(call);
        return false;
    }
    if (call->replica->joining && (flags & COMMAND_LOADING) == 0)
        command_refuse_loading(call);
    else if (writes && command_refuse_unwritable(call))
        return false;
    else if (writes && call->clients->mesh->clock_disagrees)
        command_refuse_over_clock(call);
    else
        return true;
    return false;
}

/* --- what may wait --------------------------------------------------------------------------- */

bool session_may_run(const struct session *s)
{
    return !s->closing && !s->failed && !s->killed && s->job == NULL && !s->waits_for_memory &&
           !session_output_is_full(s);
}

/* --- input that is no command ---------------------------------------------------------------- */

void session_refuse(struct session *s, const char *known, const char *reason)
{
    struct buffer *out = session_reply_buffer(s);
    size_t before = buffer_size(out);
    struct reply reply = {.out = out, .form = s->form, .counts = &s->clients->errors};
    if (known != NULL)
        reply_known_error(&reply, known, "%s", reason);
    else
        reply_error(&reply, "%s", reason);
    begin_reply(s);
    if (end_reply(s))
        buffer_truncate(out, before);
    session_settle(s, (struct moment){0}, before, &(struct command_wait){.wanted = false});
}
