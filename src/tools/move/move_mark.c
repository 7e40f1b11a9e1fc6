#include "move_mark.h"

#include "kv/base/fields.h"

#include "kv/base/hash.h"

#define MARK_VALUE "%" PRIu64 ";%" PRIu64

static uint64_t hash_processes(struct move *m)
{
    uint64_t redis = hash_key(fields_text(remote_try(m->redis, "INFO server").text, "run_id"));
    return redis ^ hash_key(fields_text(remote_try(m->node, "INFO server").text, "run_id"));
}

void move_mark_set(struct move *m)
{
    remote_select(m->redis, 0);
    m->known_writes.others++;
    remote_run(m->redis, "SET " MOVE_MARK " " MARK_VALUE, hash_processes(m),
               m->known_writes.others);
}

bool move_mark_exists(struct remote *redis)
{
    remote_select(redis, 0);
    return remote_try(redis, "GET " MOVE_MARK).number > 0;
}

bool move_mark_holds(struct move *m)
{
    char expected[2 * BYTES_DIGITS_MAX + 2];
    uint64_t others = write_calls_count(m->redis).others;
    snprintf(expected, sizeof expected, MARK_VALUE, hash_processes(m), others);
    return bytes_equal(remote_try(m->redis, "GET " MOVE_MARK).text, bytes_text(expected));
}
