/* Serves HTTP with libmicrohttpd, in the node's event loop. */
#include "http.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/commands/leader_port.h"
#include "kv/commands/metrics.h"
#include "kv/leader/health.h"
#include "kv/server/socket.h"
#include "page.h"

#include <errno.h>
#include <microhttpd.h>
#include <stdio.h>
#include <strings.h>

#define LOG_IN_TEXT "log in with a user name and password\n"

/* What a handler has to say. */
struct answer {
    unsigned status;
    const char *type; /* of the text; a literal */
    char policy[PAGE_POLICY_BYTES]; /* Content-Security-Policy; "" = none */
    struct buffer text;
    bool is_delayed; /* a login was wrong */
};

struct path {
    const char *name;
    void (*respond)(struct loop *l, struct MHD_Connection *c, struct answer *a);
    bool is_open; /* needs no user, and accepts any Host */
};

/* --- health --------------------------------------------------------------------------------- */

/* After an upgrade that was given up, Kubernetes keeps pods that no longer vote. A restart makes them vote again. */
static void respond_alive(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    const char *limit = MHD_lookup_connection_value(c, MHD_GET_ARGUMENT_KIND, "forgotten");
    uint64_t since_ms = l->node->mesh.election.forgotten_mono_ms, limit_s;
    bool is_left_over = since_ms != 0 && limit != NULL &&
                        bytes_parse_u64(bytes_text(limit), &limit_s) &&
                        (loop_now(l).mono_ms - since_ms) / 1000 >= limit_s;
    a->status = is_left_over ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK;
    buffer_printf(&a->text, "%s\n", is_left_over ? PROBLEM_TABLE[PROBLEM_FORGOTTEN].line : "ok");
}

static bool has_argument(struct MHD_Connection *c, const char *name)
{
    const char *value;
    return MHD_lookup_connection_value_n(c, MHD_GET_ARGUMENT_KIND, name, strlen(name), &value,
                                         NULL) == MHD_YES;
}

/* Returns true if the node is not ready, and the request asks for the reason. */
static bool answer_readiness(struct MHD_Connection *c, struct answer *a, bool ready)
{
    a->status = ready ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
    buffer_append_text(&a->text, ready ? "ok\n" : "not ready\n");
    return !ready && has_argument(c, "verbose");
}

/* The reason names no nodes, because this path needs no password. */
static void respond_leader_ready(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    char reason[ELECTION_TEXT_BYTES];
    if (!answer_readiness(c, a, leader_port_serves(&l->node->mesh) && !l->stopping))
        return;
    leader_port_describe(&l->node->mesh, loop_now(l), false, reason);
    buffer_printf(&a->text, "%s\n", l->stopping ? PROBLEM_TABLE[PROBLEM_STOPPING].line : reason);
}

/* A full memory (--max-memory) is no reason to be not ready: it fills on all nodes at the same time, and
 * a load balancer would then have no node for reads and deletes. */
static void respond_ready(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    const struct clients *clients = &l->node->clients;
    char reason[NODE_REASON_BYTES];
    if (clients_are_welcome(clients) && has_argument(c, "leader")) {
        respond_leader_ready(l, c, a);
        return;
    }
    if (!answer_readiness(c, a, clients_are_welcome(clients) && !l->stopping))
        return;
    buffer_printf(&a->text, "%s\n",
                  l->stopping ? PROBLEM_TABLE[PROBLEM_STOPPING].line
                              : clients_state_reason(clients, reason));
}

/* A node that is joining may not know yet that other nodes have leader ports. */
static void respond_safe_to_stop(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    const struct mesh *mesh = &l->node->mesh;
    (void)c;
    bool is_safe = mesh_has_leader_ports(mesh) ? health_of(mesh, loop_now(l)).is_safe_to_stop
                                               : !mesh->replica->joining;
    a->status = is_safe ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
    buffer_append_text(&a->text, is_safe ? "ok\n" : "the other nodes may not keep a leader\n");
}

static void respond_metrics(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    (void)c;
    a->type = "text/plain; version=0.0.4; charset=utf-8";
    metrics_print(&l->node->clients, loop_now(l), &a->text);
}

static void respond_page(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    (void)c;
    a->type = "text/html; charset=utf-8";
    page_policy(a->policy);
    page_print(&a->text, l);
}

/* --- who may ask ---------------------------------------------------------------------------- */

/* A malicious web page can let its own name point to this machine (DNS rebinding). The browser then sends
 * that name, so only names that the page cannot own are accepted. */
