/* Reads and writes the entries and the state of a stream. */
#include "kv/db/stream.h"

#include "elements_inside.h"
#include "kv/client/session.h"

/* With peers, the low bits of a sequence number name the node. Clients in JavaScript keep the number in a double. */
#define NODE_BITS    32u
#define SEQUENCE_END (UINT64_C(1) << 53)

bool db_stream_get(struct db_elements *s, struct xid id, struct db_element *entry)
{
    uint8_t name[XID_BYTES];
    return db_elements_get(s, xid_write(id, name), entry);
}

struct db_walk db_stream_walk_ids(struct db_elements *s, struct db_range range)
{
    struct db_walk w = db_elements_walk(s, range, DB_FORWARD);
    w.inside.parts.only_ids = true;
    return w;
}

uint64_t db_stream_before(struct db_elements *s, struct xid id)
{
    uint8_t name[XID_BYTES];
    return parts_before_name(elements_counted(s), xid_write(id, name));
}

uint64_t db_stream_up_to(struct db_elements *s, struct xid id)
{
    return xid_increment(&id) ? db_stream_before(s, id) : db_elements_count(s);
}

struct xstate db_stream_state(struct db_elements *s)
{
    return parts_xstate(elements_counted(s));
}

bool db_stream_put_state(struct db_elements *s, const struct xstate *state)
{
    uint8_t value[XSTATE_BYTES];
    return elements_write(s, RECORD_XSTATE, bytes_text(""), xstate_write(state, value));
}

/* --- adding ---------------------------------------------------------------------------------- */

/* Raises an id to the next one that no other node makes. Leaves it as it is if there is no such id. */
static struct xid own_id(const struct replica *r, struct xid least, bool keeps_ms)
{
    const uint64_t step = UINT64_C(1) << NODE_BITS;
    /* The highest bit keeps these ids apart from those of the leader port. */
    uint64_t node = hash_mix(r->origin, 0) % step | step / 2;
    uint64_t sequence = least.sequence - least.sequence % step + node;
    if (least.sequence < SEQUENCE_END && sequence < least.sequence)
        sequence += step;
    if (sequence < SEQUENCE_END)
        return (struct xid){least.ms, sequence};
    return keeps_ms || least.ms == UINT64_MAX ? least : (struct xid){least.ms + 1, node};
}

/* Raises the id above the last one, or replies with an error. */
static bool choose_id(struct db_elements *s, enum db_id_given given, struct xid *id)
{
    struct xid next = db_stream_state(s).last;
    if (!xid_increment(&next)) {
        reply_error(s->call->reply,
                    "The stream has exhausted the last possible ID, unable to add more items");
        return false;
    }
    if (given == DB_ID_NOTHING)
        *id = (struct xid){s->call->now.wall_ms, 0};
    if (xid_compare(*id, next) >= 0)
        return true;
    if (given == DB_ID_ALL || (given == DB_ID_MS && id->ms < next.ms)) {
        reply_error(s->call->reply,
                    "The ID specified in XADD is equal or smaller than the target stream top item");
        return false;
    }
    *id = next;
    return true;
}

bool db_stream_add(struct db_elements *s, enum db_id_given given, struct xid *id, size_t first)
{
    const struct command_call *call = s->call;
    uint8_t at[XID_BYTES];
    struct buffer value;
    if (!choose_id(s, given, id))
        return false;
    buffer_init(&value, call->replica->allocator);
    for (size_t i = first; i < call->word_count; i++)
        xentry_append(&value, call->words[i]);
    if (given != DB_ID_ALL && call->replica->has_peers && !call->session->of_leader_port)
        *id = own_id(call->replica, *id, given == DB_ID_MS);
    struct bytes name = xid_write(*id, at);
    bool written = elements_have_memory(s, !buffer_failed(&value)) &&
                   elements_admit(s, name, buffer_bytes(&value)) &&
                   elements_write(s, RECORD_XENTRY, name, buffer_bytes(&value));
    buffer_close(&value);
    return written;
}

/* --- removing -------------------------------------------------------------------------------- */

/* The state goes first: without its last entry, the stream would have no part, and lose its expiry. */
int db_stream_remove(struct db_elements *s, struct xid id)
{
    uint8_t name[XID_BYTES];
    struct db_element entry;
    if (!db_stream_get(s, id, &entry))
        return 0;
    struct xstate state = db_stream_state(s);
    state.removed++;
    if (xid_compare(id, state.deleted) > 0)
        state.deleted = id;
    return db_stream_put_state(s, &state) && elements_erase(s, RECORD_XENTRY, xid_write(id, name))
               ? 1
               : -1;
}
