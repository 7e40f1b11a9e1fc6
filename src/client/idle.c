/* Finds idle clients, and closes their connections. */
#include "kv/client/idle.h"

#include "kv/base/check.h"
#include "kv/client/monitor.h"
#include "kv/client/pubsub.h"
#include "kv/data/replica.h"

/* After a longer time without a tick, requests may wait in the sockets that the node has not read yet. */
#define IDLE_STALL_MS 500u

static bool idle_is_in_use(const struct session *s)
{
    bool is_held = s->is_paused || s->is_throttled || s->waits_for_memory || s->waits_for_leader ||
                   (s->clients->script_session != nullptr && buffer_size(&s->in) > 0);
    return is_held || s->job != nullptr || route_is_remote(s) || session_unsent_bytes(s) > 0 ||
           !list_is_empty(&s->ready) || pubsub_is_subscribed(s) || monitor_is_on(s) || s->is_tool ||
           s->moves_keys;
}

void idle_tick(struct clients *clients, struct moment now, uint64_t last_mono_ms)
{
    uint64_t timeout_ms = (uint64_t)clients->replica->config.idle_timeout_s * 1000;
    if (timeout_ms == 0)
        return;
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (s->active_mono_ms >= last_mono_ms || idle_is_in_use(s)) {
            s->busy_mono_ms = now.mono_ms;
        } else if (now.mono_ms - last_mono_ms < IDLE_STALL_MS && !s->killed && !s->closing &&
                   s->active_mono_ms + timeout_ms < last_mono_ms &&
                   s->busy_mono_ms + timeout_ms < last_mono_ms) {
            s->killed = true;
            session_wake(s);
        }
    }
}
