/* libcurl, loaded when it is needed. Only --discover uses it, and it brings 17 more libraries. Loading them would
 * double the time that the program needs to start, also for every --healthcheck. */
#ifndef KV_SERVER_DISCOVER_LIBCURL_H
#define KV_SERVER_DISCOVER_LIBCURL_H

#include <curl/curl.h>

#define LIBCURL_FUNCTIONS(X)                                                                       \
    X(global_init)                                                                                 \
    X(global_cleanup)                                                                              \
    X(easy_init)                                                                                   \
    X(easy_setopt)                                                                                 \
    X(easy_getinfo)                                                                                \
    X(easy_strerror)                                                                               \
    X(easy_cleanup)                                                                                \
    X(multi_init)                                                                                  \
    X(multi_setopt)                                                                                \
    X(multi_add_handle)                                                                            \
    X(multi_remove_handle)                                                                         \
    X(multi_socket_action)                                                                         \
    X(multi_info_read)                                                                             \
    X(multi_cleanup)                                                                               \
    X(slist_append)                                                                                \
    X(slist_free_all)

/* lib.easy_init is curl_easy_init, and so on. */
struct libcurl {
#define LIBCURL_FIELD(name) typeof(curl_##name) *name;
    LIBCURL_FUNCTIONS(LIBCURL_FIELD)
#undef LIBCURL_FIELD
};

/* Loads the library, which then stays. Returns NULL, or why it has failed. */
const char *libcurl_load(struct libcurl *lib);

#endif
