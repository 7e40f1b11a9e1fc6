/* What OBJECT and MEMORY say about a key. */
#include "key_record.h"
#include "kv/data/eviction.h"
#include "kv/data/type.h"

/* Redis' limit for the encoding of a new string. */
#define EMBEDDED_BYTES_MAX 44U

static bool is_compact(struct store *s, const struct record *rec, const struct type *type)
{
    struct parts parts;
    struct part part;
    int64_t number;
    parts_of(s, rec, rec->holds, &parts);
    bool compact = parts.count <= type->compact_count_max;
    for (struct parts_walk w = parts_walk(&parts, 0); compact && parts_next(&w, &part);)
        compact = type->compact_needs_integers ? command_parse_integer(part.name, &number)
                                               : part.name.size <= TYPE_COMPACT_BYTES_MAX &&
                                                     part.value.size <= TYPE_COMPACT_BYTES_MAX;
    return compact;
}

const char *db_encoding(const struct command_call *call, const struct db_key *key)
{
    const struct type *type = type_of_kind(key->inside.holds);
    int64_t number;
    if (key->type == DB_STRING && !db_is_patched(key) &&
        key->inside.value.size <= EMBEDDED_BYTES_MAX)
        return command_parse_integer(key->inside.value, &number) ? "int" : "embstr";
    bool compact =
        type->compact_encoding != NULL && is_compact(call->replica->store, &key->inside, type);
    return compact ? type->compact_encoding : type->encoding;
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
