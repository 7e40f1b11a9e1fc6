/* Gives out the ids of the leader port, and keeps each with one session. */
#include "session_internal.h"

#define IDS_PER_MS 1000u

void client_ids_init(struct client_ids *ids)
{
    for (size_t i = 0; i < CLIENT_IDS_BUCKETS; i++)
        list_init(&ids->buckets[i]);
}

/* The clock of the last leader may have been ahead. */
void client_ids_begin_term(struct clients *clients)
{
    const struct election *e = &clients->mesh->election;
    struct client_ids *ids = &clients->ids;
    if (ids->began == e->began)
        return;
    ids->began = e->began;
    uint64_t first = (stamp_greater(stamp_wall_ms(e->began), e->led_ms) + 1) * IDS_PER_MS;
    ids->last = stamp_greater(ids->last, first);
}

uint64_t client_id_of(const struct session *s)
{
    return s->route != NULL && s->route->client_id.value != 0 ? s->route->client_id.value : s->id;
}

static struct list *bucket_of_id(const struct session *s, uint64_t id)
{
    return &s->clients->ids.buckets[id % CLIENT_IDS_BUCKETS];
}

void client_id_release(struct session *s)
{
    struct client_id *id = &s->route->client_id;
    list_remove(&id->of_bucket);
    id->value = 0;
    id->is_claimed = false;
}

static void take_id(struct session *s, uint64_t value, bool is_claimed)
{
    struct client_id *id = &s->route->client_id;
    list_remove(&id->of_bucket);
    list_push_back(bucket_of_id(s, value), &id->of_bucket);
    id->value = value;
    id->is_claimed = is_claimed;
}

void client_id_assign(struct session *s)
{
    client_ids_begin_term(s->clients);
    if (s->route->client_id.value == 0)
        take_id(s, ++s->clients->ids.last, false);
}

static struct route *holder_of_id(const struct session *s, uint64_t id)
{
    list_for_each (item, bucket_of_id(s, id)) {
        struct route *r = container_of(item, struct route, client_id.of_bucket);
        if (r->client_id.value == id)
            return r;
    }
    return NULL;
}

void client_id_restore(struct session *s, uint64_t id, bool is_claimed)
{
    struct clients *clients = s->clients;
    struct route *holder = holder_of_id(s, id);
    /* The local port would reach a small id, and this leader one that it has not given out. */
    if (id <= UINT32_MAX + clients->last_session_id || id > clients->ids.last || holder == s->route)
        return;
    if (holder != NULL) {
        /* After a broken link, this leader may still have the earlier tunnel of the connection. */
        bool is_same = holder->has_checkpoints && holder->id == s->route->id;
        if (!is_same && (is_claimed || !holder->client_id.is_claimed))
            return;
        holder->session->killed = holder->session->killed || is_same;
        session_wake(holder->session);
        take_id(holder->session, ++clients->ids.last, false);
    }
    take_id(s, id, is_claimed);
}

bool client_id_is_believed(const struct session *from, const struct session *to)
{
    return to->route == NULL || !to->route->client_id.is_claimed ||
           (from->is_proxied && from->route->tunnel->carrier == to->route->tunnel->carrier);
}
