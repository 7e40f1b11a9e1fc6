/* Every version of redis-cli understands a dump whose size comes first. So the dump waits in a file until it is complete. */
#include "kv/tools/sync_answer.h"

#include "flat_file.h"

#include "kv/tools/export_rdb.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define MESSAGES_BYTES    4096u
#define ANSWER_COPY_BYTES (64u << 10)

/* If the memory of a container runs out, the kernel must end this process, not the node. */
static void offer_to_oom_killer(void)
{
    FILE *file = fopen("/proc/self/oom_score_adj", "we");
    if (file == NULL)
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
    for (const char *at; (at = strstr(messages, PREFIX)) != NULL;)
        messages = at + strlen(PREFIX);
    return messages;
}

int sync_answer_run(FILE *in, FILE *out, const char *directory)
{
    char text[MESSAGES_BYTES] = "";
    offer_to_oom_killer();
    if (directory[0] != '\0')
        setenv("TMPDIR", directory, 0);
    FILE *dump = flat_file_temporary();
    FILE *messages = dump == NULL ? NULL : fmemopen(text, sizeof text - 1, "w");
    int status = messages == NULL ? answer_error(out, strerror(errno)) : 0;
    if (messages != NULL) {
        status = exchange_export_rdb(in, dump, messages);
        fclose(messages);
        status = status == 0 ? answer_dump(out, dump) : answer_error(out, last_message(text));
    }
    if (dump != NULL)
        fclose(dump);
    return status;
}
