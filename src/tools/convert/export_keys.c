/* Reads a backup key by key, and says why if it cannot. */
#include "export_keys.h"

#include "kv/data/libraries.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

int export_cannot_write(const struct exchange *x)
{
    fprintf(x->messages, "simple-kv: cannot write: %s\n", strerror(errno));
    return -EIO;
}

static int damaged(struct exchange *x, const char *what)
{
    fprintf(x->messages, "simple-kv: the backup %s at offset %" PRIu64 "\n", what,
            x->backup.file.reader.offset);
    return -EBADMSG;
}

int export_unreadable(struct exchange *x, int error)
{
    if (error == -ENOMEM)
        return exchange_out_of_memory(x);
    if (error == -EPROTONOSUPPORT)
        return damaged(x, "is of another format version");
    if (x->backup.copy_failed)
        fprintf(x->messages,
                "simple-kv: cannot copy the backup to a temporary file: %s; set TMPDIR to a "
                "directory with room for it\n",
                strerror(errno));
    else if (error != -EBADMSG)
        fprintf(x->messages, "simple-kv: cannot read: %s\n", strerror(errno));
    else if (x->backup.file.plain.has_long_window)
        fprintf(x->messages, "simple-kv: %s\n", x->backup.file.plain.damage);
    else if (x->backup.file.plain.damage != nullptr)
        fprintf(x->messages, "simple-kv: the backup is damaged: %s\n", x->backup.file.plain.damage);
    else if (x->backup.file.reader.offset == 0)
        fprintf(x->messages, "simple-kv: this is not a backup, or its beginning is damaged\n");
    else
        return damaged(x, x->backup.file.ended ? "is cut off" : "is damaged");
    return error;
}

static int export_visible(struct exchange *x, const struct record *rec,
                          const struct export_format *format)
{
    const struct kind *k = &record_kinds[rec->kind];
    struct bytes value;
    int result = shown_next(&x->shown, rec, x->now_ms, &value);
    if (result <= 0)
        return result == 0 ? 0 : exchange_out_of_memory(x);
    if (k->apply != nullptr) {
        k->apply(&x->string, rec->part, value);
    } else if (rec->kind == RECORD_KEY) {
        buffer_truncate(&x->string, 0);
        buffer_append(&x->string, value);
    }
    if (rec->kind == RECORD_COUNT) {
        buffer_truncate(&x->sum, 0);
        buffer_append(&x->sum, value);
    }
    if (buffer_failed(&x->string) || buffer_failed(&x->sum))
        return exchange_out_of_memory(x);
    return format->add(x, rec, value);
}

/* Increments count only if no later kind follows them. */
static int export_end_key(struct exchange *x, uint8_t held, const struct export_format *format)
{
    if (held == RECORD_COUNT && buffer_size(&x->sum) > 0)
        buffer_move(&x->string, &x->sum);
    int error = format->end_key != nullptr ? format->end_key(x) : 0;
    buffer_truncate(&x->string, 0);
    buffer_truncate(&x->sum, 0);
    return error;
}

/* next: as for shown_take_counter(). */
static int export_counter(struct exchange *x, const struct record *next,
                          const struct export_format *format)
{
    struct record field;
    return shown_take_counter(&x->shown, next, &field) ? format->add(x, &field, field.value) : 0;
}

static int export_record(struct exchange *x, const struct record *rec,
                         const struct export_format *format)
{
    const uint8_t held = x->shown.holds;
    if (library_is_live(rec) && format->library != nullptr) {
        int error = export_end_key(x, held, format);
        return error != 0 ? error : format->library(x, rec->value);
    }
    int step = shown_follow(&x->shown, rec), error = 0;
    if (step < 0)
        return exchange_out_of_memory(x);
    /* If two nodes have created a key at once, it can have parts of several types. Clients see only one. */
    const struct type *type = type_of_kind(x->shown.holds);
    if (step == SHOWN_NEW_KEY)
        error = export_end_key(x, held, format);
    else if (type != type_of_kind(held) && format->drop != nullptr)
        format->drop(x);
    if (error == 0 && format->record != nullptr)
        error = format->record(x, rec, step == SHOWN_NEW_KEY);
    if (error != 0 || format->add == nullptr || !shown_is_visible(&x->shown, rec, x->now_ms) ||
        type_of_kind(rec->kind) != type)
        return error;
    x->database = rec->database;
    x->expires_ms = x->shown.expires_ms;
    return export_visible(x, rec, format);
}

int export_open(struct exchange *x)
{
    int error = flat_file_open(&x->backup, x->in, &x->allocator);
    if (error == 0)
        error = segment_file_header(&x->backup.file);
    if (error == 0 && x->backup.file.reader.header.kind == SEGMENT_JOURNAL) {
        fprintf(x->messages, "simple-kv: this is a part of a journal; expected a backup\n");
        return -EINVAL;
    }
    return error == 0 ? 0 : export_unreadable(x, error);
}

static int export_records(struct exchange *x, const struct export_format *format)
{
    struct record rec;
    int more;
    while ((more = flat_file_next(&x->backup, &rec)) > 0) {
        int error = export_counter(x, &rec, format);
        if (error == 0)
            error = export_record(x, &rec, format);
        if (error != 0)
            return error;
    }
    int error = more == 0 ? export_counter(x, nullptr, format) : export_unreadable(x, more);
    return error != 0 ? error : export_end_key(x, x->shown.holds, format);
}

int export_keys(struct exchange *x, const struct export_format *format)
{
    int result = export_open(x);
    if (result == 0)
        result = export_records(x, format);
    flat_file_close(&x->backup);
    return result;
}
