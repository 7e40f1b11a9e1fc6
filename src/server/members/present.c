/* Follows the members of the running node, and those of the other shards. */
#include "present.h"

#include "kv/client/shard_loss.h"
#include "kv/client/shard_removal.h"
#include "kv/data/cluster_records.h"
#include "kv/leader/health.h"
#include "kv/options/escape.h"
#include "kv/options/value.h"
#include "kv/peer/membership.h"
#include "kv/server/shards_file.h"

#include <stdlib.h>

/* An operator may have listed a node that this one must first dial. */
#define NEW_ADDRESS_MS 60000u

/* By then, the probes show whether the known machines of a shard still run. */
#define DOUBT_MS 3000u

/* A shard that runs announces itself each minute. */
#define DOUBT_EXPIRY_MS 90000u

bool present_open(struct present **p, struct loop *l, char **argv)
{
    const struct options *given = l->options;
    *p = nullptr;
    if (given->members_file[0] == '\0')
        return true;
    if (given->peer_count == 0 || given->advertise.host[0] == '\0') {
        log_write(&l->log, LOG_LEVEL_WARN,
                  "--members-file has no effect without --peers and --advertise");
        return true;
    }
    struct present *made = *p = calloc(1, sizeof *made);
    if (made == nullptr)
        return false;
    struct options *o = &made->options;
    made->loop = l;
    made->argv = argv;
    *o = *given;
    buffer_init(&made->map, &l->allocator);
    present_disk_read(made);
    if (made->choice.file_wins) {
        memcpy(o->peers, made->file.peers, sizeof o->peers);
        o->peer_count = made->file.peer_count;
    }
    made->is_current = made->choice.file_wins && made->file.given.expect == given->bootstrap_expect;
    made->is_edited = !made->choice.file_wins && made->file.count != 0;
    o->bootstrap_expect = made->choice.expect;
    made->count = made->stored_count = o->bootstrap_expect;
    l->options = o;
    return true;
}

void present_close(struct present *p)
{
    if (p != nullptr)
        buffer_close(&p->map);
    free(p);
}

/* --- the shards ------------------------------------------------------------------------------ */

/* Returns NULL if out of memory, or while a machine that has changed its shard is in both lists. */
static struct shard_map *make_present_map(struct present *p)
{
    char error[SHARDS_FILE_ERROR_BYTES];
    struct allocator *allocator = &p->loop->allocator;
    struct shard_map *map = allocator_zalloc(allocator, sizeof *map);
    struct buffer kept, text;
    buffer_init(&kept, allocator);
    buffer_init(&text, allocator);
    present_drop_removed(&p->file, buffer_bytes(&p->map), &kept);
    present_correct_map(&p->file, buffer_bytes(&kept), &text);
    present_add_learnt(&p->file, buffer_bytes(&p->map), &text);
    if (map != nullptr && (buffer_failed(&kept) || buffer_failed(&text) ||
                           !shards_file_read(map, buffer_bytes(&text), p->options.shard, error))) {
        allocator_free(allocator, map);
        map = nullptr;
    }
    buffer_close(&kept);
    buffer_close(&text);
    return map;
}

/* The machines of a removed shard can return as a new one, before the old one is dropped. */
static bool claims_listed_address(struct shard_map *map, struct bytes shard, struct bytes addresses)
{
    const uint32_t own = shard_map_index(map, shard);
    while (addresses.size > 0) {
        const struct bytes word = bytes_take_word(&addresses);
        struct options_address a;
        if (value_parse_address((const char *)word.data, word.size, a.host, sizeof a.host,
                                &a.port) != 0)
            return false;
        const struct shard_node *n = shard_map_find(map, a.host, a.port);
        if (n != nullptr && n->shard != own)
            return true;
    }
    return false;
}

static void note_shard_members(struct present *p, struct bytes shard, struct bytes addresses)
{
    struct shard_map *in_force = p->loop->node->clients.shards;
    const struct bytes map = buffer_bytes(&p->map);
    const uint32_t i = shard_map_index(in_force, shard);
    const bool has_slots = i < in_force->shard_count && in_force->shards[i].slot_count > 0;
    if (present_note_shard(&p->file, map, shard, addresses) ||
        (map.size > 0 && !claims_listed_address(in_force, shard, addresses) &&
         present_learn_shard(&p->file, map, shard, addresses, has_slots)))
        p->is_dirty = p->is_map_outdated = true;
}

