/* Opens and closes the ports of clients and peers, and the unix socket. */
#include "listeners.h"

#include "bus_links.h"
#include "kv/base/check.h"
#include "kv/server/socket.h"
#include "probe_watchers.h"

#include <arpa/inet.h>
#include <errno.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define LISTEN_BACKLOG 1024

/* File descriptors besides those of clients: two links per peer, event loops, standard streams. */
#define OTHER_DESCRIPTORS (2 * MEMBERS_MAX + 64 + 8 * OPTIONS_IO_THREADS_MAX)

static uint64_t reserved_descriptors(const struct options *o)
{
    return OTHER_DESCRIPTORS + (o->shards_file[0] != '\0' ? BUS_LINKS_MAX : 0);
}

uint64_t listeners_client_room(const struct options *o, uint32_t clients)
{
    const uint64_t reserved = reserved_descriptors(o);
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= clients + reserved)
        return clients;
    return limit.rlim_cur > reserved ? limit.rlim_cur - reserved : 0;
}

uint64_t listeners_raise_file_limit(const struct options *o, uint32_t clients, uint64_t *wanted)
{
    struct rlimit limit;
    *wanted = clients + reserved_descriptors(o);
    /* Up to 240 nodes, the probes fit into the room of the bus. So a low limit need not cost clients. */
    const uint64_t aim = *wanted + (o->shards_file[0] != '\0' ? PROBE_DESCRIPTORS_MAX : 0);
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= aim)
        return *wanted;
    uint64_t before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max < aim ? limit.rlim_max : aim;
    return setrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : before;
}

void listeners_make_room(const struct loop *l)
{
    uint64_t wanted,
        allowed = listeners_raise_file_limit(l->options, l->options->max_clients, &wanted);
    if (allowed < wanted)
        log_write(&l->log, LOG_LEVEL_WARN,
                  "only %llu open files are allowed, --max-clients %u needs %llu: raise the limit "
                  "(ulimit -n) or lower --max-clients",
                  (unsigned long long)allowed, (unsigned)l->options->max_clients,
                  (unsigned long long)wanted);
}

static void on_connection(uv_stream_t *stream, int status)
{
    struct loop *l = stream->data;
    if (status == 0)
        l->accept(l, container_of(stream, struct listener, stream));
    else
        log_write(&l->log, LOG_LEVEL_WARN, "cannot accept a connection: %s", uv_strerror(status));
}

/* The caller must initialize its handle. */
static struct listener *add_listener(struct loop *l, bool is_leader_port)
{
    CHECK(l->listener_count < LISTENERS_MAX);
    struct listener *added = &l->listeners[l->listener_count++];
    added->stream.data = l;
    added->is_leader_port = is_leader_port;
    return added;
}

/* --- TCP ----------------------------------------------------------------------------------- */

int listeners_listen(struct loop *l, struct listener *added, const char *ip, uint16_t port)
{
    struct sockaddr_storage address;
    int size = sizeof address;
    /* Otherwise :: would also take the addresses of IPv4 that are not in the list. */
    bool only_v6 = l->options->more_bind_count > 0 && strchr(ip, ':') != nullptr;
    added->stream.data = l;
    CHECK(uv_tcp_init(&l->uv, &added->tcp) == 0);
    int error = socket_address(ip, port, &address);
    if (error == 0)
        error =
            uv_tcp_bind(&added->tcp, (struct sockaddr *)&address, only_v6 ? UV_TCP_IPV6ONLY : 0);
    if (error == 0)
        error = uv_listen(&added->stream, LISTEN_BACKLOG, on_connection);
    if (error == 0)
        error = uv_tcp_getsockname(&added->tcp, (struct sockaddr *)&address, &size);
    /* sockaddr_in and sockaddr_in6 have the port at the same offset. */
    return error != 0 ? error : ntohs(((struct sockaddr_in *)&address)->sin_port);
}

/* Returns the port, or a libuv error. */
static int listen_on(struct loop *l, const char *ip, uint16_t port, bool is_leader_port)
{
    struct listener *added = add_listener(l, is_leader_port);
    added->is_plain = port != 0 && port == l->options->plain_port;
    return listeners_listen(l, added, ip, port);
}

static void log_refusal(struct loop *l, const char *ip, uint16_t port, bool is_leader_port,
                        int error)
{
    char text[ADDRESS_TEXT_BYTES];
    address_text(ip, port, text);
    if (port != 0 && port == l->options->tls_port)
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot listen on %s: %s; choose another tls-port",
                  text, uv_strerror(error));
    else if (is_leader_port && l->options->leader_port_is_auto && ip == l->options->bind)
        log_write(&l->log, LOG_LEVEL_WARN,
                  "this node has no leader port, because it cannot listen on %s: %s; to get one, "
                  "choose another --leader-port",
                  text, uv_strerror(error));
    else
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot listen on %s: %s; choose another %s or --bind",
                  text, uv_strerror(error),
                  is_leader_port && !l->options->has_one_port ? "--leader-port" : "--port");
}

