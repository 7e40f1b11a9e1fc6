/* One uv_poll_t for each socket. */
#include "watch.h"

#include "kv/base/check.h"

struct watch {
    struct list all; /* in watches.all */
    uv_poll_t poll;
    struct watches *watches;
    struct allocator *allocator; /* the watches may be gone when the handle is closed */
    int socket;
};

void watches_init(struct watches *w, struct loop *l, watches_ready *ready)
{
    w->loop = l;
    w->ready = ready;
    list_init(&w->all);
}

static void watch_on_closed(uv_handle_t *handle)
{
    struct watch *one = handle->data;
    allocator_free(one->allocator, one);
}

static void watch_on_ready(uv_poll_t *poll, int status, int events)
{
    struct watch *one = poll->data;
    one->watches->ready(one->watches, one->socket, status != 0 || (events & UV_READABLE) != 0,
                        status != 0 || (events & UV_WRITABLE) != 0);
}

static struct watch *find(const struct watches *w, int socket)
{
    list_for_each (item, &w->all) {
        struct watch *one = container_of(item, struct watch, all);
        if (one->socket == socket)
            return one;
    }
    return nullptr;
}

/* Returns NULL if out of memory. */
static struct watch *watch_begin(struct watches *w, int socket)
{
    struct allocator *allocator = &w->loop->allocator;
    struct watch *one = allocator_zalloc(allocator, sizeof *one);
    if (one == nullptr || uv_poll_init(&w->loop->uv, &one->poll, socket) != 0) {
        allocator_free(allocator, one);
        return nullptr;
    }
    one->poll.data = one;
    one->watches = w;
    one->allocator = allocator;
    one->socket = socket;
    list_push_back(&w->all, &one->all);
    return one;
}

void watches_set(struct watches *w, int socket, bool readable, bool writable)
{
    struct watch *one = find(w, socket);
    if (!readable && !writable) {
        if (one != nullptr) {
            list_remove(&one->all);
            uv_close((uv_handle_t *)&one->poll, watch_on_closed);
        }
        return;
    }
    if (one == nullptr)
        one = watch_begin(w, socket);
    if (one != nullptr)
        uv_poll_start(&one->poll, (readable ? UV_READABLE : 0) | (writable ? UV_WRITABLE : 0),
                      watch_on_ready);
}
