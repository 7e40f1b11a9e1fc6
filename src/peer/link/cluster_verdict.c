/* The rules of cluster_verdict.h. Both ends apply them to the same two claims. */
#include "cluster_verdict.h"

#include "kv/data/cluster_records.h"
#include "kv/data/replica_log.h"
#include "kv/data/restore_record.h"
#include "kv/peer/wire.h"
#include "vector_kinship.h"

#include <inttypes.h>
#include <stdio.h>

#define VERDICT_RUNBOOK "docs/guide/runbook.md#two-nodes-have-data-of-different-clusters"

/* cluster_id_blames_data() looks for these words, also in the reasons of other nodes. */
#define VERDICT_SEPARATE "have data of clusters"
#define VERDICT_FORKED   "have logs that have forked"

/* "NAME (COUNT keys)" */
#define VERDICT_SIDE_BYTES (MEMBER_NAME_BYTES + 32U)

struct meeting {
    struct link *link;
    struct cluster_claim own;
    const struct cluster_claim *peer;
    char *reason;
};

static struct meeting verdict_meeting(struct link *l, const struct cluster_claim *peer,
                                      char *reason)
{
    cluster_id_serve(l->mesh);
    return (struct meeting){l, cluster_claim_own(l, peer), peer, reason};
}

/* --- refusals -------------------------------------------------------------------------------- */

static const char *verdict_side(const struct cluster_claim *c, char out[VERDICT_SIDE_BYTES])
{
    const int size =
        snprintf(out, VERDICT_SIDE_BYTES, "%.*s", (int)c->name.size, (const char *)c->name.data);
    if (c->id.number != 0)
        (void)snprintf(out + size, VERDICT_SIDE_BYTES - (size_t)size, " (%" PRIu64 " %s)", c->keys,
                       c->keys == 1 ? "key" : "keys");
    return out;
}

static enum refusal verdict_refuse(const struct meeting *m, enum refusal code, const char *what)
{
    char peer[VERDICT_SIDE_BYTES];
    char own[VERDICT_SIDE_BYTES];
    (void)snprintf(m->reason, LINK_REASON_BYTES, "%s and %s %s", verdict_side(m->peer, peer),
                   verdict_side(&m->own, own), what);
    return code;
}

/* A node that only dials would otherwise appear in no status of this cluster. */
static enum refusal verdict_keep_out(const struct meeting *m, enum refusal code, const char *what)
{
    struct link *l = m->link;
    struct outsider *o = &l->mesh->cluster.outsider;
    verdict_refuse(m, code, what);
    if (l->role == LINK_RECEIVER) {
        o->refused_mono_ms = l->now.mono_ms;
        address_text(l->host, m->peer->port, o->address);
        (void)snprintf(o->reason, sizeof o->reason, "%s", m->reason);
    }
    return code;
}

/* The other end shows this text. */
static enum refusal verdict_stranger(const struct meeting *m)
{
    char peer[VERDICT_SIDE_BYTES];
    char own[VERDICT_SIDE_BYTES];
    (void)snprintf(m->reason, LINK_REASON_BYTES,
                   "the unknown node %.60s has a member's address in the cluster of %.60s; to let "
                   "it join, back it up, and start it empty with --peers",
                   verdict_side(&m->own, own), verdict_side(m->peer, peer));
    return REFUSED_STRANGER;
}

static enum refusal verdict_later(const struct meeting *m)
{
    return verdict_refuse(m, REFUSED_LOADING, "are agreeing on their cluster");
}

static enum refusal verdict_set_aside(const struct meeting *m)
{
    char own[VERDICT_SIDE_BYTES];
    m->link->mesh->cluster.sets_aside = m->link->mesh->election.due = true;
    const char *step = m->own.id.standing < STANDING_RESTORED ? "started again"
                       : (m->own.flags & CLAIM_IS_CACHE) != 0 ? "dropped its keys"
                                                              : "set those writes aside";
    (void)snprintf(m->reason, LINK_REASON_BYTES,
                   "%s has served apart from its cluster; it joins when it has %s",
                   verdict_side(&m->own, own), step);
    return REFUSED_CLUSTER;
}

