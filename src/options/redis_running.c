/* Answers CONFIG GET and CONFIG SET for the settings of Redis that a running node cannot change. */
#include "kv/options/running.h"

#include "redis_table.h"

#include <inttypes.h>

/* list: as redis_setting.values; NULL = empty. */
static bool running_is_listed(const char *list, struct bytes value)
{
    while (list != nullptr) {
        const size_t bytes = strcspn(list, "|");
        if (bytes_equal_ignoring_case(value, bytes_of(list, bytes)))
            return true;
        list = list[bytes] == '\0' ? nullptr : list + bytes + 1;
    }
    return false;
}

const char *options_no_effect(struct bytes name, struct bytes value)
{
    const struct redis_setting *s = redis_table_find((const char *)name.data, name.size);
    if (s == nullptr)
        return nullptr;
    if (s->kind == REDIS_NO_EFFECT && (s->values == nullptr || running_is_listed(s->values, value)))
        return s->text;
    if (s->kind == REDIS_LACKING && running_is_listed(s->values, value))
        return "";
    if (s->kind != REDIS_KEPT || !running_is_listed("no", value))
        return nullptr;
    if (s->slot == REDIS_SLOT_APPENDONLY)
        return "a node with --data-dir journals every write";
    /* A node that refuses far clients does not ask. */
    return s->slot == REDIS_SLOT_PROTECTED ? "" : nullptr;
}

static void running_describe_binds(const struct options *o, char *text, size_t size)
{
    snprintf(text, size, "%s", o->bind);
    for (size_t i = 0; i < o->more_bind_count; i++) {
        const size_t used = strlen(text);
        snprintf(text + used, size - used, " %s%s", o->more_binds[i].is_optional ? "-" : "",
                 o->more_binds[i].address);
    }
}

void options_describe(const struct options *o, const char *name, char *text, size_t size)
{
    const bool is_open = options_are_open(o) || o->is_unprotected;
    const char *const texts[][2] = {{"daemonize", o->daemonize ? "yes" : "no"},
                                    {"logfile", o->log_file},
                                    {"pidfile", o->pid_file},
                                    {"protected-mode", is_open ? "no" : "yes"},
                                    {"tls-ca-cert-file", o->tls_ca},
                                    {"tls-cert-file", o->tls_cert},
                                    {"tls-key-file", o->tls_key},
                                    {"unixsocket", o->unix_socket}};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (strcmp(name, texts[i][0]) == 0)
            snprintf(text, size, "%s", texts[i][1]);
    }
    if (strcmp(name, "bind") == 0)
        running_describe_binds(o, text, size);
    else if (strcmp(name, "io-threads") == 0)
        snprintf(text, size, "%" PRIu32, o->io_threads == 0 ? 1 : o->io_threads);
    else if (strcmp(name, "shutdown-timeout") == 0)
        snprintf(text, size, "%" PRIu64, o->shutdown_timeout_ms / 1000);
}
