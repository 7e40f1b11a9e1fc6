/* The load generator of load.py: each connection sends a request, awaits the reply, and sends the
 * next one. The requests are encoded in advance, so a request costs little but a send and a recv. */
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { REPLY_BYTES_MAX = 4096, EVENTS_MAX = 64 };
enum { REPLY_PARTIAL, REPLY_WHOLE };

/* A frame of HTTP/2: 3 bytes of length, the type, the flags, and 4 bytes for the stream. */
enum { FRAME_HEAD_BYTES = 9, FRAME_DATA = 0, FRAME_HEADERS = 1, FLAG_END_STREAM = 1 };

/* load.py declares both structs again. */
struct request {
    const char *text;
    int bytes;
    int reply_lines; /* 0 for a call of gRPC */
    double wait_us; /* the result */
};

struct connection {
    int fd;
    int next, end; /* its range of the requests */
    int received;
    double sent_us;
    uint8_t reply[REPLY_BYTES_MAX];
};

/* Runs all requests. Returns 0 or a negative errno; after -EPROTO, a `reply` holds the error. */
int load_run(struct connection *connections, int count, struct request *requests, int timeout_ms);

static double now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* No value has a minus, so this sign means an error or a missing key. */
static int check_resp(const struct connection *c, int lines)
{
    for (int at = 0; at < c->received; at++) {
        if (c->reply[at] == '-')
            return -EPROTO;
        lines -= c->reply[at] == '\n';
    }
    return lines > 0 ? REPLY_PARTIAL : REPLY_WHOLE;
}

/* A call ends with its trailers. If it has failed, no data comes before them. */
static int check_grpc(const struct connection *c)
{
    int at = 0, has_data = 0, has_ended = 0;
    while (at + FRAME_HEAD_BYTES <= c->received) {
        const uint8_t *head = c->reply + at;
        has_data |= head[3] == FRAME_DATA;
        has_ended |= head[3] == FRAME_HEADERS && (head[4] & FLAG_END_STREAM);
        at += FRAME_HEAD_BYTES + (head[0] << 16 | head[1] << 8 | head[2]);
    }
    if (!has_ended || at != c->received)
        return REPLY_PARTIAL;
    return has_data ? REPLY_WHOLE : -EPROTO;
}

/* A request is small, and the socket's buffer is empty, so one call sends all of it. */
static int send_request(struct connection *c, const struct request *request)
{
    c->sent_us = now_us();
    return send(c->fd, request->text, (size_t)request->bytes, MSG_NOSIGNAL) < 0 ? -errno : 0;
}

/* Returns 1 after the connection's last reply, 0 before it, or a negative errno. */
static int receive(int poll, struct connection *c, struct request *requests)
{
    ssize_t bytes = recv(c->fd, c->reply + c->received, (size_t)(REPLY_BYTES_MAX - c->received), 0);
    if (bytes <= 0)
        return bytes < 0 ? -errno : -ECONNRESET;
    c->received += (int)bytes;
    struct request *request = &requests[c->next];
    int outcome = request->reply_lines ? check_resp(c, request->reply_lines) : check_grpc(c);
    if (outcome != REPLY_WHOLE)
        return outcome;
    request->wait_us = now_us() - c->sent_us;
    c->received = 0;
    if (++c->next < c->end)
        return send_request(c, request + 1);
    return epoll_ctl(poll, EPOLL_CTL_DEL, c->fd, nullptr) < 0 ? -errno : 1;
}

static int await_replies(int poll, int busy, struct request *requests, int timeout_ms)
{
    while (busy > 0) {
        struct epoll_event events[EVENTS_MAX];
        int ready = epoll_wait(poll, events, EVENTS_MAX, timeout_ms);
        if (ready <= 0)
            return ready < 0 ? -errno : -ETIMEDOUT;
        for (int i = 0; i < ready; i++) {
            int outcome = receive(poll, events[i].data.ptr, requests);
            if (outcome < 0)
                return outcome;
            busy -= outcome;
        }
    }
    return 0;
}

int load_run(struct connection *connections, int count, struct request *requests, int timeout_ms)
{
    int poll = epoll_create1(EPOLL_CLOEXEC), outcome = 0;
    if (poll < 0)
        return -errno;
    for (struct connection *c = connections; c < connections + count && outcome == 0; c++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};
        if (epoll_ctl(poll, EPOLL_CTL_ADD, c->fd, &event) < 0)
            outcome = -errno;
        else
            outcome = send_request(c, &requests[c->next]);
    }
    if (outcome == 0)
        outcome = await_replies(poll, count, requests, timeout_ms);
    close(poll);
    return outcome;
}
