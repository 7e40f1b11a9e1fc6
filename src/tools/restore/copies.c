#include "copies.h"

#include "../shared/info_text.h"

#include "kv/base/majority.h"

#define COPIES_WAIT_MS 300000u
#define COPIES_POLL_MS 100u
#define CLOCK_DRIFT_MS 6000u /* timestamps can be ahead of the clock (--max-clock-drift) */

static bool may_have_leader_ports(const struct remote *r)
{
    return r->status != 0 || remote_field(r, "voters").size > 0 ||
           remote_number(r, "leader_port") != 0;
}

struct copies {
    unsigned members, present, coming; /* with the node itself */
};

/* A peer has the keys if it lacks no write, or only writes that came later. waited_ms: since the last key. */
static struct copies count_copies(struct bytes peers, uint64_t waited_ms)
{
    struct copies c = {.members = 1, .present = 1};
    while (peers.size > 0) {
        struct bytes line = bytes_take_until(&peers, '\n');
        uint64_t lag_ms;
        if (info_text_word(line, "state").size == 0 ||
            info_text_word_is(line, "state", "forgotten"))
            continue;
        c.members++;
        if (!bytes_parse_u64(info_text_word(line, "lag_ms"), &lag_ms))
            continue;
        if (info_text_word_is(line, "lag_records", "0") || lag_ms + CLOCK_DRIFT_MS < waited_ms)
            c.present++;
        else
            c.coming += info_text_word_is(line, "state", "live") ||
                        info_text_word_is(line, "state", "hold") ||
                        info_text_word_is(line, "state", "delta");
    }
    return c;
}

/* Returns the last count that the node has given; zeroed if there is none. */
static struct copies await_copies(struct remote *r)
{
    struct copies c = {};
    struct waiting waiting = {};
    for (uint64_t begin_ms = upstream_clock_ms();;) {
        uint64_t waited_ms = upstream_clock_ms() - begin_ms;
        remote_query(r, "PEERS");
        if (r->status != 0)
            return c;
        c = count_copies(buffer_bytes(&r->info), waited_ms);
        if (is_majority_of(c.present, c.members) ||
            !is_majority_of(c.present + c.coming, c.members) || waited_ms >= COPIES_WAIT_MS)
            return c;
        waiting_sleep(&waiting, COPIES_POLL_MS, "most nodes", "they do not have the keys yet");
    }
}

static void tell_few_copies(struct tool *t, const char *name, struct copies c)
{
    char have[2 * TOOL_NAME_BYTES];
    if (c.members == 0)
        snprintf(have, sizeof have, "%s does not say which nodes have the keys", name);
    else
        snprintf(have, sizeof have, "only %u of the %u nodes confirmed the keys", c.present,
                 c.members);
    tool_warn(t,
              "%s. Until other nodes have them, they are lost if %s loses its data (%s status "
              "shows which nodes are up)",
              have, name, t->cli);
}

void copies_await_majority(struct tool *t, const struct tool_node *node)
{
    struct remote r;
    tool_look(t, node, &r);
    if (tool_majority_lost_data(&r))
        tool_warn(t, "%s " TOOL_MAJORITY_LOST_DATA ". Check the keys when these nodes are back",
                  node->name);
    if (!may_have_leader_ports(&r) && !tool_reaches_majority(&r)) {
        struct copies c = await_copies(&r);
        if (!is_majority_of(c.present, c.members))
            tell_few_copies(t, node->name, c);
    }
    remote_close(&r);
}
