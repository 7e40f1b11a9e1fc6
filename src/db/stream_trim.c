/* Removes the oldest entries of a stream, with regard to its groups. */
#include "kv/db/stream.h"

#include "trim_plan.h"

/* What a trim does. */
struct stream_cut {
    uint64_t oldest; /* entries go as one range */
    uint64_t later; /* entries go one by one, because ACKED keeps an earlier one */
    uint64_t pending; /* of the oldest entries are pending in a group, and DELREF removes that */
};

static uint64_t pending_in_all_groups(struct db_elements *s)
{
    struct parts pending = parts_beside(elements_counted(s), RECORD_XPENDING);
    return parts_count(&pending);
}

/* ids: gets the later or pending entries, unless it is NULL. */
static struct stream_cut find_cut(struct db_elements *s, const struct db_trim *trim,
                                  struct buffer *ids)
{
    bool only_acked = trim->references == DB_ACKED;
    uint64_t end = only_acked ? db_stream_up_to(s, db_groups_delivered(s)) : db_elements_count(s);
    end = trim->end < end ? trim->end : end;
    if (trim->references == DB_KEEPREF || pending_in_all_groups(s) == 0)
        return (struct stream_cut){.oldest = end < trim->most ? end : trim->most};
    struct stream_cut cut = {};
    struct db_walk w = db_stream_walk_ids(s, (struct db_range){0, end});
    struct db_element entry;
    for (uint64_t rank = 0; cut.oldest + cut.later < trim->most && db_elements_next(&w, &entry);
         rank++) {
        uint8_t name[XID_BYTES];
        struct xid id = db_entry_id(&entry);
        bool is_pending = db_groups_have_pending(s, id);
        bool is_later = rank > cut.oldest;
        if (is_pending && only_acked)
            continue;
        cut.oldest += !is_later;
        cut.later += is_later;
        cut.pending += is_pending;
        if (ids != nullptr && (is_later || is_pending))
            db_copies_add(ids, xid_write(id, name), 0);
    }
    return cut;
}

bool db_stream_admits_trim(struct db_elements *s, const struct db_trim *trim)
{
    if (trim->most < TRIM_PLANNED_MIN)
        return true;
    struct stream_cut cut = find_cut(s, trim, nullptr);
    struct trim_job job = trim_job_of(s, (struct db_range){0, cut.oldest});
    uint64_t references = cut.pending * db_group_count(s);
    uint64_t all = pending_in_all_groups(s);
    job.more_tombstones = cut.later + (references < all ? references : all);
    struct trim_plan plan = trim_plan_of(&job);
    return trim_admits(&job, &plan);
}

static bool remove_references(struct db_elements *s, struct bytes ids)
{
    struct db_element entry;
    while (elements_next_copy(&ids, &entry)) {
        if (!db_groups_remove_pending(s, db_entry_id(&entry)))
            return false;
    }
    return true;
}

int64_t db_stream_trim(struct db_elements *s, const struct db_trim *trim)
{
    struct xstate state = db_stream_state(s);
    struct buffer ids;
    buffer_init(&ids, s->call->replica->allocator);
    struct stream_cut cut = find_cut(s, trim, &ids);
    if (cut.oldest + cut.later == 0)
        return 0;
    state.removed += cut.oldest + cut.later;
    bool done = elements_have_memory(s, !buffer_failed(&ids)) &&
                (cut.pending == 0 || remove_references(s, buffer_bytes(&ids))) &&
                db_stream_put_state(s, &state) &&
                (cut.later == 0 || elements_erase_copies(s, RECORD_XENTRY, &ids));
    buffer_close(&ids);
    if (!done)
        return -1;
    struct trim_job job = trim_job_of(s, (struct db_range){0, cut.oldest});
    struct trim_plan plan = trim_plan_of(&job);
    return trim_run(&job, &plan, DB_FORWARD) ? (int64_t)(cut.oldest + cut.later) : -1;
}
