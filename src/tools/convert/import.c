/* --import: converts JSON lines to a backup, one line at a time. */
#include "exchange_internal.h"

#include "kv/base/base64.h"
#include "kv/data/libraries.h"
#include "kv/data/score.h"
#include "kv/formats/json_line.h"
#include "kv/options/escape.h"
#include "kv/server/memory_limit.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/random.h>

/* A line may take this part of the memory limit: the conversion holds several copies of it. */
#define LINE_MEMORY_PART 4u

[[gnu::format(printf, 2, 3)]] static int wrong(struct exchange *x, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    fprintf(x->messages, "simple-kv: line %" PRIu64 ": ", x->line_number);
    vfprintf(x->messages, format, arguments);
    fputc('\n', x->messages);
    va_end(arguments);
    return -EINVAL;
}

/* Says where in the line something is wrong. name: of a field or part, or NULL. */
static int wrong_at(struct exchange *x, const char *expected, const char *name)
{
    char shown[100];
    if (name == nullptr)
        return wrong(x, "expected %s", expected);
    escape_text(shown, sizeof shown, name, strlen(name), ESCAPE_TEXT);
    return wrong(x, "expected %s; see \"%s\"", expected, shown);
}

/* error: of the backup. */
static int tell_if_failed(struct exchange *x, int error)
{
    if (error == -ENOMEM)
        return exchange_out_of_memory(x);
    if (error != 0)
        fprintf(x->messages, "simple-kv: cannot write: %s\n", strerror(-error));
    return error;
}

/* Reads the text field names[0] or the base64 field names[1]. Appends decoded base64 to x->text and
 * sets *in_text. Then out->data is NULL, because x->text may still move. */
static int find_bytes(struct exchange *x, const json_t *object, const char *const names[2],
                      struct bytes *out, bool *in_text)
{
    const json_t *plain = json_object_get(object, names[0]);
    const json_t *encoded = json_object_get(object, names[1]);
    const json_t *given = plain != nullptr ? plain : encoded;
    if ((plain == nullptr) == (encoded == nullptr) || !json_is_string(given))
        return wrong(x, "expected one text, \"%s\" or \"%s\"", names[0], names[1]);
    struct bytes text = bytes_of(json_string_value(given), json_string_length(given));
    size_t before = buffer_size(&x->text);
    *in_text = encoded != nullptr;
    *out = text;
    if (!*in_text)
        return 0;
    if (base64_decode(text, &x->text) != 0)
        return wrong(x, "\"%s\" is no base64", names[1]);
    *out = bytes_of(nullptr, buffer_size(&x->text) - before);
    return buffer_failed(&x->text) ? exchange_out_of_memory(x) : 0;
}

static int find_expiry(struct exchange *x, const json_t *object, uint64_t *expires_ms)
{
    const json_t *given = json_object_get(object, "expires_ms");
    *expires_ms = 0;
    if (given == nullptr)
        return 0;
    if (!json_is_integer(given) || json_integer_value(given) <= 0)
        return wrong(x, "expected \"expires_ms\" to be Unix milliseconds, a whole number over 0");
    *expires_ms = (uint64_t)json_integer_value(given);
    return 0;
}

static int find_database(struct exchange *x, const json_t *object, uint8_t *database)
{
    const json_t *given = json_object_get(object, "database");
    if (given == nullptr)
        return 0;
    if (!json_is_integer(given) || json_integer_value(given) < 0 ||
        json_integer_value(given) >= (json_int_t)x->databases)
        return wrong(x, "expected \"database\" to be a whole number from 0 to %u (--databases)",
                     (unsigned)x->databases - 1);
    *database = (uint8_t)json_integer_value(given);
    return 0;
}

static int add_record(struct exchange *x, const struct record *rec)
{
    return tell_if_failed(x, new_backup_add(&x->made, rec));
}

static int import_value(struct exchange *x, const json_t *object, struct record *rec)
{
    bool in_text;
    buffer_truncate(&x->text, 0);
    int result = find_bytes(x, object, x->type->json_fields, &rec->value, &in_text);
    if (result != 0)
        return result;
    if (in_text && rec->value.size > 0)
        rec->value.data = buffer_bytes(&x->text).data;
    if (rec->value.size > RECORD_VALUE_BYTES_MAX)
        return wrong(x, "expected a value of at most 512 MiB");
    return add_record(x, rec);
}

/* --- the parts of a key -------------------------------------------------------------------- */

