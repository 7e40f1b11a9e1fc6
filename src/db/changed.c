/* Tells all who care that a key has changed. They only take a note, and act after the request. */
#include "kv/db/changed.h"

#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/data/deadlines.h"
#include "kv/data/replica.h"

/* Not every change may wake clients: XREADGROUP writes to its own stream, and would wake itself for ever. */
static bool wakes_clients(const struct record *rec)
{
    return rec->tombstone ? rec->kind == RECORD_XGROUP : record_kinds[rec->kind].wakes;
}

/* A peer can free a field before this node's sweep has reached it, as after a start. */
static bool deletes_due(const struct clients *clients, const struct record *rec)
{
    return clients->replica->request.deletes_due ||
           store_has_freed_by(clients->replica->store, rec, clients->awaited.watched_ms);
}

void db_key_changed(void *owner, enum key_change change, const struct record *rec)
{
    struct clients *clients = owner;
    if (rec->kind == RECORD_CLUSTER || store_has_only_freed(clients->replica->store, rec))
        return;
    /* An expiry counts for no watch: a watch notices that its key is gone, and knows the deadline of its fields. After a rollback,
     * the sweep can also find a value that the tail had replaced before the watch began. */
    if (change == CHANGE_FIELDS_EXPIRED)
        events_note_fields_expired(clients, rec);
    else if (change == CHANGE_WRITTEN && !deletes_due(clients, rec))
        awaited_count_change(&clients->awaited, rec, clients->replica->log.repeats); /* WATCH */
    if (wakes_clients(rec))
        awaited_note(&clients->awaited, rec->database, rec->key); /* BLPOP, XREAD */
    if (change == CHANGE_EXPIRED)
        events_note_expired(clients, rec);
    tracking_note_change(clients, change, rec); /* CLIENT TRACKING */
}
