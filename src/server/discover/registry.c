/* Requests and answers of etcd's JSON gateway. It writes keys and values in Base64, and numbers as
 * strings. */
#include "registry.h"

#include "kv/base/base64.h"
#include "kv/options/value.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#define KEY_BYTES   (VALUE_PREFIX_BYTES_MAX + 2 + ADDRESS_TEXT_BYTES)
#define LEASE_BYTES 24 /* a number as text */

#define STATUS_OK           200
#define STATUS_UNAUTHORIZED 401
#define STATUS_NOT_FOUND    404

#define CODE_FAILED_PRECONDITION 9 /* of gRPC */

void registry_begin(struct registry *r)
{
    r->step = r->login[0] != '\0' && r->token[0] == '\0' ? REGISTRY_LOGIN : REGISTRY_RENEW;
    r->has_logged_in = r->has_put = false;
}

/* --- requests ------------------------------------------------------------------------------- */

const char *registry_path(const struct registry *r)
{
    static const char *const paths[] = {[REGISTRY_LOGIN] = "/v3/auth/authenticate",
                                        [REGISTRY_RENEW] = "/v3/lease/keepalive",
                                        [REGISTRY_GRANT] = "/v3/lease/grant",
                                        [REGISTRY_LIST] = "/v3/kv/range",
                                        [REGISTRY_PUT] = "/v3/kv/put",
                                        [REGISTRY_DONE] = ""};
    return paths[r->step];
}

/* Returns an object with the two texts in Base64. */
static json_t *pack_encoded(const char *name, const char *text, const char *other_name,
                            const char *other)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer encoded, other_encoded;
    buffer_init(&encoded, &allocator);
    buffer_init(&other_encoded, &allocator);
    base64_encode(bytes_text(text), &encoded);
    base64_encode(bytes_text(other), &other_encoded);
    json_t *object = nullptr;
    if (!buffer_failed(&encoded) && !buffer_failed(&other_encoded))
        object = json_pack("{s:s%,s:s%}", name, encoded.data, buffer_size(&encoded), other_name,
                           other_encoded.data, buffer_size(&other_encoded));
    buffer_close(&encoded);
    buffer_close(&other_encoded);
    return object;
}

static json_t *pack(const struct registry *r)
{
    char key[KEY_BYTES], end[KEY_BYTES], lease[LEASE_BYTES];
    size_t user_bytes = strcspn(r->login, ":");
    snprintf(lease, sizeof lease, "%" PRIu64, r->lease);
    switch (r->step) {
    case REGISTRY_LOGIN:
        return json_pack("{s:s%,s:s}", "name", r->login, user_bytes, "password",
                         r->login + user_bytes + (r->login[user_bytes] == ':'));
    case REGISTRY_RENEW:
        return json_pack("{s:s}", "ID", lease);
    case REGISTRY_GRANT:
        return json_pack("{s:s,s:i}", "ID", lease, "TTL", (int)REGISTRY_LEASE_S);
    case REGISTRY_LIST: /* all keys from PREFIX/ to PREFIX0, because '0' follows '/' */
        snprintf(key, sizeof key, "%s/", r->prefix);
        snprintf(end, sizeof end, "%s0", r->prefix);
        return pack_encoded("key", key, "range_end", end);
    default:
        break;
    }
    snprintf(key, sizeof key, "%s/%s", r->prefix, r->address);
    json_t *object = pack_encoded("key", key, "value", r->name);
    if (object != nullptr)
        json_object_set_new(object, "lease", json_string(lease));
    return object;
}

char *registry_ask(const struct registry *r)
{
    json_t *object = pack(r);
    char *text = object == nullptr ? nullptr : json_dumps(object, JSON_COMPACT);
    json_decref(object);
    return text;
}

/* --- answers -------------------------------------------------------------------------------- */

/* Returns "" if there is no such text. */
static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text == nullptr ? "" : text;
}

/* Decodes Base64. Returns false if it is something else or empty, or does not fit. */
static bool decode(const char *text, char *out, size_t out_bytes)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer decoded;
    buffer_init(&decoded, &allocator);
    bool fits = base64_decode(bytes_text(text), &decoded) == 0 && !buffer_failed(&decoded) &&
                buffer_size(&decoded) > 0 && buffer_size(&decoded) < out_bytes;
    if (fits) {
        memcpy(out, decoded.data, buffer_size(&decoded));
        out[buffer_size(&decoded)] = '\0';
    }
    buffer_close(&decoded);
    return fits;
}

