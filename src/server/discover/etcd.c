/* libcurl's multi interface on the event loop. */
#include "etcd.h"

#include "../credentials/credentials.h"
#include "kv/base/check.h"
#include "kv/options/value.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

/* Ends the round. */
static void etcd_end(struct etcd *e, const char *error)
{
    e->look_up->ended(e->look_up, error);
}

/* --- a request ------------------------------------------------------------------------------ */

static size_t on_data(char *data, size_t size, size_t count, void *user)
{
    struct etcd *e = user;
    if (buffer_size(&e->answer) + size * count > ETCD_ANSWER_BYTES_MAX)
        return 0;
    buffer_append(&e->answer, bytes_of(data, size * count));
    return buffer_failed(&e->answer) ? 0 : size * count;
}

static bool set_token(struct etcd *e)
{
    char header[REGISTRY_TOKEN_BYTES + 32];
    e->lib.slist_free_all(e->headers);
    e->headers = nullptr;
    snprintf(header, sizeof header, "Authorization: %s", e->registry.token);
    if (e->registry.token[0] != '\0' &&
        (e->headers = e->lib.slist_append(nullptr, header)) == nullptr)
        return false;
    return e->lib.easy_setopt(e->request, CURLOPT_HTTPHEADER, e->headers) == CURLE_OK;
}

static void etcd_ask(struct etcd *e)
{
    char url[OPTIONS_TEXT_MAX + 32];
    char *json = registry_ask(&e->registry);
    buffer_close(&e->answer);
    e->error[0] = '\0';
    snprintf(url, sizeof url, "%s%s", e->server, registry_path(&e->registry));
    bool asked = json != nullptr && set_token(e) &&
                 e->lib.easy_setopt(e->request, CURLOPT_URL, url) == CURLE_OK &&
                 e->lib.easy_setopt(e->request, CURLOPT_COPYPOSTFIELDS, json) == CURLE_OK &&
                 e->lib.multi_add_handle(e->curl, e->request) == CURLM_OK;
    free(json);
    if (!asked)
        etcd_end(e, "out of memory");
}

/* libcurl's own text, but without the milliseconds that differ each time. */
static const char *etcd_describe(const struct etcd *e, CURLcode result)
{
    bool varies = result == CURLE_COULDNT_CONNECT || result == CURLE_OPERATION_TIMEDOUT;
    return varies || e->error[0] == '\0' ? e->lib.easy_strerror(result) : e->error;
}

static void on_answer(struct etcd *e, CURLcode result)
{
    char error[REGISTRY_ERROR_BYTES];
    long status = 0;
    e->lib.easy_getinfo(e->request, CURLINFO_RESPONSE_CODE, &status);
    e->lib.multi_remove_handle(e->curl, e->request);
    if (result != CURLE_OK)
        etcd_end(e, etcd_describe(e, result));
    else if (!registry_take(&e->registry, status, buffer_bytes(&e->answer),
                            loop_now(e->look_up->loop).mono_ms, error))
        etcd_end(e, error);
    else if (e->registry.step == REGISTRY_DONE)
        etcd_end(e, nullptr);
    else
        etcd_ask(e);
}

/* --- the event loop ------------------------------------------------------------------------- */

/* Lets libcurl work. events: bits of CURL_CSELECT_. */
static void work(struct etcd *e, curl_socket_t socket, int events)
{
    int left;
    const CURLMsg *message;
    e->lib.multi_socket_action(e->curl, socket, events, &left);
    while ((message = e->lib.multi_info_read(e->curl, &left)) != nullptr) {
        if (message->msg == CURLMSG_DONE)
            on_answer(e, message->data.result);
    }
}

static void on_timer(uv_timer_t *timer)
{
    work(container_of(timer, struct etcd, timer), CURL_SOCKET_TIMEOUT, 0);
}

static void etcd_on_ready(struct watches *w, int socket, bool readable, bool writable)
{
    work(container_of(w, struct etcd, watches), socket,
         (readable ? CURL_CSELECT_IN : 0) | (writable ? CURL_CSELECT_OUT : 0));
}

static int etcd_on_socket(CURL *, curl_socket_t socket, int wanted, void *user, void *)
{
    struct etcd *e = user;
    watches_set(&e->watches, socket, wanted == CURL_POLL_IN || wanted == CURL_POLL_INOUT,
                wanted == CURL_POLL_OUT || wanted == CURL_POLL_INOUT);
    return 0;
}

static int etcd_on_timeout(CURLM *, long timeout_ms, void *user)
{
    struct etcd *e = user;
    if (timeout_ms < 0)
        uv_timer_stop(&e->timer);
    else
        uv_timer_start(&e->timer, on_timer, (uint64_t)timeout_ms, 0);
    return 0;
}

/* --- rounds --------------------------------------------------------------------------------- */

/* Reads --discover-login. Returns false after ending the round. */
static bool read_login(struct etcd *e)
{
    const char *path = e->look_up->loop->options->discover_login;
    char error[OPTIONS_TEXT_MAX + 128];
    if (path[0] == '\0' || (e->login[0] != '\0' && credentials_is_pipe(path)))
        return true;
    e->login[0] = '\0';
    FILE *file = fopen(path, "re");
    bool read = file != nullptr && fgets(e->login, sizeof e->login, file) != nullptr;
    int reason = errno;
    if (file != nullptr)
        fclose(file);
    bool whole = read && strlen(e->login) < sizeof e->login - 1;
    e->login[strcspn(e->login, "\r\n")] = '\0';
    e->registry.login = value_after_mark(e->login);
    if (whole && strchr(e->login, ':') != nullptr)
        return true;
    snprintf(error, sizeof error, "--discover-login \"%s\": %s", path,
             file == nullptr ? strerror(reason)
                             : "expected the line user:password, up to 255 bytes");
    etcd_end(e, error);
    return false;
}

