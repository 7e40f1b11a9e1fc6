/* Commands for snapshots, dumps and backups. */
#include "../server/facts.h"
#include "backup.h"
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/job.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/disk/storage.h"

#include <inttypes.h>
#include <stdio.h>

static bool dumps_are_under_way(const struct session *s)
{
    const struct clients *c = s->clients;
    return s->of_leader_port
               ? c->save_round.ended < c->save_round.begun && !c->save_round.is_rewrite
               : c->rdb_saves.ended < c->rdb_saves.dump_wanted;
}

static bool refuse_snapshot(struct command_call *call)
{
    if (call->clients->storage != nullptr)
        return command_refuse_over_disk(call);
    reply_error(call->reply, "this node has no --data-dir: its data is in memory only");
    return true;
}

/* A node in memory only can have a directory for its dump. */
static bool refuse_save(struct command_call *call)
{
    return (call->clients->storage != nullptr || call->clients->rdb_saves.name == nullptr) &&
           refuse_snapshot(call);
}

static void reply_started(struct command_call *call, bool has_started)
{
    if (has_started)
        reply_known_status(call->reply, "Background saving started", "OK");
    else
        reply_known_error(call->reply, "ERR Background save already in progress",
                          "a snapshot is under way (INFO: snapshot_percent)");
}

static void cmd_snapshot(struct command_call *call)
{
    if (!refuse_snapshot(call))
        reply_started(call, storage_snapshot(call->clients->storage) == 0);
}

/* A snapshot replaces the journal, as a rewrite replaces the append-only file. A save renews that of Redis.
 * After the error, a job waits for the running rewrite, so it needs the save, too. */
static void cmd_bgrewriteaof(struct command_call *call)
{
    if (refuse_snapshot(call))
        return;
    if (call->clients->rdb_saves.name != nullptr)
        saving_ask_for_dumps(call->session, call->now, true);
    if (storage_snapshot(call->clients->storage) == 0)
        reply_known_status(call->reply, "Background append only file rewriting started", "OK");
    else
        reply_error(call->reply, "Background append only file rewriting already in progress");
}

/* A node restarts from its own files, not from the dump. A sync of the journal makes them durable, and costs much
 * less than a snapshot beside the dump. */
static bool begin_bgsave(struct command_call *call)
{
    struct storage *storage = call->clients->storage;
    if (dumps_are_under_way(call->session) ||
        (call->clients->rdb_saves.name == nullptr && storage_snapshot(storage) != 0))
        return false;
    if (storage != nullptr && call->clients->rdb_saves.name != nullptr)
        storage_sync_soon(storage);
    saving_ask_for_dumps(call->session, call->now, false);
    return true;
}

static void cmd_bgsave(struct command_call *call)
{
    bool plain =
        call->word_count == 1 || (call->word_count == 2 && command_word_is(call, 1, "SCHEDULE"));
    if (!plain)
        reply_error_syntax(call->reply);
    else if (!refuse_save(call))
        reply_started(call, begin_bgsave(call));
}

/* SAVE waits for a snapshot that begins after it, and then for the dumps. Other clients go on. */
struct save_job {
    struct job job;
    const char *warning; /* see struct rdb_saves */
    uint64_t awaited; /* storage.snapshots after that one; 0 = an earlier one is still under way */
    bool has_snapshot, has_asked, saved;
    uint64_t dumps; /* from saving_ask_for_dumps() */
};

/* Returns false if the snapshot has failed. */
static bool await_snapshot(struct save_job *save, struct storage *s)
{
    if (s == nullptr) {
        save->has_snapshot = true; /* a node in memory only needs none */
        return true;
    }
    if (save->awaited == 0 && s->snapshot.dump.stage == DUMP_FILE_NONE) {
        (void)storage_snapshot(s); /* one that is wanted already serves as well */
        save->awaited = s->snapshots + 1;
    }
    save->has_snapshot = save->awaited != 0 && s->snapshots >= save->awaited;
    bool postponed = save->awaited != 0 && storage_snapshot_has_failed(s);
    return save->has_snapshot || !(postponed || s->error != 0 || s->replica->refilling);
}

