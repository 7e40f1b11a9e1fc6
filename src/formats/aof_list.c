/* A manifest has a line for each file, with pairs of words in any order:
 *
 *     file appendonly.aof.2.base.rdb seq 2 type b
 *
 * The type b is the base, which is loaded first. The files of type i follow in the order of their lines. A rewrite has
 * replaced those of type h. Words have the quoting of inline commands, and a line that begins with # is a comment. */
#include "kv/formats/aof_list.h"

#include "kv/client/resp.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

#define MANIFEST_LINE_BYTES 2048u

bool aof_list_refuse(struct aof_list *l, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(l->reason, sizeof l->reason, format, arguments);
    va_end(arguments);
    return false;
}

FILE *aof_list_open(struct aof_list *l, const char *path)
{
    struct stat status;
    int fd = openat(l->directory, path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool opened = fd >= 0 && fstat(fd, &status) == 0;
    FILE *file = opened && S_ISREG(status.st_mode) ? fdopen(fd, "rb") : nullptr;
    if (file != nullptr)
        return file;
    aof_list_refuse(l, "cannot read %s: %s", path,
                    opened && !S_ISREG(status.st_mode) ? "it is no regular file" : strerror(errno));
    if (fd >= 0)
        close(fd);
    return nullptr;
}

static bool add_path(struct aof_list *l, const char *directory, struct bytes name)
{
    struct stat status;
    char path[AOF_PATH_BYTES] = "";
    snprintf(path, sizeof path, "%s%s%.*s", directory, directory[0] == 0 ? "" : "/", (int)name.size,
             (const char *)name.data);
    if (fstatat(l->directory, path, &status, 0) != 0)
        return aof_list_refuse(l, "cannot read %s: %s", path, strerror(errno));
    if (status.st_mtime > l->written_s)
        l->written_s = status.st_mtime;
    buffer_append(&l->paths, bytes_of(path, sizeof path));
    return !buffer_failed(&l->paths) || aof_list_refuse(l, "out of memory");
}

/* --- the manifest -------------------------------------------------------------------------- */

/* Returns the word after `field`; empty if there is none. */
static struct bytes value_of(const struct resp_reader *line, const char *field)
{
    const struct bytes *words = resp_words(line);
    for (size_t i = 0; i + 1 < resp_word_count(line); i += 2) {
        if (bytes_equal(words[i], bytes_text(field)))
            return words[i + 1];
    }
    return bytes_of(nullptr, 0);
}

static bool is_file_name(struct bytes name)
{
    return name.size > 0 && name.size < OPTIONS_TEXT_MAX &&
           memchr(name.data, '/', name.size) == nullptr &&
           memchr(name.data, 0, name.size) == nullptr;
}

static bool is_type(struct bytes type)
{
    return type.size == 1 && type.data[0] != 0 && strchr("bhi", type.data[0]) != nullptr;
}

/* Adds the file of a line if it has this type. */
static bool take_line(struct aof_list *l, const char *line, uint8_t wanted, unsigned number)
{
    struct buffer scratch;
    struct resp_reader words = {};
    buffer_init(&scratch, l->paths.allocator);
    buffer_init(&words.words, l->paths.allocator);
    bool taken = resp_split_inline(bytes_of(line, strcspn(line, "\r\n")), &scratch, &words) == 0;
    struct bytes name = value_of(&words, "file"), type = value_of(&words, "type");
    if (!taken || !is_file_name(name) || !is_type(type))
        taken = aof_list_refuse(
            l, "line %u of the manifest is damaged; expected: file NAME seq NUMBER type b|h|i",
            number);
    else if (type.data[0] == wanted)
        taken = add_path(l, l->name, name);
    buffer_close(&scratch);
    buffer_close(&words.words);
    return taken;
}

static bool take_lines(struct aof_list *l, FILE *manifest, uint8_t wanted)
{
    char line[MANIFEST_LINE_BYTES];
    bool taken = fseeko(manifest, 0, SEEK_SET) == 0;
    for (unsigned number = 1; taken && fgets(line, sizeof line, manifest) != nullptr; number++) {
        if (line[0] != '#' && !take_line(l, line, wanted, number))
            return false;
    }
    return (taken && !ferror(manifest)) ||
           aof_list_refuse(l, "cannot read the manifest: %s", strerror(errno));
}

static void read_manifest(struct aof_list *l, const char *path)
{
    FILE *manifest = aof_list_open(l, path);
    if (manifest == nullptr)
        return;
    bool taken = take_lines(l, manifest, 'b');
    if (taken && aof_list_count(l) > 1)
        aof_list_refuse(l, "the manifest is damaged: it lists more than one base");
    else if (taken && take_lines(l, manifest, 'i') && aof_list_count(l) == 0)
        aof_list_refuse(l, "the manifest is damaged: it lists no file");
    fclose(manifest);
}

/* --- the directory ------------------------------------------------------------------------- */

/* What cannot be looked at may be there. */
static bool may_exist(const struct aof_list *l, const char *path)
{
    struct stat status;
    return fstatat(l->directory, path, &status, AT_SYMLINK_NOFOLLOW) == 0 ||
           (errno != ENOENT && errno != ENOTDIR);
}

void aof_list_find(struct aof_list *l, int directory, const char *folder, const char *single,
                   struct allocator *allocator)
{
    char manifest[AOF_PATH_BYTES];
    folder = folder[0] != 0 ? folder : "appendonlydir";
    single = single[0] != 0 ? single : "appendonly.aof";
    *l = (struct aof_list){.directory = directory, .folder = folder, .file = single};
    buffer_init(&l->paths, allocator);
    snprintf(manifest, sizeof manifest, "%s/%s.manifest", folder, single);
    bool has_manifest = may_exist(l, manifest), has_single = may_exist(l, single);
    if (has_manifest || has_single)
        snprintf(l->name, sizeof l->name, "%s", has_manifest ? folder : single);
    /* Redis 7 moves the single file into the directory. So an older Redis has run since. */
    if (has_manifest && has_single)
        aof_list_refuse(l, "%s has the data of another Redis; move one of the two elsewhere",
                        single);
    else if (has_manifest)
        read_manifest(l, manifest);
    else if (has_single)
        add_path(l, "", bytes_text(single));
}

void aof_list_close(struct aof_list *l)
{
    buffer_close(&l->paths);
}
