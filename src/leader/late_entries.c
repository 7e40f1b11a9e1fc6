/* Rule 8: moves the late entries of an earlier leader to the ends of their streams.
 *
 * Such an entry belongs to a command that got no reply, and arrives when readers may be past its id. They would never
 * see it, though the rest of its script or transaction takes effect. No client of a leader port knows the id: otherwise
 * this node would have had the entry before it began to lead. So the entry can get another one. */
#include "kv/leader/voting.h"

#include "kv/data/parts.h"

/* In election.late_entries, the key follows it. */
struct late_entry {
    uint8_t id[XID_BYTES];
    size_t key_size;
    uint8_t database;
};

/* False if the key is no stream, or if out of memory. */
static bool find_entries(struct replica *r, struct moment now, const struct record *entry,
                         struct parts *entries)
{
    struct record key;
    return store_get_in(r->store, entry->database, entry->key, now.wall_ms, &key) &&
           key.holds == RECORD_XENTRY && parts_of(r->store, &key, RECORD_XENTRY, entries);
}

static bool is_late(struct replica *r, struct moment now, const struct record *entry)
{
    struct parts entries;
    /* A node that was never heard of has not led here. It brings data of its own, whose ids clients know. */
    return !entry->tombstone && xentry_is_movable(entry->value) &&
           vector_get(&r->vector, entry->origin) != 0 && !store_has_live(r->store, entry) &&
           find_entries(r, now, entry, &entries) &&
           xid_compare(xid_read(entry->part.data), parts_xstate(&entries).last) <= 0;
}

void late_entries_note(struct mesh *mesh, struct moment now, const struct record *entry)
{
    struct election *e = &mesh->election;
    struct late_entry late = {.key_size = entry->key.size, .database = entry->database};
    if (!is_late(mesh->replica, now, entry))
        return;
    if (buffer_reserve(&e->late_entries, sizeof late + late.key_size) == NULL) {
        buffer_close(&e->late_entries); /* the entries stay where they are */
        return;
    }
    memcpy(late.id, entry->part.data, XID_BYTES);
    buffer_append(&e->late_entries, bytes_of(&late, sizeof late));
    buffer_append(&e->late_entries, entry->key);
    e->due = true;
}

/* Chooses as XADD does with *. False if no id is left. */
static bool next_id(struct parts *entries, struct moment now, struct xid *id)
{
    *id = parts_xstate(entries).last;
    if (id->ms >= now.wall_ms)
        return xid_increment(id);
    *id = (struct xid){now.wall_ms, 0};
    return true;
}

/* The earlier leader may also have given the entry to a consumer, which never got it. */
static void remove_pending(struct replica *r, struct moment now, const struct record *old)
{
    uint8_t name[XGROUP_KEY_BYTES + XID_BYTES];
    struct parts entries;
    struct part group;
    memcpy(name + XGROUP_KEY_BYTES, old->part.data, XID_BYTES);
    for (uint64_t rank = 0; find_entries(r, now, old, &entries); rank++) {
        struct parts groups = parts_beside(&entries, RECORD_XGROUP);
        struct parts_walk w = parts_walk(&groups, rank); /* each write ends a walk */
        if (!parts_next(&w, &group))
            return;
        xgroup_key(group.name, name);
        struct record gone = {.key = old->key,
                              .part = bytes_of(name, sizeof name),
                              .database = old->database,
                              .kind = RECORD_XPENDING,
                              .tombstone = true};
        (void)replica_write_part(r, now, &gone);
    }
}

/* The tombstone goes first: if memory runs out, a command without a reply may be lost, but must not run twice. */
static void move(struct replica *r, struct moment now, struct record *old)
{
    struct parts entries;
    struct part entry;
    struct xid id;
    if (!find_entries(r, now, old, &entries) || !next_id(&entries, now, &id) ||
        !parts_find(&entries, old->part, &entry))
        return;
    uint8_t name[XID_BYTES];
    struct buffer value;
    buffer_init(&value, r->allocator);
    buffer_append(&value, entry.value);
    struct record moved = *old;
    moved.part = xid_write(id, name);
    moved.value = buffer_bytes(&value);
    old->tombstone = true;
    if (!buffer_failed(&value) && replica_write_part(r, now, old) == 0 &&
        replica_write_part(r, now, &moved) == 0)
        remove_pending(r, now, old);
    buffer_close(&value);
}

void late_entries_move(struct mesh *mesh, struct moment now)
{
    struct buffer *noted = &mesh->election.late_entries;
    struct late_entry late;
    replica_begin(mesh->replica);
    for (struct bytes rest = buffer_bytes(noted); rest.size > 0;
         rest = bytes_after(rest, sizeof late + late.key_size)) {
        memcpy(&late, rest.data, sizeof late);
        move(mesh->replica, now,
             &(struct record){.key = bytes_of(rest.data + sizeof late, late.key_size),
                              .part = bytes_of(late.id, XID_BYTES),
                              .database = late.database,
                              .kind = RECORD_XENTRY});
    }
    replica_commit(mesh->replica);
    buffer_close(noted);
}
