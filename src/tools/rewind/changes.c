/* Decides what happens to each key, and writes the deletes and the records of the keys that differ. */
#include "kv/tools/changes.h"

#include "changes_internal.h"
#include "kv/data/libraries.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* For the digests, for the keys that shrink, and for those that grow. */
#define READINGS_OF_THEN 3u

/* --- input ----------------------------------------------------------------------------------- */

/* Returns the path of the present backup, or NULL after a message. */
static const char *read_changes_arguments(struct changes *c, char **words)
{
    const char *path = NULL, *fault = NULL;
    for (; *words != NULL && fault == NULL; words++) {
        bool is_joined = strncmp(*words, "--match=", 8) == 0;
        if (is_joined || (strcmp(*words, "--match") == 0 && words[1] != NULL)) {
            struct bytes pattern = bytes_text(is_joined ? *words + 8 : *++words);
            if (c->pattern_count == CHANGES_PATTERNS_MAX)
                fault = "at most 16 patterns";
            else if (!glob_init(&c->patterns[c->pattern_count++], pattern, false, &c->x.allocator))
                fault = "patterns that fit into memory";
        } else if (strcmp(*words, "--keep-new") == 0) {
            c->keeps_new = true;
        } else if (path == NULL && strncmp(*words, "--", 2) != 0) {
            path = *words;
        } else {
            fault = "PRESENT [--match PATTERN] [--keep-new]";
        }
    }
    if (fault == NULL && path != NULL)
        return path;
    fprintf(c->x.messages, "simple-kv: --changes: expected %s\n",
            fault != NULL ? fault : "the path of a backup of the present data");
    return NULL;
}

/* Returns a temporary file with the rest of a pipe, or NULL with errno set. */
static FILE *copy_of_pipe(FILE *pipe)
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
    int error = errno;
    if (copy != NULL)
        fclose(copy);
    errno = error;
    return NULL;
}

static uint64_t size_of_stream(FILE *file)
{
    struct stat status;
    return fstat(fileno(file), &status) == 0 ? (uint64_t)status.st_size : 0;
}

static void begin_reading(struct changes *c, FILE *in)
{
    c->done_bytes += c->x.in != NULL ? size_of_stream(c->x.in) : 0;
    c->x.in = in;
    c->number = 0;
    shown_close(&c->x.shown);
    shown_init(&c->x.shown, &c->x.allocator);
}

static int read_side(struct changes *c, enum changes_side side, FILE *in)
{
    begin_reading(c, in);
    c->side = side;
    int error = changes_read_digests(c);
    if (error == 0 && c->x.backup.file.reader.header.has_deletes) {
        fprintf(c->x.messages, "simple-kv: this file has only changes; expected a whole backup\n");
        error = -EINVAL;
    }
    if (error != 0)
        fprintf(c->x.messages, "simple-kv: cannot use the backup of the %s data\n",
                side == SIDE_THEN ? "earlier" : "present");
    return error;
}

/* --- fates ----------------------------------------------------------------------------------- */

static bool side_has_slot(const struct changes *c, enum changes_side side, unsigned slot)
{
    return !c->slots[side].are_named || c->slots[side].named[slot] != 0;
}

/* then_has_more: slots. In the other databases, it then does not show whose key it has. */
static enum fate fate_of_key(const struct changes *c, const struct compared_key *k,
                             bool then_has_more)
{
    if (k->database == 0
            ? !side_has_slot(c, SIDE_PRESENT, shard_slot_of(compared_name(k)))
            : then_has_more && k->database != CHANGES_LIBRARIES && k->digest[SIDE_PRESENT] == 0)
        return FATE_OUTSIDE;
    if (k->digest[SIDE_THEN] == k->digest[SIDE_PRESENT])
        return FATE_EQUAL;
    if (k->digest[SIDE_THEN] != 0)
        return k->digest[SIDE_PRESENT] != 0 ? FATE_REVERTS : FATE_RETURNS;
    return c->keeps_new ? FATE_KEPT : FATE_DELETED;
}

static int decide_fates(struct changes *c)
{
    uint8_t missing[SHARD_SLOTS];
    bool then_has_more = false;
    for (unsigned slot = 0; slot < SHARD_SLOTS; slot++) {
        bool now = side_has_slot(c, SIDE_PRESENT, slot), then = side_has_slot(c, SIDE_THEN, slot);
        missing[slot] = now && !then;
        then_has_more |= then && !now;
    }
    if (memchr(missing, 1, SHARD_SLOTS) != NULL) {
        fprintf(c->x.messages,
                "simple-kv: the earlier data lacks the slots %s: it is of another shard, or from "
                "before a reshard. Use a backup of all shards\n",
                backup_slots_text(missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}));
        return -EINVAL;
    }
    for (size_t i = 0; i < c->capacity; i++) {
        if (c->table[i] != NULL)
            c->table[i]->fate = (uint8_t)fate_of_key(c, c->table[i], then_has_more);
    }
    return 0;
}

/* --- output ---------------------------------------------------------------------------------- */

static int report_write(const struct changes *c, int error)
{
    if (error == 0)
        return 0;
    errno = -error;
    return error == -ENOMEM ? exchange_out_of_memory(&c->x) : export_cannot_write(&c->x);
}

