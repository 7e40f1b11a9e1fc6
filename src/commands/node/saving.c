/* Commands for snapshots and backups. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/commands/backup.h"
#include "kv/commands/table.h"
#include "kv/disk/storage.h"

#include <inttypes.h>
#include <stdio.h>

static void snapshot(struct command_call *call)
{
    struct storage *s = call->clients->storage;
    if (s == NULL)
        reply_error(call->reply, "this node has no --data-dir: its data is in memory only");
    else if (command_refuse_unwritable(call))
        return;
    else if (storage_snapshot(s) != 0)
        reply_known_error(call->reply, "ERR Background save already in progress",
                          "a snapshot is under way (INFO: snapshot_percent)");
    else
        reply_known_status(call->reply, "Background saving started", "OK");
}

static void background_save(struct command_call *call)
{
    bool plain =
        call->word_count == 1 || (call->word_count == 2 && command_word_is(call, 1, "SCHEDULE"));
    if (plain)
        snapshot(call);
    else
        reply_error_syntax(call->reply);
}

static void last_save(struct command_call *call)
{
    const struct storage *s = call->clients->storage;
    reply_number(call->reply, s == NULL ? 0 : (int64_t)(s->snapshot.last_saved_ms / 1000));
}

/* BACKUP replies here only if its job cannot start. A started job replies itself. */
static void backup(struct command_call *call)
{
    if (!backup_begin_job(call->session, call->now))
        reply_error(call->reply, "out of memory");
}

const struct command commands_saving[] = {
    {"BACKUP", backup, "server", ACCESS_ADMIN, .arity = 1,
     .flags = ADMIN | ALL_KEYS | NO_MULTI | NO_SCRIPT, .usage = "",
     .summary = "take this connection over and send a backup; it ends with that"},
    {"BGSAVE", background_save, "server", ACCESS_ADMIN, .arity = -1, .flags = ADMIN | NO_SCRIPT,
     .usage = "[SCHEDULE]", .summary = "the same as SNAPSHOT", .info = "+no_async_loading"},
    {"LASTSAVE", last_save, "server", ACCESS_MONITOR, .arity = 1, .flags = FAST, .usage = "",
     .summary = "when the last snapshot was begun, in Unix seconds; 0 = none by this run",
     .info = "+loading +stale +@admin +@dangerous"},
    {"SNAPSHOT", snapshot, "server", ACCESS_ADMIN, .arity = 1, .flags = ADMIN, .usage = "",
     .summary = "write all data to a new file in --data-dir, while all goes on"},
    {0},
};
