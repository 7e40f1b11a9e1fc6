/* Serves HTTP with libmicrohttpd, in the event loop. */
#include "http.h"

#include "kv/base/check.h"
#include "kv/client/access.h"
#include "kv/server/socket.h"

#include <errno.h>
#include <microhttpd.h>
#include <stdio.h>

bool http_has_argument(struct MHD_Connection *c, const char *name)
{
    const char *value;
    return MHD_lookup_connection_value_n(c, MHD_GET_ARGUMENT_KIND, name, strlen(name), &value,
                                         nullptr) == MHD_YES;
}

void http_refuse(struct http_answer *a, unsigned status, const char *text)
{
    a->status = status;
    buffer_append_text(&a->text, text);
}

bool http_answer_readiness(struct MHD_Connection *c, struct http_answer *a, bool ready)
{
    a->status = ready ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
    buffer_append_text(&a->text, ready ? "ok\n" : "not ready\n");
    return !ready && http_has_argument(c, "verbose");
}

/* --- wrong passwords ------------------------------------------------------------------------ */

/* Lets the connection wait before its answer, so that passwords cannot be guessed quickly. */
static void delay(struct http *h, struct MHD_Connection *c)
{
    uint64_t mono_ms = uv_now(&h->loop->uv);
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

/* OPTIONS is answered like GET, because load balancers send it as a health check. */
static bool http_is_read(const char *method)
{
    return strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0 ||
           strcmp(method, MHD_HTTP_METHOD_OPTIONS) == 0;
}

static enum MHD_Result on_request(void *owner, struct MHD_Connection *c, const char *name,
                                  const char *method, const char *, const char *,
                                  size_t *upload_bytes, void **state)
{
    struct http *h = owner;
    struct http_answer a = {.status = MHD_HTTP_OK, .type = "text/plain; charset=utf-8"};
    /* The first call is too early for an answer: the connection could not be used again. */
    if (*state == nullptr && http_is_read(method)) {
        *state = h;
        return MHD_YES;
    }
    if (*upload_bytes > 0) {
        *upload_bytes = 0; /* nothing here needs a body */
        return MHD_YES;
    }
    buffer_init(&a.text, &h->loop->allocator);
    if (http_is_read(method))
        h->respond(h->loop, c, name, &a);
    else
        http_refuse(&a, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET, HEAD and OPTIONS\n");
    struct bytes text = buffer_bytes(&a.text);
    if (a.is_delayed && *state == h) {
        buffer_close(&a.text);
        *state = h->delayed; /* the next call answers */
        delay(h, c);
        return MHD_YES;
    }
    struct MHD_Response *response =
        buffer_failed(&a.text)
            ? nullptr
            : MHD_create_response_from_buffer(text.size, (void *)(uintptr_t)text.data,
                                              MHD_RESPMEM_MUST_COPY);
    buffer_close(&a.text);
    if (response == nullptr)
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

static void http_on_ready(uv_poll_t *poll, int, int)
{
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

bool http_open(struct http *h, struct loop *l, http_respond *respond)
{
    const struct options *o = l->options;
    struct sockaddr_storage address;
    char text[ADDRESS_TEXT_BYTES];
    h->loop = l;
    h->respond = respond;
    if (o->http_port == 0)
        return true;
    CHECK(socket_address(o->http_bind, o->http_port, &address) == 0);
    address_text(o->http_bind, o->http_port, text);
    int fd = listen_on(&address);
    if (fd >= 0)
        h->daemon = MHD_start_daemon(MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME, o->http_port,
                                     nullptr, nullptr, on_request, h, MHD_OPTION_LISTEN_SOCKET, fd,
                                     MHD_OPTION_CONNECTION_LIMIT, HTTP_CONNECTIONS_MAX,
                                     MHD_OPTION_PER_IP_CONNECTION_LIMIT, HTTP_CONNECTIONS_PER_IP,
                                     MHD_OPTION_CONNECTION_TIMEOUT, HTTP_IDLE_S, MHD_OPTION_END);
    if (h->daemon == nullptr) {
        log_write(&l->log, LOG_LEVEL_ERROR,
                  "cannot listen on %s for HTTP: %s; choose another --http-port or --http-bind",
                  text, strerror(errno));
        return false;
    }
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_EPOLL_FD);
    CHECK(uv_poll_init(&l->uv, &h->poll, info->epoll_fd) == 0);
    uv_timer_init(&l->uv, &h->timer);
    uv_poll_start(&h->poll, UV_READABLE, http_on_ready);
    if (options_are_for_gateway(o))
        log_write(&l->log, LOG_LEVEL_INFO, "metrics at http://%s/metrics", text);
    else
        log_write(&l->log, LOG_LEVEL_INFO,
                  "status page at http://%s/, metrics at http://%s/metrics", text, text);
    return true;
}

void http_close(struct http *h)
{
    if (h->daemon == nullptr)
        return;
    uv_close((uv_handle_t *)&h->poll, nullptr);
    uv_close((uv_handle_t *)&h->timer, nullptr);
    http_resume(h, UINT64_MAX);
    MHD_stop_daemon(h->daemon);
    h->daemon = nullptr;
}

/* --- before the event loop ------------------------------------------------------------------ */

static enum MHD_Result on_early_request(void *progress, struct MHD_Connection *c, const char *name,
                                        const char *method, const char *, const char *,
                                        size_t *upload_bytes, void **)
{
    char step[PROGRESS_TEXT_BYTES], text[PROGRESS_TEXT_BYTES + 16] = "ok\n";
    bool is_alive = strcmp(name, "/livez") == 0 && http_is_read(method);
    *upload_bytes = 0;
    progress_describe(progress, step);
    if (!is_alive)
        snprintf(text, sizeof text, "not ready\n%s\n", step);
    struct MHD_Response *response =
        MHD_create_response_from_buffer(strlen(text), text, MHD_RESPMEM_MUST_COPY);
    if (response == nullptr)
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
            MHD_USE_EPOLL_INTERNAL_THREAD | MHD_USE_ITC, o->http_port, nullptr, nullptr,
            on_early_request, progress, MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_CONNECTION_LIMIT,
            HTTP_CONNECTIONS_MAX, MHD_OPTION_PER_IP_CONNECTION_LIMIT, HTTP_CONNECTIONS_PER_IP,
            MHD_OPTION_CONNECTION_TIMEOUT, HTTP_IDLE_S, MHD_OPTION_END);
}

void http_close_early(struct http *h)
{
    if (h->daemon != nullptr)
        MHD_stop_daemon(h->daemon);
    h->daemon = nullptr;
}
