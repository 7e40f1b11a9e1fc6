/* Writes new values into a redis.conf. The new file replaces the old one only after a trial of the next start: the command
 * line or an included file may override a value, and a value may contradict another option. */
#include "kv/options/running.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define REWRITE_FILE_BYTES_MAX (1u << 20)
#define REWRITE_LINE_BYTES     640 /* also for a value that has only quotes */
#define REWRITE_ARGUMENTS_MAX  1024
#define REWRITE_ACL_BYTES_MAX  4096
#define REWRITE_APPEND_ONLY    "appendonly"
#define REWRITE_ACL_NAME       "system.posix_acl_access"

struct conf_rewrite {
    const struct options *o;
    char **env;
    const char *const *values;
    const char *append_only;
    char *reason;
    size_t reason_bytes;
    char path[sizeof((struct options *)nullptr)->config_path + 8]; /* of the new file */
    struct options next, forced; /* of the next start; the same with a value on the command line */
    char arguments[sizeof((struct options *)nullptr)->arguments];
    uint8_t text[REWRITE_FILE_BYTES_MAX]; /* of the old file */
    size_t text_bytes;
    struct stat status;
};

[[gnu::format(printf, 3, 4)]] static int rewrite_fail(struct conf_rewrite *r, int error,
                                                      const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(r->reason, r->reason_bytes, format, arguments);
    va_end(arguments);
    return -error;
}

static int rewrite_fail_io(struct conf_rewrite *r, int error)
{
    return rewrite_fail(r, error,
                        "cannot replace \"%.200s\": %s; change it by hand, or let the node write "
                        "to its directory",
                        r->o->config_path, strerror(error));
}

/* --- the text -------------------------------------------------------------------------------- */

/* value: printable, and without a backslash. */
static void rewrite_quoted(const char *name, const char *value, char line[REWRITE_LINE_BYTES])
{
    size_t used = (size_t)snprintf(line, REWRITE_LINE_BYTES, "%s \"", name);
    for (; *value != '\0' && used + sizeof "\\\"\"" <= REWRITE_LINE_BYTES; value++) {
        if (*value == '"')
            line[used++] = '\\';
        line[used++] = *value;
    }
    snprintf(line + used, REWRITE_LINE_BYTES - used, "\"");
}

/* Except for cache-keys, no value contains quotes, and one with blanks is several words in a redis.conf. */
static const char *rewrite_line(const struct conf_rewrite *r, enum setting_id id,
                                char line[REWRITE_LINE_BYTES])
{
    const char *name = SETTING_ROWS[id].name, *value = r->values[id];
    uint64_t bytes = 0;
    if (SETTING_ROWS[id].kind == SETTING_KIND_SIZE && bytes_parse_u64(bytes_text(value), &bytes) &&
        bytes != 0 && bytes % SETTING_MIB == 0)
        snprintf(line, REWRITE_LINE_BYTES, "%s %" PRIu64 "mb", name, bytes / SETTING_MIB);
    else if (id == SETTING_CACHE_KEYS)
        rewrite_quoted(name, value, line);
    else
        snprintf(line, REWRITE_LINE_BYTES, "%s %s", name, value[0] == '\0' ? "\"\"" : value);
    return line;
}

/* Takes a line with its end from *text, and finds its first word. */
static struct bytes rewrite_take_line(struct bytes *text, struct bytes *name)
{
    const uint8_t *at = text->data;
    size_t from = 0, size = 0;
    while (size < text->size && at[size] != '\n' && at[size] != '\r')
        size++;
    while (from < size && at[from] <= ' ')
        from++;
    for (*name = bytes_of(at + from, 0); from + name->size < size && at[from + name->size] > ' ';)
        name->size++;
    size += size < text->size && at[size] == '\r';
    size += size < text->size && at[size] == '\n';
    *text = bytes_after(*text, size);
    return bytes_of(at, size);
}

static bool rewrite_has_include(struct bytes text)
{
    for (struct bytes name; text.size > 0;) {
        rewrite_take_line(&text, &name);
        if (bytes_equal_ignoring_case(name, bytes_text("include")))
            return true;
    }
    return false;
}

