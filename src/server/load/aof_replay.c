/* Each file has a dump.rdb, or commands, or the one and then the other. */
#include "aof_replay.h"

#include "kv/formats/aof_forms.h"
#include "kv/formats/aof_reader.h"
#include "kv/server/aof_node.h"

#include "kv/formats/redis_dump.h"
#include "kv/options/escape.h"
#include "kv/rdb/read_file.h"

#include <errno.h>
#include <inttypes.h>

#define SHOWN_WORD_BYTES 120u

/* The log names so many commands that --skip-unsupported leaves out, and counts the rest. */
#define SKIPPED_TOLD 100u

struct replay {
    struct aof_list *list;
    const struct options *options;
    struct log *log;
    struct progress *progress;
    struct aof_node node;
    const char *path; /* of the file that is being read */
    uint64_t skipped; /* commands */
};

/* --- the dump at the beginning of a file --------------------------------------------------- */

static void warn_of_base(void *context, const char *line)
{
    const struct replay *r = context;
    log_write(r->log, LOG_LEVEL_WARN, "%s", line);
}

static int take_of_base(void *context, const struct record *rec)
{
    struct replay *r = context;
    return aof_node_put(&r->node, rec);
}

/* Loads the dump, if there is one, and moves the file to *offset, where the commands begin. */
static bool load_base(struct replay *r, FILE *file, uint64_t *offset)
{
    uint8_t magic[RDB_MAGIC_BYTES];
    struct redis_dump d = {.databases = STORE_DATABASES,
                           .skip_unsupported = r->options->skip_unsupported,
                           .warn = warn_of_base,
                           .take = take_of_base,
                           .context = r};
    bool is_dump = rdb_is_file(bytes_of(magic, fread(magic, 1, sizeof magic, file)));
    bool moved = fseeko(file, 0, SEEK_SET) == 0;
    if (moved && is_dump && redis_dump_convert(&d, file, nullptr, r->list->paths.allocator) != 0)
        return aof_list_refuse(r->list, "%s: %s", r->path, d.reason);
    *offset = d.bytes;
    return (moved && fseeko(file, (off_t)d.bytes, SEEK_SET) == 0) ||
           aof_list_refuse(r->list, "cannot read %s: %s", r->path, strerror(errno));
}

/* --- commands ------------------------------------------------------------------------------ */

static const char *shown_word(struct bytes word, char out[SHOWN_WORD_BYTES])
{
    escape_text(out, SHOWN_WORD_BYTES, word.size == 0 ? "" : (const char *)word.data, word.size,
                ESCAPE_TEXT);
    return out;
}

/* Returns true if the replay goes on without the command. first: its first two words. */
static bool skip_command(struct replay *r, uint64_t offset, const struct bytes first[2],
                         struct bytes why)
{
    char name[SHOWN_WORD_BYTES], key[SHOWN_WORD_BYTES], error[SHOWN_WORD_BYTES];
    char what[3 * SHOWN_WORD_BYTES + AOF_PATH_BYTES + 80];
    if (++r->skipped > SKIPPED_TOLD)
        return true;
    snprintf(what, sizeof what, "%s \"%s\" in database %u, at offset %" PRIu64 " of %s (%s)",
             shown_word(first[0], name), shown_word(first[1], key),
             (unsigned)r->node.session.database, offset, r->path, shown_word(why, error));
    if (r->options->skip_unsupported) {
        log_write(r->log, LOG_LEVEL_WARN, "left out: %s", what);
        return true;
    }
    return aof_list_refuse(r->list,
                           "simple-kv cannot replay %s; start Redis on these files once more, and "
                           "let it finish BGREWRITEAOF, which replaces the commands by their "
                           "result; or add --skip-unsupported to leave out such commands",
                           what);
}

/* Redis writes a renamed command under its new name. */
static struct bytes original_name(const struct options *o, struct bytes word)
{
    for (const char *name = o->renamed; *name != '\0';) {
        const char *called = name + strlen(name) + 1;
        if (called[0] != '\0' && bytes_equal_ignoring_case(word, bytes_text(called)))
            return bytes_text(name);
        name = called + strlen(called) + 1;
    }
    return word;
}

static bool replay_command(struct replay *r, const struct aof_reader *reader)
{
    struct bytes *words = resp_words(&reader->command), why;
    size_t count = resp_word_count(&reader->command);
    const struct bytes first[2] = {words[0], count > 1 ? words[1] : bytes_of(nullptr, 0)};
    words[0] = original_name(r->options, words[0]);
    aof_forms_rewrite(words, &count);
    int error = aof_node_run(&r->node, words, count, &why);
    if (error == -ENOMEM)
        return aof_list_refuse(r->list, "out of memory");
    return error == 0 || skip_command(r, reader->offset, first, why);
}

/* A crash of Redis can cut off only the last file. */
static bool explain_end(struct replay *r, int error, uint64_t offset, bool is_last)
{
    if (error == -ENODATA && is_last)
        log_write(r->log, LOG_LEVEL_WARN,
                  "%s ends within a command or transaction, as after a crash of Redis; everything "
                  "before offset %" PRIu64 " is loaded",
                  r->path, offset);
    else if (error == -ENODATA)
        return aof_list_refuse(r->list,
                               "%s is cut off at offset %" PRIu64
                               ", but further files follow; replace it by an intact copy",
                               r->path, offset);
    else if (error == -EBADMSG)
        return aof_list_refuse(r->list, "%s is damaged at offset %" PRIu64 "; " AOF_READER_REPAIR,
                               r->path, offset);
    else if (error != 0)
        return aof_list_refuse(r->list, "cannot read %s: %s", r->path, strerror(-error));
    return true;
}

static bool replay_commands(struct replay *r, FILE *file, uint64_t offset, bool is_last)
{
    struct aof_reader reader;
    int more = 1;
    aof_reader_init(&reader, file, offset, r->list->paths.allocator);
    r->node.session.database = 0;
    while ((more = aof_reader_next(&reader)) > 0 && replay_command(r, &reader))
        continue;
    bool replayed = more <= 0 && explain_end(r, more, reader.offset, is_last);
    aof_reader_close(&reader);
    return replayed;
}

/* --- all files ----------------------------------------------------------------------------- */

static bool replay_file(struct replay *r, size_t index)
{
    uint64_t offset = 0;
    r->path = aof_list_path(r->list, index);
    FILE *file = aof_list_open(r->list, r->path);
    if (file == nullptr)
        return false;
    progress_step(r->progress, "replaying an append-only file of Redis", file);
    bool replayed = load_base(r, file, &offset) &&
                    replay_commands(r, file, offset, index + 1 == aof_list_count(r->list));
    fclose(file);
    return replayed;
}

bool aof_replay(struct aof_list *list, FILE *out, const struct options *o,
                struct progress *progress)
{
    struct replay r = {.list = list, .options = o, .log = progress->log, .progress = progress};
    bool replayed = true;
    if (!aof_node_open(&r.node, list->paths.allocator))
        return aof_list_refuse(list, "out of memory");
    for (size_t i = 0; replayed && i < aof_list_count(list); i++)
        replayed = replay_file(&r, i);
    if (replayed && r.skipped > SKIPPED_TOLD)
        log_write(r.log, LOG_LEVEL_WARN, "left out: %" PRIu64 " further commands",
                  r.skipped - SKIPPED_TOLD);
    progress_step(progress, "writing the replayed keys", out);
    int error = replayed ? aof_node_dump(&r.node, out) : 0;
    if (error != 0)
        replayed = aof_list_refuse(list, "cannot write the keys: %s", strerror(-error));
    aof_node_close(&r.node);
    return replayed;
}
