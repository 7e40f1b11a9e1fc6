/* Commands for snapshots and backups. */
#include "facts.h"
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/job.h"
#include "kv/commands/backup.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/disk/storage.h"

#include <inttypes.h>
#include <stdio.h>

static bool refuse_snapshot(struct command_call *call)
{
    if (call->clients->storage != NULL)
        return command_refuse_unwritable(call);
    reply_error(call->reply, "this node has no --data-dir: its data is in memory only");
    return true;
}

static void cmd_snapshot(struct command_call *call)
{
    if (refuse_snapshot(call))
        return;
    if (storage_snapshot(call->clients->storage) != 0)
        reply_known_error(call->reply, "ERR Background save already in progress",
                          "a snapshot is under way (INFO: snapshot_percent)");
    else
        reply_known_status(call->reply, "Background saving started", "OK");
}

static void cmd_bgsave(struct command_call *call)
{
    bool plain =
        call->word_count == 1 || (call->word_count == 2 && command_word_is(call, 1, "SCHEDULE"));
    if (plain)
        cmd_snapshot(call);
    else
        reply_error_syntax(call->reply);
}

/* SAVE waits for a snapshot that begins after it. Other clients go on. */
struct save_job {
    struct job job;
    uint64_t awaited; /* storage.snapshots after that one; 0 = an earlier one is still under way */
    bool saved;
};

static void save_step(struct job *j, struct session *session, struct moment now)
{
    struct save_job *save = container_of(j, struct save_job, job);
    struct storage *s = session->clients->storage;
    if (save->awaited == 0 && s->snapshot.dump.stage == DUMP_FILE_NONE) {
        (void)storage_snapshot(s); /* one that is wanted already serves as well */
        save->awaited = s->snapshots + 1;
    }
    save->saved = save->awaited != 0 && s->snapshots >= save->awaited;
    bool postponed = save->awaited != 0 && s->snapshot.retry_mono_ms != 0;
    j->done = save->saved || postponed || s->error != 0 || s->replica->refilling;
    if (j->done)
        job_answer(session, now);
}

static void save_answer(const struct job *j, struct reply *reply)
{
    if (container_of(j, struct save_job, job)->saved)
        reply_status(reply, "OK");
    else
        reply_error(reply, "the snapshot has failed; the node's log says why");
}

static void save_close(struct job *j, struct session *s)
{
    allocator_free(s->clients->replica->allocator, container_of(j, struct save_job, job));
}

static void cmd_save(struct command_call *call)
{
    static const struct job_kind kind = {
        .step = save_step, .answer = save_answer, .close = save_close};
    if (refuse_snapshot(call))
        return;
    struct save_job *save = allocator_zalloc(call->replica->allocator, sizeof *save);
    if (save == NULL)
        reply_error(call->reply, "out of memory");
    else
        job_begin(call->session, &save->job, &kind);
}

uint64_t saving_last_s(const struct clients *clients)
{
    uint64_t saved_ms = clients->storage == NULL ? 0 : clients->storage->snapshot.last_saved_ms;
    return (saved_ms != 0 ? saved_ms : clients->replica->started.wall_ms) / 1000;
}

static void cmd_lastsave(struct command_call *call)
{
    reply_number(call->reply, (int64_t)saving_last_s(call->clients));
}

/* BACKUP replies here only if its job cannot start. A started job replies itself. */
static void cmd_backup(struct command_call *call)
{
    if (!backup_begin_job(call->session, call->now))
        reply_error(call->reply, "out of memory");
}

const struct command commands_saving[] = {
    {"BACKUP", cmd_backup, "server", ACCESS_ADMIN, .arity = 1,
     .flags = ADMIN | ALL_KEYS | NO_MULTI | NO_SCRIPT, .usage = "",
     .summary = "Sends a backup of all data, and closes the connection."},
    {"BGSAVE", cmd_bgsave, "server", ACCESS_ADMIN, .arity = -1, .flags = ADMIN | NO_SCRIPT,
     .usage = "[SCHEDULE]", .summary = "Starts a snapshot in the background, like SNAPSHOT.",
     .info = "+no_async_loading"},
    {"LASTSAVE", cmd_lastsave, "server", ACCESS_MONITOR, .arity = 1, .flags = FAST, .usage = "",
     .summary = "Returns the Unix time at which the last snapshot began, or else the node started.",
     .info = "+loading +stale +@admin +@dangerous"},
    {"SAVE", cmd_save, "server", ACCESS_ADMIN, .arity = 1, .flags = ADMIN | NO_MULTI | NO_SCRIPT,
     .usage = "", .summary = "Writes a snapshot, and replies when it is complete.",
     .info = "+no_async_loading"},
    {"SNAPSHOT", cmd_snapshot, "server", ACCESS_ADMIN, .arity = 1, .flags = ADMIN, .usage = "",
     .summary = "Starts writing a snapshot to --data-dir in the background."},
    {0},
};
