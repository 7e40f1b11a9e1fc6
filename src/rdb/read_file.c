/* Reads a dump.rdb: "REDIS" and 4 digits, or "VALKEY" and 3; entries; END; and a checksum (8) of all before it.
 *
 * An entry begins with a byte: an opcode, or the type of a value, which the key (S) and the value follow. No entry says
 * how long it is, so nothing can be read after an unknown one. L is a length, and S a string: see read_input.c. */
#include "read_internal.h"

#include "kv/data/libraries.h"

#include <errno.h>

enum opcode {
    SLOT = 244, /* three L */
    FUNCTIONS = 245, /* S: the source of a library */
    MODULE = 247, /* three L, the first of which is the module's id, and its items */
    IDLE = 248, /* L */
    FREQUENCY = 249, /* 1 byte */
    FACT = 250, /* S name, S value */
    SIZES = 251, /* two L */
    EXPIRY_MS = 252, /* of the next key: 8 bytes */
    EXPIRY_SECONDS = 253, /* 4 bytes */
    DATABASE = 254, /* L */
    END = 255
};

#define VERSION_WITH_CHECKSUM   5u
#define END_BYTES               9u /* with the checksum */
#define COMMAND_BEGINNING_BYTES 16u
#define MODULE_NAME_BYTES       9u

/* A server that sends a dump without saving it first marks the end with that many hexadecimal digits. */
#define TRANSFER_MARK_BYTES 40u

struct reading {
    struct rdb_reader r;
    const struct rdb_visitor *visitor;
    struct rdb_key key;
    struct buffer key_name;
};

/* Returns the version, or 0 if these are not the first bytes of a dump. */
static uint64_t version_of(struct bytes beginning)
{
    uint64_t version = 0;
    if (beginning.size < RDB_MAGIC_BYTES)
        return 0;
    size_t letters = memcmp(beginning.data, "REDIS", 5) == 0    ? 5
                     : memcmp(beginning.data, "VALKEY", 6) == 0 ? 6
                                                                : 0;
    if (letters > 0)
        bytes_parse_u64(bytes_of(beginning.data + letters, RDB_MAGIC_BYTES - letters), &version);
    return version;
}

bool rdb_is_file(struct bytes beginning)
{
    return version_of(beginning) != 0;
}

/* An id has 6 bits for each letter of the name, and 10 bits for a version. */
static struct bytes module_name(uint64_t id, uint8_t name[MODULE_NAME_BYTES])
{
    static const uint8_t letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    for (unsigned i = 0; i < MODULE_NAME_BYTES; i++)
        name[i] = letters[(id >> (58 - 6 * i)) & 63];
    return bytes_of(name, id == 0 ? 0 : MODULE_NAME_BYTES);
}

static void tell_lack(struct reading *f, const struct rdb_key *key, const char *what,
                      struct bytes name)
{
    if (f->r.error == 0)
        f->visitor->lacks(f->visitor->sink.context, key, what, name);
}

static int ignore_record(void *, struct record *)
{
    return 0;
}

static void read_key(struct reading *f, uint8_t type)
{
    struct rdb_reader *r = &f->r;
    uint8_t module[MODULE_NAME_BYTES];
    f->key.name = rdb_copy_string(r, &f->key_name);
    bool fits = f->key.name.size <= RECORD_KEY_BYTES_MAX;
    r->sink = fits ? f->visitor->sink : (struct rdb_sink){.take = ignore_record};
    if (!fits)
        f->key.name.size = RECORD_KEY_BYTES_MAX;
    else if (r->error == 0)
        rdb_fail(r, f->visitor->key(r->sink.context, &f->key), nullptr);
    r->now_ms = *f->visitor->now_ms;
    rdb_read_value(r, type);
    if (!fits)
        tell_lack(f, &f->key, "a key of more than 65535 bytes", bytes_of(nullptr, 0));
    else if (r->lacks != nullptr)
        tell_lack(f, &f->key, r->lacks, module_name(r->module, module));
    f->key.expires_ms = 0;
}

static void read_expiry(struct reading *f, size_t size, uint64_t unit_ms)
{
    uint64_t ms = rdb_take_fixed(&f->r, size) * unit_ms;
    f->key.expires_ms = ms == 0 || ms > RECORD_EXPIRES_MAX ? 1 : ms; /* 1970 or earlier */
}

static void read_fact(struct reading *f)
{
    struct bytes name = rdb_copy_string(&f->r, &f->r.name), value = rdb_take_string(&f->r);
    if (f->r.error == 0)
        f->visitor->fact(f->visitor->sink.context, name, value);
}

static void skip_data_of_module(struct reading *f)
{
    uint8_t name[MODULE_NAME_BYTES];
    uint64_t id = rdb_take_length(&f->r);
    rdb_skip_lengths(&f->r, 2);
    rdb_skip_module(&f->r);
    tell_lack(f, nullptr, "data of a module", module_name(id, name));
}

