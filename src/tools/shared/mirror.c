#include "mirror.h"

#include "info_text.h"

#include "kv/base/check.h"

#include <inttypes.h>
#include <poll.h>

#define COPIES_WAIT_MS 10000
#define REST_STEP_MS   5

struct remote *mirror_failure(struct mirror *m)
{
    if (m->source.status != 0)
        return &m->source;
    return m->tracker.status != 0 ? &m->tracker : m->target.status != 0 ? &m->target : nullptr;
}

bool mirror_is_intact(struct mirror *m)
{
    return !m->is_void && mirror_failure(m) == nullptr;
}

static void add_name(struct mirror *m, struct key_names *set, struct bytes name)
{
    if ((m->wants == nullptr || m->wants(m->context, name)) && key_names_add(set, name) < 0)
        remote_fail(&m->source, STATUS_FAILED, "this program is out of memory");
}

static void read_names(struct mirror *m, struct remote *from, int64_t count, struct key_names *set)
{
    for (int64_t i = 0; i < count && from->status == 0; i++)
        add_name(m, set, remote_read(from, '$').text);
}

static void read_invalidation(struct remote *tracker, int64_t items)
{
    struct mirror *m = container_of(tracker, struct mirror, tracker);
    if (items != 2 || !bytes_equal(remote_read(tracker, '$').text, bytes_text("invalidate")))
        remote_fail(tracker, STATUS_SERVER, "it has sent a message that is no invalidation");
    int64_t count = remote_read(tracker, 0).number;
    m->is_void |= count < 0; /* null stands for all keys */
    read_names(m, tracker, count, &m->changed);
}

/* The reply follows the invalidations of all writes before this call. A pipelined PING could overtake them. */
static void collect_invalidations(struct mirror *m)
{
    remote_try(&m->tracker, "PING");
}

static void look_at_source(struct mirror *m)
{
    uint64_t database, keys;
    remote_query(&m->source, "INFO all");
    struct bytes info = buffer_bytes(&m->source.info);
    uint64_t swaps = m->from_redis ? info_text_count(info, "cmdstat_swapdb") : 0;
    m->is_void |= swaps != m->swaps;
    m->swaps = swaps;
    m->copier.has_libraries |= fields_number(info, "number_of_libraries") > 0;
    m->copier.room_bytes = info_text_reply_room(info);
    m->databases[0] = true; /* a proxy may list no databases */
    for (m->source_keys = 0; info_text_take_database(&info, &database, &keys);
         m->source_keys += keys) {
        if (database >= STORE_DATABASES)
            remote_fail(&m->source, STATUS_SERVER,
                        "it has keys in database %" PRIu64
                        ", but simple-kv has at most %u databases",
                        database, STORE_DATABASES);
        else if (m->wants == nullptr)
            m->databases[database] = true;
    }
}

static void check_clocks(struct mirror *m)
{
    if (remote_clocks_differ(&m->source, &m->target))
        remote_fail(&m->target, STATUS_FAILED,
                    "its clock and that of %s differ by more than %u s, so keys could expire "
                    "early; set the clocks",
                    m->source.address.url, REMOTE_CLOCK_DIFFERENCE_S);
}

static void start_tracking(struct mirror *m)
{
    m->tracker.on_push = read_invalidation;
    struct upstream_reply a = remote_try(&m->tracker, "HELLO 3");
    if (a.kind != '-')
        a = remote_try(&m->tracker, "CLIENT TRACKING ON BCAST");
    if (a.kind == '-')
        remote_fail(&m->tracker, STATUS_SERVER,
                    "a live move needs CLIENT TRACKING in RESP3, but the answer was: %.*s%s",
                    (int)a.text.size, a.text.data,
                    m->from_redis ? ". Stop the writers, and use simple-kv import" : "");
    m->tracks = m->tracker.io.is_known = m->tracker.status == 0;
    if (m->tracks)
        m->source.io.beside = m->target.io.beside = &m->tracker.io;
}

