/* OpenSSL looks up the host, tries its addresses, and encrypts. This file waits, and reads replies. */
#include "upstream.h"

#include "kv/server/contact.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <stdarg.h>
#include <sys/un.h>

#define READ_BYTES     65536u
#define LINE_BYTES_MAX 65536u
#define LINE_ERROR     "ERROR " /* begins an error in the line protocol */

/* A connection idles for at most two of these. The shortest timeout of Redis is a second. */
#define KEEPER_TICK_NS 250000000u

/* Each connection has a keeper, whose whole stack counts for the limit of container.h. */
#define KEEPER_STACK_BYTES (256u << 10)

int upstream_fail(struct upstream *c, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->reason, sizeof c->reason, format, arguments);
    va_end(arguments);
    return -1;
}

/* --- the keeper ------------------------------------------------------------------------------- */

/* It is a thread, because a tool also waits for its user, for other programs, and for other servers. */
static void keep(void *context)
{
    struct upstream *c = context;
    uv_mutex_lock(&c->keeper.lock);
    struct pollfd room = {.fd = (int)BIO_get_fd(c->out, nullptr), .events = POLLOUT};
    for (; c->keeper.runs; uv_cond_timedwait(&c->keeper.stop, &c->keeper.lock, KEEPER_TICK_NS)) {
        /* OpenSSL would insist on repeating a write that finds no room. The next read reports a failure. */
        if (!c->keeper.has_sent && !c->keeper.is_cut && poll(&room, 1, 0) == 1 &&
            room.revents == POLLOUT)
            BIO_write(c->out, "\r\n", 2);
        c->keeper.has_sent = false;
    }
    uv_mutex_unlock(&c->keeper.lock);
}

int upstream_keep_alive(struct upstream *c)
{
    const uv_thread_options_t options = {UV_THREAD_HAS_STACK_SIZE, KEEPER_STACK_BYTES};
    c->keeper.runs = c->keeper.has_sent = true;
    if (uv_cond_init(&c->keeper.stop) == 0 &&
        uv_thread_create_ex(&c->keeper.thread, &options, keep, c) == 0)
        return 0;
    c->keeper.runs = false;
    return upstream_fail(c, "this program cannot start a thread");
}

static void stop_keeper(struct upstream *c)
{
    if (!c->keeper.runs)
        return;
    uv_mutex_lock(&c->keeper.lock);
    c->keeper.runs = false;
    uv_cond_signal(&c->keeper.stop);
    uv_mutex_unlock(&c->keeper.lock);
    uv_thread_join(&c->keeper.thread);
    uv_cond_destroy(&c->keeper.stop);
}

/* --- bytes ------------------------------------------------------------------------------------ */

/* Explains the last error of OpenSSL. */
static int fail_in_openssl(struct upstream *c)
{
    const char *detail = "";
    SSL *ssl = nullptr;
    unsigned long error = ERR_peek_error_data(&detail, nullptr);
    BIO_get_ssl(c->in, &ssl);
    c->is_distrusted = ssl != nullptr && SSL_get_verify_result(ssl) != X509_V_OK;
    if (c->is_distrusted)
        return upstream_fail(c, "its certificate is not valid here: %s",
                             X509_verify_cert_error_string(SSL_get_verify_result(ssl)));
    if (ERR_SYSTEM_ERROR(error))
        return upstream_fail(c, "%s", strerror(ERR_GET_REASON(error)));
    const char *text =
        ERR_GET_REASON(error) == ERR_R_SYS_LIB ? detail : ERR_reason_error_string(error);
    if (error != 0 && text != nullptr)
        return upstream_fail(c, "%s", text);
    return upstream_fail(c, c->is_known ? "the connection ended early"
                                        : "the connection ended before the answer was complete");
}

uint64_t upstream_clock_ms(void)
{
    return uv_hrtime() / 1000000;
}

bool upstream_receive(struct upstream *c)
{
    size_t size;
    uint8_t *room = buffer_reserve(&c->replies, READ_BYTES);
    uv_mutex_lock(&c->keeper.lock);
    for (; room != nullptr && BIO_read_ex(c->in, room, READ_BYTES, &size) == 1;
         room = buffer_reserve(&c->replies, READ_BYTES))
        buffer_added(&c->replies, size);
    ERR_clear_error();
    bool is_open = room != nullptr && BIO_should_retry(c->in);
    uv_mutex_unlock(&c->keeper.lock);
    return is_open;
}

