/* Compares the runs, the terms and the restore entries of two vectors. */
#include "vector_kinship.h"

#include "kv/data/oplog.h"
#include "kv/data/rdb_origin.h"

bool kinship_has_restore(const struct vector *v, enum restore_state state,
                         const struct vector *other)
{
    for (uint32_t i = v->count; i > 0 && v->entries[i - 1].origin >= RESTORE_ORIGINS_MIN; i--) {
        const struct vector_entry *e = &v->entries[i - 1];
        if (restore_is_entry(e) && e->stamp == state &&
            (other == nullptr || vector_get(other, e->origin) == RESTORE_UNKNOWN))
            return true;
    }
    return false;
}

bool kinship_raise_restores(struct vector *v, enum restore_state state)
{
    bool has_any = false;
    for (uint32_t i = v->count; i > 0 && v->entries[i - 1].origin >= RESTORE_ORIGINS_MIN; i--) {
        const struct vector_entry *e = &v->entries[i - 1];
        if (restore_is_entry(e) && e->stamp == RESTORE_FRESH)
            has_any = vector_advance(v, e->origin, state) == 0; /* it allocates nothing */
    }
    return has_any;
}

/* Unrelated clusters can have started from the same dump. */
bool kinship_shares_a_run(const struct vector *a, const struct vector *b, uint64_t until)
{
    for (uint32_t i = 0; i < a->count; i++) {
        const struct vector_entry *e = &a->entries[i];
        const uint64_t theirs = vector_get(b, e->origin);
        if (theirs != 0 && (theirs <= until || e->stamp <= until) &&
            !rdb_is_dump(e->origin, e->stamp) && !restore_is_entry(e))
            return true;
    }
    return false;
}

/* Returns the newest term of both vectors, or 0. The origin of a dump looks like a term. */
static uint64_t kinship_common_term(const struct vector *a, const struct vector *b)
{
    for (uint32_t i = a->count; i > 0 && oplog_is_term(a->entries[i - 1].origin); i--) {
        if (vector_get(b, a->entries[i - 1].origin) >= RDB_STAMPS_END)
            return a->entries[i - 1].origin;
    }
    return 0;
}

bool kinship_shares_a_term(const struct vector *a, const struct vector *b)
{
    return kinship_common_term(a, b) != 0;
}

bool kinship_has_log(const struct vector *v)
{
    return kinship_shares_a_term(v, v);
}

/* A vector has all terms that its node has merged, so two vectors of one log share the first term. */
bool kinship_has_other_founders(const struct vector *a, const struct vector *b)
{
    return kinship_has_log(a) && kinship_has_log(b) && !kinship_shares_a_term(a, b);
}

/* True if b has gone on to a later term without entries that a has. term: their last common one. */
static bool kinship_has_lost(const struct vector *a, const struct vector *b, uint64_t term)
{
    return kinship_common_term(b, b) > term &&
           (vector_get(a, term) > vector_get(b, term) || kinship_common_term(a, a) > term);
}

bool kinship_has_forked(const struct vector *a, const struct vector *b)
{
    const uint64_t term = kinship_common_term(a, b);
    return term != 0 && (kinship_has_lost(a, b, term) || kinship_has_lost(b, a, term));
}
