/* What two vectors show about the common past of their nodes. */
#ifndef KV_PEER_LINK_VECTOR_KINSHIP_H
#define KV_PEER_LINK_VECTOR_KINSHIP_H

#include "kv/data/restore_entry.h"

/* True if v has a restore entry in this state that `other` lacks. other: may be null. */
bool kinship_has_restore(const struct vector *v, enum restore_state state,
                         const struct vector *other);

/* Gives all fresh restore entries this state. Returns false if there are none. */
bool kinship_raise_restores(struct vector *v, enum restore_state state);

/* True if both have heard of one run, and one of them no later than at the stamp `until`. */
bool kinship_shares_a_run(const struct vector *a, const struct vector *b, uint64_t until);

bool kinship_shares_a_term(const struct vector *a, const struct vector *b);

bool kinship_has_log(const struct vector *v);

/* True if both have logs, which have begun separately. */
bool kinship_has_other_founders(const struct vector *a, const struct vector *b);

/* True if one has gone on to a later term without entries that the other has committed. */
bool kinship_has_forked(const struct vector *a, const struct vector *b);

#endif
