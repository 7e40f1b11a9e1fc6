#include "recipient.h"

#include "../shared/approach.h"

#include "kv/base/check.h"
#include "kv/disk/segment.h"

/* A node gets so many times KV_TIMEOUT for a PING, because a restore keeps it busy. */
#define PING_PATIENCE 3

/* If the node still answers PING after this silence, only the connection of the restore is lost. */
#define SILENCE_MS_MAX 3600000u

/* RESTORE is silent while it waits for a majority, or writes a backup that it has kept in memory. So another connection
 * must show whether the node runs. Any answer does, also a refusal. */
static bool answers_ping(struct upstream *io, uint64_t silent_ms)
{
    const struct remote *restore = container_of(io, struct remote, io);
    struct remote other;
    remote_init_like(&other, restore);
    other.io.timeout_s *= PING_PATIENCE;
    approach_prepared(&other, APPROACH_WITHOUT_LOGIN, nullptr);
    remote_try(&other, "PING");
    bool answers = other.status == 0;
    remote_close(&other);
    return answers && silent_ms < SILENCE_MS_MAX;
}

static ssize_t send_piece(void *recipient, const char *data, size_t size)
{
    struct recipient *r = recipient;
    struct upstream *io = &r->remote->io;
    if (r->remote->status != 0 || r->is_cut)
        return (ssize_t)size;
    buffer_append(&io->requests, bytes_of(data, size));
    r->is_cut = upstream_send(io) != 0;
    if (r->is_cut && upstream_receive(io) && buffer_size(&io->replies) == io->parsed)
        r->remote->status = STATUS_CONNECT; /* it has neither answered nor hung up */
    if (r->meter != nullptr)
        meter_add(r->meter, size);
    return (ssize_t)size;
}

static void open_restore(struct recipient *r)
{
    r->remote->io.is_working = answers_ping;
    if (!r->is_open)
        remote_ask(r->remote, "RESTORE", 0, nullptr);
    r->is_open = true;
}

void recipient_announce(struct recipient *r, const char *word)
{
    open_restore(r);
    buffer_printf(&r->remote->io.requests, "%-*s\n", (int)SEGMENT_HEADER_BYTES - 1, word);
    (void)upstream_send(&r->remote->io); /* the read reports a failure */
}

FILE *recipient_begin(struct recipient *r, bool is_trial)
{
    if (r->remote->status != 0)
        return nullptr;
    FILE *stream = fopencookie(r, "w", (cookie_io_functions_t){.write = send_piece});
    if (stream == nullptr) {
        remote_fail(r->remote, STATUS_FAILED, "this program is out of memory");
        return nullptr;
    }
    open_restore(r);
    buffer_append_text(&r->remote->io.requests, is_trial ? "CHECK\n" : "");
    return stream;
}
