/* Part of invariant 50: the files before the largest flush go only by their age, or because the journal has found the disk full. */
#include "keeping.h"

#include "kv/disk/history_names.h"

#include <errno.h>

/* The node takes the time of a flush from a file, which can be a little older than the turn of the flush. */
#define AGE_MARGIN_MS 500u

struct kept_flush {
    uint64_t position, segment; /* the journal had reached them before, and after the flush */
    uint64_t wall_ms; /* by the clock of the node */
    uint64_t merged_in; /* the segment that was the current one */
    bool is_kept; /* the history has had all files for a rewind */
    bool is_displaced; /* another flush has been the largest one while this one was kept */
};

/* Returns the segment with the largest flush, by the headers on the disk and by the store; 0 = none. */
static uint64_t segment_of_largest_flush(const struct sim_node *n)
{
    const struct memory_disk *d = &n->disk.memory;
    const struct storage *storage = n->disk.storage;
    uint32_t size = segment_flush_size(store_flushed_bytes(n->node->replica.store));
    if (storage->flushed_number >= storage->current.number && storage->flushed_size > size)
        size = storage->flushed_size;
    uint64_t segment = size == 0 ? 0 : storage->current.number;
    for (uint32_t i = 0; i < d->file_count; i++) {
        struct segment_header h;
        if (segment_header_decode(&h, memory_file_bytes(d->files[i])) > 0 &&
            (h.flush_size > size || (h.flush_size == size && h.number <= segment))) {
            size = h.flush_size;
            segment = h.number - 1;
        }
    }
    return size == 0 ? 0 : segment;
}

static uint64_t count_segments(const struct memory_disk *d, const struct history_name *first,
                               uint64_t last)
{
    struct history_name name;
    uint64_t count = 0;
    for (uint32_t i = 0; i < d->link_count; i++)
        count += history_path_parse(&name, d->links[i].name) && name.chain == first->chain &&
                 !name.is_base && name.number >= first->number && name.number <= last;
    return count;
}

/* Returns the position at which the walk of a complete snapshot has ended, or UINT64_MAX. */
static uint64_t end_of_walk(struct bytes entries)
{
    struct segment_entry e;
    for (int64_t size; (size = segment_entry_decode(&e, entries)) > 0;) {
        if (e.kind == ENTRY_MARK && mark_ends(e.mark.type))
            return e.mark.synced;
        entries = bytes_after(entries, (size_t)size);
    }
    return UINT64_MAX;
}

/* On a full disk, the node deletes older files first, and then links the snapshot of its data directory as a base.
 * A rewind reads this snapshot in either place. */
static bool has_snapshot_for(const struct memory_disk *d, uint64_t number, uint64_t position)
{
    for (uint32_t i = 0; i < d->file_count; i++) {
        const struct memory_file *file = d->files[i];
        struct segment_header h;
        if ((file->name[0] != 0 || file->links > 0) &&
            segment_header_decode(&h, memory_file_bytes(file)) > 0 && h.kind == SEGMENT_SNAPSHOT &&
            h.number == number &&
            end_of_walk(bytes_after(memory_file_bytes(file), SEGMENT_HEADER_BYTES)) <= position)
            return true;
    }
    return false;
}

/* True if a chain has a state before the flush, and all segments from there to the flush. */
static bool has_files_for(const struct memory_disk *d, const struct kept_flush *f)
{
    struct history_name name;
    for (uint32_t i = 0; i < d->link_count; i++) {
        if (!history_path_parse(&name, d->links[i].name) || name.number > f->segment)
            continue;
        bool begins = name.is_base
                          ? name.needed <= f->position
                          : name.number == 1 && (name.chain & 0xf) != HISTORY_CHAIN_HAS_BASE;
        if ((begins || (f->is_kept && has_snapshot_for(d, name.number, f->position))) &&
            count_segments(d, &name, f->segment) == f->segment - name.number + 1)
            return true;
    }
    return false;
}

void kept_flushes_started(struct sim *s, struct sim_node *n)
{
    struct sim_history *h = &n->history;
    const struct store *store = n->node->replica.store;
    size_t kept = 0;
    struct kept_flush *all = (void *)h->flushes.data;
    /* The crash may have undone the others. */
    for (size_t i = 0; i < buffer_size(&h->flushes) / sizeof *all; i++) {
        if (all[i].is_kept)
            all[kept++] = all[i];
    }
    buffer_truncate(&h->flushes, kept * sizeof *all);
    h->deleting_flushes = store_deleting_flushes(store);
    h->position = n->disk.storage->current.start + n->disk.storage->current.bytes;
    h->flushed_ms = h->flushed_ms != 0 || store_flushes(store) != 0 ? s->now_ms : 0;
}

void kept_flushes_note(struct sim *s, struct sim_node *n)
{
    struct sim_history *h = &n->history;
    const struct storage_segment *current = &n->disk.storage->current;
    uint32_t flushes = store_deleting_flushes(n->node->replica.store);
    if (flushes != h->deleting_flushes) {
        bool has_rotated = store_flushed_bytes(n->node->replica.store) == 0;
        struct kept_flush f = {.position = h->position,
                               .segment = current->number,
                               .wall_ms = sim_now(s, n).wall_ms,
                               .merged_in = current->number - has_rotated};
        buffer_append(&h->flushes, bytes_of(&f, sizeof f));
        h->flushed_ms = s->now_ms;
    }
    /* If the history gives way to a new segment, write_error keeps an earlier error. */
    const struct storage *storage = n->disk.storage;
    const bool is_full = storage->write_error == -ENOSPC || storage->creation_error == -ENOSPC;
    h->lacked_room |= storage->lost.stage != STORAGE_WHOLE || (current->file == nullptr && is_full);
    h->deleting_flushes = flushes;
    h->position = current->start + current->bytes;
}

void kept_flushes_check(struct sim *s, struct sim_node *n)
{
    struct sim_history *h = &n->history;
    const struct memory_disk *d = &n->disk.memory;
    uint64_t now_ms = sim_now(s, n).wall_ms;
    uint64_t largest = buffer_size(&h->flushes) == 0 ? 0 : segment_of_largest_flush(n);
    size_t kept = 0;
    struct kept_flush *all = (void *)h->flushes.data;
    for (size_t i = 0; i < buffer_size(&h->flushes) / sizeof *all; i++) {
        struct kept_flush f = all[i];
        f.wall_ms = f.wall_ms < now_ms ? f.wall_ms : now_ms; /* the clock was set back */
        if (now_ms + AGE_MARGIN_MS >= f.wall_ms + n->disk.config.history_ms)
            continue;
        bool has_files = has_files_for(d, &f);
        f.is_displaced |= largest != 0 && largest != f.merged_in;
        if (f.is_kept && !has_files && !f.is_displaced && !h->lacked_room)
            sim_fail(s, 50, "%s has removed the history before its flush in segment %llu", n->name,
                     (unsigned long long)f.segment);
        f.is_kept = has_files;
        all[kept++] = f;
    }
    buffer_truncate(&h->flushes, kept * sizeof *all);
    h->lacked_room = false;
}
