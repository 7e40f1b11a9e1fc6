/* Ends a wait of the event loop at a time in µs. The timers of libuv count whole ms, which is longer than many syncs. */
#ifndef KV_SERVER_OS_FINE_ALARM_H
#define KV_SERVER_OS_FINE_ALARM_H

#include <stdint.h>
#include <uv.h>

struct fine_alarm {
    uv_poll_t poll;
    int fd;
    bool is_open;
    uint64_t due_us;
};

/* If the system has no timer to spare, the alarm never rings. So the caller also needs a timer of libuv. */
void fine_alarm_open(struct fine_alarm *a, uv_loop_t *loop);
/* The memory must stay until the loop has closed its handles. */
void fine_alarm_close(struct fine_alarm *a);

/* due_us: on the clock of uv_hrtime(); 0 = never. */
void fine_alarm_set(struct fine_alarm *a, uint64_t due_us);

#endif
