/* Looks up the files of the history, and those of the data directory. */
#include "history.h"

const struct history_file *history_last_file(const struct history_state *h)
{
    size_t count;
    const struct history_file *files = history_files(h, &count);
    return count == 0 ? nullptr : &files[count - 1];
}

bool history_begins_span(const struct history_file *files, size_t i)
{
    return i == 0 || files[i].name.is_base || files[i].name.chain != files[i - 1].name.chain;
}

size_t history_span_end(const struct history_file *files, size_t count, size_t first)
{
    size_t end = first + 1;
    while (end < count && !history_begins_span(files, end))
        end++;
    return end;
}

const struct storage_file *history_find_live(const struct storage *s, bool is_base, uint64_t number)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    for (size_t i = 0; i < count; i++) {
        if ((files[i].kind == STORAGE_SNAPSHOT) == is_base && files[i].number == number)
            return &files[i];
    }
    return nullptr;
}

bool history_read_header(struct disk *d, const struct history_file *f,
                         struct segment_header *header)
{
    char path[DISK_NAME_BYTES];
    uint8_t at[SEGMENT_HEADER_BYTES];
    struct disk_file *file;
    uint64_t file_bytes;
    size_t size = 0;
    int64_t got;
    history_name_print(&f->name, path);
    if (d->open(d, path, &file, &file_bytes) != 0)
        return false;
    while (size < sizeof at && (got = d->read(d, file, size, at + size, sizeof at - size)) > 0)
        size += (size_t)got;
    d->close(d, file);
    return segment_header_decode(header, bytes_of(at, size)) > 0;
}
