/* Messages between two threads: they arrive in order, and wake a thread that waits. */
#include "kv/server/mail.h"

#include "kv/base/check.h"
#include "unit.h"

#include <unistd.h>

#define ECHOES_USUAL 20000u
#define UNDER_WAY    3
#define DEADLINE_S   60u

/* One of two threads. Each sends back what the other one has sent, until the last number. */
struct end {
    uv_loop_t loop;
    uv_prepare_t turn;
    uv_idle_t busy;
    struct waker waker;
    struct mailbox received;
    struct end *other;
    ssize_t next, last; /* numbers of the messages */
    ssize_t step; /* added to a number that is sent back */
    bool has_waited;
    uv_sem_t waits; /* posted when it waits for a message for the first time */
};

static void on_idle(uv_idle_t *) {}

/* The size of message `number`: a few are long, so that batches are handed over early. */
static size_t size_of(ssize_t number)
{
    return number % 100 == 0 ? MAIL_BYTES_MAX : (size_t)number % 50;
}

static void send_number(struct end *e, ssize_t number)
{
    struct mailbox *to = &e->other->received;
    char *room = mail_room(to);
    memset(room, (int)number % 100, size_of(number));
    mail_add(to, MAIL_INPUT, e, bytes_of(room, size_of(number)))->number = number;
}

static void echo(void *context, const struct message *m)
{
    struct end *e = context;
    struct bytes bytes = message_bytes(m);
    if (m->number == 0 && e->step == 0)
        uv_sem_wait(&e->other->waits);
    CHECK(m->to == e->other && m->number == e->next && bytes.size == size_of(m->number));
    for (size_t i = 0; i < bytes.size; i++)
        CHECK(bytes.data[i] == m->number % 100);
    e->next++;
    if (m->number + e->step < e->last)
        send_number(e, m->number + e->step);
}

static void on_turn(uv_prepare_t *turn)
{
    struct end *e = container_of(turn, struct end, turn);
    waker_awake(&e->waker);
    mail_read(&e->received, echo, e);
    mail_send(&e->other->received);
    if (e->next >= e->last) {
        uv_stop(&e->loop);
        return;
    }
    waker_sleep(&e->waker);
    if (mail_is_waiting(&e->received)) {
        uv_idle_start(&e->busy, on_idle);
    } else {
        uv_idle_stop(&e->busy);
        if (!e->has_waited)
            uv_sem_post(&e->waits);
        e->has_waited = true;
    }
}

static void run(void *end)
{
    uv_run(&((struct end *)end)->loop, UV_RUN_DEFAULT);
}

static void open_end(struct end *e, struct end *other, ssize_t last)
{
    *e = (struct end){.other = other, .last = last};
    assert_int_equal(uv_loop_init(&e->loop), 0);
    uv_prepare_init(&e->loop, &e->turn);
    uv_prepare_start(&e->turn, on_turn);
    uv_idle_init(&e->loop, &e->busy);
    assert_int_equal(waker_open(&e->waker, &e->loop), 0);
    mailbox_init(&e->received, &e->waker);
    assert_int_equal(uv_sem_init(&e->waits, 0), 0);
}

static void close_end(struct end *e)
{
    uv_close((uv_handle_t *)&e->turn, nullptr);
    uv_close((uv_handle_t *)&e->busy, nullptr);
    waker_close(&e->waker);
    uv_run(&e->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&e->loop), 0);
    mailbox_close(&e->received);
    uv_sem_destroy(&e->waits);
}

/* If a wake-up were lost, both would wait for ever. Each waits at least once: the other one sends
 * nothing before that. */
TEST(mail_wakes_a_thread_whenever_it_waits)
{
    struct end *ends = calloc(2, sizeof *ends);
    uv_thread_t thread;
    ssize_t last = (ssize_t)unit_rounds(ECHOES_USUAL);
    assert_non_null(ends);
    for (size_t i = 0; i < 2; i++)
        open_end(&ends[i], &ends[1 - i], last);
    ends[0].step = UNDER_WAY;
    alarm(DEADLINE_S);
    assert_int_equal(uv_thread_create(&thread, run, &ends[1]), 0);
    uv_sem_wait(&ends[1].waits);
    for (ssize_t i = 0; i < UNDER_WAY; i++)
        send_number(&ends[0], i);
    run(&ends[0]);
    uv_thread_join(&thread);
    alarm(0);
    for (size_t i = 0; i < 2; i++)
        close_end(&ends[i]);
    free(ends);
}

static void count(void *context, const struct message *m)
{
    size_t *sum = context;
    *sum += m->size;
}

TEST(mail_is_read_only_after_it_was_sent)
{
    struct end *e = calloc(1, sizeof *e);
    size_t sum = 0;
    assert_non_null(e);
    mailbox_init(&e->received, &e->waker);
    assert_false(mail_is_waiting(&e->received));
    mail_add(&e->received, MAIL_SEND, nullptr, bytes_text("four"));
    mail_add(&e->received, MAIL_SEND, nullptr, bytes_text("seven"));
    mail_read(&e->received, count, &sum);
    assert_int_equal(sum, 0);
    mail_send(&e->received);
    assert_true(mail_is_waiting(&e->received));
    mail_read(&e->received, count, &sum);
    assert_int_equal(sum, 9);
    mailbox_close(&e->received);
    free(e);
}