/* Listens on --bind. Returns the port, or 0 after logging why not. */
static uint16_t listen_on_first(struct loop *l, uint16_t port, bool is_leader_port)
{
    int result = listen_on(l, l->options->bind, port, is_leader_port);
    if (result < 0)
        log_refusal(l, l->options->bind, port, is_leader_port, result);
    return result < 0 ? 0 : (uint16_t)result;
}

/* Returns false after logging an error. */
static bool listen_on_others(struct loop *l, uint16_t port, bool is_leader_port)
{
    for (size_t i = 0; i < l->options->more_bind_count; i++) {
        const struct options_bind *more = &l->options->more_binds[i];
        int result = listen_on(l, more->address, port, is_leader_port);
        if (result < 0 && !more->is_optional) {
            log_refusal(l, more->address, port, is_leader_port, result);
            return false;
        }
        if (result < 0)
            log_write(&l->log, result == UV_EADDRINUSE ? LOG_LEVEL_WARN : LOG_LEVEL_INFO,
                      "Redis setting bind: port %u is not open on the optional address %s: %s",
                      (unsigned)port, more->address, uv_strerror(result));
    }
    return true;
}

static uint16_t listen_on_ports(struct loop *l, uint16_t *leader_port)
{
    const struct options *o = l->options;
    if (o->leader_port != 0)
        *leader_port = listen_on_first(l, o->leader_port, true);
    if (*leader_port != o->leader_port && !o->leader_port_is_auto)
        return 0;
    if (*leader_port != 0 && !listen_on_others(l, *leader_port, true))
        return 0;
    if (*leader_port != 0 && o->has_one_port)
        return o->port; /* it only names the node */
    uint16_t port = listen_on_first(l, o->port, false);
    return port != 0 && listen_on_others(l, port, false) ? port : 0;
}

/* Returns false after logging an error. */
static bool listen_on_tls_port(struct loop *l, bool is_leader_port)
{
    const uint16_t port = l->options->tls_port;
    return port == 0 || (listen_on_first(l, port, is_leader_port) != 0 &&
                         listen_on_others(l, port, is_leader_port));
}

/* --- the unix socket ----------------------------------------------------------------------- */

/* A server that was killed leaves its socket behind. Any other file stays. */
static void remove_if_abandoned(const char path[OPTIONS_SOCKET_BYTES])
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    struct stat status;
    static_assert(sizeof address.sun_path == OPTIONS_SOCKET_BYTES, "the options check the length");
    if (lstat(path, &status) != 0 || !S_ISSOCK(status.st_mode))
        return;
    memcpy(address.sun_path, path, sizeof address.sun_path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return;
    if (connect(fd, (struct sockaddr *)&address, sizeof address) != 0 && errno == ECONNREFUSED)
        unlink(path);
    close(fd);
}

/* Returns false after logging an error. libuv removes the file when the listener is closed. */
static bool listen_on_socket(struct loop *l, bool is_leader_port)
{
    const struct options *o = l->options;
    struct listener *added = add_listener(l, is_leader_port);
    added->is_plain = true;
    CHECK(uv_pipe_init(&l->uv, &added->pipe, 0) == 0);
    remove_if_abandoned(o->unix_socket);
    int error = uv_pipe_bind(&added->pipe, o->unix_socket);
    if (error == 0 && o->unix_socket_mode != 0 && chmod(o->unix_socket, o->unix_socket_mode) != 0)
        error = uv_translate_sys_error(errno);
    if (error == 0)
        error = uv_listen(&added->stream, LISTEN_BACKLOG, on_connection);
    if (error == UV_EADDRINUSE)
        log_write(&l->log, LOG_LEVEL_ERROR,
                  "cannot listen on the unix socket \"%s\": another server or file is there; stop "
                  "the server, remove the file, or choose another unixsocket",
                  o->unix_socket);
    else if (error != 0) /* libuv also reports a missing directory as UV_EACCES */
        log_write(&l->log, LOG_LEVEL_ERROR,
                  "cannot listen on the unix socket \"%s\": %s; its directory must exist, and user "
                  "ID %u must be able to write there",
                  o->unix_socket, uv_strerror(error), (unsigned)geteuid());
    return error == 0;
}

uint16_t listeners_open(struct loop *l, uint16_t *leader_port)
{
    const struct options *o = l->options;
    *leader_port = 0;
    uint16_t port = o->is_socket_only ? o->port : listen_on_ports(l, leader_port);
    if (port == 0 || !listen_on_tls_port(l, *leader_port != 0))
        return 0;
    return o->unix_socket[0] == '\0' || listen_on_socket(l, *leader_port != 0) ? port : 0;
}

void listeners_close(struct loop *l)
{
    for (size_t i = 0; i < l->listener_count; i++) {
        if (!uv_is_closing((uv_handle_t *)&l->listeners[i].stream))
            uv_close((uv_handle_t *)&l->listeners[i].stream, nullptr);
    }
}
