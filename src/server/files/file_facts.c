/* Reads the times of a file, and the ends of a segment. */
#include "file_facts.h"

#include "notes.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* A mark with two empty vectors. */
#define END_MARK_BYTES 52

static uint64_t file_facts_ns(int64_t seconds, int64_t ns)
{
    return ((uint64_t)seconds * 1'000'000'000) + (uint64_t)ns;
}

bool file_facts_read(struct file_facts *f, int directory, const char *path)
{
    struct stat status;
    struct statx birth;
    *f = (struct file_facts){};
    if (fstatat(directory, path, &status, 0) != 0)
        return false;
    f->inode = status.st_ino;
    f->bytes = (uint64_t)status.st_size;
    f->written_ns = file_facts_ns(status.st_mtim.tv_sec, status.st_mtim.tv_nsec);
    f->changed_ns = file_facts_ns(status.st_ctim.tv_sec, status.st_ctim.tv_nsec);
    if (statx(directory, path, 0, STATX_BTIME, &birth) == 0 && (birth.stx_mask & STATX_BTIME) != 0)
        f->born_ns = file_facts_ns(birth.stx_btime.tv_sec, birth.stx_btime.tv_nsec);
    return true;
}

/* After the clock was set back, a write is also older than the birth. But then so is the ctime. */
bool file_facts_is_put(const struct file_facts *f)
{
    return f->born_ns > f->written_ns && f->changed_ns >= f->born_ns;
}

bool file_facts_header(struct segment_header *header, int directory, const char *path)
{
    uint8_t bytes[SEGMENT_HEADER_BYTES];
    return notes_read(directory, path, bytes, sizeof bytes) &&
           segment_header_decode(header, bytes_of(bytes, sizeof bytes)) > 0;
}

/* An open segment can end with zeros that the node has written ahead. */
bool file_facts_reaches(int directory, const char *path, uint64_t offset)
{
    uint8_t bytes[END_MARK_BYTES];
    const int fd = openat(directory, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const bool is_read =
        pread(fd, bytes, sizeof bytes, (off_t)(offset - END_MARK_BYTES)) == END_MARK_BYTES;
    close(fd);
    return is_read && !bytes_are_zero(bytes_of(bytes, sizeof bytes));
}

enum file_facts_end file_facts_end(const struct file_facts *f, int directory, const char *path)
{
    uint8_t bytes[END_MARK_BYTES];
    struct segment_entry e;
    const int fd = openat(directory, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return FILE_FACTS_OPEN;
    const off_t offset = (off_t)f->bytes - END_MARK_BYTES;
    const bool is_read = pread(fd, bytes, sizeof bytes, offset) == END_MARK_BYTES;
    close(fd);
    if (!is_read || segment_entry_decode(&e, bytes_of(bytes, sizeof bytes)) <= 0 ||
        e.kind != ENTRY_MARK || !mark_ends(e.mark.type))
        return FILE_FACTS_OPEN;
    return e.mark.type == MARK_STOP ? FILE_FACTS_STOPPED : FILE_FACTS_ENDED;
}
