/* Sends each key of a restore to its shard: first as a trial, and then to be written. */
#define _GNU_SOURCE /* fopencookie */
#include "../shared/info_text.h"
#include "routing.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

/* A node that gives up says why. The other shards go on. */
static ssize_t send_to_shard(void *remote, const char *data, size_t size)
{
    struct remote *n = remote;
    if (n->status == 0)
        buffer_append(&n->io.requests, bytes_of(data, size));
    if (n->status == 0 && upstream_send(&n->io) != 0) {
        struct bytes why = remote_read(n, 0).text;
        remote_fail(n, STATUS_SERVER, "it has given up: %.*s", (int)why.size, why.data);
    }
    return (ssize_t)size;
}

/* Sends each shard its keys, after the line `mode`. Without shards, they go to standard output. */
static void pour_all(struct routing *r, const char *mode)
{
    FILE *streams[SHARDS_MAX] = {0};
    uint64_t created_ms = r->sources[r->source_count - 1].created_ms;
    int error = 0;
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (r->entrance == NULL) {
            streams[i] = stdout;
        } else if (r->is_concerned[i]) {
            remote_ask(&r->leaders[i], "RESTORE", 0, NULL);
            buffer_append_text(&r->leaders[i].io.requests, mode);
            streams[i] =
                fopencookie(&r->leaders[i], "w", (cookie_io_functions_t){.write = send_to_shard});
        }
        r->sinks[i].is_quiet = r->entrance != NULL && mode[0] == '\0'; /* the trial has said it */
        r->sinks[i].has_deletes = r->sources->has_deletes;
        int begun = pour_begin(&r->sinks[i], streams[i], r->wanted, created_ms, &r->allocator);
        error = begun != 0 || (r->is_concerned[i] && streams[i] == NULL) ? -ENOMEM : error;
    }
    for (size_t i = 0; i < r->source_count && error == 0; i++)
        error = pour(&r->sources[i], r->map.owners, r->sinks, &r->allocator);
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        error = pour_end(&r->sinks[i], error);
        if (streams[i] != NULL)
            fclose(streams[i]);
        if (error != 0)
            remote_fail(&r->leaders[i], STATUS_FAILED, "it has not got all its keys");
    }
    routing_object_to_error(r, "cannot copy the keys", error);
}

/* The shards go through their keys without writing them, and name what they would refuse or overwrite. */
static void try_shards(struct routing *r)
{
    bool is_empty[SHARDS_MAX] = {0};
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        struct remote *n = r->is_concerned[i] ? routing_open_shard(r, i) : NULL;
        if (n == NULL)
            continue;
        remote_query(n, "INFO keyspace");
        is_empty[i] = n->status == 0 && remote_field(n, "db0").size == 0;
        remote_query(n, "RESHARD");
        if (!remote_field_is(n, "live", "yes"))
            remote_fail(n, STATUS_FAILED,
                        "a node runs 0.3.0, or has not shown its version; upgrade it or forget it");
        if (remote_read_map(n, &r->scratch) && r->scratch.version.slots != r->map.version.slots)
            remote_fail(n, STATUS_FAILED,
                        "it has other slots than %s knows; give all nodes the same map, or finish "
                        "the reshard",
                        r->entrance);
    }
    pour_all(r, "CHECK\n");
    for (struct remote *n = r->leaders; n < r->leaders + r->map.shard_count; n++) {
        struct bytes lines =
            r->is_concerned[n - r->leaders] ? remote_read(n, '$').text : bytes_text("");
        uint64_t overwritten = info_text_number(lines, "overwritten_keys");
        if (overwritten > 0 && !r->sources->has_deletes)
            fprintf(stderr,
                    "%s: keys that are overwritten: %" PRIu64
                    "; written after the backup was made: %" PRIu64 "\n",
                    n->name, overwritten, info_text_number(lines, "newer_keys"));
        if (is_empty[n - r->leaders] && n->status == 0 && r->sources->slots.are_named &&
            !r->sources->has_deletes && info_text_number(lines, "keys") == 0)
            fprintf(stderr,
                    "%s: warning: it is empty, and the backup has no keys for it. If it has lost "
                    "its data, restore an older backup\n",
                    n->name);
        while (lines.size > 0) {
            struct bytes line = bytes_take_until(&lines, '\n');
            if (bytes_equal(bytes_take_until(&line, ':'), bytes_text("obstacle")))
                steps_object(&r->steps, STATUS_SERVER, n->name, "%.*s", (int)line.size, line.data);
        }
        steps_take_failure(&r->steps, n,
                           strstr(n->io.reason, "not a backup") != NULL
                               ? "its leader is older than 0.5.0; upgrade it"
                               : NULL);
    }
}

/* RUN ends any reshard, and a later one ends these connections. Each shard replies when a majority has its keys. */
static void write_shards(struct routing *r)
{
    uint64_t total = 0, keys = 0;
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (!r->is_concerned[i])
            continue;
        remote_query(routing_open_shard(r, i), "RESHARD");
        remote_run(&r->leaders[i], "RESHARD RUN %d", (int)getpid());
        steps_take_failure(&r->steps, &r->leaders[i], "nothing was written");
    }
    if (r->steps.status != 0)
        return;
    pour_all(r, "");
    for (struct remote *n = r->leaders; n < r->leaders + r->map.shard_count; n++) {
        if (!r->is_concerned[n - r->leaders])
            continue;
        struct bytes reply = remote_read(n, '+').text; /* such as: OK 12 keys */
        bytes_take_until(&reply, ' ');
        if (steps_take_failure(&r->steps, n, "run the command again") &&
            bytes_parse_u64(bytes_take_until(&reply, ' '), &keys))
            fprintf(stderr, "%s: %" PRIu64 " keys\n", n->name, keys);
        total += keys;
    }
    if (r->steps.status == 0)
        printf("OK %" PRIu64 " keys\n", total);
}

int routing_restore(struct routing *r, char **words)
{
    r->options = words;
    for (; *words != NULL && strcmp(*words, "--") != 0; words++) {
        r->is_partial |= strcmp(*words, "--partial") == 0;
        r->only_tries |= strcmp(*words, "--try") == 0;
        r->skips |= strcmp(*words, "--skip-unsupported") == 0;
    }
    for (words += *words != NULL; words[0] != NULL && words[1] != NULL; words += 2) {
        struct source *s = &r->sources[r->source_count++];
        *s = (struct source){.name = words[0], .file = fopen(words[1], "rbe")};
        routing_object_to_error(r, s->name,
                                s->file == NULL ? -errno : pour_survey(s, &r->allocator));
        if (s->has_deletes && (r->source_count > 1 || words[2] != NULL))
            steps_object(&r->steps, STATUS_FAILED, s->name, "it deletes keys; restore it alone");
    }
    if (r->source_count == 0)
        steps_object(&r->steps, STATUS_USAGE, NULL, "expected -- NAME PATH");
    if (r->entrance == NULL)
        shard_map_init_whole(&r->map, "-");
    if (r->steps.status != 0 || (r->entrance != NULL && !routing_read_map(r)))
        return steps_go_ahead(&r->steps, stderr);
    routing_choose_files(r);
    if (r->entrance != NULL)
        try_shards(r);
    if (r->steps.status != 0)
        steps_object(&r->steps, STATUS_FAILED, NULL, "nothing was written");
    else if (r->entrance == NULL)
        pour_all(r, "");
    else if (!r->only_tries)
        write_shards(r);
    return steps_go_ahead(&r->steps, stderr);
}