/* A node that has just started has the slots of its file, until it has loaded or fetched the stored ones. */
static bool has_loaded_slots(const struct node *n)
{
    const struct migration *m = &n->clients.migration;
    return !n->replica.loading && !n->replica.joining && n->mesh.election.leader != nullptr &&
           !m->file_is_new && m->seen == *cluster_records_changes(n->replica.store);
}

static bool trusts_slots(const struct node *n)
{
    return has_loaded_slots(n) && n->clients.shards->version.epoch != 0 &&
           migration_doubt(&n->clients.migration) == nullptr;
}

static bool is_of_namesake(const struct present *p, const struct bus_announcement *a)
{
    const struct node *n = p->loop->node;
    return present_is_namesake(&p->file, n->clients.shards, trusts_slots(n), a);
}

static void take_announcement(struct present *p, const struct bus_announcement *a)
{
    note_shard_members(p, a->shard, a->addresses);
    p->is_dirty = present_note_id(&p->file, a) || p->is_dirty;
}

static void hear_announcement(void *owner, const struct bus_announcement *a)
{
    struct present *p = owner;
    struct present_doubt *d = &p->doubt;
    if (present_note_return(&p->file, a->shard, a->id))
        p->is_dirty = p->is_map_outdated = true;
    if (present_is_removed(&p->file, a->shard))
        return;
    if (!is_of_namesake(p, a)) {
        take_announcement(p, a);
    } else if (a->addresses.size < sizeof d->addresses) {
        *d = (struct present_doubt){.id = a->id, .heard_mono_ms = loop_now(p->loop).mono_ms};
        bytes_copy(a->shard, (uint8_t *)d->shard); /* the map has this name, so it fits */
        bytes_copy(a->addresses, (uint8_t *)d->addresses);
    }
}

static void settle_doubt(struct present *p, struct moment now)
{
    struct present_doubt *d = &p->doubt;
    const struct bus_announcement a = {bytes_text(d->shard), bytes_text(d->addresses), d->id};
    char shown[PRESENT_ADDRESSES_BYTES];
    const bool is_reloaded = d->is_reloaded;
    d->is_reloaded = false;
    if (d->shard[0] == '\0' || present_is_removed(&p->file, a.shard) ||
        now.mono_ms - d->heard_mono_ms >= DOUBT_EXPIRY_MS) {
        d->shard[0] = '\0';
    } else if (!is_of_namesake(p, &a) ||
               (is_reloaded &&
                present_map_confirms(buffer_bytes(&p->map), p->loop->node->clients.shards, &a))) {
        take_announcement(p, &a);
        d->shard[0] = '\0';
    } else if (!d->has_warned && now.mono_ms - d->heard_mono_ms >= DOUBT_MS) {
        d->has_warned = true;
        escape_text(shown, sizeof shown, d->addresses, a.addresses.size, ESCAPE_TEXT);
        notice_warn_once(&p->loop->node->replica.notices, now.mono_ms, nullptr,
                         "ignoring a second shard %s at %.100s. Stop one of the two for good. If "
                         "this one stays, write its addresses into each file of --shards, and send "
                         "SIGHUP",
                         d->shard, shown);
    }
}

void present_note_reload(struct present *p)
{
    p->doubt.is_reloaded = true;
}

static void keep_map_text(struct present *p, const struct shard_map *map)
{
    char *text = nullptr;
    size_t size = 0;
    FILE *out = map->node_count > 0 ? open_memstream(&text, &size) : nullptr;
    for (uint32_t i = 0; out != nullptr && i < map->shard_count; i++)
        shards_file_print_line(out, map, i);
    buffer_close(&p->map);
    if (out != nullptr && fclose(out) == 0)
        buffer_append(&p->map, bytes_of(text, size));
    free(text);
}

void present_use_map(struct present *p, struct shard_map *map)
{
    keep_map_text(p, map);
    p->is_dirty = present_follow_map(&p->file, buffer_bytes(&p->map)) || p->is_dirty;
    /* The first file is from `init` or `join`, so it has no edit, even if a move has outdated it. */
    if (p->file.past_slots == 0 && buffer_size(&p->map) > 0) {
        p->file.past_slots = map->version.slots;
        p->is_dirty = true;
    }
    p->loop->node->clients.migration.past_slots = p->file.past_slots;
    struct shard_map *present = make_present_map(p);
    if (present != nullptr)
        allocator_free(&p->loop->allocator, map);
    migration_use_file(&p->loop->node->clients, present != nullptr ? present : map,
                       loop_now(p->loop));
}

