#include "write_calls.h"

#include "../shared/info_text.h"

static bool fills_target(struct bytes command)
{
    return bytes_equal(command, bytes_text("restore")) ||
           bytes_equal(command, bytes_text("flushall")) ||
           bytes_equal(bytes_take_until(&command, '|'), bytes_text("function"));
}

struct write_calls write_calls_count(struct remote *redis)
{
    struct write_calls calls = {};
    remote_query(redis, "INFO commandstats");
    remote_ask(redis, "ACL CAT write", 0, nullptr);
    struct upstream_reply list = remote_read_any(redis);
    calls.all = list.kind == '*' && redis->status == 0;
    for (int64_t i = 0; list.kind == '*' && i < list.number; i++) {
        char field[64];
        struct bytes command = remote_read(redis, '$').text;
        if (redis->status != 0)
            break;
        snprintf(field, sizeof field, "cmdstat_%.*s", (int)command.size, command.data);
        uint64_t count = info_text_count(buffer_bytes(&redis->info), field);
        calls.all += count;
        if (bytes_equal(command, bytes_text("del")))
            calls.deletes = count;
        else if (!fills_target(command))
            calls.others += count;
    }
    return calls;
}
