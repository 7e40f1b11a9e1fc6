/* Replaces the addresses in the text of a map, and adds the shards that it lacks. kv/server/shards_file.h has its format. */
#include "kv/server/present_file.h"

#include "kv/base/hash.h"
#include "kv/options/value.h"

#include <stdio.h>
#include <strings.h>

/* Takes the longest beginning whose bytes are all in `set`, or all not in it. */
static struct bytes take_span(struct bytes *text, const char *set, bool is_in)
{
    size_t size = 0;
    while (size < text->size && (strchr(set, text->data[size]) != nullptr) == is_in)
        size++;
    const struct bytes span = bytes_of(text->data, size);
    *text = bytes_after(*text, size);
    return span;
}

static struct bytes take_line_word(struct bytes *line)
{
    take_span(line, " \t", true);
    return take_span(line, " \t", false);
}

struct map_line {
    struct bytes name, slots;
    struct bytes head, addresses, tail; /* together the line, with its comment and its end */
};

static struct map_line take_map_line(struct bytes *map)
{
    const uint8_t *newline = memchr(map->data, '\n', map->size);
    const struct bytes whole =
        bytes_of(map->data, newline == nullptr ? map->size : (size_t)(newline - map->data) + 1);
    struct bytes rest = whole, words = take_span(&rest, "#\r\n", false);
    *map = bytes_after(*map, whole.size);
    while (words.size > 0 && words.data[words.size - 1] <= ' ')
        words.size--;
    struct map_line line = {.tail = bytes_after(whole, words.size)};
    if (words.size >= 3 && memcmp(words.data, "\xef\xbb\xbf", 3) == 0) /* a byte order mark */
        words = bytes_after(words, 3);
    line.name = take_line_word(&words);
    line.slots = take_line_word(&words);
    take_span(&words, " \t", true);
    line.addresses = words;
    line.head = bytes_of(whole.data, whole.size - line.tail.size - words.size);
    return line;
}

static bool take_address(struct bytes *addresses, struct options_address *a)
{
    const struct bytes word = take_line_word(addresses);
    return word.size > 0 && value_parse_address((const char *)word.data, word.size, a->host,
                                                sizeof a->host, &a->port) == 0;
}

static uint64_t hash_of_addresses(struct bytes addresses)
{
    uint64_t sum = 0;
    for (struct options_address a; take_address(&addresses, &a);)
        sum += hash_seeded(bytes_text(a.host), a.port);
    return sum;
}

static bool addresses_are_valid(struct bytes addresses)
{
    uint32_t count = 0;
    if (addresses.size >= PRESENT_ADDRESSES_BYTES)
        return false;
    for (struct options_address a; addresses.size > 0; count++) {
        if (!take_address(&addresses, &a))
            return false;
    }
    return count > 0 && count <= SHARD_NODES_MAX;
}

bool present_addresses_name(struct bytes addresses, const char *host)
{
    for (struct options_address a; take_address(&addresses, &a);) {
        if (strcasecmp(a.host, host) == 0)
            return true;
    }
    return false;
}

struct bytes present_mapped_addresses(struct bytes map, struct bytes shard)
{
    while (map.size > 0 && shard.size > 0) {
        const struct map_line line = take_map_line(&map);
        if (bytes_equal(line.name, shard))
            return line.addresses;
    }
    return bytes_of(nullptr, 0);
}

/* Returns f->shard_count if the file lacks the shard. */
static uint32_t index_in_file(const struct present_file *f, struct bytes shard)
{
    uint32_t i = 0;
    while (i < f->shard_count && !bytes_equal(bytes_text(f->shards[i].name), shard))
        i++;
    return i;
}

static const char *replacement_of(const struct present_file *f, struct bytes shard,
                                  struct bytes mapped)
{
    const uint32_t i = index_in_file(f, shard);
    return i < f->shard_count && f->shards[i].given == hash_of_addresses(mapped)
               ? f->shards[i].addresses
               : nullptr;
}

