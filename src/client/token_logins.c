/* Keeps the roll of the logins of gateway tokens. */
#include "kv/client/token_logins.h"

#include "kv/client/stored_lines.h"
#include "kv/data/acl_record.h"
#include "kv/data/cluster_records.h"

#include <inttypes.h>

struct bytes token_roll_get(const struct store *s)
{
    struct record table = acl_record_get(s), roll;
    uint64_t version;
    /* Two single nodes that were joined have counted the same versions. */
    if (!cluster_records_find(s, bytes_text(TOKEN_ROLL_RECORD), &roll) ||
        roll.origin != table.origin)
        return bytes_text("");
    struct bytes rest = roll.value;
    bool counts =
        bytes_parse_u64(bytes_take_until(&rest, ' '), &version) && version == record_since(&table);
    return counts ? roll.value : bytes_text("");
}

bool token_roll_has(struct bytes roll, struct bytes name)
{
    (void)bytes_take_until(&roll, ' ');
    while (roll.size > 0) {
        if (bytes_equal(bytes_take_until(&roll, ' '), name))
            return true;
    }
    return false;
}

bool token_roll_make(const struct store *s, uint64_t version, struct bytes table,
                     struct buffer *roll)
{
    struct bytes old = token_roll_get(s), names = old;
    if (old.size == 0 && acl_record_get(s).stamp != 0)
        return false;
    for (struct bytes rest = table; rest.size > 0;) {
        if (!token_is_login(stored_lines_take(&rest).name))
            return false;
    }
    (void)bytes_take_until(&names, ' ');
    buffer_printf(roll, "%" PRIu64 " ", version);
    buffer_append(roll, names);
    while (table.size > 0) {
        struct bytes name = stored_lines_take(&table).name;
        if (!token_roll_has(old, name))
            buffer_printf(roll, "%.*s ", (int)name.size, (const char *)name.data);
    }
    return !buffer_failed(roll) && buffer_size(roll) <= TOKEN_ROLL_BYTES_MAX;
}
