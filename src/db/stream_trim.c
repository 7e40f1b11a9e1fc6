/* Removes the oldest entries of a stream, with regard to its groups. */
#include "kv/db/stream.h"

#include "elements_inside.h"

/* Copies the names of the entries that a trim removes. Returns their number. */
static uint64_t copy_trimmed(struct db_elements *s, struct db_range range, uint64_t most,
                             bool only_acked, struct buffer *copies)
{
    struct xid last = only_acked ? db_groups_delivered(s) : XID_MAX;
    struct db_walk w = db_stream_walk_ids(s, range);
    struct db_element entry;
    uint64_t count = 0;
    while (count < most && db_elements_next(&w, &entry)) {
        uint8_t name[XID_BYTES];
        struct xid id = db_entry_id(&entry);
        if (xid_compare(id, last) > 0)
            break;
        if (only_acked && db_groups_have_pending(s, id))
            continue;
        db_copies_add(copies, xid_write(id, name), 0);
        count++;
    }
    return count;
}

static bool remove_references(struct db_elements *s, struct bytes copies)
{
    struct db_element entry;
    while (elements_next_copy(&copies, &entry)) {
        if (!db_groups_remove_pending(s, db_entry_id(&entry)))
            return false;
    }
    return true;
}

int64_t db_stream_trim(struct db_elements *s, struct db_range range, uint64_t most,
                       enum db_references references)
{
    struct xstate state = db_stream_state(s);
    struct buffer copies;
    buffer_init(&copies, s->call->replica->allocator);
    uint64_t count = copy_trimmed(s, range, most, references == DB_ACKED, &copies);
    if (count == 0)
        return 0;
    state.removed += count;
    bool done = elements_have_memory(s, !buffer_failed(&copies)) &&
                (references != DB_DELREF || remove_references(s, buffer_bytes(&copies))) &&
                db_stream_put_state(s, &state) && elements_erase_copies(s, RECORD_XENTRY, &copies);
    buffer_close(&copies);
    return done ? (int64_t)count : -1;
}