/* A value takes the place of the setting's first line. If the file includes others, the value goes to the end, where it wins. */
static void rewrite_print(const struct conf_rewrite *r, FILE *out)
{
    struct bytes text = bytes_of(r->text, r->text_bytes), name;
    const bool includes = rewrite_has_include(text);
    bool is_written[SETTING_IDS] = {false}, has_append_only = false, line_is_open = false;
    char line[REWRITE_LINE_BYTES];
    while (text.size > 0) {
        const struct bytes old = rewrite_take_line(&text, &name);
        const enum setting_id id = setting_find(name);
        if (r->append_only != nullptr &&
            bytes_equal_ignoring_case(name, bytes_text(REWRITE_APPEND_ONLY))) {
            if (!includes && !has_append_only)
                fprintf(out, REWRITE_APPEND_ONLY " %s\n", r->append_only);
            has_append_only = !includes;
        } else if (id == SETTING_IDS || r->values[id] == nullptr) {
            fwrite(old.data, 1, old.size, out);
            line_is_open = old.data[old.size - 1] != '\n';
        } else if (!includes && !is_written[id]) {
            fprintf(out, "%s\n", rewrite_line(r, id, line));
            is_written[id] = true;
            line_is_open = false;
        }
    }
    if (line_is_open)
        fputc('\n', out);
    if (r->append_only != nullptr && !has_append_only)
        fprintf(out, REWRITE_APPEND_ONLY " %s\n", r->append_only);
    for (enum setting_id id = 0; id < SETTING_IDS; id++) {
        if (r->values[id] == nullptr || is_written[id])
            continue;
        if (id == SETTING_SAVE && includes && r->values[id][0] != '\0')
            fputs("save \"\"\n", out); /* the rules of several lines add up */
        fprintf(out, "%s\n", rewrite_line(r, id, line));
    }
}

/* --- the trial ------------------------------------------------------------------------------- */

/* Reads the options as the next start would, with the new file. extra: one more argument, or NULL. */
static int rewrite_parse(struct conf_rewrite *r, struct options *o, char *extra)
{
    char name[] = "redis-server", error[OPTIONS_ERROR_BYTES];
    char *argv[REWRITE_ARGUMENTS_MAX + 2] = {name, r->path};
    int argc = 2;
    memcpy(r->arguments, r->o->arguments, sizeof r->arguments);
    for (size_t at = 0; at < r->o->argument_bytes; at += strlen(r->arguments + at) + 1) {
        if (argc == REWRITE_ARGUMENTS_MAX || r->o->argument_bytes == SIZE_MAX)
            return rewrite_fail(r, E2BIG, "the command line is too long; change the file by hand");
        argv[argc++] = r->arguments + at;
    }
    if (extra != nullptr)
        argv[argc++] = extra;
    if (options_parse(o, argc, argv, r->env, error, sizeof error) == 0)
        return 0;
    return rewrite_fail(r, EINVAL, "the node would not start with the new file: %s", error);
}

/* The next start has a value if the same value at the end of the command line changes nothing, and is not overridden. */
static int rewrite_try_value(struct conf_rewrite *r, enum setting_id id)
{
    char argument[2 + REWRITE_LINE_BYTES] = "--", note[REWRITE_LINE_BYTES];
    rewrite_line(r, id, argument + 2);
    snprintf(note, sizeof note, "--%s has no effect", SETTING_ROWS[id].name);
    const int error = rewrite_parse(r, &r->forced, argument);
    if (error != 0)
        return error;
    /* options_parse() zeroes the padding. */
    if (bytes_equal(bytes_of(&r->next, offsetof(struct options, ignored)),
                    bytes_of(&r->forced, offsetof(struct options, ignored))) &&
        strstr(r->forced.notes, note) == nullptr)
        return 0;
    return rewrite_fail(r, EINVAL, "the command line overrides %s of the file; change it there",
                        SETTING_ROWS[id].name);
}

static int rewrite_try(struct conf_rewrite *r)
{
    int error = rewrite_parse(r, &r->next, nullptr);
    if (error == 0 && r->o->data_dir[0] != '\0' && r->next.data_dir[0] == '\0')
        return rewrite_fail(r, EINVAL,
                            "with save \"\", the node would start without its data; add "
                            "appendonly yes to the file");
    if (error == 0 && r->append_only != nullptr &&
        (r->next.append_only == OPTIONS_APPEND_YES) != (strcmp(r->append_only, "yes") == 0))
        return rewrite_fail(r, EINVAL,
                            "the command line overrides appendonly of the file; change it there");
    for (enum setting_id id = 0; error == 0 && id < SETTING_IDS; id++)
        error = r->values[id] == nullptr ? 0 : rewrite_try_value(r, id);
    return error;
}