static void read_library(struct reading *f)
{
    struct library l;
    struct bytes code = rdb_take_string(&f->r);
    if (!library_read(&l, code))
        tell_lack(f, nullptr, "a library with this first line", bytes_take_until(&code, '\n'));
    else if (f->r.error == 0 && f->visitor->library != nullptr)
        rdb_fail(&f->r, f->visitor->library(f->visitor->sink.context, &l.record), nullptr);
}

static void read_file_entry(struct reading *f, uint8_t type)
{
    switch (type) {
    case SLOT:
        rdb_skip_lengths(&f->r, 3);
        break;
    case FUNCTIONS:
        read_library(f);
        break;
    case MODULE:
        skip_data_of_module(f);
        break;
    case IDLE:
        rdb_skip_lengths(&f->r, 1);
        break;
    case FREQUENCY:
        rdb_take(&f->r, 1);
        break;
    case FACT:
        read_fact(f);
        break;
    case SIZES:
        rdb_skip_lengths(&f->r, 2);
        break;
    case EXPIRY_MS:
        read_expiry(f, 8, 1);
        break;
    case EXPIRY_SECONDS:
        read_expiry(f, 4, 1000);
        break;
    case DATABASE:
        f->key.database = rdb_take_length(&f->r);
        break;
    default:
        if (rdb_knows_type(&f->r, type))
            read_key(f, type);
        else
            rdb_fail(&f->r, -ENOTSUP, "an unknown type");
    }
}

/* As in an append-only file: "*3\r\n$", or "#TS:" before a time. */
static bool begins_with_command(struct bytes rest)
{
    uint64_t count;
    if (rest.size >= 4 && memcmp(rest.data, "#TS:", 4) == 0)
        return true;
    const struct bytes line = bytes_take_until(&rest, '\r');
    return line.size > 0 && line.data[0] == '*' && bytes_parse_u64(bytes_after(line, 1), &count) &&
           rest.size >= 2 && memcmp(rest.data, "\n$", 2) == 0;
}

/* A value in an old tail may contain a dump. So only one after an end counts: that of this dump, or that of the tail. */
static bool finds_another_dump(struct rdb_reader *r)
{
    for (uint64_t at = 0; rdb_has(r, END_BYTES + RDB_MAGIC_BYTES); at++) {
        if ((at <= TRANSFER_MARK_BYTES && rdb_is_file(r->rest)) ||
            (r->rest.data[0] == END && rdb_is_file(bytes_after(r->rest, END_BYTES))))
            return true;
        r->rest = bytes_after(r->rest, 1);
    }
    return false;
}

static void read_end(struct rdb_reader *r, uint64_t version)
{
    uint64_t computed = rdb_checksum(r);
    uint64_t stated = version >= VERSION_WITH_CHECKSUM ? rdb_take_fixed(r, 8) : 0;
    if (stated != 0 && stated != computed) /* 0 comes from "rdbchecksum no" */
        rdb_fail(r, -EBADMSG, "the checksum is wrong");
}

/* redis-cli --rdb leaves the tail of a longer file that it overwrites. Redis ignores any tail, even one with data. */
static void read_tail(struct rdb_reader *r, uint64_t version)
{
    rdb_has(r, COMMAND_BEGINNING_BYTES);
    if (begins_with_command(r->rest))
        rdb_fail(r, -EMSGSIZE, "commands follow");
    else if (version < VERSION_WITH_CHECKSUM) /* one damaged byte can look like its end */
        rdb_fail(r, -EBADMSG, "other bytes follow the end");
    else if (finds_another_dump(r))
        rdb_fail(r, -EBADMSG, "another dump follows the end");
}

int rdb_read_file(const struct rdb_source *source, const struct rdb_visitor *visitor,
                  struct allocator *allocator, struct rdb_outcome *outcome)
{
    struct reading f = {.visitor = visitor};
    struct rdb_reader *r = &f.r;
    uint8_t type = 0;
    rdb_reader_init(r, allocator);
    buffer_init(&f.key_name, allocator);
    r->source = source;
    uint64_t version = rdb_has(r, RDB_MAGIC_BYTES) ? version_of(r->rest) : 0;
    if (version == 0)
        rdb_fail(r, -EILSEQ, "no dump.rdb");
    else
        r->valkey = r->rest.data[0] == 'V';
    rdb_take(r, RDB_MAGIC_BYTES);
    while (r->error == 0 && (type = (uint8_t)rdb_take_fixed(r, 1)) != END)
        read_file_entry(&f, type);
    if (r->error == 0)
        read_end(r, version);
    const uint64_t offset = rdb_offset(r);
    const bool has_tail = r->error == 0 && rdb_has(r, 1);
    if (has_tail)
        read_tail(r, version);
    *outcome = (struct rdb_outcome){.offset = offset,
                                    .why = r->why,
                                    .type = type,
                                    .is_at_end = type == END,
                                    .has_tail = has_tail};
    buffer_close(&f.key_name);
    rdb_reader_close(r);
    return r->error;
}
