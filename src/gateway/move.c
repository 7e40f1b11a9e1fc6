/* Moves the clients to a better way to the same leader, at a moment when all of them can resume. */
#include "gateway_internal.h"

/* The pause after holding input back in vain. It doubles each time, up to so often. */
#define HOLD_AGAIN_MS  UINT64_C(4000)
#define HOLD_DOUBLINGS 7u

/* An unanswered command may be one that cannot resume, such as CONFIG SET, and on a slow relay its checkpoint is late. So
 * only a blocking command counts as blocked soon. No way that serves takes twice --leader-timeout. */
static bool client_is_blocked(const struct gateway_client *c, struct moment now)
{
    const struct passage *p = &c->passage;
    const uint64_t timeout_ms = c->gateway->leader_timeout_ms;
    return buffer_size(&p->kept) == p->input - p->last.point.input &&
           now.mono_ms >= p->waits_mono_ms + timeout_ms / 4 &&
           (now.mono_ms >= p->waits_mono_ms + 2 * timeout_ms || passage_can_wait_again(p));
}

static bool client_can_resume(const struct gateway_client *c, struct moment now)
{
    const struct passage *p = &c->passage;
    if (p->state != PASSAGE_OPEN)
        return true;
    const uint64_t unanswered = p->input - p->last.point.input;
    const bool has_obstacle =
        p->last.point.obstacle != OBSTACLE_NONE || p->tunnel->marked != 0 || p->input_ended;
    const bool has_all_replies =
        p->output == p->last.point.output && buffer_size(&p->tunnel->in) == 0;
    return !has_obstacle && has_all_replies && (unanswered == 0 || client_is_blocked(c, now));
}

/* Its last input may still be unread, and a move would drop that. */
static bool client_has_ended(const struct gateway_client *c)
{
    const struct gateway_config *config = &c->gateway->config;
    return c->passage.state == PASSAGE_OPEN && config->has_ended != nullptr && config->has_ended(c);
}

static bool client_has_lasting_obstacle(const struct gateway_client *c)
{
    const struct passage *p = &c->passage;
    const enum obstacle told = p->last.point.obstacle;
    const bool passes =
        told == OBSTACLE_NONE || told == OBSTACLE_TRANSACTION || told == OBSTACLE_UNFINISHED;
    return p->state == PASSAGE_OPEN && (!passes || p->tunnel->marked != 0);
}

static bool any_client(struct gateway *g, bool (*fits)(const struct gateway_client *c))
{
    list_for_each (item, &g->clients) {
        if (fits(container_of(item, struct gateway_client, all)))
            return true;
    }
    return false;
}

static bool all_can_resume(struct gateway *g, struct moment now)
{
    list_for_each (item, &g->clients) {
        if (!client_can_resume(container_of(item, struct gateway_client, all), now))
            return false;
    }
    return true;
}

/* A client must finish its transaction or command. The gateway parses neither, but each command ends with a newline. */
bool move_holds_input(const struct gateway_client *c)
{
    if (!c->gateway->ways.holds_input || c->passage.last.point.obstacle != OBSTACLE_NONE)
        return false;
    const struct bytes kept = buffer_bytes(&c->passage.kept);
    return (kept.size == 0 || kept.data[kept.size - 1] == '\n') && !client_has_ended(c);
}

static void take_offer(struct gateway *g, struct moment now)
{
    notice_add(&g->notices, NOTICE_INFO, "%s",
               g->ways.offer->is_relayed   ? "taking the route through the nearest follower"
               : g->ways.relay_stops       ? "the relay stops; taking the direct route"
               : g->config.prefers_nearest ? "the direct route is better now; leaving the relay"
                                           : "the direct route works again; leaving the relay");
    carrier_finish(g->leader, now, GATEWAY_FOLLOWS, "");
    carrier_serve(g->ways.offer, now);
    g->ways.vain_holds = 0;
}

static void drop_offer(struct gateway *g, struct moment now)
{
    if (g->ways.holds_input) {
        g->ways.hold_mono_ms = now.mono_ms + (HOLD_AGAIN_MS << g->ways.vain_holds);
        g->ways.vain_holds += g->ways.vain_holds < HOLD_DOUBLINGS;
    }
    carrier_finish(g->ways.offer, now, GATEWAY_FOLLOWS, "the gateway cannot change its route now");
}

/* Returns true if the move waits only for clients that have ended, and must be read. */
static bool try_offer(struct gateway *g, struct moment now)
{
    const bool is_over = now.mono_ms >= ways_offer_due(g);
    if (!ways_seek_best(g) || (is_over && !g->ways.relay_stops))
        drop_offer(g, now);
    else if (!is_over && !all_can_resume(g, now))
        return false;
    else if (!is_over && any_client(g, client_has_ended))
        return true;
    else
        take_offer(g, now);
    return false;
}

static bool hold_may_help(struct gateway *g, struct moment now)
{
    return g->ways.relay_stops ||
           (now.mono_ms >= g->ways.hold_mono_ms && !any_client(g, client_has_lasting_obstacle));
}

bool move_step(struct gateway *g, struct moment now)
{
    const bool held = g->ways.holds_input;
    const bool awaits_ended = g->ways.offer != nullptr && try_offer(g, now);
    g->ways.holds_input = g->ways.offer != nullptr && (held || hold_may_help(g, now));
    return awaits_ended || g->ways.holds_input != held;
}
