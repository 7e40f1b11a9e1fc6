/* Notes each step of a save before it happens, so that no start takes the node's own files for the work of a Redis. */
#include "kv/server/own_aof.h"

#include "aof_folder.h"
#include "file_disk_internal.h"
#include "notes.h"

#include "kv/base/hash.h"
#include "kv/server/arrivals.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#define HASH_OF_EMPTY_FILES 1u

/* The bytes of OWN_AOF_NOTE. */
struct aof_note {
    uint64_t hash, kind, saved_ns;
    uint64_t next_hash; /* of the file that a save is about to rename; 0 = none */
    union {
        uint64_t next_saved_ns;
        uint64_t is_marked; /* if there is no such file. 0.8.0 writes 0 */
    };
    struct own_aof_base base, next_base;
};

static void own_aof_add_file(struct own_aof *a, int directory, const char *path)
{
    const struct arrivals_dump found = arrivals_look_at(directory, path);
    if (found.hash != 0)
        a->hash = hash_mix(a->hash, found.hash);
    a->is_marked |= found.spare_bytes != 0;
    a->is_unreadable |= faccessat(directory, path, R_OK, AT_EACCESS) != 0;
    if (found.file.written_ns > a->written_ns)
        a->written_ns = found.file.written_ns;
}

static bool own_aof_read_note(int directory, struct aof_note *note)
{
    return notes_read(directory, OWN_AOF_NOTE, note, sizeof *note) && note->kind <= OWN_AOF_SAVED;
}

struct own_aof own_aof_look(const struct aof_list *l)
{
    struct aof_note note;
    const bool has_note = own_aof_read_note(l->directory, &note);
    if (!has_note)
        note = (struct aof_note){};
    struct own_aof a = {.saved_ns = note.saved_ns, .base = note.base};
    if (l->name[0] == '\0' || l->reason[0] != '\0')
        return a;
    a.hash = HASH_OF_EMPTY_FILES;
    for (size_t i = 0; i < aof_list_count(l); i++)
        own_aof_add_file(&a, l->directory, aof_list_path(l, i));
    if (a.hash == note.next_hash) {
        a.kind = OWN_AOF_SAVED;
        a.saved_ns = note.next_saved_ns;
        a.base = note.next_base;
    } else if (a.hash == note.hash) {
        a.kind = (enum own_aof_kind)note.kind;
        a.was_marked = note.next_hash == 0 && note.is_marked != 0;
    } else if ((note.saved_ns != 0 || (has_note && !a.is_unreadable)) &&
               a.hash != HASH_OF_EMPTY_FILES) {
        a.kind = OWN_AOF_CHANGED;
    }
    return a;
}

static int own_aof_note_both(int directory, const struct own_aof *a, const struct own_aof *next)
{
    struct aof_note note = {a->hash,          a->kind, a->saved_ns, next->hash,
                            {next->saved_ns}, a->base, next->base};
    if (next->hash == 0)
        note.is_marked = a->kind == OWN_AOF_SAVED && a->is_marked;
    int error = notes_write(directory, OWN_AOF_NOTE, &note, sizeof note);
    return error != 0 ? error : directory_sync_folder(directory);
}

int own_aof_note(int directory, const struct own_aof *a)
{
    return own_aof_note_both(directory, a, &(struct own_aof){});
}

void own_aof_note_start(const struct aof_list *l)
{
    struct aof_note note;
    const struct own_aof a = own_aof_look(l);
    if (own_aof_read_note(l->directory, &note) ? a.was_marked && !a.is_marked
                                               : l->reason[0] == '\0' && !a.is_unreadable)
        (void)own_aof_note(l->directory, &a);
}

/* A link changes the ctime of a file, which then looks new. So the note comes first. */
static int own_aof_keep(const struct aof_list *l, struct own_aof *present, char *kept)
{
    if (present->kind == OWN_AOF_SPARE || present->kind == OWN_AOF_SAVED)
        return 0;
    present->kind = OWN_AOF_SEEN;
    int error = own_aof_note(l->directory, present);
    present->kind = OWN_AOF_SPARE;
    return error != 0 ? error : aof_folder_keep(l, kept);
}

static int own_aof_read_base(int dump, struct own_aof_base *base)
{
    struct stat status;
    const size_t size = sizeof base->checksum;
    if (fstat(dump, &status) != 0 ||
        pread(dump, &base->checksum, size, status.st_size - (off_t)size) < 0)
        return -errno;
    base->bytes = (uint64_t)status.st_size;
    return 0;
}

int own_aof_publish(const struct aof_list *l, int dump, char *kept)
{
    struct own_aof present = own_aof_look(l),
                   next = {.kind = OWN_AOF_SAVED, .hash = HASH_OF_EMPTY_FILES};
    int error = aof_folder_stage(l, dump);
    own_aof_add_file(&next, l->directory, OWN_AOF_UNFINISHED);
    next.saved_ns = next.written_ns;
    if (error == 0)
        error = own_aof_read_base(dump, &next.base);
    if (error == 0)
        error = own_aof_keep(l, &present, kept);
    if (error == 0)
        error = own_aof_note_both(l->directory, &present, &next);
    if (error == 0)
        error = aof_folder_switch(l, present.kind == OWN_AOF_SAVED);
    if (faccessat(l->directory, OWN_AOF_UNFINISHED, F_OK, 0) == 0)
        next.is_marked = false; /* a folder on another volume has got a copy */
    if (error == 0)
        error = own_aof_note(l->directory, &next);
    unlinkat(l->directory, OWN_AOF_UNFINISHED, 0);
    arrivals_note_aof(l->directory);
    return error;
}