int upstream_read_some(struct upstream *c, void *out, int out_bytes)
{
    ERR_clear_error();
    int size = BIO_read(c->in, out, out_bytes);
    if (size > 0)
        return size;
    if (BIO_should_retry(c->in))
        return -EAGAIN;
    return ERR_peek_error() == 0 ? 0 : fail_in_openssl(c);
}

static void tell_silence(struct upstream *c)
{
    char why[UPSTREAM_TEXT_BYTES];
    snprintf(why, sizeof why, "it has not answered %s yet%s", c->command,
             strcmp(c->command, "RESTORE") == 0
                 ? "; if writes are paused, CLIENT UNPAUSE lets it go on"
             : strcmp(c->command, "TRANSFER") == 0 ? "; it may wait for its peers"
                                                   : "; it may be busy or paused");
    if (c->name != nullptr)
        waiting_tell(&c->waiting, c->name,
                     c->command[0] != '\0' ? why : "there is no connection yet");
}

static bool is_ready_within(struct upstream *c, BIO *bio, short events, double limit_s,
                            uint64_t tell_ms)
{
    struct pollfd ready[] = {
        {.fd = (int)BIO_get_fd(bio, nullptr), .events = events},
        {.fd = c->beside == nullptr ? -1 : (int)BIO_get_fd(c->beside->in, nullptr),
         .events = POLLIN}};
    uint64_t now_ms = upstream_clock_ms(), end_ms = now_ms + (uint64_t)(limit_s * 1000);
    for (; now_ms < end_ms; now_ms = upstream_clock_ms()) {
        if (now_ms >= tell_ms)
            tell_silence(c);
        uint64_t wake_ms = now_ms < tell_ms && tell_ms < end_ms ? tell_ms : end_ms;
        if (poll(ready, 2, (int)(wake_ms - now_ms)) < 0 || ready[0].revents != 0)
            return true;
        if (c->beside != nullptr && !upstream_receive(c->beside))
            ready[1].fd = -1;
    }
    return false;
}

static int await(struct upstream *c, BIO *bio, short events)
{
    bool is_fixed = c->is_known && c->is_working == nullptr;
    double limit_s = is_fixed ? UPSTREAM_SILENCE_S : c->timeout_s;
    uint64_t begin_ms = upstream_clock_ms();
    while (!is_ready_within(c, bio, events, limit_s, begin_ms + WAITING_QUIET_MS)) {
        if (c->is_working != nullptr && c->is_working(c, upstream_clock_ms() - begin_ms))
            continue;
        if (c->is_working != nullptr)
            limit_s = (double)(upstream_clock_ms() - begin_ms) / 1000;
        return upstream_fail(c, "no answer within %g s%s", limit_s,
                             is_fixed ? "" : "; KV_TIMEOUT changes that");
    }
    return 0;
}

/* After a call has returned no success: waits until it can be repeated. */
static int await_retry(struct upstream *c, BIO *bio)
{
    if (!BIO_should_retry(bio))
        return fail_in_openssl(c);
    return await(c, bio, BIO_should_read(bio) ? POLLIN : POLLOUT);
}

static int send_requests(struct upstream *c)
{
    size_t sent;
    c->keeper.has_sent |= buffer_size(&c->requests) > 0;
    struct bytes rest = buffer_bytes(&c->requests);
    while (c->out != nullptr && rest.size > 0) {
        if (BIO_write_ex(c->out, rest.data, rest.size, &sent) == 1)
            rest = bytes_after(rest, sent);
        else if (await_retry(c, c->out) != 0)
            break;
    }
    ERR_clear_error();
    buffer_truncate(&c->requests, 0);
    c->keeper.is_cut |= rest.size > 0;
    return rest.size == 0 && !buffer_failed(&c->requests) ? 0 : -1;
}

static int read_more(struct upstream *c)
{
    size_t size = 0;
    if (c->read_bytes_max != 0 && c->read_bytes > c->read_bytes_max)
        return upstream_fail(c, "its answer exceeds %u MiB; check that this is the port of a node",
                             (unsigned)(c->read_bytes_max >> 20));
    uint8_t *room = buffer_reserve(&c->replies, READ_BYTES);
    if (room == nullptr || buffer_failed(&c->requests))
        return upstream_fail(c, "out of memory");
    uv_mutex_lock(&c->keeper.lock);
    send_requests(c); /* if the server has refused the connection, the read gets its reason */
    int outcome = 0;
    while (outcome == 0 && BIO_read_ex(c->in, room, READ_BYTES, &size) != 1)
        outcome = await_retry(c, c->in);
    uv_mutex_unlock(&c->keeper.lock);
    buffer_added(&c->replies, outcome == 0 ? size : 0);
    c->read_bytes += size;
    return outcome;
}

