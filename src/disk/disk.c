/* Functions that work with every implementation of struct disk. */
#include "kv/disk/disk.h"

#include "kv/base/check.h"

#include <errno.h>
#include <stdio.h>

/* Most requests are syncs, which have no names. They need not pay for snprintf(). */
static void disk_copy_name(char *to, size_t size, const char *name)
{
    if (name == nullptr)
        to[0] = '\0';
    else
        snprintf(to, size, "%s", name);
}

void disk_begin(struct disk *d, struct disk_request *r, enum disk_operation operation,
                const char *name, const char *new_name)
{
    CHECK(!r->busy);
    r->operation = operation;
    r->busy = true;
    disk_copy_name(r->name, sizeof r->name, name);
    disk_copy_name(r->new_name, sizeof r->new_name, new_name);
    d->begin(d, r);
}

bool disk_made_room(struct disk *d, int error)
{
    return (error == -ENOSPC || error == -EDQUOT) && d->make_room != nullptr &&
           d->make_room(d->owner);
}

bool disk_begins_again(struct disk *d, struct disk_request *r, int status)
{
    if (r->operation != DISK_CREATE || !disk_made_room(d, status))
        return false;
    d->begin(d, r);
    return true;
}

bool disk_is_expected(const struct disk_expected *e, uint64_t size, uint64_t sample)
{
    return (e->exact ? size == e->bytes : size >= e->bytes) && sample == e->sample;
}

int disk_write_all(struct disk *d, struct disk_file *f, uint64_t offset, struct bytes bytes)
{
    while (bytes.size > 0) {
        int64_t written = d->write(d, f, offset, bytes);
        if (written < 0 && disk_made_room(d, (int)written))
            continue;
        if (written < 0)
            return (int)written;
        CHECK(written > 0 && (size_t)written <= bytes.size); /* disk.h: at least 1 byte */
        offset += (uint64_t)written;
        bytes = bytes_after(bytes, (size_t)written);
    }
    return 0;
}
