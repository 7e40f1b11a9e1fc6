/* Keeps the position of the last bypass (leader/bypass.c) for the next start. docs/internals/files.md has
 * the format.
 *
 * A bypass happens when disks are full. If the file cannot be overwritten then, it can still be emptied, and the next start
 * knows that it knows nothing. The file is never synced, so it counts only until the machine starts again. */
#include "storage_internal.h"

#include "kv/base/hash.h"
#include "kv/data/replica.h"

#include <errno.h>

#define BYPASS_CHECKED_BYTES 24u
#define BYPASS_FILE_BYTES    (BYPASS_CHECKED_BYTES + 4u)

static void encode_bypass(const struct storage *s, struct oplog_position at,
                          uint8_t content[BYPASS_FILE_BYTES])
{
    put_u64(content, s->replica->config.boot);
    put_u64(content + 8, at.term);
    put_u64(content + 16, at.stamp);
    put_u32(content + BYPASS_CHECKED_BYTES, hash_checksum(bytes_of(content, BYPASS_CHECKED_BYTES)));
}

static void replace_bypass(struct storage *s, struct disk_file *f, struct oplog_position at)
{
    uint8_t content[BYPASS_FILE_BYTES];
    encode_bypass(s, at, content);
    if (disk_write_all(s->disk, f, 0, bytes_of(content, sizeof content)) == 0)
        s->bypass = (struct storage_bypass){STORAGE_BYPASS_WRITTEN, at};
    else if (s->disk->truncate(s->disk, f, 0) == 0)
        s->bypass.state = STORAGE_BYPASS_EMPTY;
}

static bool keep_bypass(void *owner, struct oplog_position at)
{
    struct storage *s = owner;
    struct storage_bypass *b = &s->bypass;
    struct disk_file *f;
    uint64_t size;
    if (b->state == STORAGE_BYPASS_WRITTEN && oplog_is_same(b->written, at))
        return true;
    if (b->state == STORAGE_BYPASS_EMPTY && (s->error != 0 || !storage_may_change_files(s)))
        return true;
    b->state = STORAGE_BYPASS_UNKNOWN;
    if (!storage_may_change_files(s))
        return false;
    int error = s->disk->open(s->disk, STORAGE_BYPASS_NAME, &f, &size);
    if (error == -ENOENT) {
        b->state = STORAGE_BYPASS_EMPTY;
        if (s->disk->create_now(s->disk, STORAGE_BYPASS_NAME) == 0)
            error = s->disk->open(s->disk, STORAGE_BYPASS_NAME, &f, &size);
    }
    if (error == 0) {
        replace_bypass(s, f, at);
        s->disk->close(s->disk, f);
    }
    return b->state != STORAGE_BYPASS_UNKNOWN;
}

void storage_bypass_read(struct storage *s)
{
    struct bypass_keeper *keeper = &s->replica->bypass_keeper;
    uint8_t content[BYPASS_FILE_BYTES] = {}, expected[BYPASS_FILE_BYTES];
    struct disk_file *f;
    uint64_t size;
    if (s->disk->create_now == nullptr)
        return;
    *keeper = (struct bypass_keeper){.keep = keep_bypass, .owner = s};
    int error = s->disk->open(s->disk, STORAGE_BYPASS_NAME, &f, &size);
    if (error == -ENOENT || (error == 0 && size == 0))
        s->bypass.state = STORAGE_BYPASS_EMPTY;
    if (error != 0)
        return;
    int64_t got = 1;
    for (size_t at = 0; at < sizeof content && got > 0; at += (size_t)got)
        got = s->disk->read(s->disk, f, at, content + at, sizeof content - at);
    s->disk->close(s->disk, f);
    struct oplog_position found = {get_u64(content + 8), get_u64(content + 16)};
    encode_bypass(s, found, expected);
    if (s->replica->config.boot != 0 && memcmp(content, expected, sizeof content) == 0) {
        s->bypass = (struct storage_bypass){STORAGE_BYPASS_WRITTEN, found};
        keeper->has_found = true;
        keeper->found = found;
    }
}
