/* Decompresses the input, and passes it to the reader of its format. */
#include "kv/tools/unpack.h"

#include "export_keys.h"
#include "import_rdb.h"

#include <errno.h>

static ssize_t read_unpacked(void *plain, char *at, size_t size)
{
    struct plain *p = plain;
    size_t got = p->damage != nullptr ? 0 : plain_read(p, (uint8_t *)at, size);
    if (p->damage != nullptr)
        errno = EBADMSG;
    return p->damage != nullptr || ferror(p->file) ? -1 : (ssize_t)got;
}

/* A shell can add text after a backup, and a tape zeros. Every backup and dump has other bytes, also when it is packed. */
static bool is_padding(int byte)
{
    return byte >= ' ' || strchr("\t\n\r\033", byte) != nullptr; /* also finds 0 */
}

static int refuse_second_file(struct exchange *x)
{
    struct bytes rest = buffer_bytes(&x->backup.file.in);
    int byte = 0;
    for (size_t i = 0; byte != EOF && is_padding(byte); i++)
        byte = i < rest.size ? rest.data[i] : getc(x->in);
    if (byte == EOF)
        return 0;
    fprintf(x->messages, "simple-kv: more data follows the end of the backup; give each backup as "
                         "a file of its own, or restore one after the other\n");
    return -EINVAL;
}

/* Verifies a backup while it copies it. Leaves out text before the header, such as the reply to AUTH. */
static int copy_backup(struct exchange *x)
{
    struct segment_file *f = &x->backup.file;
    struct segment_entry e;
    int more = export_open(x);
    if (more != 0)
        return more;
    size_t skipped = f->taken - SEGMENT_HEADER_BYTES;
    do {
        if (fwrite(buffer_bytes(&f->in).data + skipped, f->taken - skipped, 1, x->out) != 1)
            return export_cannot_write(x);
        skipped = 0;
    } while ((more = segment_file_next(f, &e)) > 0);
    return more == 0 ? refuse_second_file(x) : export_unreadable(x, more);
}

static int convert_unpacked(FILE *in, FILE *out, FILE *messages, const struct options *o)
{
    struct exchange x;
    if (import_rdb_is_meant(in))
        return import_rdb(in, out, messages, o);
    if (o->import_json)
        return exchange_import(in, out, messages, o->databases);
    exchange_begin(&x, in, out, messages);
    int result = copy_backup(&x);
    flat_file_close(&x.backup);
    return exchange_end(&x, result);
}

int unpack_run(FILE *in, FILE *out, FILE *messages, const struct options *o, bool *is_dump)
{
    struct allocator allocator = allocator_of_c_library();
    struct plain plain;
    FILE *unpacked = nullptr;
    int status = 1;
    int error = plain_open_with_gzip(&plain, in, &allocator);
    if (ferror(in)) {
        fprintf(messages, "simple-kv: cannot read: %s\n", strerror(errno));
        plain_close(&plain);
        return status;
    }
    if (error == 0)
        unpacked = fopencookie(&plain, "r", (cookie_io_functions_t){.read = read_unpacked});
    if (unpacked != nullptr) {
        if (is_dump != nullptr)
            *is_dump = import_rdb_is_meant(unpacked);
        status = convert_unpacked(unpacked, out, messages, o);
        while (status == 0 && getc(unpacked) != EOF)
            continue; /* a compressed file has its checksum at the end */
        fclose(unpacked);
    }
    const char *fault = unpacked == nullptr ? "out of memory" : plain.damage;
    if (fault != nullptr)
        fprintf(messages, "simple-kv: %s\n", fault);
    plain_close(&plain);
    return fault != nullptr ? 1 : status;
}