const char *present_shard_addresses(const struct present_file *f, struct bytes map,
                                    struct bytes shard)
{
    return replacement_of(f, shard, present_mapped_addresses(map, shard));
}

/* A shard without a line stays, so that a deleted line is remembered. */
static void drop_outdated_shards(struct present_file *f, struct bytes map)
{
    for (uint32_t i = f->shard_count; i-- > 0;) {
        const struct bytes name = bytes_text(f->shards[i].name);
        const struct bytes mapped = present_mapped_addresses(map, name);
        const bool may_go = mapped.size > 0 || f->shard_count == SHARDS_MAX;
        if (may_go && replacement_of(f, name, mapped) == nullptr)
            f->shards[i] = f->shards[--f->shard_count];
    }
}

/* mapped: the addresses in the shard's line; empty if it has none. */
static bool put_shard(struct present_file *f, struct bytes map, struct bytes shard,
                      struct bytes mapped, struct bytes addresses)
{
    const char *old = replacement_of(f, shard, mapped);
    if (shard.size > SHARD_NAME_BYTES || !addresses_are_valid(addresses) ||
        (old != nullptr && bytes_equal(bytes_text(old), addresses)))
        return false;
    drop_outdated_shards(f, map);
    const uint32_t i = index_in_file(f, shard);
    if (i == SHARDS_MAX)
        return false;
    f->shard_count += i == f->shard_count;
    f->shards[i] = (struct present_shard){.given = hash_of_addresses(mapped)};
    bytes_copy(shard, (uint8_t *)f->shards[i].name);
    bytes_copy(addresses, (uint8_t *)f->shards[i].addresses);
    return true;
}

bool present_note_shard(struct present_file *f, struct bytes map, struct bytes shard,
                        struct bytes addresses)
{
    const struct bytes mapped = present_mapped_addresses(map, shard);
    return mapped.size > 0 && put_shard(f, map, shard, mapped, addresses);
}

bool present_note_id(struct present_file *f, const struct bus_announcement *a)
{
    const uint32_t i = index_in_file(f, a->shard);
    if (i == f->shard_count || f->shards[i].id == a->id)
        return false;
    f->shards[i].id = a->id;
    return true;
}

void present_correct_map(const struct present_file *f, struct bytes map, struct buffer *out)
{
    while (map.size > 0) {
        const struct map_line line = take_map_line(&map);
        const char *present = replacement_of(f, line.name, line.addresses);
        const bool differs = present != nullptr && hash_of_addresses(bytes_text(present)) !=
                                                       hash_of_addresses(line.addresses);
        buffer_append(out, line.head);
        buffer_append(out, differs ? bytes_text(present) : line.addresses);
        buffer_append(out, line.tail);
    }
}

/* --- two clusters of one name ---------------------------------------------------------------- */

/* How an announcement compares with the machines that the map has for its shard. */
struct host_match {
    bool has_known, has_new;
    bool omits_running; /* or one whose first probe has not ended */
};

static struct host_match match_hosts(const struct shard_map *map, const struct shard *known,
                                     struct bytes addresses)
{
    const struct shard_node *first = &map->nodes[known->first_node];
    const struct shard_node *end = first + known->node_count;
    struct host_match hosts = {};
    for (const struct shard_node *n = first; n < end; n++) {
        if (n->health >= SHARD_NODE_UNKNOWN && !present_addresses_name(addresses, n->host))
            hosts.omits_running = true;
    }
    for (struct options_address a; take_address(&addresses, &a);) {
        const struct shard_node *n = first;
        while (n < end && strcasecmp(n->host, a.host) != 0)
            n++;
        hosts.has_known = hosts.has_known || n < end;
        hosts.has_new = hosts.has_new || n == end;
    }
    return hosts;
}

