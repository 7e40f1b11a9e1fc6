#include "old_file.h"

#include "../shards/copy.h"
#include "keep_rule.h"
#include "pipe.h"

#include "kv/tools/unpack.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define KEPT_NAME_BYTES (PATH_MAX + 32)

/* --- its keys --------------------------------------------------------------------------------- */

/* An export names no slots, and that of one shard can have a few keys of others. */
static bool has_other_shards(const struct source *s, const uint8_t slots[SHARD_SLOTS])
{
    uint64_t all = 0, others = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        all += s->keys[slot];
        others += s->gives[slot] != 0 && slots[slot] == 0 ? s->keys[slot] : 0;
    }
    return others > (s->slots.are_named ? 0 : all / 10);
}

/* Returns 0 or -ENOMEM. */
static int count_in_backup(struct tool *t, struct old_file *old, FILE *backup)
{
    struct source *s = calloc(1, sizeof *s);
    if (s == nullptr)
        return -ENOMEM;
    s->name = "the old file";
    s->file = backup;
    int error = copy_survey(s, &t->allocator);
    memcpy(old->keys, s->keys, sizeof old->keys);
    old->has_other_shards = has_other_shards(s, old->new_slots);
    old->has_keys = s->database != 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        old->has_keys |= s->keys[slot] > 0;
    s->file = nullptr;
    copy_close(s);
    free(s);
    return error == -ENOMEM ? error : 0;
}

/* Returns 0 or -ENOMEM. What is wrong with the old file is of no interest. */
static int convert_old_export(void *file, FILE *out)
{
    char ignored[64];
    struct options *o = calloc(1, sizeof *o);
    FILE *messages = fmemopen(ignored, sizeof ignored, "w");
    int error = o != nullptr && messages != nullptr ? 0 : -ENOMEM;
    if (error == 0) {
        o->import_json = o->skip_unsupported = true;
        o->databases = UINT8_MAX + 1;
        unpack_run(file, out, messages, o, nullptr);
    }
    if (messages != nullptr)
        fclose(messages);
    free(o);
    return error;
}

/* Returns 0 or a negative errno. */
static int count_in_export(struct tool *t, struct old_file *old, FILE *export)
{
    struct pipe c = {.produce = convert_old_export, .context = export};
    rewind(export);
    int error = -pipe_open(&c);
    if (error != 0)
        return error;
    error = count_in_backup(t, old, c.in);
    int converted = pipe_close(&c);
    return error != 0 ? error : converted;
}

int old_file_count(struct tool *t, struct old_file *old, const char *path)
{
    FILE *file = fopen(path, "rbe");
    if (file == nullptr) {
        old->has_keys = errno != ENOENT; /* it may have some */
        return 0;
    }
    int error = count_in_backup(t, old, file);
    if (error == 0 && !old->has_keys)
        error = count_in_export(t, old, file);
    fclose(file);
    return error == 0 ? 0
                      : tool_fail(t, STATUS_FAILED, "cannot read %s: %s", path, strerror(-error));
}

/* --- keeping it ------------------------------------------------------------------------------- */

/* Writes the name of this number, and returns whether a file has it. */
static bool kept_name_is_taken(const char *path, unsigned number, char name[KEPT_NAME_BYTES])
{
    struct stat file;
    snprintf(name, KEPT_NAME_BYTES, "%s.%u.kept", path, number);
    return lstat(name, &file) == 0;
}

static void tell_kept(const struct tool *t, enum keep_reason reason, const char *path,
                      const char *name)
{
    static const char *const REASONS[] = {
        [KEEP_CLUSTER_LEFT] = "the cluster has moved out",
        [KEEP_UNFINISHED_RESTORE] = "the new file may have only a part of the restored keys",
        [KEEP_OTHER_SHARDS] = "the new file lacks the keys of other shards",
        [KEEP_SHARD_SHRUNK] = "a shard has lost almost all its keys",
        [KEEP_NODE_EMPTY] = " has no keys",
        [KEEP_FILE_SHRUNK] = "the new file has less than a tenth of the size of the old one",
        [KEEP_NODE_STALE] = "the old file may have newer data"};
    tool_warn(t, "%s%s, so the old %s is kept as %s",
              reason == KEEP_NODE_EMPTY ? t->node->name : "", REASONS[reason], path, name);
}

int old_file_keep(struct tool *t, const struct old_file *old, const struct pull *p,
                  const struct output *new, const struct inquiry *q)
{
    char name[KEPT_NAME_BYTES];
    struct stat file;
    bool exists = stat(new->path, &file) == 0;
    const struct keep_facts facts = {.old_bytes = exists ? (uint64_t)file.st_size : 0,
                                     .new_bytes = new->bytes,
                                     .shrunk_shards = p->shrunk_shards,
                                     .old_has_keys = old->has_keys,
                                     .old_has_other_shards = old->has_other_shards,
                                     .cluster_has_left = q->has_left,
                                     .restore_is_unfinished = q->restore_ms != 0,
                                     .old_precedes_restore =
                                         exists && (uint64_t)file.st_mtime <= q->restore_ms / 1000,
                                     .node_is_empty = p->current.is_empty,
                                     .node_is_stale = p->current.is_stale,
                                     .has_kept_before = kept_name_is_taken(new->path, 1, name)};
    enum keep_reason reason = keep_rule_decide(&facts);
    if (reason == KEEP_NOTHING)
        return 0;
    for (unsigned number = 1; kept_name_is_taken(new->path, number, name);)
        number++;
    /* With a link, the name has a file at every moment. */
    if (link(new->path, name) != 0 && (errno == EEXIST || rename(new->path, name) != 0))
        return tool_fail(t, STATUS_FAILED, "cannot keep the old %s as %s: %s", new->path, name,
                         strerror(errno));
    tell_kept(t, reason, new->path, name);
    return 0;
}
