/* Decides the place of a field when a record or a note changes its cell: see kv/data/field_place.h. */
#ifndef KV_DATA_STORE_PLACES_H
#define KV_DATA_STORE_PLACES_H

#include "store_merge.h"

#include "kv/data/field_place.h"
#include "kv/data/listing.h"
#include "kv/data/oplog.h"

/* The writes of a cluster's local ports arrive in any order, so the nodes could not agree which of them has created a
 * field. A node without peers marks its writes with `first`; any other record with this flag finds no field. */
static inline bool record_keeps_place(const struct record *rec)
{
    return rec->kind == RECORD_FIELD && (rec->first || oplog_is_term(rec->origin));
}

/* Only the fields of a small hash spend memory on their places. */
static inline bool tree_has_few_fields(const struct tree *t)
{
    return t->root->level == 0 || tree_count_kind(t, RECORD_FIELD, LISTING_MAX + 1) <= LISTING_MAX;
}

/* c: keeps no place yet. If it is counted, its value is in the store's `tally`. */
static inline void place_set(struct store *s, struct cell *c, uint64_t born)
{
    if (born == cell_born(c))
        return;
    if (c->stamp == 0 && born == cell_oldest_share(c, true))
        s->tally.data[s->tally.start + TALLY_AT_FORM] |= TALLY_BORN_AT_SINCE;
    else
        c->born = born;
}

/* Gives the new cell of a field the place of the old one, unless that was due at the stamp of the write. */
static inline void place_keep(const struct merge *m, const struct cell *old, uint64_t stamp,
                              struct cell *c)
{
    if (m->has_deadlines) {
        struct cell_deadline deadline = cell_deadline(old);
        if (deadline.ms != 0 && expiry_end(deadline.ms, deadline.stamp) <= stamp)
            return;
    }
    uint64_t born = cell_born(old);
    if (born < stamp && (cell_keeps_place(old) || tree_has_few_fields(&m->tree)))
        place_set(m->store, c, born);
}

/* Gives a field's cell the place of a note. Returns STORE_MERGED, STORE_STALE or -ENOMEM. After STORE_MERGED, the cell
 * borrows from the note and from the store's `tally`. covered: as for store_merge(). */
[[nodiscard]] int place_apply_note(struct store *s, const struct record *note, bool covered,
                                   struct cell *c);

#endif