/* Returns true when they have ended. */
static bool await_dumps(struct save_job *save, const struct session *s, struct moment now)
{
    const struct save_round *round = &s->clients->save_round;
    const struct rdb_saves *own = &s->clients->rdb_saves;
    if (!save->has_asked && s->of_leader_port && dumps_are_under_way(s))
        return false;
    if (!save->has_asked)
        save->dumps = saving_ask_for_dumps(s, now, false);
    save->has_asked = true;
    save->warning = own->warning;
    save->saved = (s->of_leader_port ? round->succeeded : own->succeeded) >= save->dumps &&
                  !(s->of_leader_port ? round->dump_has_failed : own->dump_has_failed);
    return (s->of_leader_port ? round->ended : own->ended) >= save->dumps;
}

static void save_step(struct job *j, struct session *session, struct moment now)
{
    struct save_job *save = container_of(j, struct save_job, job);
    j->done = !await_snapshot(save, session->clients->storage) ||
              (save->has_snapshot && await_dumps(save, session, now));
    if (j->done && !save->has_snapshot)
        rdb_saves_note_failure(&session->clients->rdb_saves, now);
    if (j->done)
        job_answer(session, now);
}

static void save_answer(const struct job *j, struct reply *reply)
{
    const struct save_job *save = container_of(j, struct save_job, job);
    if (save->saved && save->warning != nullptr)
        reply_error(reply, "the dump is saved, but %s", save->warning);
    else if (save->saved)
        reply_status(reply, "OK");
    else
        reply_error(reply, "the %s has failed; the node's log says why",
                    save->has_snapshot ? "dump" : "snapshot");
}

static void save_close(struct job *j, struct session *s)
{
    allocator_free(s->clients->replica->allocator, container_of(j, struct save_job, job));
}

static void cmd_save(struct command_call *call)
{
    static const struct job_kind kind = {
        .step = save_step, .answer = save_answer, .close = save_close};
    if (refuse_save(call))
        return;
    struct save_job *save = allocator_zalloc(call->replica->allocator, sizeof *save);
    if (save == nullptr)
        reply_error(call->reply, "out of memory");
    else
        job_begin(call->session, &save->job, &kind);
}

static void cmd_lastsave(struct command_call *call)
{
    reply_number(call->reply,
                 (int64_t)saving_state_of(call->clients, call->session->of_leader_port).last_s);
}

/* BACKUP replies here only if its job cannot start. A started job replies itself. */
static void cmd_backup(struct command_call *call)
{
    if (!backup_begin_job(call->session, call->now))
        reply_error(call->reply, "out of memory");
}

/* Redis 8.10 has another command of this name, with subcommands such as START. */
static void refuse_backup_arguments(struct command_call *call)
{
    reply_known_error(call->reply,
                      "ERR wrong number of arguments for 'backup' command: simple-kv lacks the "
                      "subcommands of Redis; use simple-kv backup, or BGSAVE",
                      "wrong number of words for BACKUP; usage: BACKUP");
}

const struct command commands_saving[] = {
    {"BACKUP", cmd_backup, "server", ACCESS_ADMIN, .arity = 1,
     .flags = ADMIN | ALL_KEYS | NO_MULTI | NO_SCRIPT, .usage = "",
     .summary = "Sends a backup of all data, and closes the connection.",
     .refuse_arity = refuse_backup_arguments},
    {"BGREWRITEAOF", cmd_bgrewriteaof, "server", ACCESS_ADMIN, .arity = 1,
     .flags = ADMIN | NO_SCRIPT, .usage = "",
     .summary = "Starts a snapshot, which replaces the journal.", .info = "+no_async_loading"},
    {"BGSAVE", cmd_bgsave, "server", ACCESS_ADMIN, .arity = -1, .flags = ADMIN | NO_SCRIPT,
     .usage = "[SCHEDULE]", .summary = "Starts a SAVE in the background.",
     .info = "+no_async_loading"},
    {"LASTSAVE", cmd_lastsave, "server", ACCESS_MONITOR, .arity = 1, .flags = FAST, .usage = "",
     .summary = "Returns the Unix time of the last save, or else of the start of the node.",
     .info = "+loading +stale +@admin +@dangerous"},
    {"SAVE", cmd_save, "server", ACCESS_ADMIN, .arity = 1, .flags = ADMIN | NO_MULTI | NO_SCRIPT,
     .usage = "",
     .summary = "Writes a snapshot. A node in place of a Redis also writes its dump.rdb.",
     .info = "+no_async_loading"},
    {"SNAPSHOT", cmd_snapshot, "server", ACCESS_ADMIN, .arity = 1, .flags = ADMIN, .usage = "",
     .summary = "Starts writing a snapshot to --data-dir in the background."},
    {},
};
