/* SYNC and REPLCONF, as far as "redis-cli --rdb" needs them: SYNC sends a dump.rdb, and closes the connection.
 *
 * A dump.rdb has each key once, so no key is final before the backup has ended. The job gives a backup to a converter of
 * the host, and then passes the converter's answer on to the client. */
#include "backup.h"
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/shard_view.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/disk/dump.h"

#include <errno.h>

#define ANSWER_TURN_BYTES (64u << 10)

struct sync_job {
    struct job job;
    const struct node_converter *host;
    void *converter;
    struct dump dump;
    struct buffer backup; /* what the converter has not taken yet */
    bool answers; /* the converter gets no more input */
    bool has_answered;
};

static struct sync_job *sync_of_job(const struct job *j)
{
    return container_of(j, struct sync_job, job);
}

/* If the backup or the converter fails, the input ends early. The converter then answers with an error. */
static void feed_converter(struct sync_job *y, const struct clients *clients)
{
    if (buffer_size(&y->backup) == 0 && !y->dump.ended)
        dump_read(&y->dump, BACKUP_TURN_BYTES / clients->backups, &y->backup);
    struct bytes rest = buffer_bytes(&y->backup);
    int64_t taken = buffer_failed(&y->backup) ? -ENOMEM
                    : rest.size == 0          ? 0
                                              : y->host->write(y->converter, rest);
    y->job.reads = taken == -EAGAIN;
    if (taken > 0)
        buffer_consume(&y->backup, (size_t)taken);
    y->answers = taken < 0 ? taken != -EAGAIN : y->dump.ended && buffer_size(&y->backup) == 0;
    if (!y->answers)
        return;
    dump_end(&y->dump);
    buffer_close(&y->backup);
    y->host->end_input(y->converter);
}

static void pass_answer(struct sync_job *y, struct session *s, struct moment now)
{
    uint8_t *at = buffer_reserve(&s->out, ANSWER_TURN_BYTES);
    int64_t size = at == nullptr ? -ENOMEM : y->host->read(y->converter, at, ANSWER_TURN_BYTES);
    y->job.reads = size == -EAGAIN;
    if (size > 0) {
        buffer_added(&s->out, (size_t)size);
        y->has_answered = true;
    } else if (size != -EAGAIN) {
        y->job.done = s->closing = true;
        if (!y->has_answered)
            job_answer(s, now);
    }
}

static void sync_step(struct job *j, struct session *s, struct moment now)
{
    struct sync_job *y = sync_of_job(j);
    if (y->answers)
        pass_answer(y, s, now);
    else
        feed_converter(y, s->clients);
}

static void sync_answer(const struct job *, struct reply *reply)
{
    reply_error(reply, "the process that writes the dump has ended early; it may have run out of "
                       "memory");
}

static void sync_close(struct job *j, struct session *s)
{
    struct sync_job *y = sync_of_job(j);
    y->host->close(y->converter);
    dump_end(&y->dump);
    buffer_close(&y->backup);
    s->clients->backups--;
    allocator_free(s->clients->replica->allocator, y);
}

static void cmd_sync(struct command_call *call)
{
    static const struct job_kind KIND = {
        .step = sync_step, .read = backup_ignore_input, .answer = sync_answer, .close = sync_close};
    const struct node_host *host = &call->clients->host;
    struct segment_header header = {
        .kind = SEGMENT_BACKUP, .created_ms = call->now.wall_ms, .origin = call->replica->origin};
    const char *loss = migration_loss(call->clients);
    if (loss != nullptr) {
        reply_error(call->reply, "%s", loss);
        return;
    }
    const char *why = host->converter == nullptr ? "this node has no converter" : "out of memory";
    struct sync_job *y = host->converter == nullptr
                             ? nullptr
                             : allocator_zalloc(call->replica->allocator, sizeof *y);
    if (y != nullptr)
        y->converter = host->converter->open(host->owner, call->session, &why);
    if (y == nullptr || y->converter == nullptr) {
        allocator_free(call->replica->allocator, y);
        reply_error(call->reply, "cannot make a dump: %s", why);
        return;
    }
    y->host = host->converter;
    buffer_init(&y->backup, call->replica->allocator);
    dump_begin(&y->dump, call->replica, &header);
    shard_view_apply(&y->dump, call->clients);
    call->clients->backups++;
    job_begin(call->session, &y->job, &KIND);
}

/* A replica names its port first. It would ignore an error, and load a new dump again and again. So its connection ends. */
static void cmd_replconf(struct command_call *call)
{
    if (call->word_count % 2 == 0) {
        reply_error_syntax(call->reply);
        return;
    }
    for (size_t i = 1; i < call->word_count; i += 2) {
        if (command_word_is(call, i, "CAPA") ||
            (command_word_is(call, i, "RDB-ONLY") && command_word_is(call, i + 1, "1")))
            continue;
        reply_error(call->reply, "simple-kv has no replicas, and sends only a whole dump, as for "
                                 "redis-cli --rdb; join nodes with --peers");
        call->quit = true;
        return;
    }
    reply_ok(call->reply);
}

const struct command commands_sync[] = {
    {"REPLCONF", cmd_replconf, "server", ACCESS_ADMIN, .arity = -1,
     .flags = ADMIN | LOADING | NO_SCRIPT | BUSY, .usage = "[CAPA name] [RDB-ONLY 1]",
     .summary = "Has no effect. redis-cli --rdb sends it before SYNC."},
    {"SYNC", cmd_sync, "server", ACCESS_ADMIN, .arity = 1,
     .flags = ADMIN | ALL_KEYS | NO_MULTI | NO_SCRIPT, .usage = "",
     .summary = "Sends all data as a dump.rdb for redis-cli --rdb, and closes the connection.",
     .info = "+no_async_loading"},
    {},
};
