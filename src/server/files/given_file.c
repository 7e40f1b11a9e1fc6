/* Knows the file by its inode and time, because a save renames a dump. */
#include "kv/server/given_file.h"

#include "file_disk_internal.h"
#include "notes.h"

#include "kv/data/rdb_origin.h"
#include "kv/data/restore_entry.h"
#include "kv/disk/storage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define GIVEN_FILE_KEPT "%.230s.%u.kept"

/* The bytes of GIVEN_FILE_NOTE. */
struct given_note {
    uint64_t inode;
    int64_t written_s;
    struct given_entries {
        uint64_t origin; /* 0 = not loaded yet */
        struct vector_entry dump; /* 0 = the file is a backup */
    } entries;
};

/* False if one of the files cannot be read. */
static bool given_files_are_equal(int directory, const char *const names[2])
{
    char blocks[2][1 << 14];
    int fds[2];
    ssize_t sizes[2];
    for (int i = 0; i < 2; i++)
        fds[i] = openat(directory, names[i], O_RDONLY | O_CLOEXEC);
    do {
        for (int i = 0; i < 2; i++)
            sizes[i] = fds[i] < 0 ? -1 : read(fds[i], blocks[i], sizeof blocks[i]);
    } while (sizes[0] > 0 && sizes[0] == sizes[1] &&
             memcmp(blocks[0], blocks[1], (size_t)sizes[0]) == 0);
    for (int i = 0; i < 2; i++) {
        if (fds[i] >= 0)
            close(fds[i]);
    }
    return sizes[0] == 0 && sizes[1] == 0;
}

int given_file_keep_once(int directory, const char *name, char *kept)
{
    for (unsigned number = 1;; number++) {
        struct stat other;
        snprintf(kept, GIVEN_FILE_NAME_BYTES, GIVEN_FILE_KEPT, name, number);
        if (fstatat(directory, kept, &other, AT_SYMLINK_NOFOLLOW) != 0)
            return given_file_keep(directory, name, true, kept);
        if (S_ISREG(other.st_mode) &&
            given_files_are_equal(directory, (const char *[]){name, kept}))
            return 0;
    }
}

/* A start that fails again and again makes only one link. */
int given_file_keep(int directory, const char *name, bool may_rename, char *kept)
{
    struct stat file, other;
    if (fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0)
        return -errno;
    for (unsigned number = 1;; number++) {
        snprintf(kept, GIVEN_FILE_NAME_BYTES, GIVEN_FILE_KEPT, name, number);
        if (fstatat(directory, kept, &other, AT_SYMLINK_NOFOLLOW) != 0)
            break;
        if (other.st_ino == file.st_ino)
            return 0;
    }
    if (errno != ENOENT)
        return -errno;
    if (linkat(directory, name, directory, kept, 0) == 0)
        return 0;
    return may_rename ? directory_outcome(renameat(directory, name, directory, kept)) : -errno;
}

void given_file_note(int directory, const char *name)
{
    struct stat status;
    if (fstatat(directory, name, &status, 0) != 0)
        return;
    struct given_note note = {.inode = status.st_ino, .written_s = status.st_mtime};
    (void)notes_write(directory, GIVEN_FILE_NOTE, &note, sizeof note);
}

int given_file_keep_copy(int directory, const char *name, const char *copy, char *kept)
{
    struct given_note note;
    struct stat status;
    unsigned number = 0;
    do
        snprintf(kept, GIVEN_FILE_NAME_BYTES, GIVEN_FILE_KEPT, name, ++number);
    while (fstatat(directory, kept, &status, AT_SYMLINK_NOFOLLOW) == 0);
    if (renameat(directory, copy, directory, kept) != 0)
        return -errno;
    if (notes_read(directory, GIVEN_FILE_NOTE, &note, sizeof note) &&
        fstatat(directory, name, &status, 0) == 0 && status.st_ino == note.inode &&
        fstatat(directory, kept, &status, 0) == 0) {
        note.inode = status.st_ino;
        note.written_s = status.st_mtime;
        (void)notes_write(directory, GIVEN_FILE_NOTE, &note, sizeof note);
    }
    return directory_sync_folder(directory);
}

void given_file_note_loaded(int directory, const struct vector *vector, uint64_t origin)
{
    struct given_note note;
    if (vector_get(vector, origin) == RESTORE_UNKNOWN ||
        !notes_read(directory, GIVEN_FILE_NOTE, &note, sizeof note))
        return;
    note.entries = (struct given_entries){.origin = origin};
    struct vector_entry last = vector->entries[vector->count - 1];
    if (rdb_is_dump(last.origin, last.stamp) && last.stamp == rdb_records_stamp(last.stamp))
        note.entries.dump = last;
    (void)notes_write(directory, GIVEN_FILE_NOTE, &note, sizeof note);
}

static bool has_merged(const struct given_entries *e, const struct vector *vector)
{
    return vector_get(vector, e->origin) == RESTORE_MERGED &&
           vector_get(vector, e->dump.origin) <= e->dump.stamp + RDB_IN_USE;
}

static bool find_given(DIR *files, const struct given_note *note, char *name)
{
    struct stat status;
    for (const struct dirent *file; (file = readdir(files)) != nullptr;) {
        if (storage_is_own_name(file->d_name) || file->d_type == DT_DIR ||
            fstatat(dirfd(files), file->d_name, &status, 0) != 0 || status.st_ino != note->inode ||
            status.st_mtime != note->written_s)
            continue;
        snprintf(name, GIVEN_FILE_NAME_BYTES, "%s", file->d_name);
        return true;
    }
    return false;
}

/* Most vectors have no merged entry. A status then costs no system call. */
bool given_file_is_merged(const char *path, const struct vector *vector, char *name)
{
    struct given_note note;
    bool has_any = false;
    for (uint32_t i = 0; i < vector->count; i++) {
        const struct vector_entry *e = &vector->entries[i];
        has_any = has_any || (restore_is_entry(e) && e->stamp == RESTORE_MERGED);
    }
    DIR *files = has_any ? opendir(path) : nullptr;
    if (files == nullptr)
        return false;
    bool is_merged = notes_read(dirfd(files), GIVEN_FILE_NOTE, &note, sizeof note) &&
                     has_merged(&note.entries, vector) && find_given(files, &note, name);
    closedir(files);
    return is_merged;
}
