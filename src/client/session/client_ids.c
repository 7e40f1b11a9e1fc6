/* Gives out the ids of the leader port, and keeps each with one session. */
#include "session_internal.h"

#define IDS_PER_MS   1000u
#define IDS_PER_TERM (UINT64_C(1) << 24)

/* The local port never reaches the first one. JavaScript cannot tell numbers beyond the end apart. */
#define IDS_FIRST (UINT64_C(1) << 40)
#define IDS_END   (UINT64_C(1) << 53)

/* The time in an id repeats after 139 years, so that no skew takes the ids to their end. */
#define IDS_PERIOD_MS (UINT64_C(1) << 42)

void client_ids_init(struct client_ids *ids)
{
    for (size_t i = 0; i < CLIENT_IDS_BUCKETS; i++)
        list_init(&ids->buckets[i]);
}

/* The clock of the last leader may have been ahead. Stamps then stand still, and only the term tells two leaders apart. */
void client_ids_begin_term(struct clients *clients)
{
    const struct election *e = &clients->mesh->election;
    struct client_ids *ids = &clients->ids;
    if (ids->began == e->began)
        return;
    ids->began = e->began;
    uint64_t terms = (e->term & ~OPLOG_TERM_MARK) >> OPLOG_RANDOM_BITS;
    uint64_t began_ms = stamp_greater(stamp_wall_ms(e->began), e->led_ms) % IDS_PERIOD_MS + 1;
    ids->last = stamp_greater(ids->last, IDS_FIRST + terms * IDS_PER_TERM + began_ms * IDS_PER_MS);
}

uint64_t client_id_of(const struct session *s)
{
    return s->route != nullptr && s->route->client_id.value != 0 ? s->route->client_id.value
                                                                 : s->id;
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

static struct route *holder_of_id(const struct session *s, uint64_t id)
{
    list_for_each (item, bucket_of_id(s, id)) {
        struct route *r = container_of(item, struct route, client_id.of_bucket);
        if (r->client_id.value == id)
            return r;
    }
    return nullptr;
}

void client_id_assign(struct session *s)
{
    struct client_ids *ids = &s->clients->ids;
    client_ids_begin_term(s->clients);
    while (s->route->client_id.value == 0) {
        if (holder_of_id(s, ++ids->last) == nullptr)
            take_id(s, ids->last, false);
    }
}

bool client_id_restore(struct session *s, uint64_t id, bool is_claimed)
{
    struct route *holder = holder_of_id(s, id);
    if (id < IDS_FIRST || id >= IDS_END)
        return false;
    if (holder != nullptr && holder != s->route) {
        /* After a broken link, this leader may still have the earlier tunnel of the connection. */
        bool is_same = holder->has_checkpoints && holder->id == s->route->id;
        if (!is_same && (is_claimed || !holder->client_id.is_claimed))
            return false;
        holder->session->killed = true;
        session_wake(holder->session);
        client_id_release(holder->session);
    }
    take_id(s, id, is_claimed);
    return true;
}

bool client_id_is_believed(const struct session *from, const struct session *to)
{
    return to->route == nullptr || !to->route->client_id.is_claimed ||
           (from->is_guest && from->route->tunnel->carrier == to->route->tunnel->carrier);
}
