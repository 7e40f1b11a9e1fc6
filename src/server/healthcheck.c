/* The health check: sends one PING, with one deadline for all steps. */
#include "kv/server/healthcheck.h"

#include "kv/client/session.h"
#include "kv/options/escape.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define ANSWER_BYTES_MAX 1024
#define SHOWN_BYTES_MAX  320 /* of the reply in an error message */

struct check {
    const char *host;
    uint16_t port;
    int fd; /* owned; -1 = none */
    uint64_t deadline_ms;
    bool is_refused; /* nothing listens there */
    char reason[2 * SHOWN_BYTES_MAX]; /* why the check has failed */
};

static uint64_t healthcheck_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

[[gnu::format(printf, 2, 3)]] static int unhealthy(struct check *c, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->reason, sizeof c->reason, format, arguments);
    va_end(arguments);
    return -1;
}

/* Waits until the socket is ready. Returns 0 or -ETIMEDOUT. */
static int wait_for(const struct check *c, short events)
{
    for (;;) {
        uint64_t now = healthcheck_now_ms();
        if (now >= c->deadline_ms)
            return -ETIMEDOUT;
        struct pollfd ready = {.fd = c->fd, .events = events};
        if (poll(&ready, 1, (int)(c->deadline_ms - now)) > 0)
            return 0;
    }
}

static int start_connect(struct check *c, const struct addrinfo *address)
{
    c->fd = socket(address->ai_family, SOCK_STREAM, 0);
    if (c->fd < 0 || fcntl(c->fd, F_SETFL, O_NONBLOCK) != 0)
        return -errno;
    if (connect(c->fd, address->ai_addr, address->ai_addrlen) == 0)
        return 0;
    if (errno != EINPROGRESS && errno != EINTR)
        return -errno;
    int problem = 0;
    socklen_t size = sizeof problem;
    if (wait_for(c, POLLOUT) != 0)
        return -ETIMEDOUT;
    if (getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &problem, &size) != 0)
        return -errno;
    return -problem;
}

static int connect_to_node(struct check *c)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    struct addrinfo *address = nullptr;
    char port[8];
    snprintf(port, sizeof port, "%u", (unsigned)c->port);
    int result = getaddrinfo(c->host, port, &hints, &address);
    if (result != 0)
        return unhealthy(c, "%s", gai_strerror(result));
    result = start_connect(c, address);
    freeaddrinfo(address);
    c->is_refused = result == -ECONNREFUSED;
    if (result != 0)
        return unhealthy(c, "cannot connect: %s", strerror(-result));
    return 0;
}

/* Reads until the node closes the connection or `answer` is full. */
static int read_answer(struct check *c, char answer[ANSWER_BYTES_MAX])
{
    size_t used = 0;
    while (used < ANSWER_BYTES_MAX - 1) {
        if (wait_for(c, POLLIN) != 0)
            return unhealthy(c, "no answer within %d ms", HEALTHCHECK_TIMEOUT_MS);
        ssize_t bytes = recv(c->fd, answer + used, ANSWER_BYTES_MAX - 1 - used, 0);
        if (bytes < 0 && (errno == EINTR || errno == EAGAIN))
            continue;
        if (bytes < 0)
            return unhealthy(c, "cannot read the answer: %s", strerror(errno));
        if (bytes == 0)
            break;
        used += (size_t)bytes;
    }
    answer[used] = '\0';
    if (used == 0)
        return unhealthy(c, "the connection was closed without an answer");
    return 0;
}

/* Escapes the text from `start` to the end of its line. */
static const char *show(char shown[SHOWN_BYTES_MAX], const char *start)
{
    escape_text(shown, SHOWN_BYTES_MAX, start, strcspn(start, "\r\n"), ESCAPE_TEXT);
    return shown;
}