/* --- the files ------------------------------------------------------------------------------- */

static int rewrite_read_old(struct conf_rewrite *r)
{
    if (stat(r->o->config_path, &r->status) != 0)
        return rewrite_fail_io(r, errno);
    if (!S_ISREG(r->status.st_mode))
        return rewrite_fail(r, EINVAL, "the redis.conf is not a regular file; change its source");
    FILE *file = fopen(r->o->config_path, "re");
    if (file == nullptr)
        return rewrite_fail_io(r, errno);
    r->text_bytes = fread(r->text, 1, sizeof r->text, file);
    const int error = ferror(file) ? EIO : r->text_bytes == sizeof r->text ? EFBIG : 0;
    fclose(file);
    return error == 0 ? 0 : rewrite_fail_io(r, error);
}

/* Gives the new file the POSIX ACL of the old one, or none. With an ACL, the group's bits of the mode are only a mask. */
static bool rewrite_copy_acl(const struct conf_rewrite *r, int fd)
{
    uint8_t acl[REWRITE_ACL_BYTES_MAX];
    const ssize_t size = getxattr(r->o->config_path, REWRITE_ACL_NAME, acl, sizeof acl);
    if (size >= 0)
        return fsetxattr(fd, REWRITE_ACL_NAME, acl, (size_t)size, 0) == 0;
    if (errno != ENODATA)
        return errno == ENOTSUP;
    /* The directory may have passed on its default ACL. */
    return fremovexattr(fd, REWRITE_ACL_NAME) == 0 || errno == ENODATA || errno == ENOTSUP;
}

/* fd: taken. */
static int rewrite_write_new(struct conf_rewrite *r, int fd)
{
    FILE *out = fdopen(fd, "w");
    if (out == nullptr) {
        close(fd);
        return rewrite_fail_io(r, ENOMEM);
    }
    /* The file may have a password, which another group must not read. */
    const bool has_group = fchown(fd, r->status.st_uid, r->status.st_gid) == 0 ||
                           fchown(fd, (uid_t)-1, r->status.st_gid) == 0;
    const bool has_mode = (!has_group || rewrite_copy_acl(r, fd)) &&
                          fchmod(fd, r->status.st_mode & (has_group ? 0777 : 0707)) == 0;
    if (has_mode)
        rewrite_print(r, out);
    const bool is_written = has_mode && fflush(out) == 0 && !ferror(out) && fsync(fd) == 0;
    const int error = errno != 0 ? errno : EIO;
    fclose(out);
    return is_written ? 0 : rewrite_fail_io(r, error);
}

static int rewrite_publish(struct conf_rewrite *r)
{
    if (rename(r->path, r->o->config_path) != 0)
        return rewrite_fail_io(r, errno);
    char path[sizeof r->path];
    memcpy(path, r->path, sizeof path);
    const int directory = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const int error = directory >= 0 && fsync(directory) == 0 ? 0 : errno;
    if (directory >= 0)
        close(directory);
    return error == 0 ? 0 : rewrite_fail_io(r, error);
}

static int rewrite_run(struct conf_rewrite *r)
{
    if (!r->o->has_redis_conf)
        return rewrite_fail(r, EINVAL,
                            "the node never writes the file of --config; change it by hand");
    int error = rewrite_read_old(r);
    if (error != 0)
        return error;
    snprintf(r->path, sizeof r->path, "%s.XXXXXX", r->o->config_path);
    const int fd = mkstemp(r->path);
    if (fd < 0)
        return rewrite_fail_io(r, errno);
    error = rewrite_write_new(r, fd);
    if (error == 0)
        error = rewrite_try(r);
    if (error == 0)
        error = rewrite_publish(r);
    if (error != 0)
        unlink(r->path);
    return error;
}

int options_rewrite(const struct options *o, char **env, struct options_changes changes,
                    char *reason, size_t size)
{
    struct conf_rewrite *r = calloc(1, sizeof *r);
    if (r == nullptr) {
        snprintf(reason, size, "out of memory");
        return -ENOMEM;
    }
    r->o = o;
    r->env = env;
    r->values = changes.values;
    r->append_only = changes.append_only;
    r->reason = reason;
    r->reason_bytes = size;
    const int error = rewrite_run(r);
    free(r);
    return error;
}
