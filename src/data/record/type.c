/* The table of types. */
#include "kv/data/type.h"

const struct type TYPE_TABLE[] = {
    {.name = "string",
     .kind = RECORD_KEY,
     .value = TYPE_VALUE_TEXT,
     .encoding = "raw",
     .json_fields = {"value", "value_base64"},
     .json_example = "\"text\"",
     .rdb_type = 0},
    {.name = "hash",
     .kind = RECORD_FIELD,
     .has_names = true,
     .value = TYPE_VALUE_TEXT,
     .encoding = "hashtable",
     .compact_encoding = "listpack",
     .compact_count_max = 512,
     .json_fields = {"hash", "hash_base64"},
     .json_example = "{\"field\":\"value\"}",
     .rdb_type = 4},
    {.name = "set",
     .kind = RECORD_MEMBER,
     .has_names = true,
     .encoding = "hashtable",
     .compact_encoding = "listpack",
     .compact_count_max = 128,
     .intset_count_max = 512,
     .json_fields = {"set", "set_base64"},
     .json_example = "[\"member\",\"member\"]",
     .rdb_type = 2},
    {.name = "list",
     .kind = RECORD_ITEM,
     .value = TYPE_VALUE_TEXT,
     .encoding = "quicklist",
     .compact_encoding = "listpack",
     .compact_count_max = 4096,
     .compact_bytes_max = 8192,
     .json_fields = {"list", "list_base64"},
     .json_example = "[\"first\",\"second\"]",
     .rdb_type = 1},
    {.name = "zset",
     .kind = RECORD_SCORE,
     .has_names = true,
     .value = TYPE_VALUE_SCORE,
     .encoding = "skiplist",
     .compact_encoding = "listpack",
     .compact_count_max = 128,
     .json_fields = {"zset", "zset_base64"},
     .json_example = "{\"member\":1.5,\"last\":\"inf\"}",
     .rdb_type = 5},
    {.name = "stream",
     .kind = RECORD_XENTRY,
     .has_names = true,
     .value = TYPE_VALUE_STREAM,
     .encoding = "stream",
     .json_fields = {"stream"},
     .json_example = "[{\"id\":\"1-0\",\"fields\":[\"field\",\"value\"]}]",
     .rdb_type = 15},
    {.name = nullptr},
};

const struct type *type_of_kind(uint8_t kind)
{
    for (const struct type *type = TYPE_TABLE; type->name != nullptr; type++) {
        if (type->kind == record_kinds[kind].holds)
            return type;
    }
    return TYPE_TABLE; /* a counter and a HyperLogLog are strings, too */
}
