/* The options of a gateway. */
#include "options_gateway.h"

#include <errno.h>
#include <strings.h>

#define GATEWAY_PORT 6379 /* that of Redis, which applications expect */

bool options_gateway_takes(const struct options *o, enum option_id id, bool is_variable)
{
    switch (id) {
    case OPTION_GATEWAY_ID:
    case OPTION_GATEWAY_USER_ID:
    case OPTION_GATEWAY_PASSWORD_FILE_ID:
    case OPTION_GATEWAY_CA_ID:
    case OPTION_GATEWAY_CERT_ID:
    case OPTION_GATEWAY_KEY_ID:
    case OPTION_GATEWAY_MEMBERS_FILE_ID:
    case OPTION_GATEWAY_CONTAINERS_ID:
    case OPTION_GATEWAY_WAY_ID:
    case OPTION_PORT_ID:
    case OPTION_BIND_ID:
    case OPTION_PUBLISH_ID:
    case OPTION_TLS_CERT_ID:
    case OPTION_TLS_KEY_ID:
    case OPTION_TLS_CA_ID:
    case OPTION_LOGIN_TIMEOUT_ID:
    case OPTION_HTTP_PORT_ID:
    case OPTION_HTTP_BIND_ID:
    case OPTION_MAX_CLIENTS_ID:
    case OPTION_OUTPUT_TIMEOUT_ID:
    case OPTION_SHUTDOWN_TIMEOUT_ID:
    case OPTION_LOG_LEVEL_ID:
    case OPTION_LOG_FORMAT_ID:
    case OPTION_CONFIG_ID:
    case OPTION_HEALTHCHECK_ID:
        return true;
    case OPTION_PASSWORD_FILE_ID:
        return options_are_open(o);
    case OPTION_LEADER_PORT_ID: /* the image sets these three */
        return is_variable && o->leader_port_is_auto;
    case OPTION_DATA_DIR_ID:
    case OPTION_OFFSITE_FILE_ID:
        return is_variable;
    default:
        return false;
    }
}

const char *options_gateway_instead(enum option_id id)
{
    switch (id) {
    case OPTION_PASSWORD_FILE_ID:
    case OPTION_CLIENT_PASSWORD_FILE_ID:
        return "--gateway-password-file for the gateway's own login; the nodes check the passwords "
               "of its clients";
    case OPTION_LEADER_PORT_ID:
        return "--port";
    default:
        return "it without --gateway";
    }
}

int options_gateway_check_redis(const struct redis_command *command, char *error,
                                size_t error_bytes)
{
    struct redis_line line;
    if (command->is_server) {
        snprintf(error, error_bytes,
                 "--gateway with redis-server, a redis.conf or the image simple-kv:redis: expected "
                 "simple-kv --gateway, or the image simple-kv");
        return -EINVAL;
    }
    for (int i = command->first; redis_command_next(command, &i, &line);) {
        const char *name = line.count > 0 ? line.words[0] : "";
        if (strcasecmp(name, "unixsocket") == 0 || strcasecmp(name, "unixsocketperm") == 0)
            continue;
        snprintf(error, error_bytes,
                 "Redis setting %.100s has no effect in a gateway: expected it on the nodes", name);
        return -EINVAL;
    }
    return 0;
}

/* Returns NULL if all is well. */
static const char *find_gateway_conflict(const struct options *o)
{
    const struct options_gateway *g = &o->gateway;
    if (g->node_count == 0)
        return "--gateway \"\": expected the leader ports of the nodes, such as "
               "kv-node1:6379,kv-node2:6379";
    if (g->user[0] != '\0' && g->password_file[0] == '\0')
        return "--gateway-user without --gateway-password-file: expected a file with its password";
    if (g->cert[0] != '\0' && g->ca[0] == '\0')
        return "--gateway-cert without --gateway-ca: expected the CA of the nodes' certificates, "
               "too";
    if (g->containers && g->password_file[0] == '\0')
        return "--gateway-containers without --gateway-password-file: expected a login, and nodes "
               "with a password";
    if (g->containers && !options_bind_only_loopback(o))
        return "--gateway-containers with a --bind that other machines can reach: expected --bind "
               "127.0.0.1";
    if (g->containers && (g->cert[0] != '\0' || o->tls_ca[0] != '\0'))
        return "--gateway-containers with --gateway-cert or --tls-ca would admit containers "
               "without a certificate: expected --bind instead";
    if (o->healthcheck && o->port == 0 && o->http_port == 0)
        return "--healthcheck with --port \"0\": expected the port that the gateway listens on";
    return nullptr;
}

int options_gateway_finish(struct options *o, bool has_port, char *error, size_t error_bytes)
{
    o->port = has_port ? o->port : GATEWAY_PORT;
    o->leader_port = 0;
    o->leader_port_is_auto = false;
    o->data_dir[0] = o->dump_dir[0] = o->offsite_file[0] = '\0';
    const char *conflict = find_gateway_conflict(o);
    if (conflict != nullptr)
        snprintf(error, error_bytes, "%s", conflict);
    return conflict == nullptr ? 0 : -EINVAL;
}
