/* Decides on the settings of Redis that depend on each other: ports, TLS, the disk, the password. */
#include "redis_translation.h"

#include "kv/base/notice.h"
#include "kv/options/value.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#define NOTE_BYTES_MAX   256
#define REDIS_SAVE_RULES "3600 1 300 100 60 10000" /* the default of Redis */
#define JOURNAL_SIGN     "lock" /* FILE_DISK_LOCK: a node with a journal has used the directory */
#define OWN_PORT         8080 /* the default of --port */

int redis_fail(struct redis_translation *t, const char *origin, const char *format, ...)
{
    char reason[OPTIONS_ERROR_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    snprintf(t->error, t->error_bytes, "Redis setting %s: %s", origin, reason);
    return -EINVAL;
}

void redis_note(struct redis_translation *t, const char *format, ...)
{
    char note[NOTE_BYTES_MAX] = "Redis setting ", *notes = t->o->notes;
    const size_t used = strlen(notes), start = strlen(note);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(note + start, sizeof note - start, format, arguments);
    va_end(arguments);
    if (strstr(notes, note) == nullptr)
        snprintf(notes + used, sizeof t->o->notes - used, "%s\n", note);
}

void redis_ignore(struct redis_translation *t, const char *name, const char *why)
{
    char sentence[NOTE_BYTES_MAX], *ignored = t->o->ignored;
    snprintf(sentence, sizeof sentence, "Redis setting %.150s has no effect: %s", name, why);
    if (strstr(ignored, sentence) == nullptr)
        notice_join(ignored, sizeof t->o->ignored, sentence);
}

int redis_set(struct redis_translation *t, const char *origin, enum option_id id, const char *value)
{
    const struct option *option = &OPTION_TABLE[id];
    char expected[OPTIONS_EXPECTED_BYTES];
    if (t->given[id]) {
        redis_note(t, "%s has no effect: --%s overrides it", origin, option->name);
        return 0;
    }
    t->o->policy_is_given = t->o->policy_is_given || id == OPTION_MAX_MEMORY_POLICY_ID;
    if (option_store(t->o, option, value) == 0)
        return 0;
    option_describe_expected(option, expected);
    return redis_fail(t, origin, "\"%.100s\" for --%s: expected %s", value, option->name, expected);
}

void redis_locate(const struct redis_translation *t, const char *path,
                  char out[2 * OPTIONS_TEXT_MAX])
{
    const char *dir = path[0] == '/' ? "" : t->kept[REDIS_SLOT_DIR].value;
    snprintf(out, (size_t)2 * OPTIONS_TEXT_MAX, "%s%s%s", dir, dir[0] == '\0' ? "" : "/", path);
}

static bool kept_is(const struct redis_translation *t, enum redis_slot slot, const char *value)
{
    return strcmp(t->kept[slot].value, value) == 0;
}

/* For a path that has no option. */
static int set_path(struct redis_translation *t, enum redis_slot slot, char out[OPTIONS_TEXT_MAX])
{
    char path[2 * OPTIONS_TEXT_MAX];
    if (kept_is(t, slot, ""))
        return 0;
    redis_locate(t, t->kept[slot].value, path);
    if (strlen(path) >= OPTIONS_TEXT_MAX)
        return redis_fail(t, t->kept[slot].origin, "expected a path of at most %d bytes",
                          OPTIONS_TEXT_MAX - 1);
    memcpy(out, path, strlen(path) + 1);
    return 0;
}

/* --- ports and TLS -------------------------------------------------------------------------- */

static bool wants_tls(const struct redis_translation *t)
{
    return !kept_is(t, REDIS_SLOT_TLS_PORT, "") && !kept_is(t, REDIS_SLOT_TLS_PORT, "0");
}

static int parse_port(struct redis_translation *t, const struct redis_kept *port, uint16_t *number)
{
    uint64_t wide = 0;
    if (value_parse_number(port->value, &wide) != 0 || wide == 0 || wide > UINT16_MAX)
        return redis_fail(t, port->origin,
                          "\"%.100s\": expected a TCP port from 1 to 65535 for --port",
                          port->value);
    *number = (uint16_t)wide;
    return 0;
}

/* In the image, the port of Redis is the leader port. The health check and the peers stay at --port. */
static int set_client_port(struct redis_translation *t, const struct redis_kept *port)
{
    struct options *o = t->o;
    uint16_t number = 0;
    if (parse_port(t, port, &number) != 0)
        return -EINVAL;
    if (o->leader_port_is_auto && o->port == OWN_PORT && number != OWN_PORT) {
        o->leader_port = number;
        o->leader_port_is_auto = false;
    } else if (number != o->leader_port || o->leader_port_is_auto) {
        o->port = number;
        if (o->has_one_port && o->leader_port_is_auto)
            o->leader_port = 0;
        o->has_one_port = o->has_one_port && o->leader_port == 0;
    }
    return 0;
}

static int finish_socket(struct redis_translation *t)
{
    const struct redis_kept *name = &t->kept[REDIS_SLOT_SOCKET];
    const struct redis_kept *mode = &t->kept[REDIS_SLOT_SOCKET_MODE];
    const unsigned long bits = strtoul(mode->value, nullptr, 8);
    char path[2 * OPTIONS_TEXT_MAX];
    if (name->value[0] == '\0')
        return 0;
    if (mode->value[strspn(mode->value, "01234567")] != '\0' || bits > 0777)
        return redis_fail(t, mode->origin, "\"%.100s\": expected octal permissions, such as 770",
                          mode->value);
    redis_locate(t, name->value, path);
    if (strlen(path) >= sizeof t->o->unix_socket)
        return redis_fail(t, name->origin, "\"%.200s\": expected a path of at most %d bytes", path,
                          OPTIONS_SOCKET_BYTES - 1);
    memcpy(t->o->unix_socket, path, strlen(path) + 1);
    t->o->unix_socket_mode = (uint32_t)bits;
    return 0;
}

/* The permissions of the socket may be all that protects the data, so the node opens no port instead. */
static int set_socket_only(struct redis_translation *t, const struct redis_kept *port)
{
    struct options *o = t->o;
    if (o->peer_count > 0 || o->discover[0] != '\0' ||
        (o->leader_port != 0 && !o->leader_port_is_auto))
        return redis_fail(t, port->origin,
                          "\"0\" turns TCP off, but --peers, --discover and --leader-port need it; "
                          "expected a TCP port from 1 to 65535");
    o->is_socket_only = true;
    o->leader_port = 0;
    o->port = o->port == 0 ? OWN_PORT : o->port;
    return 0;
}

/* Beside --leader-port, a --port on the command line is the port of the nodes, and does not say that clients need no TLS.
 * The same holds in a cluster whose redis.conf says `port 0`. */
static uint16_t choose_plain_port(const struct redis_translation *t, uint16_t port,
                                  bool names_leader_port)
{
    uint64_t of_file = 0;
    const bool is_argument = t->has_port_argument || t->given[OPTION_PORT_ID];
    const bool has_peers = t->o->peer_count > 0 || t->o->discover[0] != '\0';
    if (is_argument && has_peers && !names_leader_port && strcmp(t->port_of_file.value, "0") == 0)
        return 0;
    if (!names_leader_port || !is_argument || port == t->o->leader_port)
        return port;
    (void)value_parse_number(t->port_of_file.value, &of_file);
    return of_file == t->o->leader_port ? t->o->leader_port : 0;
}

/* Both settings name a port, so tls-port becomes a further one. */
static int set_two_ports(struct redis_translation *t, const struct redis_kept *port,
                         const struct redis_kept *tls)
{
    struct options *o = t->o;
    const bool names_leader_port = o->leader_port != 0 && !o->leader_port_is_auto;
    uint16_t plain = 0, secure = 0;
    if (parse_port(t, port, &plain) != 0 || parse_port(t, tls, &secure) != 0)
        return -EINVAL;
    if (o->port == 0)
        o->port = OWN_PORT;
    if (!t->given[OPTION_PORT_ID] && set_client_port(t, port) != 0)
        return -EINVAL;
    o->plain_port = choose_plain_port(t, plain, names_leader_port);
    if (o->plain_port == secure)
        o->plain_port = 0;
    const bool is_open = secure == o->leader_port || (secure == o->port && !o->has_one_port);
    o->tls_port = is_open ? 0 : secure;
    return 0;
}

static int finish_ports(struct redis_translation *t)
{
    const struct redis_kept *tls = &t->kept[REDIS_SLOT_TLS_PORT];
    struct redis_kept port = t->kept[REDIS_SLOT_PORT];
    if (!wants_tls(t) && kept_is(t, REDIS_SLOT_PORT, "0") && t->o->unix_socket[0] != '\0')
        return set_socket_only(t, &port);
    if (!wants_tls(t))
        return port.value[0] == '\0' ? 0 : set_client_port(t, &port);
    if (t->given[OPTION_PORT_ID])
        snprintf(port.value, sizeof port.value, "%u", (unsigned)t->o->port);
    if (port.value[0] == '\0')
        redis_note(t, "tls-port without port: Redis would also listen on port 6379, without TLS; "
                      "if clients need that, add port 6379");
    else if (strcmp(port.value, "0") != 0 && strcmp(port.value, tls->value) != 0)
        return set_two_ports(t, &port, tls);
    if (t->o->port == 0)
        t->o->port = OWN_PORT;
    return set_client_port(t, tls);
}

static int set_tls_file(struct redis_translation *t, enum redis_slot slot, enum option_id id,
                        const char *missing)
{
    const struct redis_kept *file = &t->kept[slot];
    const char *ours = (const char *)t->o + OPTION_TABLE[id].offset;
    char path[2 * OPTIONS_TEXT_MAX];
    if (file->value[0] == '\0')
        return ours[0] != '\0'
                   ? 0
                   : redis_fail(t, t->kept[REDIS_SLOT_TLS_PORT].origin, "expected %s", missing);
    redis_locate(t, file->value, path);
    return redis_set(t, file->origin, id, path);
}

static int finish_tls(struct redis_translation *t)
{
    if (!wants_tls(t)) {
        if (!kept_is(t, REDIS_SLOT_TLS_CERT, ""))
            redis_note(t, "tls-cert-file has no effect without tls-port, as in Redis");
        return 0;
    }
    if (set_tls_file(t, REDIS_SLOT_TLS_CERT, OPTION_TLS_CERT_ID, "tls-cert-file, too") != 0 ||
        set_tls_file(t, REDIS_SLOT_TLS_KEY, OPTION_TLS_KEY_ID, "tls-key-file, too") != 0)
        return -EINVAL;
    if (kept_is(t, REDIS_SLOT_TLS_CLIENTS, "no"))
        return 0;
    struct options_tls *tls = &t->o->tls;
    tls->is_certificate_optional = kept_is(t, REDIS_SLOT_TLS_CLIENTS, "optional");
    if (set_path(t, REDIS_SLOT_TLS_CA_DIR, tls->ca_dir) != 0)
        return -EINVAL;
    if (kept_is(t, REDIS_SLOT_TLS_CA, "") &&
        (tls->ca_dir[0] != '\0' || tls->is_certificate_optional))
        return 0;
    return set_tls_file(t, REDIS_SLOT_TLS_CA, OPTION_TLS_CA_ID,
                        "tls-ca-cert-file, too, or tls-auth-clients no");
}

/* --- the address for cluster clients -------------------------------------------------------- */

/* Returns the first of four settings that has a value, or NULL. */
static const struct redis_kept *first_given(const struct redis_translation *t,
                                            const enum redis_slot slots[4])
{
    for (size_t i = 0; i < 4; i++) {
        if (!kept_is(t, slots[i], "") && !kept_is(t, slots[i], "0"))
            return &t->kept[slots[i]];
    }
    return nullptr;
}

static const struct redis_kept *announced_host(struct redis_translation *t)
{
    static const enum redis_slot slots[] = {REDIS_SLOT_CLIENT_IPV4, REDIS_SLOT_CLIENT_IPV6,
                                            REDIS_SLOT_ANNOUNCE_IP, REDIS_SLOT_ANNOUNCE_HOSTNAME};
    const struct redis_kept *name = &t->kept[REDIS_SLOT_ANNOUNCE_HOSTNAME],
                            *first = first_given(t, slots);
    if (kept_is(t, REDIS_SLOT_ENDPOINT_TYPE, "unknown-endpoint"))
        redis_ignore(t, "cluster-preferred-endpoint-type unknown-endpoint",
                     "clients get an address; choose it with cluster-announce-hostname");
    if (name->value[0] == '\0' || first == name)
        return first;
    if (kept_is(t, REDIS_SLOT_ENDPOINT_TYPE, "hostname"))
        return name;
    redis_ignore(
        t, "cluster-announce-hostname",
        "clients get the announced IP address, unless cluster-preferred-endpoint-type is hostname");
    return first;
}

static int announce(struct redis_translation *t, const struct redis_kept *host,
                    const struct redis_kept *port)
{
    struct options_address *to = &t->o->leader_publish;
    char address[OPTIONS_TEXT_MAX + sizeof ":1"];
    uint64_t number = 0;
    if (port != nullptr && (value_parse_number(port->value, &number) != 0 || number > UINT16_MAX))
        return redis_fail(t, port->origin, "\"%.100s\": expected a TCP port from 0 to 65535",
                          port->value);
    if (host != nullptr && value_parse_bind(host->value, to->host, sizeof to->host) != 0) {
        snprintf(address, sizeof address, "%s:1", host->value);
        if (value_parse_address(address, strlen(address), to->host, sizeof to->host, &to->port) !=
            0)
            return redis_fail(t, host->origin, "\"%.100s\": expected an IP address or a host name",
                              host->value);
    }
    to->port = (uint16_t)number;
    t->o->publishes_to_all = true;
    return 0;
}

static int finish_announcement(struct redis_translation *t)
{
    static const enum redis_slot ports[2][4] = {
        {REDIS_SLOT_CLIENT_PORT, REDIS_SLOT_ANNOUNCE_PORT, REDIS_SLOT_CLIENT_TLS_PORT,
         REDIS_SLOT_ANNOUNCE_TLS_PORT},
        {REDIS_SLOT_CLIENT_TLS_PORT, REDIS_SLOT_ANNOUNCE_TLS_PORT, REDIS_SLOT_CLIENT_PORT,
         REDIS_SLOT_ANNOUNCE_PORT}};
    const struct options *o = t->o;
    const struct redis_kept *host = announced_host(t),
                            *port =
                                first_given(t, ports[o->tls_cert[0] != '\0' && o->plain_port == 0]);
    if (host == nullptr && port == nullptr)
        return 0;
    const char *origin = host != nullptr ? host->origin : port->origin;
    if (o->shards_file[0] != '\0')
        redis_ignore(t, origin, "clients get the addresses in the file of --shards");
    else if (!o->cluster_enabled)
        redis_note(t, "%s has no effect without cluster-enabled yes, as in Redis", origin);
    else if (t->given[OPTION_LEADER_PUBLISH_ID])
        redis_note(t, "%s has no effect: --leader-publish overrides it", origin);
    else
        return announce(t, host, port);
    return 0;
}

/* --- the disk ------------------------------------------------------------------------------- */

static bool is_in_data_dir(const struct options *o, const char *name)
{
    char path[2 * OPTIONS_TEXT_MAX];
    snprintf(path, sizeof path, "%s/%s", o->data_dir, name);
    return access(path, F_OK) == 0;
}

/* In the image, a command line of Redis can lack "redis-server". Then --data-dir comes from the environment. */
static void finish_dump(struct redis_translation *t)
{
    struct options *o = t->o;
    const char *name = t->kept[REDIS_SLOT_DUMP_NAME].value;
    const bool is_redis = t->is_server || (t->has_settings && !t->given[OPTION_DATA_DIR_ID]);
    snprintf(o->dump_name, sizeof o->dump_name, "%s", name[0] != '\0' ? name : "dump.rdb");
    o->writes_dump = is_redis || t->save != REDIS_SAVE_UNSET || name[0] != '\0';
    if (is_redis && t->save == REDIS_SAVE_UNSET)
        strcpy(o->save_rules, REDIS_SAVE_RULES);
}

/* Even without rules, Redis loads its dump.rdb, and writes it for BGSAVE. But the journal of an earlier node may be newer
 * than its dump, and would win against later dumps. So a node in memory only leaves such a directory alone. */
static int stay_in_memory(struct redis_translation *t)
{
    struct options *o = t->o;
    finish_dump(t);
    if (!is_in_data_dir(o, JOURNAL_SIGN))
        memcpy(o->dump_dir, o->data_dir, sizeof o->dump_dir);
    else if (is_in_data_dir(o, o->dump_name))
        return redis_fail(t, "save \"\"",
                          "a node in memory only would not load the data of the earlier node in "
                          "\"%s\"; name the directory with --data-dir to load it, or empty it, "
                          "except for any folder of backups",
                          o->data_dir);
    o->data_dir[0] = '\0';
    redis_note(t, "save \"\" without appendonly yes: data is in memory only%s",
               o->dump_dir[0] != '\0' ? ", until SAVE or BGSAVE writes a dump" : "");
    return 0;
}

static void keep_append_only(struct redis_translation *t)
{
    struct options *o = t->o;
    o->append_only = kept_is(t, REDIS_SLOT_APPENDONLY, "yes")  ? OPTIONS_APPEND_YES
                     : kept_is(t, REDIS_SLOT_APPENDONLY, "no") ? OPTIONS_APPEND_NO
                                                               : OPTIONS_APPEND_UNSET;
    snprintf(o->append_dir, sizeof o->append_dir, "%s", t->kept[REDIS_SLOT_APPEND_DIR].value);
    snprintf(o->append_name, sizeof o->append_name, "%s", t->kept[REDIS_SLOT_APPEND_NAME].value);
}

/* A lone redis-server has the default of Redis. */
static int finish_sync(struct redis_translation *t)
{
    struct options *o = t->o;
    const struct redis_kept *sync = &t->kept[REDIS_SLOT_FSYNC];
    if (sync->value[0] != '\0') {
        o->has_default_fsync = false;
        return redis_set(t, sync->origin, OPTION_FSYNC_ID, sync->value);
    }
    if (o->has_default_fsync && t->is_server && o->peer_count == 0 && o->discover[0] == '\0')
        o->fsync = STORAGE_SYNC_EVERYSEC;
    return 0;
}

static int finish_disk(struct redis_translation *t)
{
    const struct redis_kept *dir = &t->kept[REDIS_SLOT_DIR], *sync = &t->kept[REDIS_SLOT_FSYNC];
    const bool appends = kept_is(t, REDIS_SLOT_APPENDONLY, "yes");
    if (dir->value[0] != '\0' && redis_set(t, dir->origin, OPTION_DATA_DIR_ID, dir->value) != 0)
        return -EINVAL;
    if (t->o->data_dir[0] == '\0' && !t->given[OPTION_DATA_DIR_ID] &&
        (t->is_server || appends || t->save != REDIS_SAVE_UNSET))
        strcpy(t->o->data_dir, ".");
    if (t->o->data_dir[0] == '\0') {
        if (appends || t->save == REDIS_SAVE_ON || sync->value[0] != '\0')
            return redis_fail(t, sync->value[0] != '\0' ? sync->origin : "save or appendonly",
                              "expected a directory for --data-dir, too");
        return 0;
    }
    if (t->save == REDIS_SAVE_OFF && !appends && !t->given[OPTION_DATA_DIR_ID])
        return stay_in_memory(t);
    if (kept_is(t, REDIS_SLOT_APPENDONLY, "no"))
        redis_note(t, "appendonly no: the node still journals every write in --data-dir");
    if (appends)
        redis_note(t, "appendonly yes: the node writes its own journal; a backup job must run "
                      "BGREWRITEAOF before it copies append-only files");
    keep_append_only(t);
    const struct redis_kept *dump = &t->kept[REDIS_SLOT_DUMP_NAME];
    if ((dump->value[0] == '.' || strchr(dump->value, '/') != nullptr) &&
        is_in_data_dir(t->o, dump->value))
        return redis_fail(t, dump->origin,
                          "the node would not see the data in \"%s/%s\"; rename it to dump.rdb",
                          t->o->data_dir, dump->value);
    finish_dump(t);
    return finish_sync(t);
}

/* --- the process ---------------------------------------------------------------------------- */

static int finish_process(struct redis_translation *t)
{
    t->o->daemonize = kept_is(t, REDIS_SLOT_DAEMONIZE, "yes");
    if (set_path(t, REDIS_SLOT_LOG_FILE, t->o->log_file) != 0)
        return -EINVAL;
    return set_path(t, REDIS_SLOT_PID_FILE, t->o->pid_file);
}

/* --- the password --------------------------------------------------------------------------- */

static int finish_password(struct redis_translation *t)
{
    struct options *o = t->o;
    const bool has_none = o->client_password[0] == '\0' && o->client_password_file[0] == '\0' &&
                          o->password_file[0] == '\0';
    o->refuses_peers = has_none && wants_tls(t) &&
                       (o->tls_ca[0] != '\0' || o->tls.ca_dir[0] != '\0') && o->peer_count == 0 &&
                       o->discover[0] == '\0' && o->shards_file[0] == '\0';
    if (wants_tls(t) && !o->refuses_peers)
        redis_note(t,
                   "tls-port: clients on this machine may also use this port without TLS, and so "
                   "without a certificate");
    /* With "none", anybody could get past the rules by joining as a peer. */
    o->is_unprotected = kept_is(t, REDIS_SLOT_PROTECTED, "no") && has_none && t->acl_may_protect;
    if (kept_is(t, REDIS_SLOT_PROTECTED, "no") && has_none && !t->acl_may_protect) {
        strcpy(o->password_file, "none");
        redis_note(t, "protected-mode no without a password: %s",
                   o->refuses_peers ? "clients need none, and no other node can join"
                                    : "anybody may connect, as with --password-file none");
    }
    o->needs_no_password =
        o->has_one_port && o->http_port == 0 && !kept_is(t, REDIS_SLOT_PROTECTED, "yes");
    return 0;
}

int redis_translation_finish(struct redis_translation *t)
{
    struct options *o = t->o;
    o->stands_for_redis = t->is_server;
    o->cluster_enabled = kept_is(t, REDIS_SLOT_CLUSTER, "yes");
    if (finish_socket(t) != 0 || finish_ports(t) != 0 || finish_tls(t) != 0 ||
        finish_announcement(t) != 0 || finish_disk(t) != 0 || finish_process(t) != 0)
        return -EINVAL;
    if (o->has_one_port)
        o->leader_port_is_auto = false; /* the node must not start without its only port */
    return finish_password(t);
}