bool present_is_namesake(const struct present_file *f, const struct shard_map *in_force,
                         bool knows_slots, const struct bus_announcement *a)
{
    const uint32_t shard = shard_map_index(in_force, a->shard), i = index_in_file(f, a->shard);
    if (shard == in_force->shard_count)
        return false;
    const struct shard *known = &in_force->shards[shard];
    const struct host_match hosts = match_hosts(in_force, known, a->addresses);
    const uint64_t known_id = i < f->shard_count ? f->shards[i].id : 0;
    const bool is_same = known_id != 0 && known_id == a->id;
    if (!hosts.has_new || (is_same && hosts.has_known))
        return false;
    if (hosts.omits_running)
        return true;
    if (is_same || known_id == 0)
        return false;
    return !knows_slots || known->slot_count > 0 || (a->id != 0 && a->id < known_id);
}

bool present_map_confirms(struct bytes map, const struct shard_map *in_force,
                          const struct bus_announcement *a)
{
    const uint32_t shard = shard_map_index(in_force, a->shard);
    return shard < in_force->shard_count &&
           !match_hosts(in_force, &in_force->shards[shard], a->addresses).omits_running &&
           hash_of_addresses(present_mapped_addresses(map, a->shard)) ==
               hash_of_addresses(a->addresses);
}

/* --- shards that the map lacks --------------------------------------------------------------- */

static bool is_name_for_line(struct bytes shard)
{
    char name[SHARD_NAME_BYTES + 1] = "";
    if (shard.size > SHARD_NAME_BYTES)
        return false;
    bytes_copy(shard, (uint8_t *)name);
    return strcspn(name, "#") == shard.size && value_is_name(name, SHARD_NAME_BYTES);
}

static bool addresses_overlap(struct bytes one, struct bytes other)
{
    for (struct options_address a; take_address(&one, &a);) {
        if (present_addresses_name(other, a.host))
            return true;
    }
    return false;
}

bool present_learn_shard(struct present_file *f, struct bytes map, struct bytes shard,
                         struct bytes addresses, bool has_slots)
{
    const uint32_t i = index_in_file(f, shard);
    const bool was_deleted = i < f->shard_count && f->shards[i].given != 0 &&
                             addresses_overlap(bytes_text(f->shards[i].addresses), addresses);
    if (present_mapped_addresses(map, shard).size > 0 || !is_name_for_line(shard) ||
        (was_deleted && !has_slots))
        return false;
    return put_shard(f, map, shard, bytes_of(nullptr, 0), addresses);
}

void present_add_learnt(const struct present_file *f, struct bytes map, struct buffer *out)
{
    bool needs_newline = map.size > 0 && map.data[map.size - 1] != '\n';
    for (const struct present_shard *s = f->shards; s < f->shards + f->shard_count; s++) {
        if (s->given != 0 || present_mapped_addresses(map, bytes_text(s->name)).size > 0)
            continue;
        buffer_printf(out, "%s%s - %s\n", needs_newline ? "\n" : "", s->name, s->addresses);
        needs_newline = false;
    }
}

bool present_follow_map(struct present_file *f, struct bytes map)
{
    bool has_changed = false;
    for (struct present_shard *s = f->shards; s < f->shards + f->shard_count; s++) {
        const struct bytes mapped = present_mapped_addresses(map, bytes_text(s->name));
        if (s->given != 0 || mapped.size == 0)
            continue;
        s->given = hash_of_addresses(mapped);
        if (mapped.size < sizeof s->addresses)
            snprintf(s->addresses, sizeof s->addresses, "%.*s", (int)mapped.size, mapped.data);
        has_changed = true;
    }
    return has_changed;
}

bool present_drop_silent(struct present_file *f, const struct shard_map *in_force, uint64_t mono_ms)
{
    const uint32_t count = f->shard_count;
    for (uint32_t i = count; i-- > 0;) {
        struct present_shard *s = &f->shards[i];
        const uint32_t shard = shard_map_index(in_force, bytes_text(s->name));
        if (s->given != 0)
            continue;
        const bool is_listed = shard < in_force->shard_count;
        const bool has_slots = is_listed && in_force->shards[shard].slot_count > 0;
        s->has_had_slots = s->has_had_slots || has_slots;
        if (s->heard_mono_ms == 0 || has_slots ||
            (is_listed && shard_map_best(in_force, shard)->health >= SHARD_NODE_UNKNOWN))
            s->heard_mono_ms = mono_ms;
        else if (mono_ms - s->heard_mono_ms >=
                 (s->has_had_slots ? PRESENT_EMPTIED_SILENCE_MS : PRESENT_SILENCE_MS))
            *s = f->shards[--f->shard_count];
    }
    return f->shard_count != count;
}

