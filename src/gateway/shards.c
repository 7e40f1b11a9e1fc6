/* Keeps a core and a port for each shard that the leaders' maps list. README.md has the rules. */
#include "gateway_internal.h"

/* `init --shard` gives this name to the cluster that it splits. */
#define OLDEST_SHARD "a"

void gateway_shards_init(struct gateway_shards *s, struct gateway *first,
                         gateway_open_port_fn *open_port)
{
    s->list[0] = (struct gateway_shard){.core = first, .is_listed = true, .has_slots = true};
    s->count = 1;
    s->open_port = open_port;
    s->cores_made = s->tick_mono_ms = 0;
    s->is_outdated = s->has_cluster_client = false;
    buffer_init(&s->ports, first->allocator);
    buffer_init(&s->memory, first->allocator);
}

void gateway_shards_close(struct gateway_shards *s)
{
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard))
        gateway_free(shard->core);
    buffer_close(&s->ports);
    buffer_close(&s->memory);
    s->count = 0;
}

/* A shard without slots has no clients, so its troubles are no warnings yet. */
bool gateway_shards_notice(const struct gateway_shards *s, const struct gateway_shard *shard,
                           struct notice *out)
{
    char text[NOTICE_TEXT_BYTES];
    if (!notice_take(&shard->core->notices, out))
        return false;
    if (s->count == 1 || shard->name[0] == 0)
        return true;
    if (out->level == NOTICE_WARN && !shard->has_slots)
        out->level = NOTICE_INFO;
    if (snprintf(text, sizeof text, "shard %s: %s", shard->name, out->text) > 0)
        memcpy(out->text, text, sizeof text);
    return true;
}

/* --- the table ------------------------------------------------------------------------------- */

static struct gateway_shard *shards_find(struct gateway_shards *s, struct gateway_shard *from,
                                         struct bytes name)
{
    for (struct gateway_shard *shard = from; shard < s->list + s->count; shard++) {
        if (bytes_equal(name, bytes_text(shard->name)))
            return shard;
    }
    return nullptr;
}

/* A removed shard keeps its entry, and so its port, until the table is full. */
static struct gateway_shard *shards_find_room(struct gateway_shards *s)
{
    if (s->count < GATEWAY_SHARDS_MAX) {
        s->list[s->count] = (struct gateway_shard){};
        return &s->list[s->count++];
    }
    for (struct gateway_shard *shard = s->list; shard < s->list + s->count; shard++) {
        if (shard->core == nullptr)
            return shard;
    }
    return nullptr;
}

static struct gateway_shard *shards_enter_from(struct gateway_shards *s, struct gateway_shard *from,
                                               struct bytes name)
{
    struct gateway_shard *shard = shards_find(s, from, name);
    if (shard == nullptr && (shard = shards_find_room(s)) != nullptr)
        snprintf(shard->name, sizeof shard->name, "%.*s", (int)name.size, (const char *)name.data);
    return shard;
}

struct gateway_shard *shards_enter_further(struct gateway_shards *s, struct bytes name)
{
    return shards_enter_from(s, s->list + 1, name);
}

struct gateway_shard *shards_add(struct gateway_shards *s, struct moment now, struct bytes name)
{
    struct gateway_shard *shard = shards_enter_from(s, s->list, name);
    if (shard == nullptr || shard->core != nullptr)
        return shard;
    struct gateway_config config = s->list->core->config;
    config.shard = shard->name;
    /* Each core counts its clients from 1, and a leader may still have receipts of an earlier one. */
    put_u64(config.secret, get_u64(config.secret) + ++s->cores_made);
    shard->core = gateway_new(&config, s->list->core->allocator, now);
    if (shard->core == nullptr)
        return nullptr;
    shard->core->is_spare = true;
    return shard;
}

/* Returns true if the caller has closed all its connections. */
static bool shard_retire(struct gateway_shard *shard, struct moment now)
{
    struct gateway *g = shard->core;
    bool is_idle = true;
    g->is_retired = true;
    shard->name[0] =
        g->config.shard == nullptr ? 0 : shard->name[0]; /* it may return as a further one */
    for (struct gateway_carrier *c = g->carriers; c < g->carriers + g->carrier_count; c++) {
        if (c->state != GATEWAY_CARRIER_IDLE && c->state != GATEWAY_CARRIER_FINISHED)
            carrier_finish(c, now, GATEWAY_FOLLOWS, "");
        is_idle = is_idle && c->state == GATEWAY_CARRIER_IDLE;
    }
    return is_idle;
}