static bool host_is_known(const struct loop *l, struct MHD_Connection *c)
{
    const char *text = MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_HOST);
    char host[ADDRESS_HOST_BYTES + 1];
    struct sockaddr_in address;
    if (text == NULL)
        return true; /* HTTP/1.0, which no browser uses */
    size_t size = strcspn(text, ":");
    if (text[0] == '[')
        return true; /* IPv6 */
    if (size > ADDRESS_HOST_BYTES)
        return false;
    memcpy(host, text, size);
    host[size] = '\0';
    return uv_ip4_addr(host, 0, &address) == 0 || strcasecmp(host, "localhost") == 0 ||
           strcasecmp(host, l->options->advertise.host) == 0;
}

static bool http_is_local(struct MHD_Connection *c)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD);
    return info != NULL && socket_fd_is_local(info->connect_fd);
}

static void http_refuse(struct answer *a, unsigned status, const char *text)
{
    a->status = status;
    buffer_append_text(&a->text, text);
}

/* Every page shows what INFO does. If rename-command has removed INFO, its rules still count. */
static bool may_see_state(const struct clients *clients, const struct user *u)
{
    const struct command *info = command_find_original(&clients->commands, bytes_text("INFO"));
    return user_has_command(u, info);
}

/* Logs the user in for one request, or refuses it. */
static void http_check_user(struct loop *l, const char *name, const char *password,
                            struct answer *a)
{
    struct clients *clients = &l->node->clients;
    const struct user *u =
        users_check(&clients->users, bytes_text(name), bytes_text(password), NULL);
    if (may_see_state(clients, u))
        return;
    access_denied(clients, &(struct denial){.reason = u == NULL ? ACCESS_REFUSES_LOGIN
                                                                : ACCESS_REFUSES_COMMAND,
                                            .object = bytes_text(u == NULL ? "AUTH" : "info"),
                                            .user_name = bytes_text(name),
                                            .now = loop_now(l)});
    if (u == NULL)
        http_refuse(a, MHD_HTTP_UNAUTHORIZED, LOG_IN_TEXT);
    else
        http_refuse(a, MHD_HTTP_FORBIDDEN, "this user may not run INFO; add +info to its rules\n");
    a->is_delayed = u == NULL;
}

/* Refuses the request and returns false unless its user may see the state of the node. */
static bool http_admit(struct loop *l, struct MHD_Connection *c, struct answer *a)
{
    const struct users *users = &l->node->clients.users;
    if (!users->closed && may_see_state(&l->node->clients, users->standard))
        return true;
    char *password = NULL;
    char *name = MHD_basic_auth_get_username_password(c, &password);
    if (name != NULL && users_find(users, bytes_text(name)) == users->standard &&
        !http_is_local(c)) {
        /* Does not look at the password: the answer would tell whether a guess was right. */
        http_refuse(
            a, MHD_HTTP_FORBIDDEN,
            "the user \"default\" may log in here only from the same machine, because HTTP is "
            "not encrypted; use a user of --users-file, --acl-file or ACL SETUSER\n");
    } else if (name == NULL || password == NULL) {
        http_refuse(a, MHD_HTTP_UNAUTHORIZED, LOG_IN_TEXT);
        a->is_delayed = name != NULL;
    } else {
        http_check_user(l, name, password, a);
    }
    MHD_free(name);
    MHD_free(password);
    return a->status == MHD_HTTP_OK;
}

/* --- wrong passwords ------------------------------------------------------------------------ */

/* Lets the connection wait before its answer, so that passwords cannot be guessed quickly. */
static void delay(struct http *h, struct MHD_Connection *c)
{
    const struct sockaddr *address =
        MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    char host[ADDRESS_HOST_BYTES] = "?", cause[ADDRESS_HOST_BYTES + 16];
    uint64_t mono_ms = uv_now(&h->loop->uv);
    uv_ip_name(address, host, sizeof host);
    snprintf(cause, sizeof cause, "HTTP login %s", host);
    notice_warn_once(&h->loop->node->replica.notices, mono_ms, cause,
                     "refused a login from %s over HTTP: wrong user name or password", host);
    CHECK(h->delayed_count < HTTP_CONNECTIONS_MAX);
    h->delayed[h->delayed_count++] =
        (struct http_delayed){.connection = c, .until_mono_ms = mono_ms + ACCESS_WRONG_DELAY_MS};
    MHD_suspend_connection(c);
}

/* Continues the connections that have waited until `mono_ms`. */
static void http_resume(struct http *h, uint64_t mono_ms)
{
    size_t due = 0;
    while (due < h->delayed_count && h->delayed[due].until_mono_ms <= mono_ms)
        MHD_resume_connection(h->delayed[due++].connection);
    h->delayed_count -= due;
    memmove(h->delayed, h->delayed + due, h->delayed_count * sizeof h->delayed[0]);
}

