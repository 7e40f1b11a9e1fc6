/* Which members may have renewed a key that has expired here.
 *
 * A member that this node does not hear can go on with EXPIRE. If this node dropped the expired key, its vector would say
 * that the key was deleted, and the next comparison would delete the living key on that member. So the key stays hidden
 * until this node has heard every member that can have it, up to a time after the expiry. */
#ifndef KV_PEER_RENEWALS_H
#define KV_PEER_RENEWALS_H

#include "kv/base/moment.h"
#include "kv/data/record.h"

struct mesh;

enum renewal {
    RENEWAL_NONE, /* no member can have renewed the key */
    RENEWAL_BY_MINORITY, /* a member can have renewed it, but this node has heard most nodes */
    RENEWAL_BY_MAJORITY /* or by a write of the leader port that can still be committed */
};

/* expired: from store_cursor_next_remains(), with a time of expiry; or a due field. */
enum renewal renewals_unheard(const struct mesh *mesh, struct moment now,
                              const struct record *expired);

/* Call in each tick. The peers see this node's contacts in its vector. But a node can send records to a member without getting
 * the member's stream, and MEMBERS then has to report the contact. */
void renewals_report_contacts(struct mesh *mesh, struct moment now);

#endif
