/* Looks for files of an older copy beside newer ones. */
#include "kv/server/mixture.h"

#include "file_facts.h"
#include "notes.h"

#include "kv/disk/history_names.h"
#include "kv/disk/storage.h"
#include "kv/server/file_disk.h"

#include <stdio.h>
#include <string.h>

/* Some tools take the mtime after they have read a file. Their copy of a growing segment is then a little older than that. */
#define COPYING_NS UINT64_C(1'000'000'000)

/* In place of an entry, these zeros end a segment. */
#define NO_ENTRY_BYTES 12U

/* A folder of the history, and a name. */
#define LINKED_PATH_BYTES (2 * (size_t)DISK_NAME_BYTES)

/* A segment or snapshot with an intact header. */
struct mixture_file {
    char name[DISK_NAME_BYTES];
    struct segment_header header;
    struct file_facts facts;
    enum file_facts_end end;
};

struct mixture {
    const struct arrivals *arrivals;
    const struct mixture_file *files;
    size_t count;
    const struct mixture_file *snapshot; /* the newest one; NULL = none */
    const struct mixture_file *segment; /* the last one with entries after it; NULL = none */
};

static void mixture_list(struct buffer *files, struct file_disk *d)
{
    struct buffer names;
    buffer_init(&names, d->allocator);
    (void)d->disk.list(&d->disk, &names); /* the storage reports an error */
    for (size_t at = 0; at < buffer_size(&names); at += DISK_NAME_BYTES) {
        struct mixture_file f = {};
        memcpy(f.name, buffer_bytes(&names).data + at, sizeof f.name);
        if (!storage_is_data_name(f.name) || !file_facts_read(&f.facts, d->directory, f.name) ||
            !file_facts_header(&f.header, d->directory, f.name))
            continue;
        f.end = file_facts_end(&f.facts, d->directory, f.name);
        buffer_append(files, bytes_of(&f, sizeof f));
    }
    buffer_close(&names);
}

static bool mixture_is_segment(const struct mixture_file *f)
{
    return f->header.kind == SEGMENT_JOURNAL;
}

static bool mixture_is_open(const struct mixture_file *f)
{
    return mixture_is_segment(f) && f->end == FILE_FACTS_OPEN;
}

static bool mixture_has_entries(int directory, const char *name)
{
    uint8_t bytes[SEGMENT_HEADER_BYTES + NO_ENTRY_BYTES];
    return notes_read(directory, name, bytes, sizeof bytes) &&
           !bytes_are_zero(bytes_of(bytes + SEGMENT_HEADER_BYTES, NO_ENTRY_BYTES));
}

static void mixture_find_newest(struct mixture *m)
{
    for (const struct mixture_file *f = m->files; f < m->files + m->count; f++) {
        const struct mixture_file **newest = mixture_is_segment(f) ? &m->segment : &m->snapshot;
        if ((*newest == nullptr || f->header.number > (*newest)->header.number) &&
            mixture_has_entries(m->arrivals->directory, f->name))
            *newest = f;
    }
    if (m->segment != nullptr && m->snapshot != nullptr &&
        m->segment->header.number < m->snapshot->header.number)
        m->segment = nullptr;
}

/* --- the two signs ------------------------------------------------------------------------- */

/* The note must have come after the segment. Otherwise it only shows a run that could not write it. */
static bool mixture_has_older_note(const struct mixture *m)
{
    const struct arrivals *a = m->arrivals;
    struct file_facts note;
    if (m->segment == nullptr || a->note.run == 0 || m->segment->header.origin == a->note.run ||
        !file_facts_read(&note, a->directory, ARRIVALS_NOTE) ||
        note.changed_ns < m->segment->facts.written_ns ||
        (a->is_in_place && note.changed_ns == note.written_ns))
        return false;
    for (const struct mixture_file *f = m->files; f < m->files + m->count; f++) {
        if (f->header.origin == a->note.run && f->header.number < m->segment->header.number)
            return true;
    }
    return false;
}

/* A copy on a machine whose clock is behind is also born before its mtime, but that time is after its ctime. */
static bool mixture_is_written_here(const struct mixture_file *f)
{
    const struct file_facts *t = &f->facts;
    if (t->born_ns == 0 || t->born_ns >= t->written_ns || t->written_ns > t->changed_ns)
        return false;
    return !mixture_is_segment(f) || f->end == FILE_FACTS_STOPPED ||
           t->written_ns - t->born_ns >= COPYING_NS;
}

/* The last start has accepted all that came before it. */
static bool mixture_came_after(const struct mixture *m, const struct file_facts *f,
                               const struct mixture_file *newest)
{
    return file_facts_is_put(f) && f->born_ns >= newest->facts.written_ns &&
           f->born_ns > m->arrivals->note.started_ns;
}

/* A repair brings back finished files, too. Only a copy of the directory brings the lock file, or an open segment. */
static bool mixture_has_older_files(const struct mixture *m, const struct mixture_file *newest)
{
    struct file_facts lock;
    if (newest == nullptr || !mixture_is_written_here(newest))
        return false;
    const bool has_lock = file_facts_read(&lock, m->arrivals->directory, FILE_DISK_LOCK) &&
                          mixture_came_after(m, &lock, newest);
    for (const struct mixture_file *f = m->files; f < m->files + m->count; f++) {
        if (f->header.number < newest->header.number && mixture_came_after(m, &f->facts, newest) &&
            (has_lock || mixture_is_open(f)))
            return true;
    }
    return false;
}

/* --- the steps ----------------------------------------------------------------------------- */

