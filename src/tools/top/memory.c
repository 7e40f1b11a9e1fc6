#include "memory.h"

#include "../shared/info_text.h"
#include "cache_marks.h"

#include "kv/options/escape.h"

#include <inttypes.h>
#include <stdlib.h>

#define SCANNED_KEYS_MIN 3000u
#define SCANNED_KEYS_MAX 100000u /* bounds the memory of this tool */
#define SCAN_MS          2000u
#define DATABASES_MAX    256u

/* The nodes also count tables and tombstones, which belong to no key. */
#define EXPLAINED_PERCENT 60u
#define MISSED_BYTES_MIN  (8u << 20)

/* A key with such a share stands only for itself. */
#define GIANT_PERCENT   2u
#define GIANT_BYTES_MIN (256u << 10)

/* A prefix gets a row if it has so many keys, and such a share. Within another prefix, it needs a greater one. */
#define PREFIX_DEPTH_MAX     3u
#define PREFIX_BYTES_MAX     64u
#define PREFIX_KEYS_MIN      5u
#define PREFIX_PERCENT       2u
#define INNER_PREFIX_PERCENT 10u

struct database_scan {
    uint64_t number, keys, cursor;
    bool is_done;
    struct call_load seen; /* without giants, like the next */
    struct sums prefixes[KEY_CLASSES]; /* "" has all keys of the class */
};

struct shard_scan {
    struct remote *remote;
    uint64_t data_bytes, giant_bytes, seen_keys;
    struct sums giants[KEY_CLASSES];
    struct cache_marks marks;
    size_t count;
    struct database_scan databases[DATABASES_MAX];
};

size_t top_key_label(char label[TOP_LABEL_BYTES], uint64_t database, struct bytes key)
{
    const size_t at = database == 0 ? 0 : (size_t)snprintf(label, 32, "db%" PRIu64 " ", database);
    /* The caller may add a few bytes. */
    return at + escape_text(label + at, TOP_LABEL_BYTES - 64, (const char *)key.data, key.size,
                            ESCAPE_TEXT);
}

/* --- sampling -------------------------------------------------------------------------------- */

/* "user:17:cart" has only the prefix "user:", because a part with digits is usually an id. */
static void add_prefixes(struct database_scan *d, enum key_class which, struct bytes key,
                         uint64_t bytes)
{
    const struct call_load load = {.calls = 1, .bytes = bytes};
    const char *separators = key.size > 0 && memchr(key.data, ':', key.size) ? ":" : "/._-|";
    char label[TOP_LABEL_BYTES];
    unsigned depth = 0;
    call_load_add(&d->seen, load);
    sums_add(&d->prefixes[which], "", load);
    for (size_t i = 0; i < key.size && i < PREFIX_BYTES_MAX && depth < PREFIX_DEPTH_MAX; i++) {
        if (depth > 0 && key.data[i] >= '0' && key.data[i] <= '9')
            break;
        if (key.data[i] == 0 || strchr(separators, key.data[i]) == nullptr)
            continue;
        top_key_label(label, d->number, bytes_of(key.data, i + 1));
        sums_add(&d->prefixes[which], label, load);
        depth++;
    }
}

static void add_giant(struct shard_scan *s, enum key_class which, uint64_t database,
                      struct bytes key, uint64_t bytes)
{
    char label[TOP_LABEL_BYTES];
    top_key_label(label, database, key);
    if (sums_find(&s->giants[KEYS_OTHER], bytes_text(label)) != nullptr ||
        sums_find(&s->giants[KEYS_CACHE], bytes_text(label)) != nullptr)
        return;
    sums_add(&s->giants[which], label, (struct call_load){.calls = 1, .bytes = bytes});
    s->giant_bytes += bytes;
}

/* Each name begins with its database. is_fair: the names are a random sample. */
static void measure_keys(struct shard_scan *s, struct database_scan *d,
                         const struct key_names *names, bool is_fair)
{
    remote_select(s->remote, d->number);
    for (const struct key_name *at = names->first; at != nullptr;) {
        const struct bytes name = key_names_next(&at), key = bytes_after(name, 1);
        if (name.data[0] != d->number)
            continue;
        cache_marks_ask(&s->marks, s->remote, name.data[0], key);
        remote_ask(s->remote, "MEMORY USAGE", 1, &key);
    }
    for (const struct key_name *at = names->first; at != nullptr;) {
        const struct bytes name = key_names_next(&at), key = bytes_after(name, 1);
        if (name.data[0] != d->number)
            continue;
        const enum key_class which =
            cache_marks_take(&s->marks, s->remote, name.data[0], key) ? KEYS_CACHE : KEYS_OTHER;
        const struct upstream_reply reply = remote_read_any(s->remote);
        struct bytes error = reply.text;
        if (reply.kind == '-' && bytes_equal(bytes_take_word(&error), bytes_text("NOPERM")))
            remote_check(s->remote, reply);
        if (reply.kind != ':') /* the key is gone, or belongs to another shard */
            continue;
        const uint64_t bytes = (uint64_t)reply.number;
        if (bytes >= GIANT_BYTES_MIN && bytes >= s->data_bytes / 100 * GIANT_PERCENT)
            add_giant(s, which, d->number, key, bytes);
        else if (is_fair)
            add_prefixes(d, which, key, bytes);
    }
}