bool cluster_id_blames_data(struct bytes reason)
{
    char text[2 * LINK_REASON_BYTES];
    (void)snprintf(text, sizeof text, "%.*s", (int)reason.size, (const char *)reason.data);
    return strstr(text, VERDICT_SEPARATE) != nullptr || strstr(text, VERDICT_FORKED) != nullptr;
}

/* --- the rules ------------------------------------------------------------------------------- */

static bool verdict_both(const struct meeting *m, enum claim_flag flag)
{
    return (m->own.flags & m->peer->flags & flag) != 0;
}

/* Rule 2. The new cache may have no keys yet, but its clients may have deleted those of the earlier one. */
static bool verdict_is_earlier_cache(const struct cluster_claim *c,
                                     const struct cluster_claim *other)
{
    return (c->flags & other->flags & CLAIM_IS_CACHE) != 0 &&
           (~c->flags & other->flags & CLAIM_HAS_MAJORITY) != 0 && c->id.shared_ms != 0 &&
           c->id.standing >= STANDING_RESTORED;
}

/* Rule 3. */
static bool verdict_are_founders(const struct meeting *m)
{
    return verdict_both(m, CLAIM_FOUNDS) && m->own.id.standing == STANDING_IN_USE &&
           m->peer->id.standing == STANDING_IN_USE &&
           !kinship_has_other_founders(&m->link->replica->vector, &m->link->vector);
}

/* A volume from before the cluster's first link is no wiped member: the cluster may have grown from a wrong one. */
static bool verdict_is_younger(const struct cluster_claim *c, const struct cluster_claim *other)
{
    return other->id.standing >= STANDING_INHERITED && other->id.shared_ms < c->id.born_ms;
}

/* Rule 4. The log of an empty cluster can have the later term. It would then void the tail of a disk that returns, and
 * with it acknowledged writes. A disk from before the first write gives both logs a common term. */
static bool verdict_has_blank_log(const struct meeting *m, bool is_own)
{
    const struct link *l = m->link;
    const struct cluster_claim *c = is_own ? &m->own : m->peer;
    const struct cluster_claim *other = is_own ? m->peer : &m->own;
    if (c->id.standing >= STANDING_RESTORED || other->id.standing < STANDING_INHERITED ||
        verdict_is_earlier_cache(other, c))
        return false;
    if (kinship_shares_a_term(&l->replica->vector, &l->vector))
        return kinship_has_forked(&l->replica->vector, &l->vector);
    /* A new node can pass the id on before it has learnt the names of the members. */
    const bool is_known = other->knows_other || (is_own && l->mesh->cluster.has_met_its_data);
    return is_known && verdict_is_younger(c, other) && c->id.shared_ms != 0 &&
           !cluster_id_equal(&c->id, &other->id) &&
           (is_own ? replica_has_log(l->replica) : kinship_has_log(&l->vector));
}

/* As replacements, the empty nodes would elect the first disk that returns, which may lack the last writes. */
static bool verdict_awaits_disks(const struct meeting *m)
{
    return ((m->peer->flags & CLAIM_LACKS_LEADER) != 0 && verdict_has_blank_log(m, true)) ||
           ((m->own.flags & CLAIM_LACKS_LEADER) != 0 && verdict_has_blank_log(m, false));
}

static enum refusal verdict_stay_apart(const struct meeting *m)
{
    m->link->mesh->cluster.has_met_its_data |= m->own.id.standing < STANDING_RESTORED;
    return verdict_refuse(
        m, REFUSED_CLUSTER,
        "stay apart until the nodes with data have a leader; mount the other "
        "disks. If they are lost, run simple-kv forget --force on a node with data");
}

/* Rule 4. A node that an operator has restored is no wiped member. Without data, a lone leader can still acknowledge a
 * write before it has heard of the voters. */
static bool verdict_is_wiped(const struct meeting *m)
{
    const struct mesh *mesh = m->link->mesh;
    const struct cluster_id *own = &m->own.id;
    struct record restore;
    if (!m->peer->knows_other || !verdict_is_younger(&m->own, m->peer) || own->shared_ms != 0)
        return false;
    if (own->standing == STANDING_UNUSED)
        return mesh_is_own_voter(mesh) && mesh->election.self.leader_port != 0;
    return own->standing == STANDING_IN_USE &&
           !kinship_has_restore(&mesh->replica->vector, RESTORE_IN_USE, nullptr) &&
           !cluster_records_find(mesh->replica->store, bytes_text(RESTORE_RECORD_NAME), &restore);
}

