/* Every version of redis-cli understands a dump whose size comes first. So the dump waits in a file until it is complete. */
#include "kv/tools/sync_answer.h"

#include "kv/formats/flat_file.h"

#include "kv/server/arrivals.h"
#include "kv/server/converter.h"
#include "kv/server/given_file.h"
#include "kv/server/own_aof.h"
#include "kv/server/own_dump.h"
#include "kv/tools/export_rdb.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define MESSAGES_BYTES    4096u
#define ANSWER_COPY_BYTES (64u << 10)

/* If several nodes start from their saved dumps, only one must count: see kv/data/rdb_origin.h. Redis ignores an id of
 * this length. */
#define SAVED_REPL_ID "simple-kv"

/* If the memory of a container runs out, the kernel must end this process, not the node. */
static void offer_to_oom_killer(void)
{
    FILE *file = fopen("/proc/self/oom_score_adj", "we");
    if (file == nullptr)
        return;
    fputs("1000", file);
    fclose(file);
}

static int answer_error(FILE *out, const char *reason)
{
    fprintf(out, "-ERR cannot make a dump: %.*s\r\n", (int)strcspn(reason, "\r\n"), reason);
    return 1;
}

static int answer_dump(FILE *out, FILE *dump)
{
    uint8_t piece[ANSWER_COPY_BYTES];
    off_t size = ftello(dump);
    if (size < 0 || fseeko(dump, 0, SEEK_SET) != 0)
        return answer_error(out, strerror(errno));
    fprintf(out, "$%lld\r\n", (long long)size);
    for (size_t got; !ferror(out) && (got = fread(piece, 1, sizeof piece, dump)) > 0;)
        fwrite(piece, 1, got, out);
    return ferror(dump) || ferror(out) ? 1 : 0;
}

/* The reason of a failure is the last message. */
static const char *last_message(const char *messages)
{
    static const char PREFIX[] = "simple-kv: ";
    for (const char *at; (at = strstr(messages, PREFIX)) != nullptr;)
        messages = at + strlen(PREFIX);
    return messages;
}

static void prepare_process(FILE *in, const char *directory)
{
    offer_to_oom_killer();
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* it must not replace a dump of the node's next run */
    struct pollfd node = {.fd = fileno(in)};
    if (poll(&node, 1, 0) > 0 && (node.revents & POLLHUP) != 0) /* it has ended before that */
        _exit(1);
    if (directory[0] != '\0')
        setenv("TMPDIR", directory, 0);
}

/* Returns NULL, or the reason of a failure, which may be in `text`. text: zeroed. */
static const char *convert_backup(FILE *in, FILE *dump, const struct export_rdb_form *form,
                                  char text[MESSAGES_BYTES], char clash[EXPORT_RDB_CLASH_BYTES])
{
    FILE *messages = fmemopen(text, MESSAGES_BYTES - 1, "w");
    if (messages == nullptr)
        return strerror(errno);
    int status = exchange_export_rdb(in, dump, messages, form, clash);
    fclose(messages);
    return status == 0 ? nullptr : last_message(text);
}

int sync_answer_run(FILE *in, FILE *out, const char *directory, bool compresses)
{
    /* A start tells dumps apart by their size and both ends. With an old tail, only the beginning can differ. */
    char made[48];
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    snprintf(made, sizeof made, "%lld.%09ld", (long long)now.tv_sec, now.tv_nsec);
    const struct export_rdb_form form = {"made-at", made, compresses};
    char text[MESSAGES_BYTES] = "", clash[EXPORT_RDB_CLASH_BYTES] = "";
    prepare_process(in, directory);
    FILE *dump = flat_file_temporary();
    if (dump == nullptr)
        return answer_error(out, strerror(errno));
    const char *reason = convert_backup(in, dump, &form, text, clash);
    if (reason == nullptr && clash[0] != '\0') /* the answer has no room for a warning */
        reason = clash;
    int status = reason == nullptr ? answer_dump(out, dump) : answer_error(out, reason);
    if (status == 0)
        arrivals_note_served(directory, fileno(dump));
    fclose(dump);
    return status;
}

enum { SAVE_DIRECTORY, SAVE_DUMP_NAME, SAVE_FILES, SAVE_AOF_FOLDER, SAVE_AOF_NAME };

static int publish_aof(const struct own_dump *d, char *const *arguments, char *kept)
{
    struct allocator allocator = allocator_of_c_library();
    struct aof_list list;
    aof_list_find(&list, d->directory, arguments[SAVE_AOF_FOLDER], arguments[SAVE_AOF_NAME],
                  &allocator);
    bool is_wanted = arguments[SAVE_FILES][0] != CONVERTER_PRESENT || list.name[0] != '\0';
    int error = is_wanted ? own_aof_publish(&list, fileno(d->file), kept) : 0;
    aof_list_close(&list);
    return error;
}

/* The dump comes first, because the old one frees the room for the copy. Returns NULL, or the reason of a failure. */
static const char *publish_save(struct own_dump *d, char *const *arguments, char *kept_aof,
                                char text[MESSAGES_BYTES])
{
    const char files = arguments[SAVE_FILES][0];
    if (fflush(d->file) != 0)
        return strerror(errno);
    int error = files == CONVERTER_AOF ? 0 : own_dump_publish(d, arguments[SAVE_DUMP_NAME]);
    if (error != 0)
        return strerror(-error);
    error = files == CONVERTER_DUMP ? 0 : publish_aof(d, arguments, kept_aof);
    if (error == 0)
        return nullptr;
    snprintf(text, MESSAGES_BYTES, "cannot replace the append-only file: %s", strerror(-error));
    return text;
}

int sync_answer_save(FILE *in, FILE *out, char *const *arguments, bool compresses)
{
    const struct export_rdb_form form = {"repl-id", SAVED_REPL_ID, compresses};
    const char *directory = arguments[SAVE_DIRECTORY];
    char kept_aof[GIVEN_FILE_NAME_BYTES] = "";
    char text[MESSAGES_BYTES] = "", clash[EXPORT_RDB_CLASH_BYTES] = "";
    struct own_dump d;
    prepare_process(in, directory);
    int error = own_dump_create(&d, directory);
    const char *reason =
        error != 0 ? strerror(-error) : convert_backup(in, d.file, &form, text, clash);
    if (reason == nullptr)
        reason = publish_save(&d, arguments, kept_aof, text);
    own_dump_close(&d);
    if (reason == nullptr)
        fprintf(out, "+%s/%s\n%s", d.kept, kept_aof, clash);
    else
        fprintf(out, "-%s\n%s", reason, clash);
    return reason != nullptr;
}
