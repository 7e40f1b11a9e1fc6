/* Registers this node in etcd, and finds the others there. Sends the requests of registry.h over HTTP,
 * with libcurl. */
#ifndef KV_SERVER_DISCOVER_ETCD_H
#define KV_SERVER_DISCOVER_ETCD_H

#include "libcurl.h"
#include "look_up.h"
#include "registry.h"
#include "watch.h"

/* Maximum time for one request. */
#define ETCD_TIMEOUT_MS 5000L

/* Maximum size of an answer: enough for ADDRESSES_MAX nodes. */
#define ETCD_ANSWER_BYTES_MAX (1u << 20)

struct etcd {
    struct look_up *look_up; /* borrowed */
    struct registry registry;
    struct watches watches;
    uv_timer_t timer; /* of libcurl */
    struct libcurl lib;
    CURLM *curl; /* NULL = not open */
    CURL *request;
    struct curl_slist *headers; /* NULL = only those of libcurl */
    struct buffer answer;
    char server[OPTIONS_TEXT_MAX]; /* "http://host:port" */
    char login[OPTIONS_TEXT_MAX]; /* what --discover-login contains */
    char error[CURL_ERROR_SIZE];
};

/* Prepares for etcd_start(). e must stay where it is. Returns false after logging an error. */
bool etcd_open(struct etcd *e, struct look_up *l);

/* Starts a round. */
void etcd_start(struct etcd *e);

/* Ends a running round without calling look_up->ended. Does nothing if e is zero. */
void etcd_close(struct etcd *e);

#endif
