/* Finds the writes outside of the log that a command can show. */
#include "kv/client/shown_writes.h"

#include "session_internal.h"

#include "kv/client/keys.h"

/* Stands for the node's last write, whichever key it has changed. */
#define SHOWS_ANY_WRITE UINT64_MAX

static bool names_key_pattern(const struct command_call *call)
{
    for (size_t i = 2; i < call->word_count; i++) {
        if (call->words[i].size > 0 &&
            memchr(call->words[i].data, '*', call->words[i].size) != nullptr)
            return true;
    }
    return false;
}

static uint64_t shown_by_keys(const struct command_call *call, const struct command *row)
{
    const struct touched *touched = &call->replica->touched;
    uint64_t shown = touched->all_keys;
    if (row->one_key)
        return stamp_greater(shown, touched_stamp(touched, call->words[1]));
    for (const struct key_spec *spec = row->keys; spec->search != KEYS_NONE; spec++) {
        if (spec->search == KEYS_BY_PATTERN && names_key_pattern(call))
            return SHOWS_ANY_WRITE;
    }
    struct keys keys = keys_of_call(call);
    for (size_t i = keys_next(&keys); i != 0; i = keys_next(&keys))
        shown = stamp_greater(shown, touched_stamp(touched, call->words[i]));
    return shown;
}

static bool lists_keys_of_slot(const struct command_call *call)
{
    return strcmp(call->command->name, "CLUSTER") == 0 &&
           (command_word_is(call, 1, "COUNTKEYSINSLOT") ||
            command_word_is(call, 1, "GETKEYSINSLOT"));
}

/* Libraries of functions and stored users are records without a key. */
static bool shows_cluster_records(const struct command *command, const struct command *row)
{
    return strcmp(command->name, "FUNCTION") == 0 ||
           (strcmp(command->name, "ACL") == 0 && (row->flags & COMMAND_ADMIN) != 0);
}

static uint64_t shown_by_call(const struct command_call *call)
{
    const struct command *command = call->command;
    const struct command *row = command_row_of(call);
    if (row == nullptr || (command->flags & COMMAND_TAKES_OVER) != 0)
        return 0;
    if (command_runs_script(command)) /* its commands have noted their keys */
        return strncmp(command->name, "FCALL", strlen("FCALL")) == 0 ? call->replica->touched.all
                                                                     : 0;
    if (row->keys[0].search != KEYS_NONE)
        return shown_by_keys(call, row);
    if (row == command && (row->flags & (COMMAND_READONLY | COMMAND_WRITE)) != 0)
        return SHOWS_ANY_WRITE;
    if (lists_keys_of_slot(call))
        return SHOWS_ANY_WRITE;
    return shows_cluster_records(command, row) ? call->replica->touched.all : 0;
}

/* stamp: may be one of the log, or of no write at all. */
static void note_shown_stamp(const struct command_call *call, uint64_t stamp)
{
    const struct replica *r = call->replica;
    const uint64_t shown = stamp < r->last_write ? stamp : r->last_write;
    if (shown > r->synced_write && !r->outbox.blocked)
        call->session->shown = stamp_greater(call->session->shown, shown);
}

void shown_writes_note(const struct command_call *call)
{
    if (call->replica->request.written == 0)
        note_shown_stamp(call, shown_by_call(call));
}

void shown_writes_note_key(const struct command_call *call, struct bytes key)
{
    const struct touched *touched = &call->replica->touched;
    if (replica_has_unsynced_write(call->replica))
        note_shown_stamp(call, stamp_greater(touched->all_keys, touched_stamp(touched, key)));
}

void shown_writes_await(struct session *s, struct command_wait *wait)
{
    struct replica *r = s->clients->replica;
    const uint64_t shown = s->shown;
    if (s->route != nullptr) /* see narrow_reads_limit() */
        return;
    s->shown = 0;
    if (wait->synced || replica_is_durable(r, shown))
        return;
    const bool only_reads = (s->last_command->flags & COMMAND_WRITE) == 0;
    wait->wanted = wait->synced = true;
    wait->shows = only_reads ? WAIT_SHOWS_READ : WAIT_SHOWS_REPEAT;
    wait->stamp = shown;
    if (r->outbox.blocked) /* since a job has noted the write */
        r->acks_arrived = true;
}
