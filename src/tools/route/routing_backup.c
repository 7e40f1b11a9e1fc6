/* Joins the backups of all shards into one. */
#include "kv/formats/flat_file.h"
#include "routing.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

/* How often a backup asks the shards for slots that were moving. */
#define BACKUP_ROUNDS 10u

/* The node ends the connection after the backup, and only the end mark shows that it is whole. */
static int download(struct remote *n, struct source *s, struct allocator *allocator)
{
    remote_ask(n, "BACKUP", 0, NULL);
    while (n->status == 0 && upstream_read_more(&n->io) == 0) {
        struct bytes got = buffer_bytes(&n->io.replies);
        if (ftello(s->file) == 0 && got.data[n->io.parsed] == '-')
            remote_read(n, 0);
        else if (fwrite(got.data + n->io.parsed, got.size - n->io.parsed, 1, s->file) != 1)
            return -errno;
        buffer_truncate(&n->io.replies, n->io.parsed = 0);
    }
    return fflush(s->file) != 0 ? -errno : pour_survey(s, allocator);
}

/* The file that this backup replaces may have the only copy of a shard's keys. kv-cli.sh looks for this message. */
static void tell_loss(const struct source *s, const struct source *before)
{
    uint64_t had = 0, has = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        had += s->gives[slot] * before->keys[slot];
        has += s->gives[slot] * s->keys[slot];
    }
    if (has * 10 < had)
        fprintf(stderr,
                "%s has %" PRIu64 " keys, but the old file has %" PRIu64 " in these slots\n",
                s->name, has, had);
}

/* Adds the missing slots that the shard has. If slots move meanwhile, its backup is cut off, and they stay missing. */
static void back_up_shard(struct routing *r, struct remote *n, struct source *s)
{
    *s = (struct source){.name = n->name, .file = flat_file_temporary(), .home = r->sinks};
    int error = s->file == NULL ? -errno : download(n, s, &r->allocator);
    if (steps_take_failure(&r->steps, n, NULL) && error != -EBADMSG)
        routing_object_to_error(r, "the temporary file in TMPDIR", error);
    if (error == 0 && !s->slots.are_stated)
        steps_object(
            &r->steps, STATUS_FAILED, n->name,
            "its backup names no slots: its leader is older than 0.5.0, or cannot trust its map");
    for (uint32_t slot = 0; slot < SHARD_SLOTS && error == 0; slot++) {
        s->gives[slot] &= r->missing[slot];
        r->missing[slot] ^= s->gives[slot];
    }
    /* One key through the local port must not stop all backups. kv-cli.sh looks for this message, and fails at its end. */
    if (error == 0 && s->strays > 0)
        fprintf(stderr, "%s: the file lacks %" PRIu64 " keys that are on the wrong shard\n",
                n->name, s->strays);
    if (error == 0)
        tell_loss(s, &r->sources[0]);
    if (error == 0 && r->steps.status == 0)
        routing_object_to_error(r, "cannot write",
                                pour(s, (uint8_t[SHARD_SLOTS]){0}, r->sinks, &r->allocator));
    pour_close(s);
}

int routing_back_up(struct routing *r)
{
    struct source *before = &r->sources[r->source_count++];
    *before = (struct source){.name = "the old file", .file = isatty(STDIN_FILENO) ? NULL : stdin};
    if (before->file != NULL)
        pour_survey(before, &r->allocator); /* of a damaged file, the intact part counts */
    memset(r->missing, 1, SHARD_SLOTS);
    if (!routing_read_map(r))
        return steps_go_ahead(&r->steps, stderr);
    routing_object_to_error(
        r, "cannot write",
        pour_begin(r->sinks, stdout, r->missing, remote_time_ms(&r->entrance_node), &r->allocator));
    for (unsigned round = 0; r->steps.status == 0 && memchr(r->missing, 1, SHARD_SLOTS) != NULL;
         round++) {
        memset(r->is_concerned, 0, sizeof r->is_concerned);
        sleep(round > 0);
        if (round == BACKUP_ROUNDS)
            steps_object(&r->steps, STATUS_FAILED, NULL,
                         "no shard has sent a whole backup of the slots %s",
                         backup_slots_text(r->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}));
        else if (round == 0 || routing_read_map(r))
            routing_concern_owners(r, r->missing);
        for (uint32_t i = 0; i < r->map.shard_count; i++) {
            if (r->is_concerned[i] &&
                steps_take_failure(&r->steps, routing_open_shard(r, i), NULL) &&
                r->steps.status == 0)
                back_up_shard(r, &r->leaders[i], &r->sources[1]);
        }
    }
    int error = pour_end(r->sinks, -r->steps.status);
    routing_object_to_error(r, "cannot write", r->steps.status == 0 ? error : 0);
    return steps_go_ahead(&r->steps, stderr);
}
