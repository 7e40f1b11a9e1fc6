/* Keeps the connections of other nodes' probes, and sends the news on them. */
#include "probe_watchers.h"

#include "kv/base/hash.h"
#include "kv/server/probe.h"

#include <fcntl.h>
#include <unistd.h>

/* The pause after news, for each watcher. A reshard changes all answers again and again. */
#define NEWS_PAUSE_PER_WATCHER_MS 2U

struct probe_watcher {
    uv_tcp_t tcp;
    struct probe_watcher *next;
    struct loop *loop;
    char questions[16];
};

static void watcher_on_closed(uv_handle_t *tcp)
{
    struct probe_watcher *w = container_of(tcp, struct probe_watcher, tcp);
    allocator_free(&w->loop->allocator, w);
}

static void watcher_close(struct probe_watcher *w)
{
    struct probe_watcher **link = &w->loop->watchers.first;
    while (*link != w)
        link = &(*link)->next;
    *link = w->next;
    w->loop->watchers.count--;
    uv_close((uv_handle_t *)&w->tcp, watcher_on_closed);
}

/* Closes a watcher that does not read, so no output ever waits here. */
static void watcher_tell(struct probe_watcher *w, uv_buf_t message)
{
    if (uv_try_write((uv_stream_t *)&w->tcp, &message, 1) != (int)message.len)
        watcher_close(w);
}

static void watcher_on_room(uv_handle_t *tcp, size_t /* wanted */, uv_buf_t *room)
{
    struct probe_watcher *w = container_of(tcp, struct probe_watcher, tcp);
    *room = uv_buf_init(w->questions, sizeof w->questions);
}

static void watcher_on_read(uv_stream_t *tcp, ssize_t size, const uv_buf_t * /* room */)
{
    struct probe_watcher *w = container_of(tcp, struct probe_watcher, tcp);
    char empty_line = '\n';
    if (size < 0)
        watcher_close(w);
    else if (size > 0)
        watcher_tell(w, uv_buf_init(&empty_line, 1));
}

/* Adds the ring and an empty line to the answer of a probe. */
static uv_buf_t write_news(const struct loop *l, char text[PROBE_ANSWER_BYTES])
{
    static const struct session of_leader_port = {.of_leader_port = true};
    size_t size = probe_answer(l, &of_leader_port, text).size;
    size += bytes_print_u64(l->watchers.ring, (uint8_t *)text + size);
    memcpy(text + size, " \n\n", sizeof " \n\n");
    return uv_buf_init(text, (unsigned)strlen(text));
}

static uint64_t hash_of_news(uv_buf_t news)
{
    return hash_seeded(bytes_of(news.base, news.len), 0) | 1U;
}

static bool keeps_watchers(const struct loop *l)
{
    const struct shard_map *map = l->node->clients.shards;
    return map != nullptr && map->node_count > 0 && !l->stopping;
}

bool probe_watchers_accept(struct loop *l, const struct socket *from)
{
    struct loop_watchers *all = &l->watchers;
    char text[PROBE_ANSWER_BYTES];
    if (!keeps_watchers(l) ||
        all->count >= l->node->clients.shards->node_count + PROBE_WATCHERS_EXTRA)
        return false;
    struct probe_watcher *w = allocator_alloc(&l->allocator, sizeof *w);
    const int fd = w == nullptr ? -1 : fcntl(socket_descriptor(from), F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
        allocator_free(&l->allocator, w);
        return false;
    }
    *w = (struct probe_watcher){.next = all->first, .loop = l};
    all->first = w;
    all->count++;
    uv_tcp_init(&l->uv, &w->tcp);
    const bool is_open = uv_tcp_open(&w->tcp, fd) == 0;
    if (!is_open)
        close(fd);
    if (!is_open || uv_read_start((uv_stream_t *)&w->tcp, watcher_on_room, watcher_on_read) != 0) {
        watcher_close(w);
        return false;
    }
    const uv_buf_t news = write_news(l, text);
    if (hash_of_news(news) != all->told) /* the answer may change back before the next tick */
        all->told = 0;
    watcher_tell(w, news);
    return true;
}

void probe_watchers_tick(struct loop *l)
{
    struct loop_watchers *all = &l->watchers;
    char text[PROBE_ANSWER_BYTES];
    if (!keeps_watchers(l))
        probe_watchers_close(l);
    if (all->first == nullptr || uv_now(&l->uv) < all->news_mono_ms)
        return;
    const uv_buf_t news = write_news(l, text);
    const uint64_t hash = hash_of_news(news);
    if (hash == all->told)
        return;
    all->told = hash;
    all->news_mono_ms = uv_now(&l->uv) + ((uint64_t)all->count * NEWS_PAUSE_PER_WATCHER_MS);
    for (struct probe_watcher *w = all->first, *next = nullptr; w != nullptr; w = next) {
        next = w->next;
        watcher_tell(w, news);
    }
}

void probe_watchers_close(struct loop *l)
{
    while (l->watchers.first != nullptr)
        watcher_close(l->watchers.first);
}