/* --- removed shards -------------------------------------------------------------------------- */

/* Returns f->removal_count if the shard was never removed. */
static uint32_t index_of_removal(const struct present_file *f, struct bytes shard)
{
    uint32_t i = 0;
    while (i < f->removal_count && !bytes_equal(bytes_text(f->removals[i].name), shard))
        i++;
    return i;
}

bool present_is_removed(const struct present_file *f, struct bytes shard)
{
    const uint32_t i = index_of_removal(f, shard);
    return i < f->removal_count && !f->removals[i].is_back;
}

bool present_note_removal(struct present_file *f, struct bytes shard, uint64_t stamp)
{
    const uint32_t known = index_in_file(f, shard);
    uint32_t i = index_of_removal(f, shard);
    if (stamp == 0 || (i < f->removal_count && f->removals[i].stamp >= stamp))
        return false;
    if (known < f->shard_count)
        f->shards[known] = f->shards[--f->shard_count];
    i = i == SHARDS_MAX ? 0 : i;
    if (i < f->removal_count)
        memmove(&f->removals[i], &f->removals[i + 1],
                (--f->removal_count - i) * sizeof *f->removals);
    struct present_removal *r = &f->removals[f->removal_count++];
    *r = (struct present_removal){.stamp = stamp};
    bytes_copy(shard, (uint8_t *)r->name);
    return true;
}

bool present_note_return(struct present_file *f, struct bytes shard, uint64_t id)
{
    const uint32_t i = index_of_removal(f, shard);
    if (!present_is_removed(f, shard) || id <= f->removals[i].stamp)
        return false;
    f->removals[i].is_back = true;
    return true;
}

/* Returns the first name among the lines that stay. */
static struct bytes find_heir(const struct present_file *f, struct bytes map)
{
    struct bytes heir = bytes_of(nullptr, 0);
    while (map.size > 0) {
        const struct bytes name = take_map_line(&map).name;
        if (name.size > 0 && !present_is_removed(f, name) &&
            (heir.size == 0 || bytes_compare(name, heir) < 0))
            heir = name;
    }
    return heir;
}

static void put_inherited_slots(const struct present_file *f, struct bytes map, struct bytes heir,
                                struct buffer *out)
{
    const size_t before = buffer_size(out);
    while (map.size > 0) {
        const struct map_line line = take_map_line(&map);
        if (bytes_equal(line.slots, bytes_text("-")) ||
            !(bytes_equal(line.name, heir) || present_is_removed(f, line.name)))
            continue;
        buffer_append_text(out, buffer_size(out) > before ? "," : "");
        buffer_append(out, line.slots);
    }
    buffer_append_text(out, buffer_size(out) > before ? "" : "-");
}

void present_drop_removed(const struct present_file *f, struct bytes map, struct buffer *out)
{
    const struct bytes heir = find_heir(f, map);
    for (struct bytes rest = map; rest.size > 0;) {
        const struct map_line line = take_map_line(&rest);
        const struct bytes whole =
            bytes_of(line.head.data, line.head.size + line.addresses.size + line.tail.size);
        if (heir.size > 0 && bytes_equal(line.name, heir)) {
            const size_t begin = (size_t)(line.slots.data - whole.data);
            buffer_append(out, bytes_of(whole.data, begin));
            put_inherited_slots(f, map, heir, out);
            buffer_append(out, bytes_after(whole, begin + line.slots.size));
        } else if (!present_is_removed(f, line.name)) {
            buffer_append(out, whole);
        }
    }
}
