/* Finds the stored users without a recovery, so that the node need not load the keys that it is about to replace. */
#include "initial_users.h"

#include "kv/data/acl_record.h"
#include "kv/data/replica_log.h"
#include "kv/data/store.h"
#include "kv/formats/segment_file.h"

#include <errno.h>

void initial_users_init(struct initial_users *u, struct allocator *allocator)
{
    *u = (struct initial_users){.store = store_new(allocator, 0), .first_segment = 1};
    buffer_init(&u->table, allocator);
    buffer_init(&u->segments, allocator);
}

void initial_users_close(struct initial_users *u)
{
    if (u->store != nullptr)
        store_free(u->store);
    buffer_close(&u->table);
    buffer_close(&u->segments);
}

/* Only a recovery can tell which entries of a leader's log count, and where a shift has moved the stamps. */
static void initial_users_take(struct initial_users *u, const struct segment_entry *e)
{
    const struct record *rec = &e->record;
    if (e->kind != ENTRY_RECORD)
        u->is_in_doubt |= e->kind == ENTRY_MARK && e->mark.shift.origin != 0;
    else if (rec->origin == REPLICA_NOTE_ORIGIN)
        u->is_in_doubt |= !replica_record_is_blank(rec);
    else if (record_is_acl(rec) || record_is_acl_page(rec))
        u->is_in_doubt |= store_merge(u->store, rec, false) < 0;
}

static void initial_users_note_file(struct initial_users *u, const struct segment_header *h)
{
    if (h->kind == SEGMENT_JOURNAL)
        buffer_append(&u->segments, bytes_of(&h->number, sizeof h->number));
    if (h->kind == SEGMENT_JOURNAL && h->number > u->last_segment)
        u->last_segment = h->number;
    if (h->kind == SEGMENT_SNAPSHOT && h->number > u->first_segment)
        u->first_segment = h->number;
}

void initial_users_read(struct initial_users *u, FILE *file)
{
    struct segment_file f;
    struct segment_entry e;
    if (file == nullptr || u->store == nullptr) {
        u->is_in_doubt = true;
        return;
    }
    int more = segment_file_open(&f, file, u->table.allocator);
    if (more == 0)
        more = segment_file_header(&f);
    if (more == 0) {
        initial_users_note_file(u, &f.reader.header);
    } else if (more == -EBADMSG && bytes_are_zero(buffer_bytes(&f.in))) {
        /* It was created ahead, if nothing but zeros follows. */
        f.reader = (struct segment_reader){
            .header.kind = SEGMENT_JOURNAL, .offset = SEGMENT_HEADER_BYTES, .zeros = true};
        more = 0;
    }
    if (more == 0) {
        while ((more = segment_file_next(&f, &e)) > 0)
            initial_users_take(u, &e);
    }
    u->is_in_doubt |= more != 0;
    segment_file_close(&f);
}

bool initial_users_finish(struct initial_users *u)
{
    if (u->store == nullptr || acl_record_read(u->store, &u->table) == ACL_TORN)
        return false;
    u->newest = acl_record_get(u->store);
    u->newest.value = buffer_bytes(&u->table);
    struct bytes segments = buffer_bytes(&u->segments);
    uint64_t next = u->first_segment, number;
    for (size_t at = 0; at < segments.size; at += sizeof number) {
        memcpy(&number, segments.data + at, sizeof number);
        next += number >= u->first_segment;
    }
    return next > u->last_segment && !u->is_in_doubt && !buffer_failed(&u->table) &&
           !buffer_failed(&u->segments);
}
