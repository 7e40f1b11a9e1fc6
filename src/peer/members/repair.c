/* Compares a peer's vector with what a damaged disk still says about its past. */
#include "repair.h"

#include "kv/data/replica.h"
#include "kv/peer/link.h"

static bool is_repair_source(const struct replica *r, const struct vector *theirs)
{
    const struct vector *past = r->before_damage;
    for (uint32_t i = 0; past != nullptr && i < past->count; i++) {
        if (vector_covers(theirs, past->entries[i].origin, past->entries[i].stamp))
            return true;
    }
    return false;
}

static bool is_new_peer(const struct link *l)
{
    return (l->member->refusals & MEMBER_IS_NEW) != 0;
}

bool repair_may_fetch(const struct link *l)
{
    return !is_new_peer(l) &&
           (!l->replica->has_remains || is_repair_source(l->replica, &l->vector));
}

bool repair_is_complete(const struct link *l, const struct vector *theirs)
{
    const struct replica *r = l->replica;
    return !is_new_peer(l) &&
           (is_repair_source(r, theirs) || (!r->has_remains && !store_is_empty(r->store)));
}