void upstream_flush(struct upstream *c)
{
    uv_mutex_lock(&c->keeper.lock);
    if (!buffer_failed(&c->requests))
        send_requests(c);
    uv_mutex_unlock(&c->keeper.lock);
}

int upstream_send(struct upstream *c)
{
    stop_keeper(c);
    return send_requests(c);
}

int upstream_read_more(struct upstream *c)
{
    stop_keeper(c);
    return read_more(c);
}

static bool is_certificate_of_file(const X509 *certificate, const char *path)
{
    BIO *file = BIO_new_file(path, "r");
    X509 *known = file != nullptr ? PEM_read_bio_X509(file, nullptr, nullptr, nullptr) : nullptr;
    const bool is_same = known != nullptr && X509_cmp(known, certificate) == 0;
    X509_free(known);
    BIO_free(file);
    return is_same;
}

/* Nodes know each other by addresses that their certificates need not name. */
static int verify_server(X509_STORE_CTX *chain, void *address)
{
    const struct upstream_address *a = address;
    X509 *shown = X509_STORE_CTX_get0_cert(chain);
    if (a->known_certificate != nullptr && is_certificate_of_file(shown, a->known_certificate))
        return 1;
    if (a->other_host != nullptr && (X509_check_host(shown, a->other_host, 0, 0, nullptr) == 1 ||
                                     X509_check_ip_asc(shown, a->other_host, 0) == 1)) {
        X509_VERIFY_PARAM_set1_host(X509_STORE_CTX_get0_param(chain), nullptr, 0);
        X509_VERIFY_PARAM_set1_ip(X509_STORE_CTX_get0_param(chain), nullptr, 0);
    }
    return X509_verify_cert(chain) > 0;
}

/* Puts TLS before the socket. */
static int add_tls(struct upstream *c, struct upstream_address *a)
{
    const char *prefix = a->is_node ? "KV" : "REDIS";
    SSL *ssl = nullptr;
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    bool is_loaded = context != nullptr && SSL_CTX_load_verify_file(context, a->ca) == 1 &&
                     (a->certificate[0] == '\0' ||
                      (SSL_CTX_use_certificate_chain_file(context, a->certificate) == 1 &&
                       SSL_CTX_use_PrivateKey_file(context, a->key, SSL_FILETYPE_PEM) == 1));
    if (is_loaded && a->known_certificate != nullptr &&
        SSL_CTX_load_verify_file(context, a->known_certificate) != 1)
        ERR_clear_error();
    if (is_loaded)
        SSL_CTX_set_cert_verify_callback(context, verify_server, a);
    BIO *tls = is_loaded ? BIO_new_ssl(context, 1) : nullptr;
    SSL_CTX_free(context);
    if (tls == nullptr)
        return upstream_fail(c,
                             "%s_CA must name certificates, and %s_CERT a certificate with "
                             "its key, unless %s_CERT_KEY names the key; all in PEM",
                             prefix, prefix, prefix);
    c->in = c->out = BIO_push(tls, c->in);
    BIO_get_ssl(tls, &ssl);
    SSL_set_verify(ssl, SSL_VERIFY_PEER, nullptr);
    SSL_set_options(ssl, SSL_OP_IGNORE_UNEXPECTED_EOF); /* a reply says itself where it ends */
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), a->host) == 1)
        return 0;
    /* Hosted services choose the server by this name. */
    return X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), a->host, 0) == 1 &&
                   SSL_set_tlsext_host_name(ssl, a->host) == 1
               ? 0
               : fail_in_openssl(c);
}

static int connect_to_socket(struct upstream *c, const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    c->in = c->out = fd < 0 ? nullptr : BIO_new_socket(fd, BIO_CLOSE);
    c->is_connected =
        c->in != nullptr && connect(fd, (struct sockaddr *)&address, sizeof address) == 0;
    return c->is_connected ? 0 : upstream_fail(c, "%s: %s", path, strerror(errno));
}

