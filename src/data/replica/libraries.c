/* Makes, finds and deletes the records of libraries. */
#include "kv/data/libraries.h"

#include "kv/data/replica.h"

#include <stdarg.h>
#include <stdio.h>

/* --- the first line -------------------------------------------------------------------------- */

[[gnu::format(printf, 2, 3)]] static bool library_refuse(struct library *l, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(l->error, sizeof l->error, format, arguments);
    va_end(arguments);
    return false;
}

bool library_name_is_valid(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        uint8_t c = name.data[i];
        if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') && !(c >= '0' && c <= '9') &&
            c != '_')
            return false;
    }
    return name.size > 0;
}

static struct bytes library_unquote(struct bytes text)
{
    bool is_quoted = text.size >= 2 && (text.data[0] == '"' || text.data[0] == '\'') &&
                     text.data[text.size - 1] == text.data[0];
    return is_quoted ? bytes_of(text.data + 1, text.size - 2) : text;
}

/* options: the line after the engine. */
static bool library_read_name(struct library *l, struct bytes options, struct bytes *name)
{
    const struct bytes label = bytes_text("name=");
    for (struct bytes word; (word = library_unquote(bytes_take_word(&options))).size > 0;) {
        if (word.size < label.size ||
            !bytes_equal_ignoring_case(bytes_of(word.data, label.size), label))
            return library_refuse(l, "Invalid metadata value given: %.*s", (int)word.size,
                                  (const char *)word.data);
        if (name->data != nullptr)
            return library_refuse(l,
                                  "Invalid metadata value, name argument was given multiple times");
        *name = library_unquote(bytes_after(word, label.size));
    }
    if (name->data == nullptr)
        return library_refuse(l, "Library name was not given");
    if (name->size > LIBRARY_NAME_BYTES_MAX)
        return library_refuse(l, "the name of a library takes at most %u bytes",
                              LIBRARY_NAME_BYTES_MAX);
    return library_name_is_valid(*name) || library_refuse(l, LIBRARY_NAME_RULE);
}

bool library_read(struct library *l, struct bytes code)
{
    if (code.size < 2 || memcmp(code.data, "#!", 2) != 0)
        return library_refuse(l, "Missing library metadata");
    if (code.size > RECORD_VALUE_BYTES_MAX - RECORD_PART_HEAD - sizeof l->part)
        return library_refuse(l, "a library must be smaller than 512 MiB");
    struct bytes rest = code, name = {}, line = bytes_take_until(&rest, '\n');
    if (memchr(code.data, '\n', code.size) == nullptr)
        return library_refuse(l, "Invalid library metadata");
    line.size -= line.data[line.size - 1] == '\r';
    struct bytes engine = bytes_after(bytes_take_word(&line), 2);
    if (!library_read_name(l, line, &name))
        return false;
    if (!bytes_equal_ignoring_case(engine, bytes_text("lua")))
        return library_refuse(l, "Engine '%.*s' not found", (int)engine.size,
                              (const char *)engine.data);
    (void)snprintf(l->part, sizeof l->part, LIBRARY_PREFIX "%.*s", (int)name.size,
                   (const char *)name.data);
    l->record = (struct record){
        .key = bytes_text(""), .kind = RECORD_CLUSTER, .part = bytes_text(l->part), .value = code};
    return true;
}

/* --- the store ------------------------------------------------------------------------------- */

bool record_is_library(const struct record *rec)
{
    const size_t prefix = strlen(LIBRARY_PREFIX);
    return rec->kind == RECORD_CLUSTER && rec->part.size > prefix &&
           rec->part.size <= prefix + LIBRARY_NAME_BYTES_MAX &&
           memcmp(rec->part.data, LIBRARY_PREFIX, prefix) == 0;
}

bool library_is_live(const struct record *rec)
{
    return rec->value.size > 0 && record_is_library(rec);
}

bool libraries_find(const struct store *s, struct bytes name, struct record *rec)
{
    uint8_t part[sizeof LIBRARY_PREFIX + LIBRARY_NAME_BYTES_MAX] = LIBRARY_PREFIX;
    const size_t prefix = strlen(LIBRARY_PREFIX);
    if (name.size == 0 || name.size > LIBRARY_NAME_BYTES_MAX)
        return false;
    memcpy(part + prefix, name.data, name.size);
    return cluster_records_find(s, bytes_of(part, prefix + name.size), rec) && library_is_live(rec);
}

size_t libraries_count(const struct store *s)
{
    struct record rec;
    size_t count = 0;
    for (size_t i = 0; cluster_records_at(s, i, &rec); i++)
        count += library_is_live(&rec);
    return count;
}

bool libraries_next(const struct store *s, struct record *rec)
{
    while (cluster_records_next(s, rec)) {
        if (library_is_live(rec))
            return true;
    }
    return false;
}

int libraries_delete(struct replica *r, struct moment now, const struct record *rec)
{
    char part[sizeof LIBRARY_PREFIX + LIBRARY_NAME_BYTES_MAX] = "";
    memcpy(part, rec->part.data, rec->part.size); /* the write needs a NUL */
    return cluster_records_write(r, now, part, bytes_text(""));
}

int libraries_flush(struct replica *r, struct moment now)
{
    struct record rec;
    int error = 0;
    for (size_t i = 0; error == 0 && cluster_records_at(r->store, i, &rec); i++) {
        if (library_is_live(&rec))
            error = libraries_delete(r, now, &rec);
    }
    return error;
}
