/* BACKUP over a client's connection. */
#include "backup.h"

#include "kv/client/clients.h"
#include "kv/client/setup_notes.h"
#include "kv/client/shard_view.h"
#include "kv/data/replica.h"
#include "kv/disk/dump.h"

struct backup {
    struct job job;
    struct dump dump;
};

static void send(struct job *j, struct session *s, struct moment)
{
    struct backup *b = container_of(j, struct backup, job);
    j->done = !dump_read(&b->dump, BACKUP_TURN_BYTES / s->clients->backups, &s->out);
    s->closing = s->closing || j->done;
}

static void backup_close_job(struct job *j, struct session *s)
{
    struct backup *b = container_of(j, struct backup, job);
    dump_end(&b->dump);
    s->clients->backups--;
    allocator_free(s->clients->replica->allocator, b);
}

size_t backup_ignore_input(struct job *, struct session *, struct moment, struct bytes from)
{
    return from.size;
}

bool backup_begin_job(struct session *s, struct moment now)
{
    static const struct job_kind KIND = {
        .step = send, .read = backup_ignore_input, .close = backup_close_job};
    struct segment_header header = {
        .kind = SEGMENT_BACKUP, .created_ms = now.wall_ms, .origin = s->clients->replica->origin};
    struct backup *b = allocator_zalloc(s->clients->replica->allocator, sizeof *b);
    if (b == nullptr)
        return false;
    job_begin(s, &b->job, &KIND);
    dump_begin(&b->dump, s->clients->replica, &header);
    shard_view_apply(&b->dump, s->clients);
    setup_notes_apply(&b->dump, s->clients, false);
    s->clients->backups++;
    return true;
}