/* name: of the part that is wrong, or NULL. */
static int wrong_part(struct exchange *x, const char *field, const char *name)
{
    char expected[120];
    snprintf(expected, sizeof expected, "\"%s\" to look like %s%s", field, x->type->json_example,
             field == x->type->json_fields[1] ? " with its texts in base64" : "");
    return wrong_at(x, expected, name);
}

static bool read_text(const json_t *text, struct bytes *bytes)
{
    *bytes = json_is_string(text) ? bytes_of(json_string_value(text), json_string_length(text))
                                  : bytes_of(nullptr, 0);
    return json_is_string(text);
}

/* at: SCORE_BYTES, for the bytes that a record stores. */
static bool read_score(const json_t *number, uint8_t *at, struct bytes *bytes)
{
    struct bytes text;
    double score = json_number_value(number);
    bool valid = json_is_number(number);
    if (read_text(number, &text)) {
        bool negative = text.size > 0 && text.data[0] == '-';
        valid = bytes_equal_ignoring_case(bytes_after(text, negative), bytes_text("inf"));
        score = negative ? -INFINITY : INFINITY;
    }
    *bytes = score_write(score, at);
    return valid;
}

/* Decodes the part and its value from base64. False if they are none, or out of memory. */
static bool decode_part(struct exchange *x, struct record *rec)
{
    bool is_score = x->type->value == TYPE_VALUE_SCORE, has_name = x->type->has_names;
    buffer_truncate(&x->text, 0);
    if (has_name && base64_decode(rec->part, &x->text) != 0)
        return false;
    size_t name_bytes = buffer_size(&x->text);
    if ((!is_score && base64_decode(rec->value, &x->text) != 0) || buffer_failed(&x->text))
        return false;
    struct bytes text = buffer_bytes(&x->text);
    rec->part = has_name ? bytes_of(text.data, name_bytes) : rec->part;
    rec->value = is_score ? rec->value : bytes_after(text, name_bytes);
    return true;
}

/* Adds a part that the field of a line shows.
 *
 * name     in an object, otherwise NULL
 * content  what follows the name, or is in the list */
static int import_part(struct exchange *x, struct record *rec, const char *field, const char *name,
                       const json_t *content)
{
    uint8_t score[SCORE_BYTES];
    bool valid = x->type->value == TYPE_VALUE_SCORE ? read_score(content, score, &rec->value)
                                                    : read_text(content, &rec->value);
    if (name != nullptr)
        rec->part = bytes_text(name);
    if (x->type->value == TYPE_VALUE_NONE) {
        rec->part = rec->value;
        rec->value = bytes_of(nullptr, 0);
    }
    if (!x->type->has_names)
        rec->part = bytes_of(nullptr, POSITION_BYTES); /* the backup sets it */
    if (!valid || (field == x->type->json_fields[1] && !decode_part(x, rec)))
        return buffer_failed(&x->text) ? exchange_out_of_memory(x) : wrong_part(x, field, name);
    if (rec->part.size > RECORD_PART_BYTES_MAX)
        return wrong(x, "expected names of fields and members of at most 8 MiB");
    if (record_part_bytes(rec) + rec->value.size > RECORD_VALUE_BYTES_MAX)
        return wrong(x, "expected a name and a value of at most 512 MiB");
    return add_record(x, rec);
}

/* field: of the line, with parts of this kind. deadlines: of these parts, or NULL. */
static int import_parts(struct exchange *x, struct record *rec, const char *field, json_t *parts,
                        const json_t *deadlines)
{
    const char *name;
    json_t *content;
    size_t i;
    int result = 0;
    if (!(exchange_is_object(x->type) ? json_is_object(parts) : json_is_array(parts)))
        return wrong_part(x, field, nullptr);
    json_array_foreach(parts, i, content)
    {
        if (result == 0)
            result = import_part(x, rec, field, nullptr, content);
    }
    json_object_foreach(parts, name, content)
    {
        rec->expires_ms = (uint64_t)json_integer_value(json_object_get(deadlines, name));
        if (result == 0)
            result = import_part(x, rec, field, name, content);
    }
    return result;
}

static int import_xstream(struct exchange *x, struct record *rec, const char *field, json_t *parts)
{
    int result = json_is_array(parts) ? 0 : wrong_part(x, field, nullptr);
    for (size_t i = 0; i < json_array_size(parts) && result == 0; i++) {
        int error = xstream_from_json(x, json_array_get(parts, i), rec);
        if (error == -EINVAL)
            result =
                wrong(x,
                      "expected \"%s\" to look like %s, or as in docs/internals/files.md; see its "
                      "element %zu",
                      field, x->type->json_example, i + 1);
        else
            result = error != 0 ? exchange_out_of_memory(x) : add_record(x, rec);
    }
    return result;
}