static void shards_drop_unlisted(struct gateway_shards *s, struct moment now)
{
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard)) {
        if (shard->is_listed || !list_is_empty(&shard->core->clients))
            continue;
        if (shard_retire(shard, now) && shard != s->list) {
            gateway_free(shard->core);
            shard->core = nullptr;
        }
    }
}

/* --- the maps -------------------------------------------------------------------------------- */

/* What the maps say about one shard. */
struct listing {
    bool is_listed, has_slots;
    bool has_addresses; /* from another shard, whose map counts more than its own */
};

/* The map of a shard counts through a failover. */
static bool shard_tells(const struct gateway_shard *shard, struct moment now)
{
    const struct gateway *g = shard->core;
    return shard->is_listed && g->counts.leaders > 0 && !carriers_are_overdue(g, now, now.mono_ms);
}

/* Without a map, the cluster has all slots. */
static struct greeting_shard core_own_row(const struct gateway *g)
{
    struct frame_reader map = {.rest = buffer_bytes(&g->map)};
    struct greeting_shard row;
    while (greeting_take_shard(&map, &row)) {
        if (bytes_equal(row.name, bytes_text(g->shard)))
            return row;
    }
    return (struct greeting_shard){.has_slots = true};
}

/* The given addresses may lead to any shard. One that already has another core keeps it, and its port.
 * Unless it is the oldest one, --gateway may have changed, and running clients may know only its further port. */
static void shards_name_first(struct gateway_shards *s)
{
    const char *name = s->list->core->shard;
    if (!s->list->tells || name[0] == 0)
        return;
    const struct gateway_shard *namesake = shards_find(s, s->list + 1, bytes_text(name));
    if (namesake != nullptr && namesake->core != nullptr) {
        s->list->name[0] = 0;
        return;
    }
    memcpy(s->list->name, name, sizeof s->list->name);
    if (strcmp(name, OLDEST_SHARD) != 0 && core_own_row(s->list->core).place_count > 0)
        (void)shards_enter_further(s, bytes_text(name));
}

/* The shard may have been rebuilt elsewhere while the gateway was off, and its lost nodes may run again. */
static void shard_take_addresses(struct gateway_shard *shard, struct moment now,
                                 const struct greeting_shard *row, bool is_from_other)
{
    struct gateway *g = shard->core;
    carriers_give(g, row);
    if (!shard->is_recalled || !is_from_other)
        return;
    shard->is_recalled = false;
    if (!carriers_confirm_cluster(g))
        answers_forget_cluster(g, now);
}

/* Returns true if the teller has slots. One without may have been removed, so only shards with slots count in its map. */
static bool shards_read_map(struct gateway_shards *s, struct moment now,
                            const struct gateway_shard *teller, struct listing *listings)
{
    const bool has_slots = core_own_row(teller->core).has_slots;
    struct frame_reader map = {.rest = buffer_bytes(&teller->core->map)};
    struct greeting_shard row;
    if (map.rest.size == 0) /* its leader runs without --shards */
        listings[teller - s->list] = (struct listing){.is_listed = true, .has_slots = true};
    while (greeting_take_shard(&map, &row)) {
        if (!has_slots && !row.has_slots)
            continue;
        struct gateway_shard *shard = shards_add(s, now, row.name);
        s->is_outdated = s->is_outdated || shard == nullptr;
        if (shard == nullptr)
            continue;
        struct listing *l = &listings[shard - s->list];
        if (!l->has_addresses && shard != s->list)
            shard_take_addresses(shard, now, &row, shard != teller);
        *l = (struct listing){true, l->has_slots || row.has_slots,
                              l->has_addresses || shard != teller};
    }
    return has_slots;
}

void shard_list(struct gateway_shard *shard, struct moment now, bool has_slots)
{
    if (has_slots && shard->core->is_spare)
        carriers_try_again(shard->core, now);
    shard->is_listed = true;
    shard->has_slots = has_slots;
    shard->core->is_spare = !has_slots;
    shard->core->is_retired = false;
}

static void shard_unlist(struct gateway_shard *shard, struct moment now)
{
    if (shard->is_listed)
        shard->removed_mono_ms = now.mono_ms;
    if (shard->is_listed && shard->name[0] != 0)
        notice_add(&shard->core->notices, NOTICE_INFO,
                   "it has been removed; port %u now leads to another shard",
                   (unsigned)shard->port);
    shard->is_listed = shard->has_slots = false;
    shard->core->is_spare = true;
}