static bool verdict_is_lower(const struct cluster_id *a, const struct cluster_id *b)
{
    if (a->standing != b->standing || b->number == 0)
        return a->standing < b->standing;
    return a->born_ms != b->born_ms ? a->born_ms > b->born_ms : a->number > b->number;
}

/* Two empty nodes can exchange their runs, and then join different inherited clusters. So only earlier runs count. */
static uint64_t verdict_inherited_until(const struct cluster_id *a, const struct cluster_id *b)
{
    if (a->number == 0 || b->number == 0)
        return UINT64_MAX;
    return stamp_greater(a->born_ms == 0 ? a->number : 0, b->born_ms == 0 ? b->number : 0);
}

/* Rule 5. A backup has the runs of its cluster, so only the restore entries show which side has been restored since. */
static bool verdict_may_yield(const struct meeting *m, bool is_own_lower)
{
    const struct vector *own = &m->link->replica->vector;
    const struct vector *lower = is_own_lower ? own : &m->link->vector;
    const struct vector *higher = is_own_lower ? &m->link->vector : own;
    const enum cluster_standing standing = is_own_lower ? m->own.id.standing : m->peer->id.standing;
    if (standing < STANDING_RESTORED)
        return true;
    if (standing == STANDING_IN_USE || kinship_has_other_founders(lower, higher) ||
        kinship_has_restore(lower, RESTORE_IN_USE, higher))
        return false;
    if (standing == STANDING_RESTORED)
        return kinship_shares_a_run(lower, higher, UINT64_MAX);
    return kinship_shares_a_run(lower, higher, verdict_inherited_until(&m->own.id, &m->peer->id)) &&
           !kinship_has_restore(higher, RESTORE_IN_USE, lower);
}

/* Addresses move between clusters, so a new node trusts its own options first. */
static bool verdict_still_dials(const struct mesh *mesh)
{
    if (!mesh->replica->joining)
        return false;
    for (uint32_t i = 0; i < mesh->members.address_count; i++) {
        const struct address *a = mesh->members.addresses[i];
        if (!a->own && !a->was_tried && (a->configured || a->look_up != 0))
            return true;
    }
    return mesh->look_ups > mesh->look_ups_failing;
}

/* --- taking an id ---------------------------------------------------------------------------- */

static void verdict_note_restores(const struct meeting *m)
{
    struct replica *r = m->link->replica;
    if (kinship_has_restore(&m->link->vector, RESTORE_IN_USE, &r->vector))
        kinship_raise_restores(&r->vector, RESTORE_IN_USE);
    else if (kinship_raise_restores(&r->vector, RESTORE_MERGED))
        notice_add(&r->notices, NOTICE_WARN,
                   "the cluster of %.*s was in use before the start from a backup or dump, so its "
                   "writes and deletes count. To write the file's keys over them, use simple-kv "
                   "restore",
                   (int)m->peer->name.size, (const char *)m->peer->name.data);
}

/* The other links end, or this node would carry records between two clusters. Inherited ids that yield with data are of one cluster. */
static void verdict_take(const struct meeting *m)
{
    struct link *l = m->link;
    struct mesh *mesh = l->mesh;
    struct cluster_id id = m->peer->id;
    const bool keeps_links = m->own.id.standing == STANDING_INHERITED && cluster_id_has_data(mesh);
    id.number = id.number != 0 ? id.number : m->own.id.number;
    id.standing = id.standing == STANDING_RESTORED ? STANDING_UNUSED : id.standing;
    id.shared_ms = m->own.id.shared_ms;
    cluster_id_set(mesh, id);
    if (m->own.id.standing < STANDING_RESTORED && m->peer->id.standing >= STANDING_RESTORED)
        mesh->cluster.is_founder = false;
    for (uint32_t i = 0; i < mesh->members.address_count; i++) {
        struct address *a = mesh->members.addresses[i];
        a->dial_anew = a->state == ADDRESS_LINKED && (!keeps_links || a == l->address);
    }
    if (!keeps_links)
        link_end_all(mesh, l);
    if (m->own.id.standing < STANDING_INHERITED && id.standing >= STANDING_INHERITED)
        verdict_note_restores(m);
}