/* goes_on: the line before had other parts of the same key. */
static int import_key(struct exchange *x, json_t *object, const struct record *key, bool goes_on)
{
    struct record part = *key;
    part.kind = x->type->kind;
    part.expires_ms = 0;
    int result = goes_on ? 0 : tell_if_failed(x, new_backup_add_collection(&x->made, key));
    for (int i = 0; i < 2 && result == 0; i++) {
        const char *field = x->type->json_fields[i];
        json_t *parts = field == nullptr ? nullptr : json_object_get(object, field);
        if (parts != nullptr)
            result = x->type->value == TYPE_VALUE_STREAM
                         ? import_xstream(x, &part, field, parts)
                         : import_parts(x, &part, field, parts,
                                        json_object_get(object, exchange_deadlines_field(i)));
    }
    return result;
}

/* --- lines --------------------------------------------------------------------------------- */

/* Reads the key of a line into x->key. *same: whether it is that of the line before. */
static int find_key(struct exchange *x, const json_t *object, struct record *rec, bool *same)
{
    static const char *const names[] = {"key", "key_base64"};
    bool in_text;
    buffer_truncate(&x->text, 0);
    int result = find_bytes(x, object, names, &rec->key, &in_text);
    if (result == 0)
        result = find_expiry(x, object, &rec->expires_ms);
    if (result == 0)
        result = find_database(x, object, &rec->database);
    if (result != 0)
        return result;
    if (rec->key.size > RECORD_KEY_BYTES_MAX)
        return wrong(x, "expected a key of at most 65535 bytes");
    if (in_text)
        rec->key.data = buffer_bytes(&x->text).data;
    *same = x->made.records > 0 && rec->database == x->database &&
            bytes_equal(rec->key, buffer_bytes(&x->key));
    buffer_truncate(&x->key, 0);
    buffer_append(&x->key, rec->key);
    x->database = rec->database;
    rec->key = buffer_bytes(&x->key);
    return buffer_failed(&x->key) ? exchange_out_of_memory(x) : 0;
}

/* Returns the type that a field of the line shows, or NULL. */
static const struct type *type_of_field(const char *field)
{
    for (const struct type *type = TYPE_TABLE; type->name != nullptr; type++) {
        for (int i = 0; i < 2; i++) {
            if (type->json_fields[i] != nullptr && strcmp(field, type->json_fields[i]) == 0)
                return type;
        }
    }
    return nullptr;
}

static bool describes_key(const char *field)
{
    const char *const fields[] = {"key",
                                  "key_base64",
                                  "expires_ms",
                                  "database",
                                  exchange_deadlines_field(false),
                                  exchange_deadlines_field(true)};
    size_t i = 0;
    while (i < sizeof fields / sizeof fields[0] && strcmp(field, fields[i]) != 0)
        i++;
    return i < sizeof fields / sizeof fields[0];
}

/* field: that is wrong, or NULL. */
static int wrong_fields(struct exchange *x, const char *field)
{
    char expected[300] = "a \"key\", one of";
    for (const struct type *type = TYPE_TABLE; type->name != nullptr; type++) {
        size_t used = strlen(expected);
        snprintf(expected + used, sizeof expected - used,
                 type[1].name == nullptr
                     ? " and \"%s\", and perhaps \"expires_ms\" and \"database\""
                 : type == TYPE_TABLE ? " \"%s\""
                                      : ", \"%s\"",
                 type->json_fields[0]);
    }
    return wrong_at(x, expected, field);
}

/* Sets x->type to what the line holds. */
static int find_type(struct exchange *x, json_t *object)
{
    const char *field;
    json_t *value;
    x->type = nullptr;
    json_object_foreach(object, field, value)
    {
        const struct type *type = type_of_field(field);
        if (type == nullptr && describes_key(field))
            continue;
        /* With texts and base64, the order of a list would be unknown. */
        bool is_ordered = type != nullptr && type->kind != RECORD_KEY && !type->has_names;
        if (type == nullptr || (x->type != nullptr && (type != x->type || is_ordered)))
            return wrong_fields(x, field);
        x->type = type;
    }
    return x->type == nullptr ? wrong_fields(x, nullptr) : 0;
}

