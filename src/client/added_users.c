/* Reads and writes the cluster records of added_users.h. */
#include "kv/client/added_users.h"

#include "kv/client/clients.h"
#include "kv/data/acl_record.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#define ADDED_USERS_RECORD     "added-users"
#define RESTORED_BACKUP_RECORD "restored-backup"
#define CHANGED_TOKEN_RECORD   "changed-token"

uint64_t added_users_since_ms(const struct clients *clients)
{
    const struct store *store = clients->replica->store;
    const struct record table = acl_record_get(store);
    struct record rec;
    uint64_t version = 0;
    uint64_t since_ms = 0;
    if (table.stamp == 0)
        return clients->mesh->cluster.id.born_ms;
    /* Two single nodes that were joined have counted the same versions. */
    const bool counts = cluster_records_find(store, bytes_text(ADDED_USERS_RECORD), &rec) &&
                        rec.origin == table.origin &&
                        bytes_parse_u64(bytes_take_until(&rec.value, ' '), &version) &&
                        version == record_since(&table) && bytes_parse_u64(rec.value, &since_ms);
    return counts ? since_ms : 0;
}

void added_users_write(struct replica *r, struct moment now, uint64_t version, uint64_t since_ms)
{
    uint8_t text[(2 * BYTES_DIGITS_MAX) + 1];
    size_t size = bytes_print_u64(version, text);
    text[size++] = ' ';
    size += bytes_print_u64(since_ms, text + size);
    (void)cluster_records_write(r, now, ADDED_USERS_RECORD, bytes_of(text, size));
}

uint64_t added_users_backup_ms(const struct replica *r)
{
    uint64_t made_ms = 0;
    const struct bytes text = cluster_records_get(r->store, RESTORED_BACKUP_RECORD);
    return bytes_parse_u64(text, &made_ms) ? made_ms : 0;
}

int added_users_note_backup(struct replica *r, struct moment now, uint64_t made_ms)
{
    uint8_t text[BYTES_DIGITS_MAX];
    if (made_ms <= added_users_backup_ms(r))
        return 0;
    return cluster_records_write(r, now, RESTORED_BACKUP_RECORD,
                                 bytes_of(text, bytes_print_u64(made_ms, text)));
}

bool added_users_has_changed_token(const struct replica *r)
{
    return cluster_records_get(r->store, CHANGED_TOKEN_RECORD).size > 0;
}

int added_users_note_changed_token(struct replica *r, struct moment now)
{
    return added_users_has_changed_token(r)
               ? 0
               : cluster_records_write(r, now, CHANGED_TOKEN_RECORD, bytes_text("1"));
}