/* SCAN goes by hashes, so its first keys are a fair sample. */
static void scan_more_keys(struct shard_scan *s, struct database_scan *d)
{
    struct remote *r = s->remote;
    struct key_names names = {};
    remote_select(r, d->number);
    for (int64_t left = remote_scan(r, "SCAN", &d->cursor); left > 0 && r->status == 0; left--) {
        const struct bytes key = remote_read(r, '$').text;
        uint8_t *name = sums_allocate(1 + key.size);
        name[0] = (uint8_t)d->number;
        bytes_copy(key, name + 1);
        if (key_names_add(&names, bytes_of(name, 1 + key.size)) < 0)
            remote_fail(r, STATUS_FAILED, "this program is out of memory");
        free(name);
    }
    d->is_done = d->cursor == 0;
    s->seen_keys += key_names_count(&names);
    measure_keys(s, d, &names, true);
    key_names_clear(&names);
}

static struct call_load scale_to_database(const struct database_scan *d, struct call_load seen)
{
    if (d->is_done || d->seen.calls == 0)
        return seen;
    const double times = (double)d->keys / (double)d->seen.calls;
    return (struct call_load){.calls = (uint64_t)((double)seen.calls * times),
                              .bytes = (uint64_t)((double)seen.bytes * times)};
}

/* Returns the bytes that the sample does not explain, or 0 if these are few. */
static uint64_t count_missed_bytes(const struct shard_scan *s)
{
    uint64_t bytes = s->giant_bytes;
    bool is_done = true;
    for (const struct database_scan *d = s->databases; d < s->databases + s->count; d++) {
        bytes += scale_to_database(d, d->seen).bytes;
        is_done = is_done && d->is_done;
    }
    const bool is_explained = bytes >= s->data_bytes / 100 * EXPLAINED_PERCENT ||
                              bytes + MISSED_BYTES_MIN > s->data_bytes;
    return is_done || is_explained ? 0 : s->data_bytes - bytes;
}

static void scan_shard(struct shard_scan *s)
{
    const uint64_t end_ms = upstream_clock_ms() + SCAN_MS;
    bool goes_on = true;
    while (goes_on && s->remote->status == 0) {
        goes_on = false;
        for (struct database_scan *d = s->databases; d < s->databases + s->count; d++) {
            if (!d->is_done)
                scan_more_keys(s, d);
            goes_on = goes_on || !d->is_done;
        }
        if (s->seen_keys >= SCANNED_KEYS_MIN &&
            (count_missed_bytes(s) == 0 || s->seen_keys >= SCANNED_KEYS_MAX ||
             upstream_clock_ms() >= end_ms))
            return;
    }
}

static void keep_class(struct memory_use *m, const struct shard_scan *s, enum key_class which)
{
    const struct sums_row *row = nullptr;
    while ((row = sums_next(&s->giants[which], row)) != nullptr)
        sums_add(&m->giants[which], row->label, row->load);
    for (const struct database_scan *d = s->databases; d < s->databases + s->count; d++) {
        while ((row = sums_next(&d->prefixes[which], row)) != nullptr) {
            if (row->load.calls >= PREFIX_KEYS_MIN || row->label[0] == '\0')
                sums_add(&m->prefixes[which], row->label, scale_to_database(d, row->load));
        }
    }
}

static void keep_shard(struct memory_use *m, const struct shard_scan *s)
{
    keep_class(m, s, KEYS_OTHER);
    keep_class(m, s, KEYS_CACHE);
    m->has_marks = m->has_marks || s->marks.keys.is_set;
    m->class_bytes[KEYS_OTHER] += remote_number(s->remote, "used_memory_noncache");
    m->class_bytes[KEYS_CACHE] += remote_number(s->remote, "used_memory_cache");
    m->data_bytes += s->data_bytes;
    m->missed_bytes += count_missed_bytes(s);
    m->shards++;
}

