/* Lists and opens the files of a chain. A running node moves them from its data directory to the history, and removes them. */
#include "rewind_internal.h"

#include "kv/disk/history_names.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

void rewind_init(struct rewind *r, struct allocator *allocator, struct disk *history,
                 struct disk *live)
{
    *r = (struct rewind){.allocator = allocator, .history = history, .live = live};
    buffer_init(&r->spans, allocator);
    buffer_init(&r->flushes, allocator);
    buffer_init(&r->faults, allocator);
    buffer_init(&r->at_sources, allocator);
    buffer_init(&r->flush_sources, allocator);
    buffer_init(&r->first_map, allocator);
    buffer_init(&r->files, allocator);
    buffer_init(&r->late_records, allocator);
    vector_init(&r->heard, allocator);
    vector_init(&r->vector, allocator);
}

void rewind_close(struct rewind *r)
{
    buffer_close(&r->spans);
    buffer_close(&r->flushes);
    buffer_close(&r->faults);
    buffer_close(&r->at_sources);
    buffer_close(&r->flush_sources);
    buffer_close(&r->first_map);
    buffer_close(&r->late_records);
    buffer_close(&r->files);
    vector_close(&r->heard);
    vector_close(&r->vector);
}

int rewind_fail(struct rewind *r, int error, const char *name)
{
    struct disk *d = r->history != nullptr ? r->history : r->live;
    snprintf(r->reason, sizeof r->reason, "cannot read %.128s: %s", name,
             error == -EPROTONOSUPPORT ? "a newer version of simple-kv has written it"
                                       : d->error_text(d, error));
    return error;
}

struct rewind_file *rewind_files(const struct rewind *r, uint32_t *count)
{
    *count = (uint32_t)(buffer_size(&r->files) / sizeof(struct rewind_file));
    return (struct rewind_file *)(void *)(uintptr_t)buffer_bytes(&r->files).data;
}

/* The node links a segment into the history before it removes it from the data directory. */
int rewind_open_file(struct rewind *r, struct rewind_file *f)
{
    struct disk *places[] = {f->is_live ? r->live : nullptr, r->history};
    int error = f->open != nullptr ? 0 : -ENOENT;
    for (size_t i = 0; i < 2 && error == -ENOENT; i++) {
        uint64_t size = 0;
        if (places[i] == nullptr)
            continue;
        f->disk = places[i];
        error = f->disk->open(f->disk, f->name, &f->open, &size);
        f->bytes = f->bytes == 0 ? size : f->bytes;
    }
    return error == 0 ? 0 : rewind_fail(r, error, f->name);
}

void rewind_close_file(struct rewind_file *f)
{
    if (f->open != nullptr)
        f->disk->close(f->disk, f->open);
    f->open = nullptr;
}

static bool rewind_parse_name(struct rewind_file *f)
{
    struct history_name n = {};
    char segment[DISK_NAME_BYTES];
    f->is_snapshot = strncmp(f->name, "snapshot-", 9) == 0;
    if (f->is_snapshot) /* it has the number of a segment */
        snprintf(segment, sizeof segment, "journal-%.100s", f->name + 9);
    if (!history_name_parse(&n, f->is_snapshot ? segment : f->name))
        return false;
    f->is_base = n.is_base || f->is_snapshot;
    f->number = n.number;
    f->needed = n.needed;
    return true;
}

static int rewind_list_folder(struct rewind *r, struct disk *d)
{
    struct buffer names;
    buffer_init(&names, r->allocator);
    int error = d == nullptr ? 0 : d->list(d, &names);
    for (size_t at = 0; error == 0 && at < buffer_size(&names); at += DISK_NAME_BYTES) {
        struct rewind_file f = {.is_live = d == r->live};
        memcpy(f.name, buffer_bytes(&names).data + at, sizeof f.name);
        if (rewind_parse_name(&f))
            buffer_append(&r->files, bytes_of(&f, sizeof f));
    }
    if (buffer_failed(&names) || buffer_failed(&r->files))
        error = -ENOMEM;
    buffer_close(&names);
    return error == 0 ? 0 : rewind_fail(r, error, "the directory");
}

