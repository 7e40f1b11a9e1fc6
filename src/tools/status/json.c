/* Prints an overview for programs. Each member has all keys; a value that is not known is null. */
#include "gateways.h"
#include "overview.h"

#include "kv/options/escape.h"

#include <jansson.h>

static const struct member_key {
    const char *key, *field;
    json_type type; /* JSON_TRUE = a boolean */
} MEMBER_KEYS[] = {
    {"name", "member", JSON_STRING},
    {"address", "address", JSON_STRING},
    {"state", "state", JSON_STRING},
    {"version", "version", JSON_STRING},
    {"cluster_id", "cluster_id", JSON_STRING},
    {"shard", "shard", JSON_STRING},
    {"region", "region", JSON_STRING},
    {"keys", "keys", JSON_INTEGER},
    {"commands_per_second", "commands_per_second", JSON_INTEGER},
    {"clients", "clients", JSON_INTEGER},
    {"memory_bytes", "memory_bytes", JSON_INTEGER},
    {"memory_cache_bytes", "used_memory_cache", JSON_INTEGER},
    {"memory_noncache_bytes", "used_memory_noncache", JSON_INTEGER},
    {"peers_linked", "peers_linked", JSON_INTEGER},
    {"peers_expected", "peers_expected", JSON_INTEGER},
    {"lag_ms", "lag_ms", JSON_INTEGER},
    {"history_oldest_ms", "history_oldest_ms", JSON_INTEGER},
    {"last_backup", "last_backup", JSON_INTEGER},
    {"last_offsite_copy", "last_offsite_copy", JSON_INTEGER},
    {"leader_port", "leader_port", JSON_INTEGER},
    {"is_voter", "is_voter", JSON_TRUE},
    {"voters_may_fail", "voters_may_fail", JSON_INTEGER},
    {"fsync", "fsync", JSON_STRING},
    {"late", "late", JSON_STRING},
    {"rests", "rests", JSON_STRING},
};

/* A problem may quote a path that is not UTF-8. */
static json_t *text_as_json(struct bytes text)
{
    char escaped[UPSTREAM_TEXT_BYTES];
    if (text.size == 0 || bytes_equal(text, bytes_text("-")))
        return json_null();
    escape_text(escaped, sizeof escaped, (const char *)text.data, text.size, ESCAPE_TEXT);
    return json_string(escaped);
}

static json_t *field_as_json(struct bytes member, const struct member_key *k)
{
    struct bytes text = fields_text(member, k->field);
    uint64_t number = fields_number(member, k->field);
    if (k->type == JSON_STRING || text.size == 0)
        return text_as_json(text);
    return k->type == JSON_INTEGER ? json_integer((json_int_t)number) : json_boolean(number != 0);
}

/* Returns 0, or -1 if the memory is full. */
static int append_member_json(json_t *members, struct bytes member)
{
    json_t *object = json_object(), *problems = json_array();
    struct bytes problem;
    int error = 0;
    for (size_t i = 0; i < sizeof MEMBER_KEYS / sizeof MEMBER_KEYS[0]; i++)
        error |=
            json_object_set_new(object, MEMBER_KEYS[i].key, field_as_json(member, &MEMBER_KEYS[i]));
    error |=
        json_object_set_new(object, "role", text_as_json(bytes_text(description_role(member))));
    for (unsigned i = 0; (problem = description_item(member, "problem", i)).size > 0; i++)
        error |= json_array_append_new(problems, text_as_json(problem));
    error |= json_object_set_new(object, "problems", problems);
    return error | json_array_append_new(members, object);
}

bool overview_print_json(const struct overview *s)
{
    json_t *members = json_array(), *differences = json_array();
    struct buffer gateways;
    int error = 0;
    buffer_init(&gateways, s->differences.allocator);
    overview_gateways(s, &gateways);
    for (struct bytes rest = buffer_bytes(&s->differences); rest.size > 0;)
        error |= json_array_append_new(differences, text_as_json(bytes_take_until(&rest, '\n')));
    for (size_t i = 0; i < s->count; i++)
        error |= append_member_json(members, overview_member(s, i));
    json_t *all = json_pack(
        "{s:s, s:b, s:b, s:o, s:o, s:o}", "health", severity_name(overview_severity(s)), "all_up",
        s->status == 0 && overview_count(s, "state", "up") == s->count, "data_equal",
        overview_has_equal_data(s), "members", members, "gateways",
        status_gateways_as_json(buffer_bytes(&gateways)), "shard_differences", differences);
    buffer_close(&gateways);
    bool is_whole = error == 0 && all != nullptr;
    if (is_whole) {
        json_dumpf(all, stdout, JSON_INDENT(2));
        putchar('\n');
    }
    json_decref(all);
    return is_whole;
}
