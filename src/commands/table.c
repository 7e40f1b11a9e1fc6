/* The tables of all commands. */
#include "kv/commands/table.h"

#include <stddef.h>

const struct command *const command_tables[] = {
    commands_strings,       commands_numbers,     commands_bits,           commands_bitfield,
    commands_lcs,           commands_keys,        commands_keyspace,       commands_connection,
    commands_acl,           commands_client,      commands_config,         commands_server,
    commands_introspection, commands_monitoring,  commands_saving,         commands_sync,
    commands_transactions,  commands_swapdb,      commands_pubsub,         commands_cluster,
    commands_orders,        commands_transfer,    commands_slots,          commands_reshard,
    commands_scripts,       commands_functions,   commands_hashes,         commands_field_expiry,
    commands_sets,          commands_set_algebra, commands_sort,           commands_sorted_sets,
    commands_sorted_ranges, commands_sorted_pops, commands_sorted_algebra, commands_geo,
    commands_geo_search,    commands_lists,       commands_list_ends,      commands_memory,

    commands_sentinel,      commands_gateway,     commands_hyperloglog,    commands_xadd,
    commands_xrange,        commands_xread,       commands_xgroup,         commands_xpending,
    commands_xclaim,        commands_xinfo,       commands_dump_restore,   NULL};