/* A leader may still take an uncommitted record back. */
static void follow_removed_shards(struct present *p)
{
    struct node *n = p->loop->node;
    const struct shard_map *map = n->clients.shards;
    struct shard_removal one;
    if (!replica_take_store(&n->replica))
        return;
    for (struct bytes list = shard_removal_list(&n->replica); shard_removal_take(&list, &one);) {
        if (present_note_removal(&p->file, one.name, one.stamp))
            p->is_dirty = p->is_map_outdated = true;
    }
    for (const struct shard *s = map->shards; s < map->shards + map->shard_count; s++) {
        if (s->slot_count > 0 && present_note_return(&p->file, bytes_text(s->name), UINT64_MAX))
            p->is_dirty = p->is_map_outdated = true;
    }
}

/* A wiped shard drops no other one, because it cannot know which have slots. */
static void follow_slots(struct present *p, struct moment now)
{
    struct node *n = p->loop->node;
    struct migration *m = &n->clients.migration;
    const struct shard_map *map = n->clients.shards;
    if (buffer_size(&p->map) == 0 || !has_loaded_slots(n))
        return;
    if (map->version.slots == m->file->version.slots && map->version.slots != m->past_slots) {
        m->past_slots = p->file.past_slots = map->version.slots;
        p->is_dirty = true;
    }
    if (trusts_slots(n))
        follow_removed_shards(p);
    if (trusts_slots(n) && present_drop_silent(&p->file, map, now.mono_ms))
        p->is_dirty = p->is_map_outdated = true;
}

static void refresh_map(struct present *p, struct moment now)
{
    struct clients *clients = &p->loop->node->clients;
    if (!p->is_map_outdated || clients->script_session != nullptr)
        return;
    struct shard_map *map = make_present_map(p);
    struct migration *m = &clients->migration;
    p->is_map_outdated = false;
    /* The slots of a removed shard's line are no edit. */
    if (map != nullptr && m->past_slots == m->file->version.slots &&
        m->past_slots != map->version.slots) {
        m->past_slots = p->file.past_slots = map->version.slots;
        p->is_dirty = true;
    }
    if (map != nullptr && map->digest != clients->migration.file->digest)
        migration_use_file(clients, map, now);
    else
        allocator_free(&p->loop->allocator, map);
}

void present_begin(struct present *p)
{
    struct node *n = p->loop->node;
    n->replica.config.begins_no_cluster = !p->choice.may_begin;
    data_loss_begin(&n->clients, p->file.had_data);
    if (n->clients.shards != nullptr)
        migration_judge_probes(&n->clients);
    n->clients.bus.announcements =
        (struct bus_announcements){.hear = hear_announcement, .owner = p};
}

/* --- the members ----------------------------------------------------------------------------- */

struct listed_member {
    const struct member *member;
    struct options_address address;
};

struct member_list {
    struct listed_member all[OPTIONS_PEERS_MAX]; /* by their names */
    size_t count;
};

static int compare_listed_members(const void *a, const void *b)
{
    return present_compare_names(((const struct listed_member *)a)->member->name,
                                 ((const struct listed_member *)b)->member->name);
}

/* Only a settled voter with a leader knows all members. A new node may have met only some. */
static bool list_present_members(const struct present *p, struct moment now,
                                 struct member_list *list)
{
    const struct mesh *mesh = &p->loop->node->mesh;
    const struct member *self = &mesh->election.self;
    if (mesh->replica->joining || mesh->election.leader == nullptr ||
        !health_is_voter(mesh, self) || strcmp(health_of(mesh, now).state, "settled") != 0)
        return false;
    list->all[0] = (struct listed_member){self, p->options.advertise};
    list->count = 1;
    for (uint32_t i = 0; i < mesh->members.count && list->count < OPTIONS_PEERS_MAX; i++) {
        const struct member *m = mesh->members.list[i];
        if (!member_counts(m) || m->host[0] == '\0' || mesh_exit_of(mesh, m->name) != ROSTER_STAYS)
            continue;
        struct listed_member *one = &list->all[list->count++];
        *one = (struct listed_member){m, {.port = m->port}};
        snprintf(one->address.host, sizeof one->address.host, "%s", m->host);
    }
    qsort(list->all, list->count, sizeof list->all[0], compare_listed_members);
    return list->count >= mesh->election.voters;
}

