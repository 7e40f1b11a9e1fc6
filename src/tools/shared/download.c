#include "download.h"

#include "kv/data/cluster_records.h"
#include "kv/disk/segment_reader.h"

#include <errno.h>
#include <inttypes.h>

/* Has a file or a visitor. */
struct download_sink {
    FILE *out;
    download_visitor *visit;
    void *owner;
    const bool *has_enough; /* the download ends once it is true; may be NULL */
};

/* Returns how many bytes at the front are verified, or an error. */
static int64_t verify_arrived(struct segment_reader *reader, struct bytes in,
                              struct download_sink to)
{
    struct segment_entry e;
    int64_t size = 1, verified = 0;
    while (size > 0 && !reader->complete) {
        struct bytes rest = bytes_after(in, (size_t)verified);
        bool is_header = reader->offset == 0;
        size = is_header ? segment_reader_begin(reader, rest, false)
                         : segment_reader_next(reader, rest, false, &e);
        if (size > 0 && !is_header && to.visit != nullptr)
            to.visit(to.owner, &e);
        verified += size;
    }
    return size < 0 ? size : verified;
}

static enum download_end download_broken(struct upstream *io, const struct segment_reader *reader,
                                         const char *how)
{
    upstream_fail(io, "the backup %s at offset %" PRIu64, how, reader->offset);
    return DOWNLOAD_BROKEN;
}

static enum download_end download_rest(struct upstream *io, struct download_sink to,
                                       struct meter *meter)
{
    struct segment_reader reader = {};
    for (;;) {
        struct bytes in = buffer_bytes(&io->replies);
        int64_t size = verify_arrived(&reader, in, to);
        if (size < 0)
            return download_broken(
                io, &reader, size == -EBADMSG ? "is damaged" : "is of another format version");
        if (to.out != nullptr && fwrite(in.data, 1, (size_t)size, to.out) != (size_t)size)
            return DOWNLOAD_UNWRITTEN;
        buffer_consume(&io->replies, (size_t)size);
        meter_add(meter, (size_t)size);
        if (reader.complete || (to.has_enough != nullptr && *to.has_enough))
            return to.out == nullptr || fflush(to.out) == 0 ? DOWNLOAD_WHOLE : DOWNLOAD_UNWRITTEN;
        if (upstream_read_more(io) != 0)
            return BIO_should_retry(io->in) ? DOWNLOAD_SILENT
                                            : download_broken(io, &reader, "is cut off");
    }
}

static enum download_end download_to(struct remote *node, struct download_sink to)
{
    struct upstream *io = &node->io;
    struct meter meter = {};
    buffer_consume(&io->replies, io->parsed);
    io->parsed = 0;
    io->is_known = false;
    io->timeout_s = DOWNLOAD_PATIENCE * upstream_timeout_s();
    remote_ask(node, "BACKUP", 0, nullptr);
    if (node->status == 0 && upstream_read_more(io) != 0)
        node->status = STATUS_CONNECT;
    if (node->status == 0 && buffer_bytes(&io->replies).data[0] != (uint8_t)SEGMENT_MAGIC[0])
        remote_read(node, (uint8_t)SEGMENT_MAGIC[0]); /* fails, with the node's reason */
    if (node->status != 0)
        return DOWNLOAD_REFUSED;
    enum download_end end = download_rest(io, to, &meter);
    int error = errno;
    meter_end(&meter);
    errno = error;
    return end;
}

enum download_end download_backup(struct remote *node, FILE *out)
{
    return download_to(node, (struct download_sink){.out = out});
}

enum download_end download_entries(struct remote *node, download_visitor *visit, void *owner)
{
    return download_to(node, (struct download_sink){.visit = visit, .owner = owner});
}

struct map_search {
    struct buffer *text;
    bool has_ended;
};

/* Only the record of the slots can come before that of the map. */
static void look_for_map(void *search, const struct segment_entry *e)
{
    struct map_search *s = search;
    if (s->has_ended || e->kind != ENTRY_RECORD || record_is_backup_slots(&e->record))
        return;
    s->has_ended = true;
    if (record_is_backup_map(&e->record))
        buffer_append(s->text, e->record.value);
}

void download_map(struct remote *node)
{
    remote_query(node, "RESHARD MAP");
    if (!remote_refused_with(node, "NOPERM"))
        return;
    struct map_search s = {.text = &node->info};
    struct remote other;
    remote_init_like(&other, node);
    remote_connect(&other);
    buffer_truncate(s.text, 0);
    download_to(&other, (struct download_sink){
                            .visit = look_for_map, .owner = &s, .has_enough = &s.has_ended});
    remote_close(&other);
    if (buffer_size(s.text) > 0)
        node->status = 0;
}
