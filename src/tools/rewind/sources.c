/* Keeps the writes of a rewind from displacing the history that it has read. That may be the only copy of the keys that an
 * interruption or --match leaves out. */
#include "../shared/history_lock.h"
#include "rewinding.h"

#include "kv/disk/history_reserve.h"

#include <inttypes.h>
#include <stdlib.h>

/* A node writes the changes to its journal, and to the snapshots that they make due. It also preallocates a segment. */
#define SOURCE_COPIES      2u
#define SOURCE_SPARE_BYTES (1u << 20)

static bool is_running_source(const struct rewinding *w, const struct place *p)
{
    char path[PATH_MAX];
    size_t size = strlen(p->directory);
    for (size_t i = 0; i < w->recall.shard_count && p->answers && size > 0; i++) {
        const struct recall_shard *s = &w->recall.shards[i];
        if (s->fate == RECALL_REWOUND && realpath(s->place->directory, path) != nullptr &&
            strncmp(path, p->directory, size) == 0 && (path[size] == '\0' || path[size] == '/'))
            return true;
    }
    return false;
}

/* Several nodes can share a file system. Each shard is taken to get an equal part of the changes. */
static uint64_t bytes_for_disk(const struct rewinding *w, const char *shard, uint64_t device)
{
    uint64_t bytes = 0, shards = w->is_for_all_shards ? w->recall.backup_count : 1;
    for (const struct place *p = w->nodes.all; p < w->nodes.all + w->nodes.count; p++) {
        if (p->answers && (w->is_for_all_shards || strcmp(p->shard, shard) == 0) &&
            scratch_room_in(p->directory).device == device)
            bytes += SOURCE_COPIES * w->changes.bytes / shards + SOURCE_SPARE_BYTES;
    }
    return bytes;
}

/* A small disk has room for the keys only once. They may replace the history if they all come back, and if it is not the
 * rewind's own files that have taken the room. */
static bool may_spend_history(const struct rewinding *w, const struct place *p, uint64_t free_bytes)
{
    uint64_t shards = w->is_for_all_shards ? w->recall.backup_count : 1;
    return !changes_are_partial(&w->request.filter) &&
           free_bytes + w->changes.bytes > p->free_bytes &&
           free_bytes + p->history_bytes >= w->changes.bytes / shards;
}

/* After the rewind, the node frees its reserve again. It must not drop the keys that --match has left out for that. The files
 * before a flush stay anyway. */
static uint64_t room_for_changes(const struct rewinding *w, const struct place *p, struct room now)
{
    uint64_t reserve = history_reserve_of_disk(now.disk_bytes);
    if (!changes_are_partial(&w->request.filter) || w->recall.undoes_flush ||
        p->free_bytes < reserve)
        return now.free_bytes;
    return p->free_bytes - reserve < now.free_bytes ? p->free_bytes - reserve : now.free_bytes;
}

int sources_require_room(struct rewinding *w)
{
    const struct rewind_request for_file = flush_as_options(w);
    for (const struct place *p = w->nodes.all; p < w->nodes.all + w->nodes.count; p++) {
        if (p->disk_fails || !is_running_source(w, p))
            continue;
        struct room room = scratch_room_in(p->directory);
        uint64_t needed = bytes_for_disk(w, p->shard, room.device);
        room.free_bytes = room_for_changes(w, p, room);
        if (needed <= room.free_bytes)
            continue;
        if (!may_spend_history(w, p, room.free_bytes))
            return tool_fail(
                w->tool, STATUS_FAILED,
                "no space left for %s: %s needs %" PRIu64
                " MiB to write the changes and keep its history, and %" PRIu64
                " MiB are left for that. Make room, or put TMPDIR and --save on another disk. "
                "Or write the earlier data to another disk with --output FILE, and "
                "then run:\n  %s",
                p->directory, p->node->name, (needed >> 20) + 1, room.free_bytes >> 20,
                request_file_command(&for_file, w->tool, (char[TOOL_COMMAND_BYTES]){}));
        if (!w->spends_history)
            tool_say("warning    %s may have to delete its history to make room for the changes, "
                     "so do not interrupt the writes. To be safe, first run this with "
                     "--output FILE",
                     p->node->name);
        w->spends_history = true;
    }
    return 0;
}

void sources_keep_locked(const struct rewinding *w)
{
    history_lock_weaken(w->tool);
    for (const struct place *p = w->nodes.all; p < w->nodes.all + w->nodes.count; p++) {
        if (!w->spends_history && is_running_source(w, p))
            history_lock_directory(w->tool, p->directory);
    }
}
