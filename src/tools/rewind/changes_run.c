/* The released flag --changes: the comparison of a rewind as a filter. */
#include "kv/tools/changes.h"

#include "comparison.h"
#include "kv/client/backup_slots.h"
#include "kv/formats/flat_file.h"

#include <errno.h>
#include <inttypes.h>

/* Returns the path of the present backup, or NULL after a message. */
static const char *read_changes_arguments(struct changes_filter *f, char **words, FILE *messages)
{
    const char *path = NULL, *fault = NULL;
    for (; *words != NULL && fault == NULL; words++) {
        bool is_joined = strncmp(*words, "--match=", 8) == 0;
        if (is_joined || (strcmp(*words, "--match") == 0 && words[1] != NULL)) {
            if (f->pattern_count == CHANGES_PATTERNS_MAX)
                fault = "at most 16 patterns";
            else
                f->patterns[f->pattern_count++] = is_joined ? *words + 8 : *++words;
        } else if (strcmp(*words, "--keep-new") == 0) {
            f->keeps_new = true;
        } else if (path == NULL && strncmp(*words, "--", 2) != 0) {
            path = *words;
        } else {
            fault = "PRESENT [--match PATTERN] [--keep-new]";
        }
    }
    if (fault == NULL && path != NULL)
        return path;
    fprintf(messages, "simple-kv: --changes: expected %s\n",
            fault != NULL ? fault : "the path of a backup of the present data");
    return NULL;
}

/* Returns a temporary file with the rest of a pipe, or NULL after a message. */
static FILE *copy_of_pipe(FILE *pipe, FILE *messages)
{
    char block[1u << 16];
    FILE *copy = flat_file_temporary();
    bool failed = copy == NULL;
    while (!failed && !feof(pipe)) {
        size_t size = fread(block, 1, sizeof block, pipe);
        failed = ferror(pipe) || fwrite(block, 1, size, copy) != size;
    }
    if (!failed && fseeko(copy, 0, SEEK_SET) == 0)
        return copy;
    fprintf(messages,
            "simple-kv: cannot copy the backup to a temporary file: %s; set TMPDIR to a "
            "directory with room for it\n",
            strerror(errno));
    if (copy != NULL)
        fclose(copy);
    return NULL;
}

static void print_progress_line(FILE *messages, uint64_t done, uint64_t total)
{
    fprintf(messages, "progress %" PRIu64 " %" PRIu64 "\n", done, total);
}

static void print_summary_line(const struct changes_summary *s, FILE *to)
{
    fprintf(to,
            "summary: changes=%" PRIu64 " returning=%" PRIu64 " reverted=%" PRIu64
            " deleted=%" PRIu64 " equal=%" PRIu64 " kept=%" PRIu64 " libraries=%" PRIu64
            " matched=%" PRIu64 " shrinks=%d\n",
            changes_count(s), s->keys[FATE_RETURNS], s->keys[FATE_REVERTS], changes_deleted(s),
            s->keys[FATE_EQUAL], s->keys[FATE_KEPT] + s->keys[FATE_RENEWED], s->libraries,
            s->matched, changes_shrink(s));
}

static bool write_and_report(struct changes *c, FILE *out, FILE *messages)
{
    const struct changes_summary *s = changes_summary(c);
    if (changes_lack_slots(s)) {
        fprintf(messages,
                "simple-kv: the earlier data lacks the slots %s: it is of another shard, or from "
                "before a reshard. Use a backup of all shards\n",
                backup_slots_text(s->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}));
        return false;
    }
    if (changes_write(c, out) != 0)
        return false;
    changes_print(c, messages);
    print_summary_line(s, messages);
    return true;
}

int changes_run(char **arguments, FILE *then, FILE *out, FILE *messages)
{
    struct changes_filter filter = {0};
    const char *path = read_changes_arguments(&filter, arguments, messages);
    if (path == NULL)
        return 2;
    FILE *present = fopen(path, "rbe"), *copy = NULL;
    if (present == NULL) {
        fprintf(messages, "simple-kv: cannot read %s: %s\n", path, strerror(errno));
        return 1;
    }
    if (ftello(then) < 0)
        then = copy = copy_of_pipe(then, messages);
    struct changes *c = then == NULL ? NULL : changes_new(&filter, messages, print_progress_line);
    bool is_done =
        c != NULL && changes_compare(c, present, then) == 0 && write_and_report(c, out, messages);
    changes_free(c);
    if (copy != NULL)
        fclose(copy);
    fclose(present);
    return is_done ? 0 : 1;
}
