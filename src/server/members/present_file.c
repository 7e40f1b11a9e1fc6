/* Reads and writes the text of the members file, and decides whether it counts. */
#include "kv/server/present_file.h"

#include "kv/base/hash.h"
#include "kv/options/value.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#define PRESENT_TITLE "# The node rewrites this file. Change its configuration instead.\n"

static uint64_t present_owner(const struct options *o)
{
    const uint64_t names = hash_seeded(bytes_text(o->name), hash_key(bytes_text(o->cluster)));
    return hash_mix(names, hash_seeded(bytes_text(o->advertise.host), o->advertise.port));
}

/* A sum, because the order of the peers does not matter. */
struct present_given present_given_of(const struct options *o)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < o->peer_count; i++)
        sum += hash_seeded(bytes_text(o->peers[i].host), o->peers[i].port);
    return (struct present_given){.peers = sum, .expect = o->bootstrap_expect};
}

void present_file_init(struct present_file *f, const struct options *o)
{
    memset(f, 0, sizeof *f);
    f->owner = present_owner(o);
    f->given = present_given_of(o);
}

/* A node that begins a cluster must know its present size. The configuration has that after `init`, `join` or an edit. A file
 * that the node cannot write may be as old as the configuration. */
struct present_choice present_choose(const struct present_file *f, const struct options *o,
                                     bool is_writable)
{
    const struct present_given given = present_given_of(o);
    struct present_choice c = {.is_own = f != nullptr && f->owner == present_owner(o),
                               .expect = o->bootstrap_expect};
    c.may_begin = c.is_own && (f->count == 0 || is_writable);
    if (!c.is_own || f->count == 0)
        return c;
    c.file_wins = f->given.peers == given.peers;
    /* After an edit of only the peers, the count still holds as far as they are enough. */
    const uint16_t listed = f->count < o->peer_count ? f->count : (uint16_t)o->peer_count;
    if (f->given.expect == given.expect && (c.file_wins || listed > c.expect))
        c.expect = c.file_wins ? f->count : listed;
    return c;
}

int present_compare_names(const char *a, const char *b)
{
    return strlen(a) != strlen(b) ? (strlen(a) < strlen(b) ? -1 : 1) : strcmp(a, b);
}

/* --- the text -------------------------------------------------------------------------------- */

void present_file_put(const struct present_file *f, struct buffer *out)
{
    char address[ADDRESS_TEXT_BYTES];
    buffer_printf(out, PRESENT_TITLE "owner %" PRIu64 "\ngiven %" PRIu64 " %" PRIu64 "\ncount %u\n",
                  f->owner, f->given.peers, f->given.expect, (unsigned)f->count);
    for (size_t i = 0; i < f->peer_count; i++) {
        address_text(f->peers[i].host, f->peers[i].port, address);
        buffer_printf(out, "peer %s\n", address);
    }
    if (f->had_data)
        buffer_append_text(out, "used 1\n");
    if (f->past_slots != 0)
        buffer_printf(out, "slots %" PRIu64 "\n", f->past_slots);
    for (const struct present_shard *s = f->shards; s < f->shards + f->shard_count; s++)
        buffer_printf(out, "shard %s %" PRIu64 " %" PRIu64 " %s\n", s->name, s->given, s->id,
                      s->addresses);
    for (const struct present_removal *r = f->removals; r < f->removals + f->removal_count; r++)
        buffer_printf(out, "%s %s %" PRIu64 "\n", r->is_back ? "back" : "removed", r->name,
                      r->stamp);
    buffer_printf(out, "check %" PRIu64 "\n", hash_key(buffer_bytes(out)));
}

static bool read_present_peer(struct present_file *f, struct bytes word)
{
    if (f->peer_count == OPTIONS_PEERS_MAX)
        return false;
    struct options_address *a = &f->peers[f->peer_count++];
    return value_parse_address((const char *)word.data, word.size, a->host, sizeof a->host,
                               &a->port) == 0;
}

