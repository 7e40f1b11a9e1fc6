/* The settings of Redis and Valkey, and what each becomes in simple-kv. */
#ifndef KV_OPTIONS_REDIS_TABLE_H
#define KV_OPTIONS_REDIS_TABLE_H

#include "options_table.h"

enum redis_kind {
    REDIS_NO_EFFECT, /* text: why */
    REDIS_LACKING, /* stops the start, unless its value is in `values`. text: what to do instead */
    REDIS_SAME, /* `option` gets the value, or its translation in `values` */
    REDIS_SIZE, /* `option` gets the value, which has the units of Redis */
    REDIS_SECONDS, /* `option` gets the value, which is in seconds */
    REDIS_KEPT, /* depends on other settings, so it is kept in `slot` until all are read */
    REDIS_TUNED, /* goes into options.tuned[setting] */
    REDIS_TEXT, /* the field at `offset` gets the value */
    REDIS_AT_SIGNAL, /* the same for an enum options_at_signal */
    REDIS_PROTOCOLS,
    REDIS_OUTPUT_LIMIT,
    REDIS_SAVE,
    REDIS_BIND,
    REDIS_PASSWORD,
    REDIS_USER,
    REDIS_RENAME,
    REDIS_INCLUDE
};

enum redis_slot {
    REDIS_SLOT_PORT,
    REDIS_SLOT_SOCKET,
    REDIS_SLOT_SOCKET_MODE,
    REDIS_SLOT_PROTECTED,
    REDIS_SLOT_ACL_FILE,
    REDIS_SLOT_ACL_CHANNELS,
    REDIS_SLOT_CLUSTER,
    REDIS_SLOT_ANNOUNCE_IP,
    REDIS_SLOT_ANNOUNCE_HOSTNAME,
    REDIS_SLOT_ANNOUNCE_PORT,
    REDIS_SLOT_ANNOUNCE_TLS_PORT,
    REDIS_SLOT_CLIENT_IPV4,
    REDIS_SLOT_CLIENT_IPV6,
    REDIS_SLOT_CLIENT_PORT,
    REDIS_SLOT_CLIENT_TLS_PORT,
    REDIS_SLOT_ENDPOINT_TYPE,
    REDIS_SLOT_DIR,
    REDIS_SLOT_APPENDONLY,
    REDIS_SLOT_FSYNC,
    REDIS_SLOT_DUMP_NAME,
    REDIS_SLOT_APPEND_DIR,
    REDIS_SLOT_APPEND_NAME,
    REDIS_SLOT_TLS_PORT,
    REDIS_SLOT_TLS_CERT,
    REDIS_SLOT_TLS_KEY,
    REDIS_SLOT_TLS_CA,
    REDIS_SLOT_TLS_CA_DIR,
    REDIS_SLOT_TLS_CLIENTS,
    REDIS_SLOT_CLIENTS_MEMORY,
    REDIS_SLOT_DAEMONIZE,
    REDIS_SLOT_LOG_FILE,
    REDIS_SLOT_PID_FILE,
    REDIS_SLOTS
};

struct redis_setting {
    const char
        *names; /* separated by blanks; "search-*" stands for all names that begin with "search-" */
    enum redis_kind kind;
    enum option_id option;
    enum redis_slot slot;
    enum setting_id setting;
    /* Separated by '|', in lower case. REDIS_SAME: pairs theirs=ours. REDIS_KEPT: the valid ones;
     * NULL = any. */
    const char *values;
    const char *text;
    size_t offset, size; /* of a field in struct options */
    bool is_secret; /* ps must not show its values; so are those of REDIS_PASSWORD and REDIS_USER */
    bool may_be_lower; /* a number above the maximum of `option` becomes this maximum */
};

/* Finds a setting by its name in any case. NULL if there is none. */
const struct redis_setting *redis_table_find(const char *name, size_t name_bytes);

#endif
