/* Finds the keys of a slot. The store has no index of slots, so this scans all keys. */
#include "slot_keys.h"

#include "kv/client/clients.h"
#include "kv/client/gate.h"
#include "kv/client/gateway_ports.h"
#include "kv/client/shard_map.h"
#include "kv/commands/table.h"
#include "kv/db/keyspace.h"

/* Counts the slot's keys that the user may access, up to `most`. found: gets them; NULL = not wanted. Returns -1 if out of
 * memory. Copies in the slots of other shards do not count. */
static int64_t scan_slot(const struct command_call *call, int64_t slot, int64_t most,
                         struct scan_keys *found)
{
    const struct shard_map *map = call->clients->shards;
    uint64_t cursor = 0;
    int64_t count = 0;
    if (map->owners[slot] != map->own || !gateway_ports_has_own_keys(call->session))
        return 0;
    do {
        struct scan_keys step;
        scan_keys_init(&step, db_allocator(call));
        cursor = db_scan(call, cursor, SCAN_LOOKS_MAX, nullptr, &step);
        for (uint64_t i = 0; i < scan_keys_count(&step) && count < most; i++) {
            struct bytes key = scan_keys_at(&step, i);
            if (shard_slot_of(key) != slot || !user_has_key(call->session->user, key, KEY_KNOW))
                continue;
            count++;
            if (found != nullptr)
                scan_keys_add(found, key);
        }
        if (buffer_failed(&step.list) || (found != nullptr && buffer_failed(&found->list)))
            count = -1;
        scan_keys_close(&step);
    } while (cursor != 0 && count >= 0 && count < most);
    return count;
}

/* The gate has checked the row of CLUSTER, whose other subcommands read no keys. */
static bool may_read_keys(const struct command_call *call)
{
    struct command row = *call->command;
    struct command_call reading = *call;
    row.flags = COMMAND_READONLY;
    reading.command = &row;
    return gate_state_allows(&reading, row.flags) && closing_allows(&reading);
}

/* CLUSTER COUNTKEYSINSLOT slot */
void cmd_cluster_countkeysinslot(struct command_call *call)
{
    int64_t slot;
    if (!may_read_keys(call) || !command_integer(call, 2, &slot))
        return;
    if (slot < 0 || slot >= SHARD_SLOTS) {
        reply_error(call->reply, "Invalid slot");
        return;
    }
    int64_t count = scan_slot(call, slot, INT64_MAX, nullptr);
    if (count < 0)
        reply_error(call->reply, "out of memory");
    else
        reply_number(call->reply, count);
}

/* CLUSTER GETKEYSINSLOT slot count */
void cmd_cluster_getkeysinslot(struct command_call *call)
{
    struct scan_keys keys;
    int64_t slot, most;
    if (!may_read_keys(call) || !command_integer(call, 2, &slot) ||
        !command_integer(call, 3, &most))
        return;
    if (slot < 0 || slot >= SHARD_SLOTS || most < 0) {
        reply_error(call->reply, "Invalid slot or number of keys");
        return;
    }
    scan_keys_init(&keys, db_allocator(call));
    if (scan_slot(call, slot, most, &keys) < 0) {
        reply_error(call->reply, "out of memory");
    } else if (keys.bytes > command_reply_bytes_max(call)) {
        reply_error(call->reply, "the answer would be over --max-reply; ask for fewer keys");
    } else {
        reply_list(call->reply, scan_keys_count(&keys));
        for (uint64_t i = 0; i < scan_keys_count(&keys); i++)
            reply_key(call->reply, scan_keys_at(&keys, i));
    }
    scan_keys_close(&keys);
}
