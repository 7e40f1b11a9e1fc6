/* What OBJECT and MEMORY say about a key. */
#include "elements_inside.h"
#include "key_record.h"
#include "kv/data/eviction.h"
#include "kv/data/type.h"

/* Redis' limit for the encoding of a new string. */
#define EMBEDDED_BYTES_MAX 44U

/* About what Redis adds to each value of a compact collection. */
#define PACKED_HEAD_BYTES 2U

const char *elements_compact_encoding(struct parts *parts)
{
    const struct type *type = type_of_kind((uint8_t)parts->kind);
    bool integers = parts->count <= type->intset_count_max;
    bool packed = parts->count <= type->compact_count_max;
    struct part part;
    int64_t number;
    uint64_t bytes = 0;
    for (struct parts_walk w = parts_walk(parts, 0);
         (integers || packed) && parts_next(&w, &part);) {
        bytes += PACKED_HEAD_BYTES + part.value.size;
        integers = integers && command_parse_integer(part.name, &number);
        packed = packed &&
                 (type->compact_bytes_max != 0 ? bytes <= type->compact_bytes_max
                                               : part.name.size <= TYPE_COMPACT_BYTES_MAX &&
                                                     part.value.size <= TYPE_COMPACT_BYTES_MAX);
    }
    return integers ? "intset" : packed ? type->compact_encoding : nullptr;
}

const char *db_encoding(const struct command_call *call, const struct db_key *key)
{
    const struct type *type = type_of_kind(key->inside.holds);
    int64_t number;
    if (key->type == DB_STRING && !db_is_patched(key) &&
        key->inside.value.size <= EMBEDDED_BYTES_MAX)
        return command_parse_integer(key->inside.value, &number) ? "int" : "embstr";
    if (type->compact_encoding == nullptr)
        return type->encoding;
    struct parts parts;
    if (!parts_of(call->replica->store, &key->inside, key->inside.holds, &parts))
        return type->encoding; /* without memory, the key would look empty */
    parts_hide_due(&parts, call->now.wall_ms);
    const char *compact = elements_compact_encoding(&parts);
    if (compact != nullptr && parts_have_deadlines(&parts))
        return "listpackex";
    return compact != nullptr ? compact : type->encoding;
}

int64_t db_frequency(const struct command_call *call, const struct db_key *key)
{
    if (!eviction_is_by_frequency(&call->replica->config))
        return -1;
    return store_frequency(call->replica->store, &key->inside, call->now.wall_ms);
}

uint64_t db_idle_s(const struct command_call *call, const struct db_key *key)
{
    return store_idle_s(call->replica->store, &key->inside, call->now.wall_ms);
}

uint64_t db_memory_bytes(const struct command_call *call, const struct db_key *key)
{
    return store_key_bytes(call->replica->store, &key->inside);
}
