/* The folders of the history on the disk in memory. They hold only further names of files. */
#include "memory_disk_internal.h"

#include "kv/base/check.h"

#include <errno.h>
#include <stdio.h>

/* Returns the length of the path up to its last slash, inclusive. */
static size_t folder_length(const char *path)
{
    return (size_t)(strrchr(path, '/') - path) + 1;
}

struct memory_link *find_link(const struct memory_disk *d, const char *path)
{
    for (uint32_t i = 0; i < d->link_count; i++) {
        if (strcmp(d->links[i].name, path) == 0)
            return &d->links[i];
    }
    return nullptr;
}

void add_link(struct memory_disk *d, const char *path, struct memory_file *f, bool synced)
{
    d->links = must_resize(d->links, (d->link_count + 1) * sizeof *d->links);
    struct memory_link *l = &d->links[d->link_count++];
    *l = (struct memory_link){.file = f, .synced = synced};
    snprintf(l->name, sizeof l->name, "%s", path);
    f->links++;
}

void remove_link(struct memory_disk *d, struct memory_link *l)
{
    struct memory_file *f = l->file;
    *l = d->links[--d->link_count];
    f->links--;
    free_if_unused(d, f);
}

void sync_links(struct memory_disk *d, const char *path)
{
    for (uint32_t i = 0; i < d->link_count; i++)
        d->links[i].synced |= strncmp(d->links[i].name, path, folder_length(path)) == 0;
}

void lose_unsynced_links(struct memory_disk *d, enum memory_crash how)
{
    for (uint32_t i = d->link_count; i > 0 && how != MEMORY_KILL; i--) {
        struct memory_link *l = &d->links[i - 1];
        if (!l->synced && (how == MEMORY_POWER_CUT_LOSES || random_below(&d->random, 2) == 0))
            remove_link(d, l);
        else
            l->synced = true;
    }
}

int list_links(const struct memory_disk *d, struct buffer *files)
{
    for (uint32_t i = 0; i < d->link_count; i++) {
        const struct memory_link *l = &d->links[i];
        struct disk_listed listed = {.bytes = l->file->now.size, .written_ms = l->file->written_ms};
        memcpy(listed.name, l->name, sizeof listed.name);
        buffer_append(files, bytes_of(&listed, sizeof listed));
    }
    return buffer_failed(files) ? -ENOMEM : 0;
}

uint64_t memory_disk_history_bytes(const struct memory_disk *d)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < d->file_count; i++) {
        if (d->files[i]->name[0] == 0 && d->files[i]->links > 0)
            bytes += d->files[i]->now.size;
    }
    return bytes;
}

/* --- a folder as a disk -------------------------------------------------------------------- */

static struct disk *whole_disk(struct disk *folder)
{
    return &((struct memory_folder *)(void *)folder)->of->disk;
}

static int folder_list(struct disk *disk, struct buffer *names)
{
    const struct memory_folder *f = (struct memory_folder *)(void *)disk;
    size_t length = strlen(f->path);
    for (uint32_t i = 0; i < f->of->link_count; i++) {
        char padded[DISK_NAME_BYTES] = {};
        if (strncmp(f->of->links[i].name, f->path, length) != 0)
            continue;
        snprintf(padded, sizeof padded, "%s", f->of->links[i].name + length);
        buffer_append(names, bytes_of(padded, sizeof padded));
    }
    return buffer_failed(names) ? -ENOMEM : 0;
}

static int folder_open(struct disk *disk, const char *name, struct disk_file **file, uint64_t *size)
{
    char path[2 * DISK_NAME_BYTES];
    snprintf(path, sizeof path, "%s%s", ((struct memory_folder *)(void *)disk)->path, name);
    return whole_disk(disk)->open(whole_disk(disk), path, file, size);
}

static int64_t folder_read(struct disk *disk, struct disk_file *file, uint64_t offset, uint8_t *at,
                           size_t size)
{
    return whole_disk(disk)->read(whole_disk(disk), file, offset, at, size);
}

static void folder_close(struct disk *disk, struct disk_file *file)
{
    whole_disk(disk)->close(whole_disk(disk), file);
}

void memory_folder_init(struct memory_folder *f, struct memory_disk *of, const char *path)
{
    *f = (struct memory_folder){.disk = {.list = folder_list,
                                         .open = folder_open,
                                         .read = folder_read,
                                         .close = folder_close,
                                         .error_text = of->disk.error_text},
                                .of = of};
    CHECK(folder_length(path) < sizeof f->path);
    memcpy(f->path, path, folder_length(path));
}
