/* Runs the conversion of a dump.rdb for the command line. */
#include "import_rdb.h"

#include "kv/formats/aof_reader.h"
#include "kv/formats/redis_dump.h"
#include "kv/tools/verify.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/random.h>

static int peek(FILE *in)
{
    return ungetc(getc(in), in);
}

bool import_rdb_is_meant(FILE *in)
{
    int first = peek(in); /* of REDIS, VALKEY or a command */
    return first > 0 && strchr("RV*", first) != nullptr;
}

static void print_line(void *messages, const char *line)
{
    fprintf(messages, "simple-kv: %s\n", line);
}

int import_rdb(FILE *in, FILE *out, FILE *messages, const struct options *o)
{
    struct allocator allocator = allocator_of_c_library();
    struct redis_dump d = {.databases = o->databases,
                           .skip_unsupported = o->skip_unsupported,
                           .warn = print_line,
                           .context = messages};
    if (peek(in) == '*') {
        print_line(messages, "these are commands; " REDIS_DUMP_INSTEAD_OF_AOF);
        return 1;
    }
    if (getrandom(&d.origin, sizeof d.origin, 0) != sizeof d.origin) {
        fprintf(messages, "simple-kv: no randomness: %s\n", strerror(errno));
        return 1;
    }
    int error = redis_dump_convert(&d, in, out, &allocator);
    if (error != 0) {
        print_line(messages,
                   error == -EILSEQ
                       ? "expected JSON lines, or a dump.rdb, which may be packed by zstd or gzip"
                       : d.reason);
        return 1;
    }
    if (d.expired > 0)
        fprintf(messages, "simple-kv: keys that have expired already: %" PRIu64 "\n", d.expired);
    fprintf(messages, "%" PRIu64 " keys\n", d.keys);
    return 0;
}

/* Also true for a base, such as appendonly.aof.1.base.rdb. */
static bool is_named_append_only(const char *path)
{
    const char *name = strrchr(path, '/');
    const char *ending = strstr(name != nullptr ? name : path, ".aof");
    return ending != nullptr && (ending[4] == '\0' || ending[4] == '.');
}

/* Reads the commands after the dump as a start does, but runs none. A start reads no packed append-only file. */
static bool finds_damaged_command(struct redis_dump *d, FILE *file, struct allocator *allocator)
{
    struct aof_reader reader;
    int more = 1;
    if (fseeko(file, 0, SEEK_SET) != 0 || !import_rdb_is_meant(file) ||
        fseeko(file, (off_t)d->bytes, SEEK_SET) != 0)
        return false;
    aof_reader_init(&reader, file, d->bytes, allocator);
    while (more > 0)
        more = aof_reader_next(&reader);
    if (more == -EBADMSG)
        snprintf(d->reason, sizeof d->reason,
                 "the append-only file is damaged at offset %" PRIu64 "; " AOF_READER_REPAIR,
                 reader.offset);
    aof_reader_close(&reader);
    return more == -EBADMSG;
}

int import_rdb_check(const char *path, bool skip_unsupported)
{
    struct allocator allocator = allocator_of_c_library();
    struct redis_dump d = {.databases = UINT8_MAX + 1,
                           .is_append_only = is_named_append_only(path),
                           .skip_unsupported = skip_unsupported,
                           .warn = print_line,
                           .context = stderr};
    FILE *file = fopen(path, "rb");
    if (file == nullptr)
        return -EILSEQ;
    int error = redis_dump_convert(&d, file, nullptr, &allocator);
    if (error == -EMSGSIZE && finds_damaged_command(&d, file, &allocator))
        error = -EBADMSG;
    fclose(file);
    if (error != 0 && d.bytes == 0)
        return -EILSEQ;
    if (error != 0 && error != -EBADMSG) {
        fprintf(stderr, "simple-kv: check \"%s\": %s\n", path, d.reason);
        return VERIFY_UNREADABLE;
    }
    printf("dump.rdb   %s  %" PRIu64 " bytes of data\n", path, d.bytes);
    printf("records    %" PRIu64 "\n", d.records);
    printf("keys       %" PRIu64 "\n", d.keys);
    printf("expired    %" PRIu64 "\n", d.expired);
    printf("damage     %s\n", error == 0 ? "none" : d.reason);
    return error == 0 ? VERIFY_CLEAN : VERIFY_DAMAGED;
}
