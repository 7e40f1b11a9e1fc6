/* Batches of messages between two threads. */
#include "kv/server/mail.h"

#include "kv/base/check.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

struct mail {
    struct mail *next; /* in mailbox.waiting: older */
    size_t used; /* bytes in `messages` */
    /* Each message begins at a multiple of its alignment. */
    alignas(struct message) char messages[MAIL_BATCH_BYTES + 2 * sizeof(struct message) +
                                          MAIL_BYTES_MAX];
};

/* --- waking ---------------------------------------------------------------------------------- */

static void on_wake(uv_poll_t *poll, int, int)
{
    struct waker *w = container_of(poll, struct waker, poll);
    eventfd_t count;
    eventfd_read(w->fd, &count);
    waker_awake(w);
}

int waker_open(struct waker *w, uv_loop_t *loop)
{
    w->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (w->fd < 0)
        return -errno;
    CHECK(uv_poll_init(loop, &w->poll, w->fd) == 0);
    return uv_poll_start(&w->poll, UV_READABLE, on_wake);
}

void waker_close(struct waker *w)
{
    uv_close((uv_handle_t *)&w->poll, nullptr);
    close(w->fd);
}

/* --- mailboxes ------------------------------------------------------------------------------- */

void mailbox_init(struct mailbox *m, struct waker *reader)
{
    m->reader = reader;
}

void mailbox_close(struct mailbox *m)
{
    struct mail *waiting = atomic_load(&m->waiting);
    while (waiting != nullptr) {
        struct mail *next = waiting->next;
        free(waiting);
        waiting = next;
    }
    free(atomic_load(&m->spare));
    free(m->open);
}

/* --- sending -------------------------------------------------------------------------------- */

static void open_batch(struct mailbox *m)
{
    m->open = atomic_exchange(&m->spare, nullptr);
    if (m->open == nullptr)
        m->open = malloc(sizeof *m->open);
    CHECK(m->open != nullptr);
    m->open->used = 0;
}

char *mail_room(struct mailbox *m)
{
    if (m->open != nullptr && m->open->used > MAIL_BATCH_BYTES)
        mail_send(m);
    if (m->open == nullptr)
        open_batch(m);
    return m->open->messages + m->open->used + sizeof(struct message);
}

struct message *mail_add(struct mailbox *m, enum message_kind kind, void *to, struct bytes bytes)
{
    char *room = mail_room(m);
    struct message *message = (struct message *)(void *)room - 1;
    size_t align = alignof(struct message);
    CHECK(bytes.size <= MAIL_BYTES_MAX);
    if (bytes.size > 0 && bytes.data != (const uint8_t *)room)
        memcpy(room, bytes.data, bytes.size);
    *message = (struct message){.to = to, .kind = kind, .size = (uint32_t)bytes.size};
    m->open->used += sizeof *message + (bytes.size + align - 1) / align * align;
    m->last = message;
    return message;
}

void mail_send(struct mailbox *m)
{
    struct mail *mail = m->open;
    if (mail == nullptr || mail->used == 0)
        return;
    m->open = nullptr;
    m->last = nullptr;
    mail->next = atomic_load(&m->waiting);
    while (!atomic_compare_exchange_weak(&m->waiting, &mail->next, mail)) {
    }
    if (atomic_load(&m->reader->sleeps) && atomic_exchange(&m->reader->sleeps, false))
        eventfd_write(m->reader->fd, 1);
}

/* --- reading -------------------------------------------------------------------------------- */

/* Takes all batches, and returns the oldest one. */
static struct mail *mail_take(struct mailbox *m)
{
    struct mail *newest = atomic_exchange(&m->waiting, nullptr), *oldest = nullptr;
    while (newest != nullptr) {
        struct mail *next = newest->next;
        newest->next = oldest;
        oldest = newest;
        newest = next;
    }
    return oldest;
}

void mail_read(struct mailbox *m, void (*read)(void *context, const struct message *message),
               void *context)
{
    struct mail *mail = mail_is_waiting(m) ? mail_take(m) : nullptr;
    while (mail != nullptr) {
        struct mail *next = mail->next;
        for (size_t at = 0, align = alignof(struct message); at < mail->used;) {
            const struct message *message = (const void *)(mail->messages + at);
            at += sizeof *message + (message->size + align - 1) / align * align;
            read(context, message);
        }
        free(atomic_exchange(&m->spare, mail));
        mail = next;
    }
}