static int healthcheck_judge(struct check *c, const char *answer)
{
    static const char READY[] = "+PONG", ERROR[] = "ERROR ", FULL[] = "ERROR too many clients";
    static const char CLOSED[] = "ERROR LOADING this cluster is closed";
    char shown[SHOWN_BYTES_MAX];
    if (strncmp(answer, READY, strlen(READY)) == 0)
        return 0;
    /* The node serves as many clients as it may. A restart would only disconnect them. */
    if (strncmp(answer, FULL, strlen(FULL)) == 0)
        return 0;
    /* A restart would not open the cluster, and would interrupt the move. */
    if (strncmp(answer, CLOSED, strlen(CLOSED)) == 0)
        return 0;
    /* The check has no certificate, so it can only see that the node runs. */
    if (strstr(answer, HEALTHCHECK_NEEDS_CERTIFICATE) != nullptr)
        return 0;
    if (strncmp(answer, ERROR, strlen(ERROR)) != 0)
        return unhealthy(c, "expected +PONG, got \"%s\"", show(shown, answer));
    return unhealthy(c, "it is not ready: %s", show(shown, answer + strlen(ERROR)));
}

static int healthcheck_ask(struct check *c, const char *question, char answer[ANSWER_BYTES_MAX])
{
    int result = connect_to_node(c);
    /* The empty send buffer of a new connection has room for the whole question. */
    if (result == 0 &&
        send(c->fd, question, strlen(question), MSG_NOSIGNAL) != (ssize_t)strlen(question))
        result = unhealthy(c, "cannot ask: %s", strerror(errno));
    if (result == 0)
        result = read_answer(c, answer);
    if (c->fd >= 0)
        close(c->fd);
    c->fd = -1;
    return result;
}

/* Returns the address at which a node that listens on `bind` can be reached. */
static const char *reachable(const char *bind)
{
    /* An IPv6 address of zeros and colons only is the unspecified address, such as :: or 0::0. */
    if (strchr(bind, ':') != nullptr && bind[strspn(bind, "0:")] == '\0')
        return "::1";
    return strcmp(bind, "0.0.0.0") == 0 ? "127.0.0.1" : bind;
}

static bool is_ready_by_http(const struct options *o, uint64_t deadline_ms)
{
    struct check c = {.host = reachable(o->http_bind),
                      .port = o->http_port,
                      .fd = -1,
                      .deadline_ms = deadline_ms};
    char answer[ANSWER_BYTES_MAX] = "";
    return healthcheck_ask(&c, "GET /readyz HTTP/1.0\r\n\r\n", answer) == 0 &&
           strncmp(answer, "HTTP/1.1 200 ", strlen("HTTP/1.1 200 ")) == 0;
}

/* A PING would wait during a failover. /readyz does not, and stays 200. */
static int check_gateway_by_http(const struct options *o)
{
    if (is_ready_by_http(o, healthcheck_now_ms() + HEALTHCHECK_TIMEOUT_MS))
        return 0;
    fprintf(stderr,
            "simple-kv: health check of %s port %u failed: no gateway with a leader answers\n",
            reachable(o->http_bind), (unsigned)o->http_port);
    return 1;
}

int healthcheck_run(const struct options *o)
{
    if (options_are_for_gateway(o) && o->http_port != 0)
        return check_gateway_by_http(o);
    struct check c = {.host = reachable(o->bind), .port = o->port, .fd = -1};
    char answer[ANSWER_BYTES_MAX] = "";
    c.deadline_ms = healthcheck_now_ms() + HEALTHCHECK_TIMEOUT_MS;
    if (healthcheck_ask(&c, SESSION_ASKS_FOR_LINES "PING\r\nQUIT\r\n", answer) == 0 &&
        healthcheck_judge(&c, answer) == 0)
        return 0;
    /* The health check of the image does not see the node's command line, which can move or close this port. */
    if (c.is_refused && o->leader_port_is_auto && o->http_port != 0 &&
        is_ready_by_http(o, c.deadline_ms))
        return 0;
    fprintf(stderr, "simple-kv: health check of %s port %u failed: %s\n", c.host, (unsigned)c.port,
            c.reason);
    return 1;
}