/* --- requests ------------------------------------------------------------------------------- */

static const struct path PATHS[] = {
    {"/", respond_page, false},           {"/livez", respond_alive, true},
    {"/readyz", respond_ready, true},     {"/readyz/leader", respond_leader_ready, true},
    {"/metrics", respond_metrics, false}, {"/safe-to-stop", respond_safe_to_stop, true},
};

static const struct path *find_path(const char *name)
{
    for (size_t i = 0; i < sizeof PATHS / sizeof PATHS[0]; i++) {
        if (strcmp(PATHS[i].name, name) == 0)
            return &PATHS[i];
    }
    return NULL;
}

/* OPTIONS is answered like GET, because load balancers send it as a health check. */
static bool http_is_read(const char *method)
{
    return strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0 ||
           strcmp(method, MHD_HTTP_METHOD_OPTIONS) == 0;
}

static void respond(struct loop *l, struct MHD_Connection *c, const char *name, const char *method,
                    struct answer *a)
{
    const struct path *path = find_path(name);
    if (!http_is_read(method))
        http_refuse(a, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET, HEAD and OPTIONS\n");
    else if (path != NULL && path->is_open)
        path->respond(l, c, a);
    else if (!host_is_known(l, c))
        http_refuse(
            a, MHD_HTTP_FORBIDDEN,
            "unknown host name: use an IP address, localhost, or the name in --advertise\n");
    else if (path == NULL)
        http_refuse(
            a, MHD_HTTP_NOT_FOUND,
            "not found; try /, /livez, /readyz, /readyz/leader, /safe-to-stop or /metrics\n");
    else if (http_admit(l, c, a))
        path->respond(l, c, a);
}

static enum MHD_Result on_request(void *owner, struct MHD_Connection *c, const char *name,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_bytes, void **state)
{
    struct http *h = owner;
    struct answer a = {.status = MHD_HTTP_OK, .type = "text/plain; charset=utf-8"};
    (void)version;
    (void)upload;
    /* The first call is too early for an answer: the connection could not be used again. */
    if (*state == NULL && http_is_read(method)) {
        *state = h;
        return MHD_YES;
    }
    if (*upload_bytes > 0) {
        *upload_bytes = 0; /* nothing here needs a body */
        return MHD_YES;
    }
    buffer_init(&a.text, &h->loop->allocator);
    respond(h->loop, c, name, method, &a);
    struct bytes text = buffer_bytes(&a.text);
    if (a.is_delayed && *state == h) {
        buffer_close(&a.text);
        *state = h->delayed; /* the next call answers */
        delay(h, c);
        return MHD_YES;
    }
    struct MHD_Response *response =
        buffer_failed(&a.text)
            ? NULL
            : MHD_create_response_from_buffer(text.size, (void *)(uintptr_t)text.data,
                                              MHD_RESPMEM_MUST_COPY);
    buffer_close(&a.text);
    if (response == NULL)
        return MHD_NO; /* out of memory: the connection is closed */
    MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, a.type);
    MHD_add_response_header(response, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
    if (a.policy[0] != '\0')
        MHD_add_response_header(response, "Content-Security-Policy", a.policy);
    enum MHD_Result queued = a.status == MHD_HTTP_UNAUTHORIZED
                                 ? MHD_queue_basic_auth_fail_response(c, "simple-kv", response)
                                 : MHD_queue_response(c, a.status, response);
    MHD_destroy_response(response);
    return queued;
}

/* --- in the event loop ---------------------------------------------------------------------- */

/* libmicrohttpd does not say when it can accept connections again, so ask it now and then. */
#define PAUSE_MAX_MS 1000u

static void http_on_timeout(uv_timer_t *timer);

static void http_run(struct http *h)
{
    MHD_UNSIGNED_LONG_LONG pause_ms;
    uint64_t mono_ms = uv_now(&h->loop->uv);
    loop_begin_turn(h->loop);
    http_resume(h, mono_ms);
    MHD_run(h->daemon);
    if (MHD_get_timeout(h->daemon, &pause_ms) != MHD_YES || pause_ms > PAUSE_MAX_MS)
        pause_ms = PAUSE_MAX_MS;
    if (h->delayed_count > 0 && mono_ms + pause_ms > h->delayed[0].until_mono_ms)
        pause_ms = h->delayed[0].until_mono_ms - mono_ms;
    uv_timer_start(&h->timer, http_on_timeout, pause_ms, 0);
}

static void http_on_timeout(uv_timer_t *timer)
{
    http_run(container_of(timer, struct http, timer));
}

static void http_on_ready(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    http_run(container_of(poll, struct http, poll));
}

/* Opens the listening socket here, because libmicrohttpd does not say reliably why it cannot. Returns -1
 * and sets errno on error. */
static int listen_on(const struct sockaddr_storage *address)
{
    const int on = 1, off = 0;
    bool is_v6 = address->ss_family == AF_INET6;
    socklen_t size = is_v6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (is_v6)
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
    if (bind(fd, (const struct sockaddr *)address, size) == 0 && listen(fd, SOMAXCONN) == 0)
        return fd;
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

bool http_open(struct http *h, struct loop *l)
{
    const struct options *o = l->options;
    struct sockaddr_storage address;
    char text[ADDRESS_TEXT_BYTES];
    h->loop = l;
    if (o->http_port == 0)
        return true;
    CHECK(socket_address(o->http_bind, o->http_port, &address) == 0);
    address_text(o->http_bind, o->http_port, text);
    int fd = listen_on(&address);
    if (fd >= 0)
        h->daemon = MHD_start_daemon(MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME, o->http_port, NULL,
                                     NULL, on_request, h, MHD_OPTION_LISTEN_SOCKET, fd,
                                     MHD_OPTION_CONNECTION_LIMIT, HTTP_CONNECTIONS_MAX,
                                     MHD_OPTION_PER_IP_CONNECTION_LIMIT, HTTP_CONNECTIONS_PER_IP,
                                     MHD_OPTION_CONNECTION_TIMEOUT, HTTP_IDLE_S, MHD_OPTION_END);
    if (h->daemon == NULL) {
        log_write(&l->log, LOG_LEVEL_ERROR,
                  "cannot listen on %s for HTTP: %s; choose another --http-port or --http-bind",
                  text, strerror(errno));
        return false;
    }
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_EPOLL_FD);
    CHECK(uv_poll_init(&l->uv, &h->poll, info->epoll_fd) == 0);
    uv_timer_init(&l->uv, &h->timer);
    uv_poll_start(&h->poll, UV_READABLE, http_on_ready);
    log_write(&l->log, LOG_LEVEL_INFO, "status page at http://%s/, metrics at http://%s/metrics",
              text, text);
    return true;
}

void http_close(struct http *h)
{
    if (h->daemon == NULL)
        return;
    uv_close((uv_handle_t *)&h->poll, NULL);
    uv_close((uv_handle_t *)&h->timer, NULL);
    http_resume(h, UINT64_MAX);
    MHD_stop_daemon(h->daemon);
    h->daemon = NULL;
}

/* --- before the event loop ------------------------------------------------------------------ */

static enum MHD_Result on_early_request(void *progress, struct MHD_Connection *c, const char *name,
                                        const char *method, const char *version, const char *upload,
                                        size_t *upload_bytes, void **state)
{
    char step[PROGRESS_TEXT_BYTES], text[PROGRESS_TEXT_BYTES + 16] = "ok\n";
    bool is_alive = strcmp(name, "/livez") == 0 && http_is_read(method);
    (void)version;
    (void)upload;
    (void)state;
    *upload_bytes = 0;
    progress_describe(progress, step);
    if (!is_alive)
        snprintf(text, sizeof text, "not ready\n%s\n", step);
    struct MHD_Response *response =
        MHD_create_response_from_buffer(strlen(text), text, MHD_RESPMEM_MUST_COPY);
    if (response == NULL)
        return MHD_NO;
    MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, "text/plain; charset=utf-8");
    enum MHD_Result queued =
        MHD_queue_response(c, is_alive ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, response);
    MHD_destroy_response(response);
    return queued;
}

void http_open_early(struct http *h, const struct options *o, struct progress *progress)
{
    struct sockaddr_storage address;
    if (o->http_port == 0)
        return;
    CHECK(socket_address(o->http_bind, o->http_port, &address) == 0);
    int fd = listen_on(&address);
    if (fd >= 0)
        h->daemon = MHD_start_daemon(
            MHD_USE_EPOLL_INTERNAL_THREAD | MHD_USE_ITC, o->http_port, NULL, NULL, on_early_request,
            progress, MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_CONNECTION_LIMIT,
            HTTP_CONNECTIONS_MAX, MHD_OPTION_PER_IP_CONNECTION_LIMIT, HTTP_CONNECTIONS_PER_IP,
            MHD_OPTION_CONNECTION_TIMEOUT, HTTP_IDLE_S, MHD_OPTION_END);
}

void http_close_early(struct http *h)
{
    if (h->daemon != NULL)
        MHD_stop_daemon(h->daemon);
    h->daemon = NULL;
}