/* Lists the nodes other than this one. Returns true if this node is registered with its lease. */
static bool take_list(struct registry *r, const json_t *entries, uint64_t mono_ms)
{
    char lease[LEASE_BYTES];
    bool registered = false;
    const json_t *entry;
    size_t i, skipped = strlen(r->prefix) + 1;
    snprintf(lease, sizeof lease, "%" PRIu64, r->lease);
    members_begin_list(r->members, r->look_up);
    json_array_foreach(entries, i, entry)
    {
        char key[KEY_BYTES], host[ADDRESS_HOST_BYTES + 1];
        uint16_t port;
        if (!decode(text_of(entry, "key"), key, sizeof key) || strlen(key) <= skipped)
            continue;
        const char *address = key + skipped;
        if (strcmp(address, r->address) == 0)
            registered = strcmp(text_of(entry, "lease"), lease) == 0;
        else if (value_parse_address(address, strlen(address), host, sizeof host, &port) == 0)
            members_list_address(r->members, r->look_up, bytes_text(host), port, mono_ms);
    }
    members_end_list(r->members);
    return registered;
}

/* Returns what comes after this step, or REGISTRY_LOGIN if the answer makes no sense. */
static enum registry_step step_after(struct registry *r, const json_t *answer, uint64_t mono_ms)
{
    switch (r->step) {
    case REGISTRY_LOGIN:
        snprintf(r->token, sizeof r->token, "%s", text_of(answer, "token"));
        r->has_logged_in = true;
        return r->token[0] != '\0' ? REGISTRY_RENEW : REGISTRY_LOGIN;
    case REGISTRY_RENEW: /* without a TTL, the lease does not exist */
        return text_of(json_object_get(answer, "result"), "TTL")[0] != '\0' ? REGISTRY_LIST
                                                                            : REGISTRY_GRANT;
    case REGISTRY_LIST:
        if (take_list(r, json_object_get(answer, "kvs"), mono_ms))
            return REGISTRY_DONE;
        return r->has_put ? REGISTRY_LOGIN : REGISTRY_PUT;
    default:
        r->has_put = r->has_put || r->step == REGISTRY_PUT;
        return REGISTRY_LIST;
    }
}

/* True if etcd refuses the login only because its authentication is off. */
static bool needs_no_login(const struct registry *r, const json_t *answer)
{
    return r->step == REGISTRY_LOGIN &&
           json_integer_value(json_object_get(answer, "code")) == CODE_FAILED_PRECONDITION;
}

/* text: the answer; json: NULL if the answer is something else */
static void describe_refusal(long status, struct bytes text, const json_t *json,
                             char error[REGISTRY_ERROR_BYTES])
{
    struct bytes said = bytes_text(text_of(json, "message"));
    if (said.size == 0 && status == STATUS_NOT_FOUND)
        said = bytes_text("etcd does not accept JSON; etcd 3.4 needs enable-grpc-gateway: true in "
                          "its configuration file");
    else if (said.size == 0 && status != STATUS_OK && json == nullptr && text.size > 0)
        said = text;
    else if (said.size == 0)
        said = bytes_text("this is no answer of etcd");
    const uint8_t *end = memchr(said.data, '\n', said.size);
    size_t size = end == nullptr ? said.size : (size_t)(end - said.data);
    snprintf(error, REGISTRY_ERROR_BYTES, "%.*s (HTTP status %ld)", (int)(size < 150 ? size : 150),
             (const char *)said.data, status);
}

bool registry_take(struct registry *r, long status, struct bytes answer, uint64_t mono_ms,
                   char error[REGISTRY_ERROR_BYTES])
{
    json_t *json = json_loadb((const char *)answer.data, answer.size, 0, nullptr);
    bool taken = false;
    if (status == STATUS_UNAUTHORIZED && r->login[0] != '\0' && !r->has_logged_in) {
        r->step = REGISTRY_LOGIN; /* the token has expired, or etcd has restarted */
        taken = true;
    } else if (needs_no_login(r, json)) {
        r->step = REGISTRY_RENEW; /* the next round tries to log in again */
        taken = r->has_logged_in = true;
    } else if (status == STATUS_OK && json != nullptr) {
        r->step = step_after(r, json, mono_ms);
        taken = r->step != REGISTRY_LOGIN;
    }
    if (!taken) {
        r->token[0] = '\0';
        describe_refusal(status, answer, json, error);
    }
    json_decref(json);
    return taken;
}
