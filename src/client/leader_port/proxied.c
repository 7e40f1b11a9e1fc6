/* Moves bytes between tunnels and sessions. */
#include "kv/client/proxied.h"

#include "../session/session_internal.h"

#include "kv/base/check.h"
#include "kv/client/route.h"
#include "kv/peer/tunnel.h"

struct proxied_session {
    struct session session;
    size_t sending_bytes; /* the part of session.unsent that is in the tunnel */
};

static struct proxied_session *proxied_of(struct session *s)
{
    return container_of(s, struct proxied_session, session);
}

static void proxied_free(struct session *s)
{
    struct allocator *allocator = s->clients->replica->allocator;
    session_close(s);
    allocator_free(allocator, proxied_of(s));
}

/* --- input ----------------------------------------------------------------------------------- */

static void proxied_refuse(struct clients *clients, struct tunnel *t, struct moment now)
{
    bool speaks_resp = buffer_size(&t->in) == 0 || buffer_bytes(&t->in).data[0] == '*';
    buffer_append(&t->out, clients_refuse_one_more(clients, now, speaks_resp));
    clients->replica->counters.sessions_refused++;
    tunnel_release(t);
}

/* Returns the new session, or NULL after closing the tunnel. */
static struct session *proxied_open(struct clients *clients, struct tunnel *t, struct moment now)
{
    if (clients->session_count >= clients->replica->config.max_clients) {
        proxied_refuse(clients, t, now);
        return NULL;
    }
    struct proxied_session *p = clients->mesh->election.began == 0
                                    ? NULL
                                    : allocator_zalloc(clients->replica->allocator, sizeof *p);
    if (p == NULL) {
        tunnel_release(t);
        return NULL;
    }
    struct session *s = &p->session;
    session_init(s, clients);
    s->is_proxied = true;
    s->may_ask = false; /* the client's own node has chosen: route_open_tunnel() */
    s->form = REPLY_LINE;
    s->opened_mono_ms = s->active_mono_ms = s->stranger_mono_ms = now.mono_ms;
    if (!route_begin(s)) {
        proxied_free(s);
        tunnel_release(t);
        return NULL;
    }
    s->route->tunnel = t;
    t->owner = s->route;
    route_lead(s);
    return s;
}

/* What follows the last command of a closing session is discarded, so that the client can go on to read. */
static bool proxied_can_read(const struct session *s)
{
    return buffer_size(&s->route->tunnel->in) > 0 && (session_wants_input(s) || s->closing);
}

static void proxied_read(struct session *s, struct moment now)
{
    struct tunnel *t = s->route->tunnel;
    if (proxied_can_read(s)) {
        session_read(s, now, buffer_bytes(&t->in));
        tunnel_take(t);
    }
    if (t->ended && buffer_size(&t->in) == 0 && !s->input_ended)
        session_read_end(s, now);
}

static void proxied_note_sent(struct session *s)
{
    size_t left = buffer_size(&s->route->tunnel->out);
    s->unsent -= proxied_of(s)->sending_bytes - left;
    proxied_of(s)->sending_bytes = left;
}

void proxied_read_all(struct clients *clients, struct moment now)
{
    struct tunnel *t;
    while ((t = tunnels_next_changed(clients->mesh)) != NULL) {
        struct route *r = t->owner;
        struct session *s = r != NULL ? r->session : proxied_open(clients, t, now);
        if (s == NULL)
            continue;
        session_wake(s);
        if (!s->is_proxied) {
            if (s->route->state == ROUTE_PASSED)
                route_receive(s);
        } else if (t->link == NULL) {
            proxied_free(s);
        } else {
            proxied_note_sent(s);
            proxied_read(s, now);
        }
    }
}

/* --- output ---------------------------------------------------------------------------------- */

bool proxied_has_room(const struct session *s)
{
    return buffer_size(&s->route->tunnel->out) == 0;
}

void proxied_send(struct session *s, struct buffer *out)
{
    struct tunnel *t = s->route->tunnel;
    proxied_note_sent(s);
    if (out != NULL && buffer_size(out) > 0) {
        s->clients->replica->counters.client_bytes_sent += buffer_size(out);
        s->unsent += buffer_size(out);
        s->unsent_capacity = out->capacity;
        proxied_of(s)->sending_bytes = buffer_size(out);
        buffer_move(&t->out, out);
        t->awaits_room = true;
        tunnel_send(t);
    }
    if (proxied_has_room(s))
        session_ask_turn(s);
    if (session_finished(s))
        proxied_free(s);
    else if (proxied_can_read(s))
        tunnel_note_change(t);
}

/* --- all proxied sessions -------------------------------------------------------------------- */

void proxied_tick(struct clients *clients, struct moment now)
{
    list_for_each (item, &clients->routes) {
        struct session *s = container_of(item, struct route, all)->session;
        if (s->is_proxied && s->user == NULL &&
            now.mono_ms - s->stranger_mono_ms >= clients->replica->config.login_timeout_ms)
            proxied_free(s);
    }
}

void proxied_close_all(struct clients *clients)
{
    list_for_each (item, &clients->routes) {
        struct session *s = container_of(item, struct route, all)->session;
        if (s->is_proxied)
            proxied_free(s);
    }
}
