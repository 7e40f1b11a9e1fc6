/* Decides which connection gets a message about a key, and writes the message. */
#include "kv/client/invalidations.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/pubsub.h"
#include "kv/client/shard_keys.h"
#include "kv/data/replica.h"

/* Maximum keys that one call evicts, so that other clients do not wait long. */
#define EVICTED_KEYS_MAX 1024u

struct sending {
    struct tracking *tracking;
    struct moment now;
    struct buffer text; /* of the current message */
    struct reply reply; /* writes to `text` */
};

/* --- one message ----------------------------------------------------------------------------- */

static bool is_open(const struct session *s)
{
    return s != nullptr && !s->closing && !s->killed && !s->failed;
}

static void finish_message(struct sending *out, struct session *to)
{
    if (pubsub_subscriber(to) != nullptr) {
        pubsub_send(to, out->now, &out->text);
    } else {
        to->failed = true; /* a client drops its cache when the connection ends */
        session_wake(to);
    }
    if (buffer_failed(&out->text))
        buffer_close(&out->text);
    buffer_truncate(&out->text, 0);
}

static void tell_broken(struct sending *out, struct tracker *t)
{
    t->is_broken = true;
    if (!is_open(t->session) || t->session->form != REPLY_RESP3)
        return;
    reply_init(&out->reply, &out->text, REPLY_RESP3);
    reply_push(&out->reply, 2);
    reply_value_text(&out->reply, "tracking-redir-broken");
    reply_number(&out->reply, (int64_t)t->mode.redirect);
    finish_message(out, t->session);
}

/* Writes a message up to its keys. Returns the connection that gets it, or NULL if there is none. */
static struct session *begin_message(struct sending *out, struct tracker *t)
{
    bool redirects = t->mode.redirect != 0;
    struct session *to = redirects ? t->mode.target : t->session;
    if (redirects && !is_open(to))
        tell_broken(out, t);
    /* Without RESP3, only a subscriber can tell a message from a reply. */
    if (!is_open(to) || (to->form != REPLY_RESP3 && !(redirects && pubsub_is_subscribed(to))))
        return nullptr;
    reply_init(&out->reply, &out->text, to->form);
    reply_push(&out->reply, to->form == REPLY_RESP3 ? 2 : 3);
    if (to->form != REPLY_RESP3)
        reply_value_text(&out->reply, "message");
    reply_value_text(&out->reply, to->form == REPLY_RESP3 ? "invalidate" : TRACKING_CHANNEL);
    return to;
}

static void drop_all(struct sending *out, struct tracker *t)
{
    t->drops_all = out->tracking->some_drop_all = true;
}

/* True if the connection that gets the client's messages has a user that must not learn the name. */
static bool is_secret(const struct tracker *t, struct bytes key)
{
    const struct session *to = t->mode.target != nullptr ? t->mode.target : t->session;
    return !user_has_key(to->user, key, KEY_KNOW);
}

/* --- the three kinds ------------------------------------------------------------------------- */

static void send_key(struct sending *out, const struct tracked_key *key)
{
    for (uint32_t i = 0; i < key->count; i++) {
        struct tracker *t = tracking_find(out->tracking, key->readers[i]);
        if (t == nullptr || t->mode.bcast || (t->mode.noloop && key->writer == t->id))
            continue;
        if (is_secret(t, tracked_key_name(key)))
            drop_all(out, t);
        struct session *to = t->drops_all ? nullptr : begin_message(out, t);
        if (to == nullptr)
            continue;
        reply_list(&out->reply, 1);
        reply_key(&out->reply, tracked_key_name(key));
        finish_message(out, to);
    }
}

/* Takes the next change that concerns the client. It cannot have cached a key that its user may not read. */
static bool next_change(const struct tracker *t, struct bytes *rest, struct tracked_change *c)
{
    while (tracked_change_read(rest, c)) {
        if (t->session->is_sharded && shards_hide(t->session->clients, 0, c->key))
            continue;
        if (!(t->mode.noloop && c->writer == t->id) &&
            !(c->repeats && t->session->of_leader_port) &&
            user_has_key(t->session->user, c->key, KEY_KNOW))
            return true;
    }
    return false;
}

static void send_changes(struct sending *out, struct tracker *t, const struct tracked_prefix *p)
{
    struct tracked_change change;
    uint64_t count = 0;
    bool names_all = !p->overflows;
    for (struct bytes rest = buffer_bytes(&p->changes); names_all && next_change(t, &rest, &change);
         count++)
        names_all = !is_secret(t, change.key);
    if (!names_all)
        drop_all(out, t);
    struct session *to = count == 0 || t->drops_all ? nullptr : begin_message(out, t);
    if (to == nullptr)
        return;
    reply_list(&out->reply, count);
    for (struct bytes rest = buffer_bytes(&p->changes); next_change(t, &rest, &change);)
        reply_key(&out->reply, change.key);
    finish_message(out, to);
}

static void send_prefixes(struct sending *out)
{
    list_for_each (item, &out->tracking->prefixes.all) {
        const struct tracked_prefix *p = container_of(item, struct tracked_prefix, all);
        uint64_t id;
        if (buffer_size(&p->changes) == 0 && !p->overflows)
            continue;
        for (size_t at = 0; at < buffer_size(&p->readers); at += sizeof id) {
            memcpy(&id, buffer_bytes(&p->readers).data + at, sizeof id);
            send_changes(out, tracking_find(out->tracking, id), p);
        }
    }
    tracked_prefixes_settle(&out->tracking->prefixes);
}

static void send_drops(struct sending *out)
{
    out->tracking->some_drop_all = false;
    for (struct tracker *t = out->tracking->trackers; t != nullptr; t = t->hh.next) {
        struct session *to = t->drops_all ? begin_message(out, t) : nullptr;
        t->drops_all = false;
        if (to == nullptr)
            continue;
        reply_missing(&out->reply);
        finish_message(out, to);
    }
}

/* --- all messages ---------------------------------------------------------------------------- */

bool invalidations_are_due(const struct clients *clients)
{
    const struct tracking *t = &clients->tracking;
    return t->keys.first != nullptr || t->prefixes.changes_bytes > 0 || t->some_drop_all ||
           tracking_is_overfull(clients);
}

void invalidations_send(struct clients *clients, struct moment now)
{
    struct tracking *t = &clients->tracking;
    if (!invalidations_are_due(clients))
        return;
    struct sending out = {.tracking = t, .now = now};
    buffer_init(&out.text, clients->replica->allocator);
    for (uint32_t evicted = 0;; evicted++) {
        for (; t->keys.first != nullptr; tracked_keys_pop(&t->keys))
            send_key(&out, t->keys.first);
        if (evicted == EVICTED_KEYS_MAX || !tracking_is_overfull(clients))
            break;
        tracked_keys_evict(&t->keys);
    }
    if (t->prefixes.changes_bytes > 0)
        send_prefixes(&out);
    if (t->some_drop_all)
        send_drops(&out);
    buffer_close(&out.text);
}