/* Only the answer to a dial says for certain whether a node has met an earlier run of the other. */
static enum refusal verdict_merge_founders(const struct meeting *m)
{
    const bool is_alone = m->own.id.shared_ms == 0;
    const bool yields = is_alone != (m->peer->id.shared_ms == 0)
                            ? is_alone
                            : verdict_is_lower(&m->own.id, &m->peer->id);
    if (yields && m->link->role == LINK_SENDER)
        verdict_take(m);
    return verdict_later(m);
}

/* Empty nodes start again one by one, and would hand their log back and forth. */
static bool verdict_would_relapse(const struct meeting *m)
{
    return m->link->mesh->cluster.rejoins && m->peer->id.standing < STANDING_RESTORED &&
           (m->peer->flags & CLAIM_IS_CACHE) == 0 && kinship_has_log(&m->link->vector);
}

static enum refusal verdict_yield(const struct meeting *m, bool is_own_lower)
{
    const bool is_receiver = m->link->role == LINK_RECEIVER;
    if (verdict_would_relapse(m))
        return verdict_later(m);
    if (is_receiver && m->own.id.standing < STANDING_INHERITED &&
        m->peer->id.standing >= STANDING_INHERITED && verdict_still_dials(m->link->mesh))
        return verdict_later(m);
    if (is_own_lower)
        verdict_take(m);
    /* Otherwise, the other end has refused this link already, or has yet to take the id. */
    return m->link->lacks_id || (is_own_lower && is_receiver) ? REFUSED_NOT : verdict_later(m);
}

/* An inherited cluster can have several ids, and the first delta will bring its runs. If no peer can send that delta, a node
 * without any record takes the id of a node that it dials. The source may have lost its id, or got it back, so both
 * would wait for ever. A damaged peer that has kept its id must not call the node back from a source without one. */
static enum refusal verdict_await_runs(const struct meeting *m, bool is_own_lower)
{
    const struct mesh *mesh = m->link->mesh;
    const struct store *store = mesh->replica->store;
    bool may_take = m->link->role == LINK_SENDER &&
                    (m->peer->id.born_ms == 0 || !m->peer->is_refilling) &&
                    (m->peer->keys > 0 || is_own_lower) && store_is_empty(store) &&
                    store_tombstone_count(store) == 0 && store_flushes(store) == 0;
    may_take = may_take && (m->own.id.born_ms == 0 || mesh->cluster.has_linked);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *other = mesh->members.list[i];
        may_take = may_take && (!mesh_hears(other) || (other->refusals & MEMBER_IS_NEW) != 0);
    }
    if (may_take)
        verdict_take(m);
    return verdict_later(m);
}

static enum refusal verdict_of_two_ids(const struct meeting *m)
{
    const struct link *l = m->link;
    const struct cluster_claim *peer = m->peer;
    const bool is_own_lower = verdict_is_lower(&m->own.id, &peer->id);
    const bool may_yield = verdict_may_yield(m, is_own_lower);
    const bool both_have_data =
        m->own.id.standing >= STANDING_RESTORED && peer->id.standing >= STANDING_RESTORED;
    if (l->role == LINK_RECEIVER && (peer->flags & CLAIM_SEEKS_MEMBER) != 0 && !peer->knows_other &&
        !(may_yield && both_have_data))
        return verdict_stranger(m);
    if (verdict_is_earlier_cache(&m->own, peer) && cluster_claim_lists(l, peer))
        return verdict_set_aside(m);
    if (verdict_are_founders(m))
        return verdict_merge_founders(m);
    if (verdict_is_wiped(m))
        return verdict_set_aside(m);
    if (may_yield && !verdict_is_earlier_cache(peer, &m->own) &&
        !verdict_is_earlier_cache(&m->own, peer))
        return verdict_yield(m, is_own_lower);
    if ((m->own.id.born_ms == 0 || peer->id.born_ms == 0) && l->mesh->is_new &&
        !cluster_id_has_data(l->mesh))
        return verdict_await_runs(m, is_own_lower);
    return verdict_keep_out(m, REFUSED_CLUSTER,
                            VERDICT_SEPARATE
                            " that began separately; correct --peers, or see " VERDICT_RUNBOOK);
}

