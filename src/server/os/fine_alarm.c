/* A timerfd in the event loop. */
#include "fine_alarm.h"

#include <sys/timerfd.h>
#include <unistd.h>

static void fine_alarm_on_ring(uv_poll_t *poll, int, int)
{
    fine_alarm_set(poll->data, 0); /* this also makes the descriptor unreadable */
}

void fine_alarm_open(struct fine_alarm *a, uv_loop_t *loop)
{
    *a = (struct fine_alarm){.fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC)};
    if (a->fd < 0)
        return;
    if (uv_poll_init(loop, &a->poll, a->fd) != 0) {
        close(a->fd);
        return;
    }
    a->is_open = true;
    a->poll.data = a;
    uv_poll_start(&a->poll, UV_READABLE, fine_alarm_on_ring);
}

void fine_alarm_close(struct fine_alarm *a)
{
    if (!a->is_open)
        return;
    a->is_open = false;
    uv_close((uv_handle_t *)&a->poll, nullptr);
    close(a->fd);
}

void fine_alarm_set(struct fine_alarm *a, uint64_t due_us)
{
    struct itimerspec due = {.it_value = {.tv_sec = (time_t)(due_us / 1000000),
                                          .tv_nsec = (long)(due_us % 1000000 * 1000)}};
    if (a->is_open && due_us != a->due_us)
        (void)timerfd_settime(a->fd, TFD_TIMER_ABSTIME, &due, nullptr);
    a->due_us = due_us;
}
