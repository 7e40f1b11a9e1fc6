/* The file `members`: the other members, so that the next start waits for them (join.h).
 *
 *     node2 10.0.0.2 8080 4        a line for each member: name, host, port, and the format that it can store
 *     node3 10.0.0.3 8080 3
 *     =name 1178530942 text        then the settings of the cluster, and more: peer/link/members_text.c
 *     checksum=1f0c99ab            hash_checksum() of the lines before, in hexadecimal
 *
 * The mesh writes and parses the lines. When they change, a new file replaces the old one. If the
 * file is damaged, the start waits only for --peers, and for the members that they report. */
#include "storage_internal.h"

#include "kv/base/hash.h"
#include "kv/data/replica.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define TEMPORARY_NAME "members.tmp"

/* Enough for 128 members with the longest names and hosts, and for all other lines. */
#define FILE_BYTES_MAX (96u << 10)

#define CHECKSUM       "checksum=%08" PRIx32 "\n" /* names cannot contain = */
#define CHECKSUM_BYTES 18u

/* --- writing ------------------------------------------------------------------------------- */

static int write_text(struct storage *s, struct disk_file *f)
{
    struct bytes lines = buffer_bytes(&s->replica->members_text);
    char last[CHECKSUM_BYTES + 1];
    snprintf(last, sizeof last, CHECKSUM, hash_checksum(lines));
    int error = storage_write_all(s, f, 0, lines);
    return error != 0 ? error : storage_write_all(s, f, lines.size, bytes_text(last));
}

/* Without --peers and the list, the next start would take the node for a lone one, and delete expired keys that its peers
 * have renewed. An empty file needs only a free inode. */
static void note_unwritten(struct storage *s)
{
    if (s->config.expects_peers || s->replica->members_unwritten || !storage_members_has_any(s) ||
        s->disk->create_now == nullptr || !storage_may_change_files(s))
        return;
    s->replica->members_unwritten = s->disk->create_now(s->disk, STORAGE_UNWRITTEN_NAME) == 0;
}

static void members_file_published(struct storage *s)
{
    s->members.failing = false;
    if (s->replica->members_unwritten)
        disk_begin(s->disk, &s->members.request, DISK_REMOVE, STORAGE_UNWRITTEN_NAME, nullptr);
    s->replica->members_unwritten = false;
}

static void members_file_fail(struct storage *s, int error, struct moment now)
{
    struct storage_members *m = &s->members;
    if (!m->failing)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: cannot write the list of members: %s; trying again every %u s. Until "
                   "then, a restart may forget peers, and changes by CONFIG SET",
                   s->disk->error_text(s->disk, error), STORAGE_RETRY_MS / 1000);
    note_unwritten(s);
    m->failing = true;
    m->generation = 0;
    m->retry_mono_ms = now.mono_ms + STORAGE_RETRY_MS;
    disk_begin(s->disk, &m->request, DISK_REMOVE, TEMPORARY_NAME, nullptr);
}

bool storage_members_done(struct storage *s, struct disk_request *r, int status, struct moment now)
{
    struct storage_members *m = &s->members;
    if (r != &m->request)
        return false;
    s->replica->acks_arrived = true; /* the reply to CONFIG SET may be due */
    if (r->operation == DISK_REMOVE)
        return true;
    if (r->operation == DISK_CREATE && status == 0) {
        status = write_text(s, r->file);
        if (status == 0)
            disk_begin(s->disk, r, DISK_PUBLISH, TEMPORARY_NAME, STORAGE_MEMBERS_NAME);
        else
            s->disk->close(s->disk, r->file);
    }
    if (status != 0)
        members_file_fail(s, status, now);
    else if (!r->busy)
        members_file_published(s);
    if (s->replica->members_urgent) /* also while the node stops */
        storage_members_tick(s, now);
    return true;
}

bool storage_members_are_written(const struct storage *s)
{
    const struct storage_members *m = &s->members;
    return !m->request.busy && m->generation == s->replica->members_generation &&
           buffer_size(&s->replica->members_text) > 0;
}

bool storage_members_has_any(const struct storage *s)
{
    struct bytes lines = buffer_bytes(&s->replica->members_text);
    return lines.size > 0 && lines.data[0] != '=';
}

void storage_members_write_again(struct storage *s)
{
    if (buffer_size(&s->replica->members_text) > 0)
        s->members.generation = UINT64_MAX;
}

void storage_members_tick(struct storage *s, struct moment now)
{
    struct storage_members *m = &s->members;
    uint64_t generation = s->replica->members_generation;
    if (generation == m->generation || m->request.busy)
        return;
    if (s->error != 0)
        note_unwritten(s);
    if (s->error != 0 || (s->stopping && !s->replica->members_urgent) ||
        now.mono_ms < m->retry_mono_ms)
        return;
    m->generation = generation;
    s->replica->members_urgent = false;
    m->request.bytes = 0;
    disk_begin(s->disk, &m->request, DISK_CREATE, TEMPORARY_NAME, nullptr);
}

/* --- reading ------------------------------------------------------------------------------- */

static int read_text(struct storage *s, struct buffer *text)
{
    struct disk_file *f;
    uint64_t file_bytes;
    int64_t got = 1;
    int error = s->disk->open(s->disk, STORAGE_MEMBERS_NAME, &f, &file_bytes);
    if (error != 0)
        return error;
    uint8_t *at = buffer_reserve(text, FILE_BYTES_MAX);
    for (size_t size = 0; at != nullptr && size < FILE_BYTES_MAX && got > 0; size += (size_t)got) {
        got = s->disk->read(s->disk, f, size, at + size, FILE_BYTES_MAX - size);
        if (got > 0)
            buffer_added(text, (size_t)got);
    }
    s->disk->close(s->disk, f);
    return at == nullptr ? -ENOMEM : got < 0 ? (int)got : 0;
}

/* Removes the checksum. False if it is wrong. */
static bool is_intact(struct buffer *text)
{
    char expected[CHECKSUM_BYTES + 1];
    size_t size = buffer_size(text) < CHECKSUM_BYTES ? 0 : buffer_size(text) - CHECKSUM_BYTES;
    snprintf(expected, sizeof expected, CHECKSUM,
             hash_checksum(bytes_of(buffer_bytes(text).data, size)));
    bool intact = bytes_equal(bytes_after(buffer_bytes(text), size), bytes_text(expected));
    buffer_truncate(text, intact ? size : 0);
    return intact;
}

void storage_members_read(struct storage *s)
{
    struct replica *r = s->replica;
    int error = read_text(s, &r->members_text);
    if (error == 0 && !is_intact(&r->members_text))
        error = -EBADMSG;
    if (error == 0 || error == -ENOENT)
        return;
    buffer_close(&r->members_text);
    notice_add(&r->notices, NOTICE_WARN,
               "disk: the list of members cannot be read (%s): this node waits only for --peers, "
               "and for the members that they name",
               error == -EBADMSG ? "it is damaged" : s->disk->error_text(s->disk, error));
}
