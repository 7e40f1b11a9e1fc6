/* The note is a hash of the file of the members, so any change of that file ends it. */
#include "kv/server/last_member.h"

#include "file_disk_internal.h"
#include "notes.h"

#include "kv/base/hash.h"
#include "kv/disk/storage.h"
#include "kv/peer/membership.h"
#include "kv/peer/mesh.h"
#include "kv/server/arrivals.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define LAST_MEMBER_NOTE       ".last-member"
#define LAST_MEMBER_UNFINISHED ".members-unfinished"
#define LAST_MEMBER_TEXT_BYTES (96u << 10) /* see members_file.c, also for the format */

void last_member_note(int directory, const struct mesh *mesh)
{
    bool is_last = mesh->expect.forgotten > 0 && arrivals_has_members(directory);
    for (uint32_t i = 0; is_last && i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        is_last = !member_counts(m) || mesh_exit_of(mesh, m->name) != ROSTER_STAYS;
    }
    if (is_last) {
        const uint64_t hash = arrivals_look_at(directory, STORAGE_MEMBERS_NAME).hash;
        (void)notes_write(directory, LAST_MEMBER_NOTE, &hash, sizeof hash);
    } else if (faccessat(directory, LAST_MEMBER_NOTE, F_OK, 0) == 0) {
        unlinkat(directory, LAST_MEMBER_NOTE, 0);
    }
}

bool last_member_is(int directory)
{
    uint64_t hash = 0;
    return notes_read(directory, LAST_MEMBER_NOTE, &hash, sizeof hash) && hash != 0 &&
           hash == arrivals_look_at(directory, STORAGE_MEMBERS_NAME).hash;
}

int last_member_drop_others(int directory)
{
    char text[LAST_MEMBER_TEXT_BYTES] = "";
    struct stat status;
    if (!last_member_is(directory))
        return 0;
    if (fstatat(directory, STORAGE_MEMBERS_NAME, &status, 0) != 0 ||
        (size_t)status.st_size >= sizeof text ||
        !notes_read(directory, STORAGE_MEMBERS_NAME, text, (size_t)status.st_size))
        return -EIO;
    const char *rest = strstr(text, "\n=");
    char *end = rest == nullptr ? nullptr : strstr(rest, "\nchecksum=");
    if (end == nullptr)
        return 0; /* the storage reports the damage */
    rest++;
    end++;
    (void)snprintf(end, sizeof text - (size_t)(end - text), "checksum=%08" PRIx32 "\n",
                   hash_checksum(bytes_of(rest, (size_t)(end - rest))));
    unlinkat(directory, LAST_MEMBER_UNFINISHED, 0);
    int error = notes_write(directory, LAST_MEMBER_UNFINISHED, rest, strlen(rest));
    return error != 0 ? error
                      : directory_outcome(renameat(directory, LAST_MEMBER_UNFINISHED, directory,
                                                   STORAGE_MEMBERS_NAME));
}
