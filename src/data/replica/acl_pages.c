/* Reads and writes the table of stored users, whole or in pages. acl_record.h draws the records. */
#include "kv/base/hash.h"
#include "kv/data/acl_record.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define PAGE_COUNT      256u
#define PAGE_NAME_BYTES 32u
#define ROOT_BYTES      80u

/* No user has a tab in its name. */
#define ROOT_NAME "\tall-in-pages"

struct page_root {
    uint64_t family; /* 0 = the table is whole */
    uint64_t sum;
};

/* --- lines and pages -------------------------------------------------------------------------- */

/* With its \n. */
static struct bytes page_take_line(struct bytes *lines)
{
    struct bytes line = *lines;
    (void)bytes_take_until(lines, '\n');
    return bytes_of(line.data, line.size - lines->size);
}

static unsigned page_of_line(struct bytes line)
{
    return (unsigned)(hash_key(bytes_take_until(&line, ' ')) % PAGE_COUNT);
}

static uint64_t page_sum(struct bytes lines)
{
    uint64_t sum = 0;
    while (lines.size > 0)
        sum += hash_key(page_take_line(&lines));
    return sum;
}

static const char *page_name(uint64_t family, unsigned page, char name[PAGE_NAME_BYTES])
{
    snprintf(name, PAGE_NAME_BYTES, ACL_PAGE_PREFIX "%" PRIu64 "/%u", family, page);
    return name;
}

static struct bytes page_lines(const struct store *s, uint64_t family, unsigned page)
{
    char name[PAGE_NAME_BYTES];
    return cluster_records_get(s, page_name(family, page, name));
}

/* Removes the line of the root from the value of "acl". If other lines remain, 0.5.0 has added them, and they are the table. */
static struct page_root page_take_root(struct bytes *value)
{
    struct bytes rest = *value, line = bytes_take_until(&rest, '\n');
    struct page_root root;
    if (!bytes_equal(bytes_take_until(&line, ' '), bytes_text(ROOT_NAME)))
        return (struct page_root){};
    *value = rest;
    bool is_valid = bytes_parse_u64(bytes_take_until(&line, ' '), &root.family) &&
                    bytes_parse_u64(line, &root.sum);
    return is_valid && rest.size == 0 ? root : (struct page_root){};
}

/* --- reading ---------------------------------------------------------------------------------- */

static int page_compare_lines(const void *a, const void *b)
{
    struct bytes one = *(const struct bytes *)a, other = *(const struct bytes *)b;
    return bytes_compare(bytes_take_until(&one, ' '), bytes_take_until(&other, ' '));
}

enum acl_form acl_record_read(const struct store *s, struct buffer *table)
{
    struct bytes value = acl_record_get(s).value;
    struct page_root root = page_take_root(&value);
    struct buffer lines;
    uint64_t sum = 0;
    if (root.family == 0) {
        buffer_append(table, value);
        return ACL_WHOLE;
    }
    buffer_init(&lines, table->allocator);
    for (unsigned page = 0; page < PAGE_COUNT; page++) {
        for (struct bytes rest = page_lines(s, root.family, page); rest.size > 0;) {
            struct bytes line = page_take_line(&rest);
            buffer_append(&lines, bytes_of(&line, sizeof line));
            sum += hash_key(line);
        }
    }
    struct bytes *list = (struct bytes *)(void *)lines.data;
    size_t count = buffer_size(&lines) / sizeof *list;
    if (count > 0)
        qsort(list, count, sizeof *list, page_compare_lines);
    for (size_t i = 0; i < count; i++)
        buffer_append(table, list[i]);
    table->failed = table->failed || buffer_failed(&lines);
    buffer_close(&lines);
    return sum == root.sum ? ACL_PAGED : ACL_TORN;
}

/* --- writing ---------------------------------------------------------------------------------- */

struct page_writer {
    struct replica *replica;
    struct moment now;
    uint64_t version, family;
};

static int page_write_record(const struct page_writer *w, const char *name, struct bytes value)
{
    struct record last = {}; /* after a fork, a page can be newer than the root */
    (void)cluster_records_find(w->replica->store, bytes_text(name), &last);
    struct record rec = {.key = bytes_text(""),
                         .kind = RECORD_CLUSTER,
                         .part = bytes_text(name),
                         .value = value,
                         .since = stamp_greater(w->version, record_since(&last) + 1)};
    return replica_write(w->replica, w->now, &rec);
}

static int page_write(const struct page_writer *w, unsigned page, struct bytes table)
{
    char name[PAGE_NAME_BYTES];
    struct buffer lines;
    buffer_init(&lines, w->replica->allocator);
    while (table.size > 0) {
        struct bytes line = page_take_line(&table);
        if (page_of_line(line) == page)
            buffer_append(&lines, line);
    }
    int error = buffer_failed(&lines)
                    ? -ENOMEM
                    : page_write_record(w, page_name(w->family, page, name), buffer_bytes(&lines));
    buffer_close(&lines);
    return error;
}

static int page_write_changed(const struct page_writer *w, struct bytes table)
{
    uint64_t sums[PAGE_COUNT] = {};
    int error = 0;
    for (struct bytes rest = table; rest.size > 0;) {
        struct bytes line = page_take_line(&rest);
        sums[page_of_line(line)] += hash_key(line);
    }
    for (unsigned page = 0; page < PAGE_COUNT && error == 0; page++) {
        if (sums[page] != page_sum(page_lines(w->replica->store, w->family, page)))
            error = page_write(w, page, table);
    }
    return error;
}

/* The names of cluster records stay for good, so a table that is split again uses the old ones. 0 = there are none. */
static uint64_t page_find_family(const struct store *s)
{
    uint64_t family;
    struct record rec;
    for (size_t i = 0; cluster_records_at(s, i, &rec); i++) {
        if (!record_is_acl_page(&rec))
            continue;
        struct bytes rest = bytes_after(rec.part, strlen(ACL_PAGE_PREFIX));
        if (bytes_parse_u64(bytes_take_until(&rest, '/'), &family))
            return family;
    }
    return 0;
}

int acl_record_write(struct replica *r, struct moment now, uint64_t version, struct bytes table,
                     bool may_split)
{
    struct bytes value = acl_record_get(r->store).value;
    struct page_root old = page_take_root(&value);
    struct page_writer w = {r, now, version,
                            old.family != 0 ? old.family : page_find_family(r->store)};
    char root[ROOT_BYTES];
    if (!may_split || table.size <= ACL_WHOLE_BYTES_MAX) {
        int error = page_write_record(&w, RECORD_ACL_NAME, table);
        /* Pages that are right stay for the next change. Others go, so that no disk keeps old hashes. */
        if (error == 0 && w.family != 0 && (old.family == 0 || old.sum != page_sum(table)))
            (void)page_write_changed(&w, bytes_text(""));
        return error;
    }
    w.family = w.family != 0 ? w.family : hash_mix(r->origin, version) | 1;
    snprintf(root, sizeof root, ROOT_NAME " %" PRIu64 " %" PRIu64 "\n", w.family, page_sum(table));
    int error = page_write_changed(&w, table);
    return error != 0 ? error : page_write_record(&w, RECORD_ACL_NAME, bytes_text(root));
}