/* --- links ----------------------------------------------------------------------------------- */

static bool verdict_may_be_one_cluster(const struct meeting *m)
{
    const struct cluster_id *own = &m->own.id;
    const struct cluster_id *peer = &m->peer->id;
    return own->standing >= STANDING_INHERITED && peer->standing >= STANDING_INHERITED &&
           (cluster_id_equal(own, peer) || own->born_ms == 0 || peer->born_ms == 0);
}

/* Rule 8. An empty node must not link to both sides, so it judges by the logs of the members that it has met. */
static bool verdict_has_forked(const struct link *l)
{
    const struct members *members = &l->mesh->members;
    if (kinship_has_log(&l->replica->vector))
        return kinship_has_forked(&l->replica->vector, &l->vector);
    for (uint32_t i = 0; i < members->count; i++) {
        if (kinship_has_forked(&members->list[i]->confirmed, &l->vector))
            return true;
    }
    return false;
}

static uint64_t verdict_earlier(uint64_t a_ms, uint64_t b_ms)
{
    return b_ms != 0 && b_ms < a_ms ? b_ms : a_ms;
}

static void verdict_admit(const struct meeting *m)
{
    struct link *l = m->link;
    struct belonging *own = &l->mesh->cluster;
    const struct cluster_id *peer = &m->peer->id;
    char address[ADDRESS_TEXT_BYTES];
    struct cluster_id id = own->id;
    if (peer->standing > id.standing && peer->standing != STANDING_RESTORED)
        id.standing = peer->standing;
    id.shared_ms = verdict_earlier(verdict_earlier(l->now.wall_ms, id.shared_ms), peer->shared_ms);
    if (id.standing != own->id.standing || id.shared_ms != own->id.shared_ms)
        cluster_id_set(l->mesh, id);
    address_text(l->host, m->peer->port, address);
    if (strcmp(address, own->outsider.address) == 0)
        own->outsider.refused_mono_ms = 0;
}

enum refusal cluster_verdict_hello(struct link *l, const struct cluster_claim *peer, char *reason)
{
    const struct meeting m = verdict_meeting(l, peer, reason);
    if (l->mesh->cluster.sets_aside)
        return verdict_set_aside(&m);
    if (verdict_awaits_disks(&m))
        return verdict_stay_apart(&m);
    if (verdict_has_blank_log(&m, true))
        return verdict_set_aside(&m);
    if (verdict_has_blank_log(&m, false))
        return verdict_later(&m);
    if (verdict_may_be_one_cluster(&m) && verdict_has_forked(l))
        return verdict_keep_out(&m, REFUSED_CLUSTER, VERDICT_FORKED "; see " VERDICT_RUNBOOK);
    const enum refusal code =
        cluster_id_equal(&m.own.id, &peer->id) ? REFUSED_NOT : verdict_of_two_ids(&m);
    if (code == REFUSED_NOT)
        verdict_admit(&m);
    return code;
}

/* Many clusters use the same names, so only the node's own cluster may call it a copy. A node that has not linked may be
 * the copy itself. */
enum refusal cluster_verdict_namesake(struct link *l, const struct cluster_claim *peer,
                                      char *reason)
{
    const struct meeting m = verdict_meeting(l, peer, reason);
    if (l->lacks_id || peer->id.standing < STANDING_RESTORED) {
        (void)snprintf(reason, LINK_REASON_BYTES,
                       "name '%.*s' is in use by another live node; choose another --name",
                       (int)peer->name.size, (const char *)peer->name.data);
        return REFUSED_NAME;
    }
    const bool is_copy = verdict_may_be_one_cluster(&m) && l->mesh->cluster.has_linked &&
                         (cluster_id_equal(&m.own.id, &peer->id) ||
                          verdict_may_yield(&m, verdict_is_lower(&m.own.id, &peer->id)));
    char what[LINK_REASON_BYTES];
    (void)snprintf(what, sizeof what,
                   "stay apart: name '%.*s' is in use by another live node; stop the copy, or "
                   "see " VERDICT_RUNBOOK,
                   (int)peer->name.size, (const char *)peer->name.data);
    return verdict_keep_out(&m, is_copy ? REFUSED_COPY : REFUSED_NAME, what);
}
