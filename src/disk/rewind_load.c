/* Loads the state at a recovery point. The ordinary recovery does it, on a view that looks like a data directory which ends there. */
#include "rewind_internal.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"
#include "kv/disk/storage.h"

#include <errno.h>
#include <stdio.h>

/* So many files stay open from the beginning, because the node removes the oldest ones first. */
#define HELD_FILES_MAX 128u

struct point_view {
    struct disk disk;
    struct rewind *rewind;
    const struct rewind_point *point;
    struct rewind_file *files;
    uint32_t next; /* where the search for a name begins */
    uint64_t done, total;
};

static bool view_has(const struct point_view *v, uint32_t index)
{
    return index == v->point->base || !v->files[index].is_base;
}

static void view_name(const struct rewind_file *f, char name[DISK_NAME_BYTES])
{
    storage_file_name(f->is_base ? STORAGE_SNAPSHOT : STORAGE_JOURNAL, f->number, name);
}

static uint64_t view_bytes(const struct point_view *v, const struct rewind_file *f)
{
    bool is_cut = f == &v->files[v->point->last] && !f->is_base;
    return is_cut ? v->point->position - f->header.position : f->bytes;
}

static int view_list(struct disk *d, struct buffer *names)
{
    struct point_view *v = container_of(d, struct point_view, disk);
    for (uint32_t i = v->point->base; i <= v->point->last; i++) {
        char name[DISK_NAME_BYTES] = "";
        view_name(&v->files[i], name);
        if (view_has(v, i))
            buffer_append(names, bytes_of(name, sizeof name));
    }
    return 0;
}

/* The recovery opens the files in their order, twice. */
static int view_open(struct disk *d, const char *name, struct disk_file **file, uint64_t *size)
{
    struct point_view *v = container_of(d, struct point_view, disk);
    char other[DISK_NAME_BYTES];
    struct rewind_file *f;
    do {
        v->next = v->next > v->point->last ? v->point->base : v->next;
        f = &v->files[v->next++];
        view_name(f, other);
    } while (strcmp(name, other) != 0);
    *size = view_bytes(v, f);
    int error = rewind_open_file(v->rewind, f);
    if (error == 0)
        *file = (struct disk_file *)(void *)f;
    return error;
}

static int64_t view_read(struct disk *d, struct disk_file *file, uint64_t offset, uint8_t *at,
                         size_t size)
{
    struct point_view *v = container_of(d, struct point_view, disk);
    struct rewind_file *f = (struct rewind_file *)(void *)file;
    uint64_t end = view_bytes(v, f);
    if (offset >= end)
        return 0;
    int64_t got =
        f->disk->read(f->disk, f->open, offset, at, size < end - offset ? size : end - offset);
    v->done += got > 0 ? (uint64_t)got : 0;
    if (v->rewind->on_progress != nullptr)
        v->rewind->on_progress(v->rewind, v->done < v->total ? v->done : v->total, v->total);
    return got < 0 ? rewind_fail(v->rewind, (int)got, f->name) : got;
}

static void view_close(struct disk *d, struct disk_file *file)
{
    struct point_view *v = container_of(d, struct point_view, disk);
    struct rewind_file *f = (struct rewind_file *)(void *)file;
    if ((size_t)(f - v->files) >= v->point->base + HELD_FILES_MAX)
        rewind_close_file(f);
}

static const char *view_error_text(struct disk *, int)
{
    return ""; /* rewind.reason has the text */
}

static int recover_view(struct point_view *v, struct storage *s, struct moment now)
{
    struct rewind *r = v->rewind;
    const struct rewind_file *last = &v->files[v->point->last];
    int outcome;
    do
        outcome = storage_recover(s, now);
    while (outcome > 0 && !s->recovery.damaged);
    if (outcome < 0)
        return outcome;
    if (s->recovery.damaged || (!last->is_base && s->recovery.expected != v->point->position)) {
        snprintf(r->reason, sizeof r->reason, "the files have changed while they were read");
        return -ENOENT;
    }
    /* Without the origin of this replica, which no node has. */
    return vector_copy(&s->replica->vector, &s->recovery.vector);
}

int rewind_load(struct rewind *r, const struct rewind_point *point, struct replica *replica,
                struct moment now)
{
    uint32_t count;
    struct point_view v = {.disk = {.list = view_list,
                                    .open = view_open,
                                    .read = view_read,
                                    .close = view_close,
                                    .error_text = view_error_text},
                           .rewind = r,
                           .point = point,
                           .files = rewind_files(r, &count),
                           .next = point->base};
    CHECK(point->found && point->base <= point->last && point->last < count);
    for (uint32_t i = point->base; i <= point->last; i++)
        v.total += view_has(&v, i) ? view_bytes(&v, &v.files[i]) : 0;
    struct storage_config config = {.sync = STORAGE_SYNC_NO, .read_only = true};
    struct storage *s = storage_new(replica, &v.disk, &config);
    int error = s == nullptr ? -ENOMEM : recover_view(&v, s, now);
    if (s != nullptr)
        storage_free(s);
    for (uint32_t i = point->base; i <= point->last; i++)
        rewind_close_file(&v.files[i]);
    return error == -ENOMEM || error == -E2BIG ? rewind_fail(r, error, "the history") : error;
}