void memory_use_add(struct memory_use *m, struct remote *r, const struct key_names *busy)
{
    struct shard_scan *s = sums_allocate(sizeof *s);
    struct bytes info = buffer_bytes(&r->info);
    s->remote = r;
    s->data_bytes = remote_number(r, "used_memory_dataset");
    /* Otherwise the node has no cache-keys, and a refused CONFIG GET would be in its ACL LOG for nothing. */
    if (remote_number(r, "used_memory_cache") + remote_number(r, "used_memory_noncache") > 0)
        cache_marks_read(&s->marks, r);
    for (struct database_scan *d = s->databases;
         s->count < DATABASES_MAX && info_text_take_database(&info, &d->number, &d->keys); d++) {
        s->count++;
        measure_keys(s, d, busy, false);
    }
    scan_shard(s);
    if (r->status == 0)
        keep_shard(m, s);
    for (enum key_class which = 0; which < KEY_CLASSES; which++) {
        for (size_t i = 0; i < s->count; i++)
            sums_clear(&s->databases[i].prefixes[which]);
        sums_clear(&s->giants[which]);
    }
    free(s);
}

/* --- explaining ------------------------------------------------------------------------------ */

/* Returns the longest prefix in `t` that is shorter than `row`; NULL for the empty one. */
static struct sums_row *outer_prefix(const struct sums *t, const struct sums_row *row)
{
    struct sums_row *outer = nullptr;
    for (size_t size = strlen(row->label); outer == nullptr && size > 0; size--)
        outer = sums_find(t, bytes_of(row->label, size - 1));
    return outer;
}

static uint64_t less_by(uint64_t amount, uint64_t part)
{
    return amount > part ? amount - part : 0;
}

/* From the longest prefix to the shortest, each one that is large enough takes its keys out of the shorter ones. */
static void explain_prefixes(struct sums *rest, uint64_t total_bytes, const char *mark,
                             struct sums *rows)
{
    char label[TOP_LABEL_BYTES];
    for (struct sums_row *row = nullptr; (row = sums_next(rest, row)) != nullptr;) {
        struct sums_row *outer = outer_prefix(rest, row);
        const bool is_inner = outer != nullptr && outer->label[0] != '\0';
        const uint64_t percent = is_inner ? INNER_PREFIX_PERCENT : PREFIX_PERCENT;
        if (row->load.bytes == 0 || row->load.bytes * 100 < total_bytes * percent)
            continue;
        if (outer == nullptr &&
            mark[0] != '\0') /* "other keys" then means those outside the cache */
            (void)snprintf(label, sizeof label, "%s(no common prefix)", mark);
        else if (outer == nullptr)
            snprintf(label, sizeof label, sums_count(rows) > 0 ? "(other keys)" : "*");
        else
            snprintf(label, sizeof label, "%s%s*", mark, row->label);
        sums_add(rows, label, row->load);
        for (; outer != nullptr; outer = outer_prefix(rest, outer)) {
            outer->load.calls = less_by(outer->load.calls, row->load.calls);
            outer->load.bytes = less_by(outer->load.bytes, row->load.bytes);
        }
    }
}

static void explain_class(const struct memory_use *m, enum key_class which, struct sums *rows)
{
    static const char *const MARKS[KEY_CLASSES] = {"       ", "cache  "};
    const char *mark = m->has_marks ? MARKS[which] : "";
    char label[TOP_LABEL_BYTES];
    struct sums rest = {};
    struct sums_row *row = nullptr;
    while ((row = sums_next(&m->giants[which], row)) != nullptr) {
        (void)snprintf(label, sizeof label, "%s%s", mark, row->label);
        sums_add(rows, label, row->load);
    }
    while ((row = sums_next(&m->prefixes[which], row)) != nullptr)
        sums_add(&rest, row->label, row->load)->rank = (double)strlen(row->label);
    sums_sort(&rest);
    explain_prefixes(&rest, m->data_bytes, mark, rows);
    sums_clear(&rest);
}

void memory_use_explain(const struct memory_use *m, struct sums *rows)
{
    struct sums_row *row = nullptr;
    explain_class(m, KEYS_OTHER, rows);
    explain_class(m, KEYS_CACHE, rows);
    while ((row = sums_next(rows, row)) != nullptr)
        row->rank = (double)row->load.bytes;
    sums_sort(rows);
}

void memory_use_clear(struct memory_use *m)
{
    for (enum key_class which = 0; which < KEY_CLASSES; which++) {
        sums_clear(&m->prefixes[which]);
        sums_clear(&m->giants[which]);
    }
    *m = (struct memory_use){};
}
