/* Reads and writes the records by which a backup names its slots. */
#include "kv/client/backup_slots.h"

#include "kv/client/shard_text.h"
#include "kv/data/cluster_records.h"

#include <stdio.h>

bool backup_slots_disown(const struct backup_slots *s, const struct record *rec)
{
    return !s->are_stated && s->map.shard_count > 0 && rec->kind != RECORD_CLUSTER &&
           rec->database == 0 && s->map.roles[shard_slot_of(rec->key)] >= SLOT_EXPECTED;
}

bool backup_slots_hide(const struct backup_slots *s, const struct record *rec)
{
    return backup_slots_disown(s, rec) && s->map.roles[shard_slot_of(rec->key)] != SLOT_GONE;
}

static void infer_slots_from_key(struct backup_slots *s, struct bytes key)
{
    uint16_t own = shard_slot_of(key);
    for (uint32_t slot = 0; !s->has_keys && slot < SHARD_SLOTS; slot++)
        s->named[slot] = s->map.owners[slot] == s->map.owners[own];
    s->are_named = (s->are_named || !s->has_keys) && s->named[own] != 0;
    s->has_keys = true;
}

void backup_slots_note(struct backup_slots *s, const struct record *rec)
{
    struct bytes value = rec->value;
    if (record_is_backup_slots(rec)) {
        s->are_named = s->are_stated = shard_text_take_runs(&value, s->named, 2);
    } else if (record_is_backup_map(rec)) {
        if (!shard_text_take_map(&value, &s->map) ||
            !shard_text_take_runs(&value, s->map.roles, SLOT_ROLES))
            s->map.shard_count = 0;
    } else if (!s->are_stated && s->map.shard_count > 0 && rec->kind != RECORD_CLUSTER &&
               rec->kind != RECORD_EXPIRY && !rec->tombstone && rec->database == 0 &&
               !backup_slots_disown(s, rec)) {
        infer_slots_from_key(s, rec->key);
    }
}

bool backup_slots_fit(const struct backup_slots *s, const struct shard_map *map, uint32_t shard)
{
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if ((s->named[slot] != 0) != (map->owners[slot] == shard))
            return false;
    }
    return s->are_named;
}

struct record backup_slots_record(const uint8_t slots[SHARD_SLOTS], struct buffer *text)
{
    shard_text_add_runs(text, slots);
    return (struct record){.kind = RECORD_CLUSTER,
                           .part = bytes_text(CLUSTER_RECORD_BACKUP_SLOTS),
                           .value = buffer_bytes(text)};
}

const char *backup_slots_text(const uint8_t slots[SHARD_SLOTS], char text[BACKUP_SLOTS_TEXT_BYTES])
{
    size_t used = 0;
    memcpy(text, "-", 2);
    for (unsigned first = 0, end = 0; first < SHARD_SLOTS; first = end) {
        while (end < SHARD_SLOTS && slots[end] == slots[first])
            end++;
        if (slots[first] == 0)
            continue;
        if (used + sizeof ",16383-16383,..." > BACKUP_SLOTS_TEXT_BYTES) {
            memcpy(text + used, ",...", sizeof ",...");
            break;
        }
        used += (size_t)snprintf(text + used, BACKUP_SLOTS_TEXT_BYTES - used, "%s%u-%u",
                                 used == 0 ? "" : ",", first, end - 1);
    }
    return text;
}
