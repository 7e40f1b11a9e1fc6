/* Writes a dump to a temporary file, and renames the file when it is complete. */
#include "kv/disk/dump_file.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

#include <errno.h>
#include <stdio.h>

void dump_file_init(struct dump_file *f, struct disk *d, struct allocator *allocator)
{
    *f = (struct dump_file){.disk = d};
    buffer_init(&f->out, allocator);
}

void dump_file_create(struct dump_file *f, struct replica *r, const struct segment_header *header,
                      const char *name, const char *temporary_name)
{
    CHECK(f->stage == DUMP_FILE_NONE && f->file == nullptr);
    snprintf(f->name, sizeof f->name, "%s", name);
    snprintf(f->temporary_name, sizeof f->temporary_name, "%s", temporary_name);
    f->bytes = f->synced = 0;
    dump_begin(&f->dump, r, header);
    f->stage = DUMP_FILE_CREATING;
    f->request.bytes = 0;
    disk_begin(f->disk, &f->request, DISK_CREATE, temporary_name, nullptr);
}

int dump_file_write(struct dump_file *f, uint64_t bytes)
{
    CHECK(f->stage == DUMP_FILE_WRITING && f->file != nullptr);
    bool more = true;
    while (more && buffer_size(&f->out) < bytes && !buffer_failed(&f->out)) {
        more = dump_read(&f->dump, bytes - buffer_size(&f->out), &f->out);
        if (store_is_removing(f->dump.replica->store))
            break; /* the next record may come after millions of deleted keys or parts */
    }
    int error = buffer_failed(&f->out) ? -ENOMEM : f->dump.walk.error;
    if (error == 0)
        error = disk_write_all(f->disk, f->file, f->bytes, buffer_bytes(&f->out));
    if (error != 0)
        return error;
    f->bytes += buffer_size(&f->out);
    buffer_truncate(&f->out, 0);
    if (!more) {
        buffer_close(&f->out);
        f->stage = DUMP_FILE_WRITTEN;
    } else if (f->bytes - f->synced >= DUMP_FILE_SYNC_BYTES) {
        f->synced = f->bytes;
        f->request.file = f->file;
        f->stage = DUMP_FILE_SYNCING;
        disk_begin(f->disk, &f->request, DISK_SYNC, nullptr, nullptr);
    }
    return 0;
}

void dump_file_publish(struct dump_file *f)
{
    CHECK(f->stage == DUMP_FILE_WRITTEN && f->dump.ended);
    f->request.file = f->file;
    f->file = nullptr; /* DISK_PUBLISH closes it */
    f->stage = DUMP_FILE_PUBLISHING;
    disk_begin(f->disk, &f->request, DISK_PUBLISH, f->temporary_name, f->name);
}

/* Ends the dump and closes the file. */
static void stop(struct dump_file *f)
{
    if (f->stage != DUMP_FILE_NONE && f->stage != DUMP_FILE_ABANDONING)
        dump_end(&f->dump);
    if (f->file != nullptr)
        f->disk->close(f->disk, f->file);
    f->file = nullptr;
    buffer_close(&f->out);
}

void dump_file_abandon(struct dump_file *f)
{
    CHECK(f->stage != DUMP_FILE_NONE && f->stage != DUMP_FILE_ABANDONING);
    stop(f);
    f->stage = DUMP_FILE_ABANDONING;
    disk_begin(f->disk, &f->request, DISK_REMOVE, f->temporary_name, nullptr);
}

int dump_file_done(struct dump_file *f, int status)
{
    /* Only these stages wait for a request. */
    CHECK(f->stage == DUMP_FILE_CREATING || f->stage == DUMP_FILE_SYNCING ||
          f->stage == DUMP_FILE_PUBLISHING || f->stage == DUMP_FILE_ABANDONING);
    if (f->stage == DUMP_FILE_ABANDONING) {
        f->stage = DUMP_FILE_NONE;
        return 0;
    }
    if (status != 0)
        return status;
    if (f->stage == DUMP_FILE_CREATING)
        f->file = f->request.file;
    f->stage = f->stage == DUMP_FILE_PUBLISHING ? DUMP_FILE_NONE : DUMP_FILE_WRITING;
    return 0;
}

void dump_file_close(struct dump_file *f)
{
    CHECK(!f->request.busy);
    stop(f);
    f->stage = DUMP_FILE_NONE;
}
