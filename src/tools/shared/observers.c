#include "observers.h"

#include "info_text.h"

#define OBSERVER_PATIENCE_MS 3000u
#define OBSERVER_POLL_MS     50u

bool observers_disk_fails(const struct remote *node)
{
    return remote_field(node, "disk_error").size > 0 &&
           !remote_field_is(node, "disk_error", "none");
}

static bool agree_in(const struct remote *a, const struct remote *b, const char *field)
{
    return bytes_equal(remote_field(a, field), remote_field(b, field));
}

/* Returns the age of the oldest write of `peer` that `node` may lack; UINT64_MAX = unknown. */
static uint64_t observer_lag_ms(struct remote *peer, const struct remote *node)
{
    uint64_t lag_ms = 0;
    if (agree_in(peer, node, "digest"))
        return 0;
    struct upstream_reply peers = remote_try(peer, "PEERS");
    /* INFO has only the greatest lag of the linked nodes. */
    if (peers.kind != '$')
        return tool_has_all_writes(node) &&
                       remote_number(peer, "peers_linked") >= remote_number(node, "peers_linked")
                   ? remote_number(peer, "lag_ms")
                   : UINT64_MAX;
    while (peers.text.size > 0) {
        struct bytes line = bytes_take_until(&peers.text, '\n');
        if (bytes_equal(info_text_word(line, "name"), remote_field(node, "name")))
            bytes_parse_u64(info_text_word(line, "lag_ms"), &lag_ms);
    }
    return lag_ms;
}

/* Writes that come during the wait do not count. */
static bool observer_sees_lag(struct remote *peer, struct remote *node)
{
    uint64_t begun_ms = upstream_clock_ms(), waited_ms = 0;
    struct waiting waiting = {};
    while (observer_lag_ms(peer, node) > waited_ms) {
        if (waited_ms >= OBSERVER_PATIENCE_MS || observers_disk_fails(node))
            return true;
        waiting_sleep(&waiting, OBSERVER_POLL_MS, node->name, "it lacks writes of a peer");
        waited_ms = upstream_clock_ms() - begun_ms;
        remote_query(node, "INFO everything");
        remote_query(peer, "INFO everything");
        if (node->status != 0 || peer->status != 0)
            return true;
    }
    return false;
}

struct observation observers_ask(struct tool *t, struct remote *node)
{
    struct observation said = {};
    for (size_t i = 0; i < t->node_count && !said.shows_lag; i++) {
        struct remote peer;
        if (tool_look(t, &t->nodes[i], &peer) == 0 && !agree_in(&peer, node, "name") &&
            agree_in(&peer, node, "cluster") && agree_in(&peer, node, "shard")) {
            said.count++;
            said.has_failing_disk |= observers_disk_fails(&peer);
            said.shows_lag = observer_sees_lag(&peer, node);
        }
        remote_close(&peer);
    }
    return said;
}