void etcd_start(struct etcd *e)
{
    if (!read_login(e))
        return;
    registry_begin(&e->registry);
    etcd_ask(e);
}

static bool set_up(struct etcd *e)
{
    const struct options *o = e->look_up->loop->options;
    bool done = e->lib.multi_setopt(e->curl, CURLMOPT_SOCKETFUNCTION, etcd_on_socket) == CURLM_OK &&
                e->lib.multi_setopt(e->curl, CURLMOPT_SOCKETDATA, e) == CURLM_OK &&
                e->lib.multi_setopt(e->curl, CURLMOPT_TIMERFUNCTION, etcd_on_timeout) == CURLM_OK &&
                e->lib.multi_setopt(e->curl, CURLMOPT_TIMERDATA, e) == CURLM_OK;
    /* QUICK_EXIT: after a timeout, libcurl would wait for its thread that looks up the host name. */
    done = done && e->lib.easy_setopt(e->request, CURLOPT_QUICK_EXIT, 1L) == CURLE_OK &&
           e->lib.easy_setopt(e->request, CURLOPT_NOSIGNAL, 1L) == CURLE_OK &&
           e->lib.easy_setopt(e->request, CURLOPT_PROXY, "") == CURLE_OK &&
           e->lib.easy_setopt(e->request, CURLOPT_TIMEOUT_MS, ETCD_TIMEOUT_MS) == CURLE_OK &&
           e->lib.easy_setopt(e->request, CURLOPT_WRITEFUNCTION, on_data) == CURLE_OK &&
           e->lib.easy_setopt(e->request, CURLOPT_WRITEDATA, e) == CURLE_OK &&
           e->lib.easy_setopt(e->request, CURLOPT_ERRORBUFFER, e->error) == CURLE_OK;
    /* libcurl would also accept the system's authorities, which are in CURLOPT_CAPATH. */
    if (done && o->discover_ca[0] != '\0')
        done = e->lib.easy_setopt(e->request, CURLOPT_CAINFO, o->discover_ca) == CURLE_OK &&
               e->lib.easy_setopt(e->request, CURLOPT_CAPATH, nullptr) == CURLE_OK;
    /* KEYPASSWD: otherwise OpenSSL would ask for the passphrase of an encrypted key, and wait. */
    if (done && o->discover_cert[0] != '\0')
        done = e->lib.easy_setopt(e->request, CURLOPT_SSLCERT, o->discover_cert) == CURLE_OK &&
               e->lib.easy_setopt(e->request, CURLOPT_SSLKEY, o->discover_key) == CURLE_OK &&
               e->lib.easy_setopt(e->request, CURLOPT_KEYPASSWD, "") == CURLE_OK;
    return done;
}

/* Splits etcd://host:port/prefix, and says who this node is. */
static void describe_node(struct etcd *e)
{
    struct look_up *l = e->look_up;
    const struct node_config *config = &l->loop->node->replica.config;
    const char *address = strstr(l->name, "://"), *prefix = strchr(address + 3, '/');
    snprintf(e->server, sizeof e->server, "http%s%.*s", l->name[4] == 's' ? "s" : "",
             (int)(prefix - address), address);
    e->registry = (struct registry){.members = &l->loop->node->mesh.members,
                                    .look_up = l->number,
                                    .prefix = prefix,
                                    .name = config->name,
                                    .lease = config->origin >> 1 | 1,
                                    .login = e->login};
    address_text(config->advertise_host[0] != '\0' ? config->advertise_host
                                                   : l->loop->options->bind,
                 config->advertise_port, e->registry.address);
}

bool etcd_open(struct etcd *e, struct look_up *l)
{
    const char *error = libcurl_load(&e->lib);
    if (error != nullptr) {
        log_write(&l->loop->log, LOG_LEVEL_ERROR,
                  "--discover needs libcurl (on Debian: apt-get install libcurl4): %s", error);
        return false;
    }
    e->look_up = l;
    describe_node(e);
    buffer_init(&e->answer, &l->loop->allocator);
    watches_init(&e->watches, l->loop, etcd_on_ready);
    uv_timer_init(&l->loop->uv, &e->timer);
    e->lib.global_init(CURL_GLOBAL_DEFAULT);
    e->curl = e->lib.multi_init();
    e->request = e->lib.easy_init();
    if (e->curl != nullptr && e->request != nullptr && set_up(e))
        return true;
    log_write(&l->loop->log, LOG_LEVEL_ERROR, "cannot start: out of memory");
    return false;
}

void etcd_close(struct etcd *e)
{
    if (e->look_up == nullptr)
        return;
    if (e->curl != nullptr && e->request != nullptr)
        e->lib.multi_remove_handle(e->curl, e->request);
    e->lib.easy_cleanup(e->request);
    e->lib.multi_cleanup(e->curl);
    e->lib.slist_free_all(e->headers);
    e->lib.global_cleanup();
    buffer_close(&e->answer);
    uv_close((uv_handle_t *)&e->timer, nullptr);
}