/* path: of a file of the history. */
static bool mixture_is_finished_by(const struct mixture *m, const char *path)
{
    const int directory = m->arrivals->directory;
    for (const struct mixture_file *f = m->files; f < m->files + m->count; f++) {
        struct segment_header header;
        struct file_facts facts;
        if (mixture_is_open(f) && strcmp(f->name, strrchr(path, '/') + 1) == 0 &&
            file_facts_read(&facts, directory, path) && facts.inode != f->facts.inode &&
            file_facts_header(&header, directory, path) && header.origin == f->header.origin)
            return true;
    }
    return false;
}

/* A copy of a running node overwrites a segment with its beginning. folder: out, the newest one of the history that still has
 * this segment; "" = none. */
static void mixture_find_overwritten(const struct mixture *m, struct file_disk *d,
                                     char folder[DISK_NAME_BYTES])
{
    struct buffer files;
    struct disk_listed file;
    struct history_name name;
    uint64_t chain = 0;
    folder[0] = '\0';
    buffer_init(&files, d->allocator);
    (void)d->disk.list_history(&d->disk, &files);
    for (; buffer_size(&files) > 0; buffer_consume(&files, sizeof file)) {
        memcpy(&file, buffer_bytes(&files).data, sizeof file);
        if (!history_path_parse(&name, file.name) || name.chain <= chain ||
            !mixture_is_finished_by(m, file.name))
            continue;
        chain = name.chain;
        memcpy(folder, file.name, DISK_NAME_BYTES);
        *strrchr(folder, '/') = '\0';
    }
    buffer_close(&files);
}

/* Reads the header of the segment that a start finds after the links from this folder. path: out. */
static bool mixture_read_linked(const struct mixture *m, const char *folder, uint64_t number,
                                char path[LINKED_PATH_BYTES], struct segment_header *header)
{
    char name[DISK_NAME_BYTES];
    storage_file_name(STORAGE_JOURNAL, number, name);
    (void)snprintf(path, LINKED_PATH_BYTES, "%s/%s", folder, name);
    if (folder[0] != '\0' && file_facts_header(header, m->arrivals->directory, path))
        return true;
    (void)snprintf(path, LINKED_PATH_BYTES, "%s", name);
    return file_facts_header(header, m->arrivals->directory, path);
}

/* True if, after the links from this folder, each segment that a start needs reaches the next one. */
static bool mixture_has_whole_journal(const struct mixture *m, const char *folder)
{
    const uint64_t last = (m->segment != nullptr ? m->segment : m->snapshot)->header.number;
    uint64_t first = last;
    for (const struct mixture_file *f = m->files; f < m->files + m->count; f++) {
        if (f->header.number < first && mixture_is_segment(f))
            first = f->header.number;
    }
    if (m->snapshot != nullptr && m->snapshot->header.number > 0)
        first = m->snapshot->header.number;
    uint64_t next = 0;
    for (uint64_t number = last; number >= first && number > 0; number--) {
        char path[LINKED_PATH_BYTES];
        struct segment_header header;
        if (!mixture_read_linked(m, folder, number, path, &header) ||
            (number < last &&
             !file_facts_reaches(m->arrivals->directory, path, next - header.position)))
            return false;
        next = header.position;
    }
    return true;
}

/* Returns the words before the command that leads to the newer data. */
static const char *mixture_newer_steps(bool is_whole, bool has_members)
{
    if (is_whole)
        return "To keep the newer data instead,";
    return has_members ? "The copy has overwritten a part of the newer data. If a peer still has "
                         "that data, and this node is to fetch it instead,"
                       : "The copy has overwritten a part of the newer data, and the history "
                         "cannot replace it. To keep what is left instead, although writes are "
                         "missing and deleted keys may come back, add --salvage to the next "
                         "start, and first";
}

static void mixture_describe(const struct mixture *m, struct file_disk *d,
                             char text[MIXTURE_TEXT_BYTES])
{
    char folder[DISK_NAME_BYTES];
    char links[2 * DISK_NAME_BYTES] = "";
    const bool has_members = arrivals_has_members(d->directory);
    mixture_find_overwritten(m, d, folder);
    if (folder[0] != '\0')
        (void)snprintf(links, sizeof links, "ln -f %s/journal-* . && ", folder);
    (void)snprintf(text, MIXTURE_TEXT_BYTES,
                   "an older copy was unpacked over the data directory, but newer files remain, "
                   "such as %.40s, so the node would not have the data of the copy. To restore "
                   "the copy, move all files elsewhere, including the hidden ones, and unpack it "
                   "again.%s %s run this in the data directory: "
                   "%srm " ARRIVALS_NOTE,
                   (m->segment != nullptr ? m->segment : m->snapshot)->name,
                   has_members
                       ? " Do so on all nodes while all are stopped, or the peers bring the newer "
                         "data back."
                       : "",
                   mixture_newer_steps(mixture_has_whole_journal(m, folder), has_members), links);
}

bool mixture_find(const struct arrivals *a, struct file_disk *d, char text[MIXTURE_TEXT_BYTES])
{
    struct buffer files;
    if (!a->has_note)
        return false;
    buffer_init(&files, d->allocator);
    mixture_list(&files, d);
    struct mixture m = {.arrivals = a,
                        .files = (const void *)buffer_bytes(&files).data,
                        .count = buffer_size(&files) / sizeof(struct mixture_file)};
    mixture_find_newest(&m);
    const bool is_found = mixture_has_older_note(&m) || mixture_has_older_files(&m, m.segment) ||
                          mixture_has_older_files(&m, m.snapshot);
    if (is_found)
        mixture_describe(&m, d, text);
    buffer_close(&files);
    return is_found;
}