static int check_deadlines(struct exchange *x, const json_t *object, bool encoded)
{
    const char *field = exchange_deadlines_field(encoded), *name;
    const char *hash = type_of_kind(RECORD_FIELD)->json_fields[encoded];
    json_t *deadlines = json_object_get(object, field), *time;
    bool valid = deadlines == nullptr || json_is_object(deadlines);
    json_object_foreach(deadlines, name, time)
    {
        valid = valid && json_object_get(json_object_get(object, hash), name) != nullptr &&
                json_integer_value(time) > 0 && json_integer_value(time) <= TYPE_DEADLINE_MS_MAX;
    }
    if (valid)
        return 0;
    return wrong(x,
                 "expected \"%s\" to map fields of \"%s\" to Unix milliseconds from 1 to %" PRId64,
                 field, hash, TYPE_DEADLINE_MS_MAX);
}

static int import_object(struct exchange *x, json_t *object)
{
    struct record rec = {.stamp = 0};
    bool same = false;
    const struct type *before = x->type;
    int result = find_key(x, object, &rec, &same);
    if (result == 0)
        result = find_type(x, object);
    for (int i = 0; i < 2 && result == 0; i++)
        result = check_deadlines(x, object, i);
    if (result != 0)
        return result;
    return x->type->kind == RECORD_KEY ? import_value(x, object, &rec)
                                       : import_key(x, object, &rec, same && x->type == before);
}

static const char *const LIBRARY_FIELDS[] = {"library", "library_base64"};

static int import_library(struct exchange *x, const json_t *object)
{
    struct library l;
    struct bytes code = {};
    bool in_text = false;
    buffer_truncate(&x->text, 0);
    int result = find_bytes(x, object, LIBRARY_FIELDS, &code, &in_text);
    if (result != 0)
        return result;
    if (json_object_size(object) > 1 || !library_read(&l, in_text ? buffer_bytes(&x->text) : code))
        return wrong(x, "expected only a \"library\", whose first line is #!lua name=NAME");
    return add_record(x, &l.record);
}

/* jansson reports a failed allocation as a syntax error, or goes on with a token that is cut off. So after one failure,
 * all allocations fail, and errno keeps the reason. */
static void *allocate_until_failure(size_t size)
{
    void *memory = errno == ENOMEM ? nullptr : malloc(size);
    errno = memory == nullptr ? ENOMEM : 0;
    return memory;
}

static int import_line(struct exchange *x, struct bytes line)
{
    json_error_t error;
    char where[JSON_ERROR_TEXT_LENGTH];
    json_set_alloc_funcs(allocate_until_failure, free);
    errno = 0;
    json_t *object = json_loadb((const char *)line.data, line.size,
                                JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, &error);
    json_set_alloc_funcs(malloc, free);
    if (object == nullptr && errno == ENOMEM)
        return wrong(x, "out of memory");
    if (object == nullptr) {
        /* jansson's message quotes the line, which may contain control characters. */
        escape_text(where, sizeof where, error.text, strlen(error.text), ESCAPE_TEXT);
        return wrong(x, "this is no JSON object: %s", where);
    }
    bool is_library = json_object_get(object, LIBRARY_FIELDS[0]) != nullptr ||
                      json_object_get(object, LIBRARY_FIELDS[1]) != nullptr;
    int result = is_library ? import_library(x, object) : import_object(x, object);
    json_decref(object);
    return result;
}

static int import_lines(struct exchange *x)
{
    struct buffer line;
    const struct json_line_limits limits = {.value_bytes = RECORD_VALUE_BYTES_MAX,
                                            .memory_bytes =
                                                memory_limit_bytes() / LINE_MEMORY_PART};
    const char *fault = nullptr;
    int more = 0, result = 0;
    buffer_init(&line, &x->allocator);
    while (result == 0 &&
           (more = json_line_read(x->in, limits, &line, &x->line_number, &fault)) > 0)
        result = import_line(x, buffer_bytes(&line));
    if (more == -EIO)
        fprintf(x->messages, "simple-kv: cannot read: %s\n", strerror(errno));
    else if (more < 0)
        wrong(x, "%s", more == -ENOMEM ? "out of memory" : fault);
    buffer_close(&line);
    return more < 0 ? more : result;
}

int exchange_import(FILE *in, FILE *out, FILE *messages, uint32_t databases)
{
    struct exchange x;
    uint64_t random;
    exchange_begin(&x, in, out, messages);
    x.databases = databases;
    if (getrandom(&random, sizeof random, 0) != sizeof random) {
        fprintf(messages, "simple-kv: no randomness: %s\n", strerror(errno));
        return exchange_end(&x, -EIO);
    }
    new_backup_init(&x.made, out, &x.allocator);
    int result = tell_if_failed(&x, new_backup_begin(&x.made, random, x.now_ms));
    if (result == 0)
        result = import_lines(&x);
    if (result == 0)
        result = tell_if_failed(&x, new_backup_end(&x.made));
    new_backup_close(&x.made);
    return exchange_end(&x, result);
}