static bool read_present_shard(struct present_file *f, struct bytes line)
{
    const struct bytes name = bytes_take_until(&line, ' '), given = bytes_take_until(&line, ' ');
    const struct bytes id = bytes_take_until(&line, ' ');
    if (f->shard_count == SHARDS_MAX || name.size == 0 || name.size > SHARD_NAME_BYTES ||
        line.size == 0 || line.size >= PRESENT_ADDRESSES_BYTES)
        return false;
    struct present_shard *s = &f->shards[f->shard_count++];
    bytes_copy(name, (uint8_t *)s->name);
    bytes_copy(line, (uint8_t *)s->addresses);
    return bytes_parse_u64(given, &s->given) && bytes_parse_u64(id, &s->id);
}

static bool read_present_removal(struct present_file *f, struct bytes line, bool is_back)
{
    const struct bytes name = bytes_take_until(&line, ' ');
    if (f->removal_count == SHARDS_MAX || name.size == 0 || name.size > SHARD_NAME_BYTES)
        return false;
    struct present_removal *r = &f->removals[f->removal_count++];
    bytes_copy(name, (uint8_t *)r->name);
    r->is_back = is_back;
    return bytes_parse_u64(line, &r->stamp);
}

/* Skips unknown lines, which a later version may write. */
static bool read_present_line(struct present_file *f, struct bytes kind, struct bytes rest)
{
    uint64_t count = 0;
    if (bytes_equal(kind, bytes_text("owner")))
        return bytes_parse_u64(rest, &f->owner);
    if (bytes_equal(kind, bytes_text("given")))
        return bytes_parse_u64(bytes_take_until(&rest, ' '), &f->given.peers) &&
               bytes_parse_u64(rest, &f->given.expect);
    if (bytes_equal(kind, bytes_text("peer")))
        return read_present_peer(f, rest);
    if (bytes_equal(kind, bytes_text("slots")))
        return bytes_parse_u64(rest, &f->past_slots);
    if (bytes_equal(kind, bytes_text("shard")))
        return read_present_shard(f, rest);
    if (bytes_equal(kind, bytes_text("removed")) || bytes_equal(kind, bytes_text("back")))
        return read_present_removal(f, rest, bytes_equal(kind, bytes_text("back")));
    f->had_data = f->had_data || bytes_equal(kind, bytes_text("used"));
    if (!bytes_equal(kind, bytes_text("count")))
        return true;
    const bool is_valid = bytes_parse_u64(rest, &count) && count <= 1 + MEMBERS_MAX;
    f->count = (uint16_t)count;
    return is_valid;
}

bool present_file_read(struct present_file *f, struct bytes text)
{
    memset(f, 0, sizeof *f);
    for (struct bytes rest = text; rest.size > 0;) {
        const struct bytes before = bytes_of(text.data, text.size - rest.size);
        struct bytes line = bytes_take_until(&rest, '\n');
        const struct bytes kind = bytes_take_until(&line, ' ');
        uint64_t check;
        if (bytes_equal(kind, bytes_text("check")))
            return bytes_parse_u64(line, &check) && check == hash_key(before) &&
                   (f->count == 0) == (f->peer_count == 0);
        if (!read_present_line(f, kind, line))
            return false;
    }
    return false;
}

/* The service can write there, so root must follow no link. */
const char *present_file_load(struct present_file *f, const char *path)
{
    const int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return strerror(errno);
    char *text = malloc(PRESENT_FILE_BYTES_MAX);
    const ssize_t size = text == nullptr ? -1 : read(fd, text, PRESENT_FILE_BYTES_MAX);
    const char *problem = size < 0 ? strerror(errno) : nullptr;
    if (problem == nullptr && !present_file_read(f, bytes_of(text, (size_t)size)))
        problem = "it is damaged";
    free(text);
    close(fd);
    return problem;
}