/* A node that was removed by force may still run, with a part of the old cluster. So it keeps its place in the count. */
static uint16_t count_for_beginning(const struct present *p, const struct member_list *list)
{
    const size_t most = list->count + p->loop->node->mesh.forced_removals.count;
    const size_t kept = p->count < most ? p->count : most;
    return (uint16_t)(kept > list->count ? kept : list->count);
}

static bool is_at_address(const struct options_address *a, const char *host, uint16_t port)
{
    return a->port == port && strcmp(a->host, host) == 0;
}

static void note_own_members(struct present *p, const struct member_list *list)
{
    struct present_file *f = &p->file;
    struct node *n = p->loop->node;
    p->count = count_for_beginning(p, list);
    bool is_same = p->is_current && f->peer_count == list->count && f->count == p->count;
    for (size_t i = 0; i < list->count; i++) {
        const struct options_address *a = &list->all[i].address;
        is_same = is_same && is_at_address(&f->peers[i], a->host, a->port);
        f->peers[i] = *a;
    }
    if (is_same)
        return;
    f->peer_count = list->count;
    f->count = p->count;
    p->is_dirty = p->has_new_members = p->is_current = true;
    if (p->options.bootstrap_file[0] == '\0') {
        n->replica.config.bootstrap_expect = p->count;
        n->mesh.election.quorum.is_stale = n->mesh.election.due = true;
    }
}

/* The node may have been down while these members left. */
static void drop_vacant_addresses(struct present *p, const struct member_list *list)
{
    const struct members *members = &p->loop->node->mesh.members;
    for (uint32_t i = 0; i < members->address_count; i++) {
        struct address *a = members->addresses[i];
        bool is_vacant = a->configured && address_counts(a);
        for (size_t k = 0; k < list->count && is_vacant; k++)
            is_vacant = !is_at_address(&list->all[k].address, a->host, a->port);
        if (is_vacant)
            membership_remove_address(a);
    }
}

/* Returns false if the map names other hosts than the members advertise. Only the operator can correct such a map. */
static bool note_own_shard(struct present *p, const struct member_list *list)
{
    const struct bytes map = buffer_bytes(&p->map), shard = bytes_text(p->options.shard);
    const struct bytes mapped = present_mapped_addresses(map, shard);
    const struct member *self = &p->loop->node->mesh.election.self;
    bool has_same_hosts = present_shard_addresses(&p->file, map, shard) != nullptr;
    size_t size = 0;
    for (const struct listed_member *one = list->all; one < list->all + list->count; one++) {
        char address[ADDRESS_TEXT_BYTES];
        const struct member *m = one->member;
        has_same_hosts = has_same_hosts || present_addresses_name(mapped, one->address.host);
        if (m->leader_port == 0 && (m == self || mesh_is_linked(m)))
            continue;
        address_text(one->address.host, m->leader_port != 0 ? m->leader_port : self->leader_port,
                     address);
        size += (size_t)snprintf(p->announcement + size, sizeof p->announcement - size, "%s%s",
                                 size > 0 ? " " : "", address);
        if (size >= sizeof p->announcement)
            return false;
    }
    if (has_same_hosts)
        note_shard_members(p, shard, bytes_of(p->announcement, size));
    return has_same_hosts && size > 0;
}

/* A leader may still take an uncommitted record back. */
static void follow_use(struct present *p)
{
    struct replica *r = &p->loop->node->replica;
    if (!p->file.had_data && !r->loading && data_loss_is_used(r) && replica_take_store(r) &&
        data_loss_is_used(r))
        p->is_dirty = p->file.had_data = true;
}

void present_tick(struct present *p, struct moment now)
{
    struct node *n = p->loop->node;
    struct member_list list;
    bool speaks = false;
    if (!p->loop->stopping && list_present_members(p, now, &list)) {
        note_own_members(p, &list);
        if (!p->is_edited || now.mono_ms - n->replica.started.mono_ms >= NEW_ADDRESS_MS)
            drop_vacant_addresses(p, &list);
        speaks = buffer_size(&p->map) > 0 && note_own_shard(p, &list) &&
                 n->mesh.election.leader == &n->mesh.election.self;
    }
    n->clients.bus.announcements.own = speaks ? p->announcement : nullptr;
    n->clients.bus.announcements.own_id = speaks ? shard_loss_own_id(&n->replica) : 0;
    follow_use(p);
    settle_doubt(p, now);
    follow_slots(p, now);
    refresh_map(p, now);
    present_disk_tick(p, now);
}