static int await_connection(struct upstream *c)
{
    while (BIO_do_connect(c->in) <= 0) {
        if (await_retry(c, c->in) != 0)
            return BIO_should_retry(c->in)
                       ? upstream_fail(c, "no connection within %g s", c->timeout_s)
                       : -1;
    }
    return 0;
}

/* The empty send buffer of a new connection has room for the magic. */
static int announce_tool(struct upstream *c)
{
    const int size = sizeof CONTACT_MAGIC - 1;
    if (await_connection(c) != 0)
        return -1;
    return BIO_write(c->out, CONTACT_MAGIC, size) == size ? 0 : fail_in_openssl(c);
}

int upstream_connect(struct upstream *c, struct upstream_address *a)
{
    char exact[UPSTREAM_TEXT_BYTES];
    ERR_clear_error(); /* or a failure gets the reason of an earlier connection */
    if (a->socket != nullptr)
        return connect_to_socket(c, a->socket);
    if (a->ip != nullptr)
        snprintf(exact, sizeof exact, "[%s]:%s", a->ip, a->port);
    c->in = c->out = BIO_new_connect(a->ip != nullptr ? exact : strstr(a->url, "://") + 3);
    if (c->in == nullptr)
        return upstream_fail(c, "out of memory");
    BIO_set_conn_mode(c->in, BIO_SOCK_NONBLOCK | BIO_SOCK_NODELAY);
    if (a->is_only_port && announce_tool(c) != 0)
        return -1;
    if (a->ca != nullptr && add_tls(c, a) != 0)
        return -1;
    c->is_connected = await_connection(c) == 0;
    return c->is_connected ? 0 : -1;
}

int upstream_attach(struct upstream *c, FILE *replies)
{
    c->is_known = true;
    c->in = BIO_new_fd(fileno(replies), BIO_NOCLOSE);
    return c->in == nullptr ? upstream_fail(c, "out of memory") : 0;
}

void upstream_close(struct upstream *c)
{
    stop_keeper(c);
    BIO_free_all(c->in);
}

/* --- the protocol ----------------------------------------------------------------------------- */

static int read_first_line(struct upstream *c, struct bytes *line)
{
    for (;;) {
        struct bytes input = buffer_bytes(&c->replies);
        const uint8_t *end = input.size == 0 ? nullptr : memchr(input.data, '\n', input.size);
        if (end != nullptr && end - input.data >= 2) {
            c->parsed = (size_t)(end - input.data) + 1;
            *line = bytes_of(input.data, c->parsed);
            return 0;
        }
        if (end != nullptr || input.size > LINE_BYTES_MAX)
            return upstream_fail(c, UPSTREAM_NOT_PROTOCOL);
        if (read_more(c) != 0)
            return -1;
    }
}

int upstream_read(struct upstream *c, struct upstream_reply *reply)
{
    struct bytes line = bytes_text("?");
    buffer_consume(&c->replies, c->parsed);
    c->parsed = 0;
    if (read_first_line(c, &line) != 0)
        return -1;
    if (line.size > strlen(LINE_ERROR) && memcmp(line.data, LINE_ERROR, strlen(LINE_ERROR)) == 0) {
        line = bytes_after(bytes_of(line.data, line.size - 1), strlen(LINE_ERROR));
        *reply = (struct upstream_reply){.kind = '-', .text = line};
        return 0;
    }
    line.size -= 2;
    if (bytes_equal(line, bytes_text("_")))
        line = bytes_text("$-1");
    bool is_verbatim = line.data[0] == '=';
    *reply = (struct upstream_reply){.kind = is_verbatim ? '$' : line.data[0],
                                     .text = bytes_after(line, 1)};
    if (reply->kind == '+' || reply->kind == '-')
        return 0;
    if (!bytes_parse_i64(reply->text, &reply->number))
        return upstream_fail(c, UPSTREAM_NOT_PROTOCOL);
    /* A caller may keep such a reply while it reads the items. */
    if (reply->kind == '*' || reply->kind == '%')
        reply->text = bytes_text("");
    if (reply->kind != '$' || reply->number < 0)
        return 0;
    size_t start = c->parsed, size = (size_t)reply->number;
    while (buffer_size(&c->replies) - start < size + 2) {
        if (read_more(c) != 0)
            return -1;
    }
    reply->text = bytes_of(buffer_bytes(&c->replies).data + start, size);
    if (is_verbatim)
        bytes_take_until(&reply->text, ':');
    c->parsed += size + 2;
    return 0;
}