/* Files differ during a change, so one map suffices to keep a shard, and to count its slots. */
static void shards_read_maps(struct gateway_shards *s, struct moment now)
{
    struct listing listings[GATEWAY_SHARDS_MAX] = {{}};
    bool is_complete = false;
    s->is_outdated = false;
    shards_name_first(s);
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard)) {
        if (shard->tells && shards_read_map(s, now, shard, listings))
            is_complete = true;
    }
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard)) {
        const struct listing *l = &listings[shard - s->list];
        if (l->is_listed)
            shard_list(shard, now, l->has_slots);
        else if (is_complete)
            shard_unlist(shard, now);
        else if (shard->tells)
            shard_list(shard, now, false);
    }
}

/* --- the ports ------------------------------------------------------------------------------- */

/* In the order of the names, so that a gateway without a members file repeats its choice if two want the same port. */
static bool shards_open_next_port(struct gateway_shards *s)
{
    struct gateway_shard *next = nullptr;
    for (struct gateway_shard *shard = s->list + 1; shard < s->list + s->count; shard++) {
        const bool is_first = strcmp(shard->name, s->list->name) == 0;
        if ((shard->is_listed || is_first) && shard->port == 0 &&
            (next == nullptr || strcmp(shard->name, next->name) < 0))
            next = shard;
    }
    if (next == nullptr)
        return false;
    next->port = next->former_port != 0 ? s->open_port(s, next, next->former_port) : 0;
    next->port = next->port != 0 ? next->port : s->open_port(s, next, 0);
    next->former_port = 0;
    return next->port != 0;
}

static void shards_tell_ports(struct gateway_shards *s)
{
    buffer_close(&s->ports);
    for (struct gateway_shard *shard = s->list; shard < s->list + s->count; shard++) {
        const struct greeting_port row = {.shard = bytes_text(shard->is_listed ? shard->name : ""),
                                          .port = shard->port,
                                          .is_served = shard->is_served,
                                          .lacks_cluster_client = !s->has_cluster_client,
                                          .is_down = shard->is_down};
        if (row.port != 0 && (row.shard.size > 0 || shard != s->list))
            greeting_put_port(&s->ports, row);
    }
    if (buffer_failed(&s->ports)) {
        buffer_close(&s->ports);
        s->is_outdated = true;
    }
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard)) {
        shard->core->ports = buffer_bytes(&s->ports);
        shard->core->ports_are_due = true;
    }
}

/* --- a step ---------------------------------------------------------------------------------- */

/* It stays down until it has a leader: while the gateway asks a node again, a new client would wait. */
static bool shard_is_given_up(const struct gateway_shard *shard, struct moment now)
{
    const struct gateway *g = shard->core;
    return shard->has_slots && !gateway_has_leader(g) &&
           (shard->is_down || gateway_leader_is_gone(g, now) ||
            carriers_are_hopeless(g, now, now.mono_ms));
}

/* Returns true if the maps must be read again. */
static bool shard_has_news(struct gateway_shards *s, struct gateway_shard *shard, struct moment now)
{
    const bool tells = shard_tells(shard, now), is_served = shard->core->leader != nullptr;
    const bool is_down = shard_is_given_up(shard, now);
    const bool has_news = shard->core->map_is_new || tells != shard->tells ||
                          is_served != shard->is_served || is_down != shard->is_down ||
                          (shard->core->has_cluster_client && !s->has_cluster_client);
    s->has_cluster_client = s->has_cluster_client || shard->core->has_cluster_client;
    shard->core->map_is_new = false;
    shard->tells = tells;
    shard->is_served = is_served;
    shard->is_down = is_down;
    return has_news;
}

void gateway_shards_step(struct gateway_shards *s, struct moment now)
{
    if (s->count == 1 && s->list->core->shard[0] == 0)
        return;
    const bool is_tick = now.mono_ms - s->tick_mono_ms >= NODE_TICK_MS;
    bool has_news = is_tick && s->is_outdated;
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard))
        has_news = shard_has_news(s, shard, now) || has_news;
    if (!has_news && !is_tick)
        return;
    s->tick_mono_ms = now.mono_ms;
    if (has_news)
        shards_read_maps(s, now);
    while (shards_open_next_port(s))
        has_news = true;
    if (has_news)
        shards_tell_ports(s);
    else /* the caller has logged their last notices by now */
        shards_drop_unlisted(s, now);
    shard_clients_follow(s);
}
