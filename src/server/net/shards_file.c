/* Reads the map of the shards from its text. */
#include "kv/server/shards_file.h"

#include "kv/options/value.h"

#include <stdarg.h>
#include <stdio.h>

#define NO_OWNER UINT8_MAX
static_assert(SHARDS_MAX <= NO_OWNER, "an index of a shard fits into a byte");

/* Arguments for "%.*s": a word of the file, cut if it is long. */
#define SHOWN(word) (int)((word).size < 40 ? (word).size : 40), (const char *)(word).data

struct map_reader {
    struct shard_map *map;
    unsigned line; /* 0 = the error is about the whole file */
    char *error;
};

[[gnu::format(printf, 2, 3)]] static bool map_refuse(struct map_reader *r, const char *format, ...)
{
    int used = r->line == 0 ? 0 : snprintf(r->error, SHARDS_FILE_ERROR_BYTES, "line %u: ", r->line);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(r->error + used, SHARDS_FILE_ERROR_BYTES - (size_t)used, format, arguments);
    va_end(arguments);
    return false;
}

/* Like bytes_take_until(), but the last piece needs no `end`. */
static struct bytes take_piece(struct bytes *text, char end)
{
    struct bytes all = *text, piece = bytes_take_until(text, end);
    return all.size > 0 && memchr(all.data, end, all.size) == nullptr ? all : piece;
}

static bool is_map_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\t' || byte == '\r';
}

/* Returns an empty word at the end of the line. */
static struct bytes take_map_word(struct bytes *line)
{
    size_t size = 0;
    while (line->size > 0 && is_map_blank(line->data[0]))
        *line = bytes_after(*line, 1);
    while (size < line->size && !is_map_blank(line->data[size]))
        size++;
    struct bytes word = bytes_of(line->data, size);
    *line = bytes_after(*line, size);
    return word;
}

static bool read_shard_name(struct map_reader *r, struct bytes word, struct shard *shard)
{
    snprintf(shard->name, sizeof shard->name, "%.*s", (int)word.size, (const char *)word.data);
    if (strlen(shard->name) != word.size || !value_is_name(shard->name, SHARD_NAME_BYTES))
        return map_refuse(r, "\"%.*s\": expected a name of 1 to %u printable ASCII characters",
                          SHOWN(word), SHARD_NAME_BYTES);
    if (shard_map_index(r->map, word) < r->map->shard_count)
        return map_refuse(r, "shard %s has a line already; expected one for each shard",
                          shard->name);
    return true;
}

static bool read_slot_range(struct map_reader *r, struct bytes range)
{
    struct shard_map *map = r->map;
    struct bytes to = range, from = take_piece(&to, '-');
    uint64_t first = 0, last = 0;
    if (!bytes_parse_u64(from, &first) ||
        !bytes_parse_u64(from.size == range.size ? from : to, &last) || first > last ||
        last >= SHARD_SLOTS)
        return map_refuse(r, "\"%.*s\": expected slots from 0 to %u, such as 0-8191,9000, or -",
                          SHOWN(range), SHARD_SLOTS - 1);
    for (uint64_t slot = first; slot <= last; slot++) {
        if (map->owners[slot] != NO_OWNER)
            return map_refuse(r, "slot %u belongs to shard %s already; expected each slot once",
                              (unsigned)slot, map->shards[map->owners[slot]].name);
        map->owners[slot] = (uint8_t)map->shard_count;
    }
    return true;
}

static bool read_shard_node(struct map_reader *r, struct bytes word, struct shard *shard)
{
    struct shard_map *map = r->map;
    if (shard->node_count == SHARD_NODES_MAX || map->node_count == SHARD_MAP_NODES_MAX)
        return map_refuse(r, "expected at most %u nodes in a shard, and %u in all", SHARD_NODES_MAX,
                          SHARD_MAP_NODES_MAX);
    struct shard_node *n = &map->nodes[map->node_count];
    if (value_parse_address((const char *)word.data, word.size, n->host, sizeof n->host,
                            &n->port) != 0)
        return map_refuse(r, "\"%.*s\": expected the host and leader port of a node, such as %s",
                          SHOWN(word), "a1:6379 or [::1]:6379");
    if (shard_map_find(map, n->host, n->port) != nullptr)
        return map_refuse(r, "\"%.*s\" is listed already; expected each node once", SHOWN(word));
    n->shard = (uint8_t)map->shard_count;
    map->node_count++;
    shard->node_count++;
    return true;
}

static bool read_shard(struct map_reader *r, struct bytes line)
{
    struct shard_map *map = r->map;
    struct bytes name = take_map_word(&line), slots = take_map_word(&line);
    if (name.size == 0)
        return true;
    if (map->shard_count == SHARDS_MAX)
        return map_refuse(r, "expected at most %u shards", SHARDS_MAX);
    struct shard *shard = &map->shards[map->shard_count];
    shard->first_node = map->node_count;
    bool valid = read_shard_name(r, name, shard);
    if (!bytes_equal(slots, bytes_text("-"))) {
        while (valid && slots.size > 0)
            valid = read_slot_range(r, take_piece(&slots, ','));
    }
    for (struct bytes word; valid && (word = take_map_word(&line)).size > 0;)
        valid = read_shard_node(r, word, shard);
    if (valid && shard->node_count == 0)
        return map_refuse(r, "expected a name, slots and nodes, such as: a 0-8191 a1:6379 a2:6379");
    map->shard_count++;
    return valid;
}

bool shards_file_read(struct shard_map *map, struct bytes text, const char *own,
                      char error[SHARDS_FILE_ERROR_BYTES])
{
    struct map_reader r = {.map = map, .error = error};
    error[0] = 0;
    memset(map->owners, NO_OWNER, sizeof map->owners);
    if (text.size >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0) /* a byte order mark */
        text = bytes_after(text, 3);
    while (text.size > 0) {
        struct bytes line = take_piece(&text, '\n');
        r.line++;
        if (!read_shard(&r, take_piece(&line, '#')))
            return false;
    }
    r.line = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (map->owners[slot] == NO_OWNER)
            return map_refuse(&r, "no shard has the slots %u-%u; expected all from 0 to %u",
                              (unsigned)slot, (unsigned)shard_map_range_end(map, slot) - 1,
                              SHARD_SLOTS - 1);
    }
    map->own = own == nullptr ? 0 : (uint8_t)shard_map_index(map, bytes_text(own));
    if (map->own == map->shard_count)
        return map_refuse(&r, "expected a line for the shard of this node, %s (--shard)", own);
    shard_map_seal(map);
    return true;
}

void shards_file_print_line(FILE *out, const struct shard_map *map, uint32_t shard)
{
    const struct shard *s = &map->shards[shard];
    char address[ADDRESS_TEXT_BYTES], before = ' ';
    fprintf(out, "%s%s", s->name, s->slot_count == 0 ? " -" : "");
    for (uint32_t first = 0, end; first < SHARD_SLOTS; first = end) {
        end = shard_map_range_end(map, first);
        if (map->owners[first] != shard)
            continue;
        fprintf(out, "%c%u-%u", before, first, end - 1);
        before = ',';
    }
    for (uint32_t i = s->first_node; i < s->first_node + s->node_count; i++) {
        address_text(map->nodes[i].host, map->nodes[i].port, address);
        fprintf(out, " %s", address);
    }
    fputc('\n', out);
}
