/* Saves the present data in a new file, from which a rewind can be undone. */
#include "../shared/output.h"
#include "rewinding.h"

#include <libgen.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define SAVING_BLOCK_BYTES (64u << 10)

static bool name_is_taken(const char *path)
{
    struct stat status;
    return lstat(path, &status) == 0;
}

static const char *saved_directory(const struct rewinding *w, char out[PATH_MAX])
{
    return dirname(memcpy(out, w->saved, PATH_MAX));
}

/* False if the name is too long. */
static bool join_path(char out[PATH_MAX], const char *directory, const char *name)
{
    return snprintf(out, PATH_MAX, "%s%s%s", name[0] == '/' ? "" : directory,
                    name[0] == '/' || strcmp(directory, "/") == 0 ? "" : "/", name) < PATH_MAX;
}

static bool invent_name(char out[PATH_MAX], const char *directory)
{
    char stem[TOOL_NAME_BYTES / 2], name[TOOL_NAME_BYTES];
    struct tm local;
    strftime(stem, sizeof stem, "before-rewind-%Y%m%d-%H%M%S",
             localtime_r(&(time_t){time(nullptr)}, &local));
    snprintf(name, sizeof name, "%s.backup", stem);
    for (unsigned n = 2; join_path(out, directory, name); n++) {
        if (!name_is_taken(out))
            return true;
        snprintf(name, sizeof name, "%s-%u.backup", stem, n);
    }
    return false;
}

int saving_choose_name(struct rewinding *w)
{
    char directory[PATH_MAX];
    const char *home = getenv("HOME"), *given = w->request.save;
    const char *here = getcwd(directory, sizeof directory) != nullptr ? directory : ".";
    bool fits =
        given != nullptr
            ? join_path(w->saved, here, given)
            : invent_name(w->saved, access(here, W_OK) == 0 || home == nullptr ? here : home);
    if (fits && name_is_taken(w->saved))
        return tool_fail(w->tool, STATUS_FAILED, "%s exists already, and rewind overwrites no file",
                         w->saved);
    if (!fits || access(saved_directory(w, directory), W_OK | X_OK) != 0)
        return tool_fail(w->tool, STATUS_FAILED,
                         "cannot save the present data as %s; --save FILE names another place",
                         w->saved);
    return 0;
}

struct room saving_room(const struct rewinding *w)
{
    return scratch_room_in(saved_directory(w, (char[PATH_MAX]){}));
}

/* Compares these bytes, at most SAVING_BLOCK_BYTES, with the next ones of the file. */
static bool file_continues_with(FILE *file, const void *bytes, size_t size)
{
    char block[SAVING_BLOCK_BYTES];
    return fread(block, 1, size, file) == size && memcmp(block, bytes, size) == 0;
}

static bool file_continues_with_packed(FILE *file, ZSTD_DCtx *zstd, ZSTD_inBuffer in)
{
    char block[SAVING_BLOCK_BYTES];
    ZSTD_outBuffer out;
    do {
        out = (ZSTD_outBuffer){block, sizeof block, 0};
        if (ZSTD_isError(ZSTD_decompressStream(zstd, &out, &in)) ||
            !file_continues_with(file, block, out.pos))
            return false;
    } while (in.pos < in.size || out.pos == out.size);
    return true;
}

/* The saved file is the only way back. */
static bool reads_back(const struct output *o, FILE *present)
{
    char block[SAVING_BLOCK_BYTES];
    FILE *saved = fopen(o->path, "re");
    if (saved == nullptr)
        return false;
    ZSTD_DCtx *zstd = o->zstd != nullptr ? ZSTD_createDCtx() : nullptr;
    bool is_equal = fseeko(present, 0, SEEK_SET) == 0;
    while (is_equal && !feof(saved)) {
        size_t size = fread(block, 1, sizeof block, saved);
        is_equal = !ferror(saved) &&
                   (zstd != nullptr
                        ? file_continues_with_packed(present, zstd, (ZSTD_inBuffer){block, size, 0})
                        : file_continues_with(present, block, size));
    }
    ZSTD_freeDCtx(zstd);
    fclose(saved);
    return is_equal && fgetc(present) == EOF;
}

int saving_write(struct rewinding *w)
{
    struct output o;
    tool_say("==> Saving the present data as %s", w->saved);
    int status = output_open(&o, w->tool, w->saved, OUTPUT_IS_NEW);
    if (status == 0)
        status = scratch_copy(w->present.file, o.file, w->tool);
    if (status == 0)
        status = output_finish(&o);
    if (status == 0 && !reads_back(&o, w->present.file))
        status = tool_fail(w->tool, STATUS_FAILED, "%s does not have what was written", w->saved);
    output_close(&o);
    return status == 0 ? 0
                       : tool_fail(w->tool, STATUS_FAILED,
                                   "cannot save the present data; --save FILE names another place");
}