void mirror_begin(struct mirror *m)
{
    if (!m->tracks)
        start_tracking(m);
    struct copier *c = &m->copier;
    c->source = &m->source;
    c->target = &m->target;
    c->streams = m->from_redis ? &m->streams : nullptr;
    c->has_expiretime = remote_try(&m->source, "PEXPIRETIME key").kind == ':';
    c->to_valkey =
        fields_text(remote_try(&m->target, "INFO server").text, "valkey_version").size > 0;
    c->copied = 0;
    check_clocks(m);
    collect_invalidations(m);
    key_names_clear(&m->changed);
    key_names_clear(&m->streams);
    look_at_source(m);
    m->is_void = false;
    m->cursor = m->scanned_database = 0;
}

static void copy_names(struct mirror *m, uint32_t database, const struct key_names *names)
{
    for (const struct key_name *at = names->first; at != nullptr && mirror_is_intact(m);) {
        remote_select(&m->source, database);
        remote_select(&m->target, database);
        copier_copy_some(&m->copier, &at);
        remote_take_pushes(&m->tracker);
        if (m->on_progress != nullptr)
            m->on_progress(m);
    }
}

/* A shard keeps the libraries that it has. */
static void copy_libraries(struct mirror *m)
{
    struct upstream_reply a = copier_dump_libraries(&m->copier);
    if (m->copier.has_libraries && a.kind == '-')
        remote_fail(&m->source, STATUS_SERVER, "it has functions, but refused FUNCTION DUMP: %.*s",
                    (int)a.text.size, a.text.data);
    if (!m->copier.has_libraries || a.kind != '$')
        return;
    remote_ask(&m->target, "FUNCTION RESTORE", 2,
               (struct bytes[]){a.text, bytes_text(m->wants == nullptr ? "FLUSH" : "REPLACE")});
    a = remote_read_any(&m->target);
    if (a.kind == '-')
        remote_fail(&m->target, STATUS_SERVER, "it refused the functions of %s: %.*s",
                    m->source.address.url, (int)a.text.size, a.text.data);
}

bool mirror_copy_some(struct mirror *m)
{
    struct key_names page = {};
    while (m->scanned_database < STORE_DATABASES && !m->databases[m->scanned_database])
        m->scanned_database++;
    if (m->scanned_database == STORE_DATABASES || !mirror_is_intact(m))
        return false;
    if (m->scanned_database == 0 && m->cursor == 0)
        copy_libraries(m);
    remote_select(&m->source, m->scanned_database);
    read_names(m, &m->source, remote_scan(&m->source, "SCAN", &m->cursor), &page);
    copy_names(m, m->scanned_database, &page);
    key_names_clear(&page);
    m->scanned_database += m->cursor == 0;
    return mirror_is_intact(m);
}

void mirror_round(struct mirror *m)
{
    uint64_t begun_ms = upstream_clock_ms();
    collect_invalidations(m);
    struct key_names names = m->changed;
    m->changed = (struct key_names){};
    m->copier.large = (struct copier_large_keys){};
    /* Only now: a key in `names` can be the first one of its database. An invalidation names no database. */
    look_at_source(m);
    for (uint32_t database = 0; database < STORE_DATABASES; database++) {
        if (m->databases[database])
            copy_names(m, database, &names);
    }
    uint64_t copied_ms = upstream_clock_ms();
    if (m->target_copies > 0 && mirror_is_intact(m))
        remote_try(&m->target, "WAIT %" PRIu64 " %d", m->target_copies, COPIES_WAIT_MS);
    m->copies_ms = upstream_clock_ms() - copied_ms;
    m->round_keys = key_names_count(&names);
    key_names_clear(&names);
    m->round_ms = upstream_clock_ms() - begun_ms;
}

void mirror_last_round(struct mirror *m)
{
    for (const struct key_name *at = m->streams.first; at != nullptr;)
        add_name(m, &m->changed, key_names_next(&at));
    key_names_clear(&m->streams);
    copy_libraries(m);
    mirror_round(m);
}

void mirror_rest(struct mirror *m, uint64_t duration_ms)
{
    for (uint64_t end_ms = upstream_clock_ms() + duration_ms;
         upstream_clock_ms() < end_ms && mirror_is_intact(m);) {
        poll(nullptr, 0, REST_STEP_MS);
        remote_take_pushes(&m->tracker);
    }
}

void mirror_close(struct mirror *m)
{
    remote_close(&m->source);
    remote_close(&m->target);
    remote_close(&m->tracker);
    key_names_clear(&m->changed);
    key_names_clear(&m->streams);
}