/* Of two names for one file, the first one stays: a base with its `needed`, and a segment in the data directory. */
static int rewind_compare_files(const void *a, const void *b)
{
    const struct rewind_file *x = a, *y = b;
    if (x->number != y->number)
        return x->number < y->number ? -1 : 1;
    if (x->is_base != y->is_base)
        return x->is_base ? -1 : 1;
    return x->is_base ? x->is_snapshot - y->is_snapshot : y->is_live - x->is_live;
}

/* Returns 1, 0 for a segment that was created ahead, or an error. A failed write can leave a part of a header in such a segment. */
static int rewind_read_header(struct rewind *r, struct rewind_file *f)
{
    uint8_t at[SEGMENT_HEADER_BYTES + SEGMENT_PREFIX_BYTES] = {};
    size_t size = 0;
    int64_t got = rewind_open_file(r, f);
    if (got != 0)
        return (int)got;
    while (size < sizeof at &&
           (got = f->disk->read(f->disk, f->open, size, at + size, sizeof at - size)) > 0)
        size += (size_t)got;
    rewind_close_file(f);
    int outcome = got < 0 ? (int)got : segment_header_decode(&f->header, bytes_of(at, size));
    if (outcome < 0 && outcome != -EBADMSG)
        return rewind_fail(r, outcome, f->name);
    bool fits = outcome > 0 && f->is_base == (f->header.kind != SEGMENT_JOURNAL) &&
                (f->header.number == f->number || f->header.kind == SEGMENT_BACKUP);
    if (!fits)
        f->header = (struct segment_header){};
    bool has_entries = !bytes_are_zero(bytes_of(at + SEGMENT_HEADER_BYTES, SEGMENT_PREFIX_BYTES));
    return f->is_base || !f->is_live || outcome > 0 || has_entries;
}

/* A data directory that was emptied repeats the numbers of the chain. copy: has the number and the kind of `f`. */
static int rewind_check_copy(struct rewind *r, struct rewind_file *copy,
                             const struct rewind_file *f)
{
    int outcome = rewind_read_header(r, copy);
    if (outcome < 0)
        return outcome;
    return copy->header.origin == f->header.origin && copy->header.position == f->header.position
               ? 0
               : -EXDEV;
}

/* The data directory comes first, so a segment that moves meanwhile is in one of the lists. The newest header comes first,
 * so every segment but the last one has ended before it is read. */
int rewind_list(struct rewind *r)
{
    uint32_t count;
    buffer_close(&r->files);
    int error = rewind_list_folder(r, r->live);
    if (error == 0)
        error = rewind_list_folder(r, r->history);
    struct rewind_file *files = rewind_files(r, &count);
    if (error != 0 || count == 0)
        return error;
    qsort(files, count, sizeof *files, rewind_compare_files);
    uint32_t live_end = count;
    while (live_end > 0 && !files[live_end - 1].is_live)
        live_end--;
    if (live_end > 0 && files[count - 1].number > files[live_end - 1].number)
        return -EXDEV;
    uint32_t first = count;
    struct rewind_file copy = {};
    for (uint32_t i = count; i-- > 0;) {
        struct rewind_file f = files[i];
        if (i > 0 && files[i - 1].number == f.number && files[i - 1].is_base == f.is_base) {
            copy = f;
            continue;
        }
        int is_used = rewind_read_header(r, &f);
        error = is_used > 0 && copy.number != 0 && !f.is_base ? rewind_check_copy(r, &copy, &f) : 0;
        copy.number = 0;
        if (is_used < 0 || error != 0)
            return is_used < 0 ? is_used : error;
        if (is_used)
            files[--first] = f;
    }
    memmove(files, files + first, (count - first) * sizeof *files);
    buffer_truncate(&r->files, (count - first) * sizeof *files);
    return 0;
}
