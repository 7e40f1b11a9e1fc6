/* Finds a value of Redis that the node would refuse for its size. */
#include "../shared/info_text.h"
#include "move_ways.h"

#include "kv/options/escape.h"
#include "kv/rdb/read_value.h"

#include <inttypes.h>

static int note_longest(void *context, struct record *rec)
{
    uint64_t *longest = context;
    *longest = rec->value.size > *longest ? rec->value.size : *longest;
    return 0;
}

/* The limit is for a string, and for each element of a collection. */
static void check_value(struct move *m, struct bytes name, uint64_t limit)
{
    char shown[COPIER_SHOWN_BYTES];
    const char *why;
    uint64_t longest = 0;
    remote_ask(m->redis, "DUMP", 1, &name);
    struct upstream_reply a = remote_read_any(m->redis);
    if (a.kind == '$' && a.number > 0)
        (void)rdb_read_payload(a.text, &m->allocator, &(struct rdb_sink){note_longest, &longest},
                               &why);
    if (longest <= limit)
        return;
    escape_text(shown, sizeof shown, (const char *)name.data, name.size, ESCAPE_TEXT);
    steps_object(&m->steps, STATUS_FAILED, m->redis->name,
                 "the key \"%s\" of database %" PRIu64 " has a value of %" PRIu64
                 " bytes. Raise --max-value on all nodes, which is %" PRIu64,
                 shown, m->redis->database, longest, limit);
}

/* Reads only the keys whose memory exceeds the limit. Returns the next cursor. */
static uint64_t check_some_values(struct move *m, uint64_t cursor, uint64_t limit)
{
    struct remote *r = m->redis;
    struct key_names page = {}, large = {};
    bool fits = true;
    for (int64_t left = remote_scan(r, "SCAN", &cursor); left > 0 && r->status == 0; left--)
        fits &= key_names_add(&page, remote_read(r, '$').text) >= 0;
    for (const struct key_name *at = page.first; at != nullptr;)
        remote_ask(r, "MEMORY USAGE", 3,
                   (struct bytes[]){key_names_next(&at), bytes_text("SAMPLES"), bytes_text("0")});
    for (const struct key_name *at = page.first; at != nullptr;) {
        struct bytes name = key_names_next(&at);
        struct upstream_reply a = remote_read_any(r);
        if (a.kind == ':' && (uint64_t)a.number > limit)
            fits &= key_names_add(&large, name) >= 0;
    }
    if (!fits)
        remote_fail(r, STATUS_FAILED, "this program is out of memory");
    for (const struct key_name *at = large.first; at != nullptr;)
        check_value(m, key_names_next(&at), limit);
    key_names_clear(&page);
    key_names_clear(&large);
    return cursor;
}

void move_check_values(struct move *m)
{
    uint64_t limit, database, keys, cursor = 0;
    struct bytes setting;
    if (!remote_setting(m->node, bytes_text("proto-max-bulk-len"), &setting) ||
        !bytes_parse_u64(setting, &limit))
        return;
    remote_query(m->redis, "INFO");
    if (remote_number(m->redis, "used_memory") <= limit ||
        remote_try(m->redis, "SCAN 0").kind == '-') /* another check names that obstacle */
        return;
    for (struct bytes info = buffer_bytes(&m->redis->info);
         info_text_take_database(&info, &database, &keys);) {
        remote_select(m->redis, database);
        while ((cursor = check_some_values(m, cursor, limit)) != 0)
            continue;
    }
}
