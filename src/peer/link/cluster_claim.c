/* Writes and reads what a HELLO says about its cluster. */
#include "cluster_claim.h"

#include "kv/base/hash.h"
#include "kv/peer/beginning.h"
#include "kv/peer/wire.h"

bool cluster_claim_lists(const struct link *l, const struct cluster_claim *peer)
{
    const struct members *members = &l->mesh->members;
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if ((a->configured || a->look_up != 0) &&
            (l->role == LINK_SENDER ? a == l->address : a->refused_name == hash_key(peer->name)))
            return true;
    }
    return false;
}

static bool cluster_claim_has_majority(const struct mesh *mesh)
{
    const uint32_t linked = mesh_linked_count(mesh);
    return !mesh->replica->joining && linked > 0 &&
           2 * (1 + linked) > 1 + members_known_nodes(&mesh->members);
}

static bool cluster_claim_seeks_member(const struct address *a)
{
    return a != nullptr && (a->member != nullptr ? member_counts(a->member) : a->was_own);
}

struct cluster_claim cluster_claim_own(const struct link *l, const struct cluster_claim *peer)
{
    const struct mesh *mesh = l->mesh;
    const struct member *known =
        peer != nullptr ? members_find(&l->mesh->members, peer->name) : nullptr;
    const bool founds = mesh->cluster.is_founder && cluster_claim_lists(l, peer) &&
                        (known == nullptr || known->run == peer->origin);
    struct cluster_claim own = {
        .id = mesh->cluster.id,
        .flags = (cluster_claim_seeks_member(l->address) ? CLAIM_SEEKS_MEMBER : 0U) |
                 (founds ? CLAIM_FOUNDS : 0U) |
                 (l->refusal == REFUSED_CLOCK ? CLAIM_REFUSES_CLOCK : 0U) |
                 (beginning_is_cache(mesh) ? CLAIM_IS_CACHE : 0U) |
                 (mesh->election.leader == nullptr ? CLAIM_LACKS_LEADER : 0U) |
                 (cluster_claim_has_majority(mesh) ? CLAIM_HAS_MAJORITY : 0U),
        .keys = store_live_count(l->replica->store),
        .knows_other = known != nullptr,
        .name = bytes_text(l->replica->config.name)};
    own.id.standing = cluster_id_standing(mesh);
    return own;
}

/* A node without ids takes the whole claim for names, and refuses a dial unless it knows one of them. So a new or lone node
 * repeats the name that has refused it. Any other must not: the other end could take itself for a wiped member. */
void cluster_claim_put(struct link *l, const struct cluster_claim *peer)
{
    const struct members *members = &l->mesh->members;
    const struct cluster_claim own = cluster_claim_own(l, peer);
    const bool is_newcomer = l->role == LINK_SENDER && (own.flags & CLAIM_SEEKS_MEMBER) == 0 &&
                             (own.id.shared_ms == 0 || !cluster_id_has_data(l->mesh));
    frame_put_u64(&l->out, own.id.born_ms);
    frame_put_u64(&l->out, own.id.number);
    frame_put_u64(&l->out, own.id.shared_ms);
    frame_put_u32(&l->out, own.id.standing);
    frame_put_u32(&l->out, own.flags);
    frame_put_u64(&l->out, own.keys);
    frame_put_u64(&l->out, is_newcomer ? l->address->refused_name : hash_key(own.name));
    for (uint32_t i = 0; i < members->count; i++)
        frame_put_u64(&l->out, hash_key(bytes_text(members->list[i]->name)));
}

bool cluster_claim_read(const struct link *l, struct bytes tail, struct cluster_claim *c)
{
    const uint64_t own_name = hash_key(bytes_text(l->replica->config.name));
    struct frame_reader reader = {.rest = tail};
    if (!l->lacks_id) {
        c->id.born_ms = frame_read_u64(&reader);
        c->id.number = frame_read_u64(&reader);
        c->id.shared_ms = frame_read_u64(&reader);
        const uint32_t standing = frame_read_u32(&reader);
        c->flags = frame_read_u32(&reader);
        c->keys = frame_read_u64(&reader);
        frame_read_u64(&reader);
        if (c->id.number == 0 || standing > STANDING_IN_USE)
            return false;
        c->id.standing = (enum cluster_standing)standing;
    } else if (tail.size > 0) { /* such a node lists names only for a member */
        c->id.shared_ms = CLUSTER_SHARED_LONG_AGO;
        c->flags = CLAIM_SEEKS_MEMBER;
    }
    while (reader.rest.size > 0 && !reader.failed)
        c->knows_other = frame_read_u64(&reader) == own_name || c->knows_other;
    return !reader.failed;
}