static int write_head(struct changes *c)
{
    c->x.made.has_deletes = true;
    int error = new_backup_begin(&c->x.made, c->seed, c->x.now_ms);
    if (error != 0 || !c->slots[SIDE_PRESENT].are_named)
        return error;
    struct record rec = backup_slots_record(c->slots[SIDE_PRESENT].named, &c->x.text);
    return buffer_failed(&c->x.text) ? -ENOMEM : new_backup_add(&c->x.made, &rec);
}

static int write_delete(struct changes *c, const struct compared_key *k)
{
    char part[sizeof LIBRARY_PREFIX + LIBRARY_NAME_BYTES_MAX] = LIBRARY_PREFIX;
    size_t prefix = strlen(part);
    if (k->database != CHANGES_LIBRARIES)
        return new_backup_add(&c->x.made, &(struct record){.key = compared_name(k),
                                                           .database = (uint8_t)k->database,
                                                           .tombstone = true});
    memcpy(part + prefix, k->name, k->name_bytes);
    return new_backup_add(
        &c->x.made,
        &(struct record){.kind = RECORD_CLUSTER, .part = bytes_of(part, prefix + k->name_bytes)});
}

static bool is_copied_now(const struct changes *c, const struct compared_key *k)
{
    return k != NULL && (k->fate == FATE_RETURNS || k->fate == FATE_REVERTS) &&
           (k->growth_bytes >= 0) == c->copies_growing;
}

/* Records keep their stamps, so that the parts of a key mean what they have meant. */
static int copy_changed_record(struct exchange *x, const struct record *rec, bool is_new_key)
{
    struct changes *c = container_of(x, struct changes, x);
    changes_count_record(c);
    if (is_new_key) {
        const struct compared_key *k = changes_find(c, rec->database, rec->key);
        c->number++;
        c->is_wanted = is_copied_now(c, k) && k->number == c->number;
    }
    bool is_copied =
        rec->kind == RECORD_CLUSTER
            ? library_is_live(rec) &&
                  is_copied_now(c, changes_find(c, CHANGES_LIBRARIES, library_name(rec)))
            : c->is_wanted && !rec->flush && (rec->kind == RECORD_KEY || !rec->tombstone);
    return is_copied ? report_write(c, new_backup_copy(&x->made, rec)) : 0;
}

static int copy_changed_keys(struct changes *c, off_t start, bool growing)
{
    static const struct export_format COPIES = {.record = copy_changed_record};
    bool is_needed = false;
    begin_reading(c, c->x.in);
    c->copies_growing = growing;
    for (size_t i = 0; i < c->capacity && !is_needed; i++)
        is_needed = is_copied_now(c, c->table[i]);
    if (is_needed && fseeko(c->x.in, start, SEEK_SET) != 0)
        return export_unreadable(&c->x, -EIO);
    return is_needed ? export_keys(&c->x, &COPIES) : 0;
}

/* The changes that free memory come first. So a node needs no more memory on the way than before or afterwards. */
static int write_changes(struct changes *c, FILE *present, FILE *then)
{
    off_t start = ftello(then);
    c->total_bytes = size_of_stream(present) + READINGS_OF_THEN * size_of_stream(then);
    if (read_side(c, SIDE_PRESENT, present) != 0 || read_side(c, SIDE_THEN, then) != 0 ||
        decide_fates(c) != 0)
        return -EINVAL;
    int error = write_head(c);
    for (size_t i = 0; i < c->capacity && error == 0; i++) {
        if (c->table[i] != NULL && c->table[i]->fate == FATE_DELETED)
            error = write_delete(c, c->table[i]);
    }
    if (report_write(c, error) != 0 || copy_changed_keys(c, start, false) != 0 ||
        copy_changed_keys(c, start, true) != 0)
        return -EIO;
    return report_write(c, new_backup_end(&c->x.made));
}

static int compare_files(struct changes *c, const char *path, FILE *then)
{
    FILE *present = fopen(path, "rbe"), *copy = NULL;
    int error = -EIO;
    if (present == NULL) {
        fprintf(c->x.messages, "simple-kv: cannot read %s: %s\n", path, strerror(errno));
        return error;
    }
    if (ftello(then) < 0 && (then = copy = copy_of_pipe(then)) == NULL) {
        c->x.backup.copy_failed = true;
        export_unreadable(&c->x, error);
    } else if ((error = write_changes(c, present, then)) == 0) {
        changes_print_report(c);
    }
    if (copy != NULL)
        fclose(copy);
    fclose(present);
    return error;
}

int changes_run(char **arguments, FILE *then, FILE *out, FILE *messages)
{
    struct allocator allocator = allocator_of_c_library();
    struct changes *c = allocator_zalloc(&allocator, sizeof *c);
    if (c == NULL) {
        fprintf(messages, "simple-kv: out of memory\n");
        return 1;
    }
    exchange_begin(&c->x, NULL, out, messages);
    new_backup_init(&c->x.made, out, &c->x.allocator);
    c->seed = hash_mix(c->x.now_ms, (uint64_t)getpid());
    c->reported_s = (uint64_t)time(NULL);
    const char *path = read_changes_arguments(c, arguments);
    int error = path == NULL ? -EINVAL : compare_files(c, path, then);
    for (size_t i = 0; i < c->pattern_count; i++)
        glob_close(&c->patterns[i]);
    changes_free_keys(c);
    new_backup_close(&c->x.made);
    int status = exchange_end(&c->x, error);
    allocator_free(&allocator, c);
    return path == NULL ? 2 : status;
}
