/* Writes and reads the text of a map. */
#include "kv/client/shard_text.h"

#include <inttypes.h>

void shard_text_add_runs(struct buffer *text, const uint8_t values[SHARD_SLOTS])
{
    for (uint32_t end = 1; end <= SHARD_SLOTS; end++) {
        if (end == SHARD_SLOTS || values[end] != values[end - 1])
            buffer_printf(text, "%u %" PRIu32 " ", (unsigned)values[end - 1], end);
    }
    buffer_append_text(text, "\n");
}

void shard_text_add_map(struct buffer *text, const struct shard_map *map)
{
    buffer_printf(text, "%" PRIu64 " %" PRIu64 " %" PRIu64 " \n", map->version.epoch,
                  map->version.token, map->version.slots);
    for (const struct shard *s = map->shards; s < map->shards + map->shard_count; s++) {
        buffer_printf(text, "%s ", s->name);
        for (uint32_t i = s->first_node; i < s->first_node + s->node_count; i++)
            buffer_printf(text, "%s %u ", map->nodes[i].host, (unsigned)map->nodes[i].port);
        buffer_append_text(text, "\n");
    }
    buffer_append_text(text, "\n");
    shard_text_add_runs(text, map->owners);
}

static bool take_map_number(struct bytes *line, uint64_t most, uint64_t *number)
{
    return bytes_parse_u64(bytes_take_until(line, ' '), number) && *number <= most;
}

/* name: zeroed. */
static bool take_map_name(struct bytes *line, char *name, size_t size)
{
    struct bytes word = bytes_take_until(line, ' ');
    for (size_t i = 0; i < word.size; i++) {
        if (i + 1 == size || word.data[i] < '!' || word.data[i] > '~')
            return false;
        name[i] = (char)word.data[i];
    }
    return word.size > 0;
}

bool shard_text_take_runs(struct bytes *text, uint8_t values[SHARD_SLOTS], uint32_t limit)
{
    struct bytes line = bytes_take_until(text, '\n');
    for (uint64_t first = 0, value = 0, end = 0; first < SHARD_SLOTS; first = end) {
        if (!take_map_number(&line, UINT8_MAX, &value) || value >= limit ||
            !take_map_number(&line, SHARD_SLOTS, &end) || end <= first)
            return false;
        memset(values + first, (int)value, end - first);
    }
    return line.size == 0;
}

bool shard_text_take_version(struct bytes *text, struct shard_version *version)
{
    struct bytes line = bytes_take_until(text, '\n');
    bool valid = take_map_number(&line, INT64_MAX, &version->epoch) &&
                 take_map_number(&line, UINT64_MAX, &version->token) &&
                 take_map_number(&line, UINT64_MAX, &version->slots);
    if (!valid)
        *version = (struct shard_version){};
    return valid;
}

static bool take_map_shard(struct bytes line, struct shard_map *map)
{
    struct shard *s = &map->shards[map->shard_count];
    if (map->shard_count == SHARDS_MAX || !take_map_name(&line, s->name, sizeof s->name) ||
        shard_map_index(map, bytes_text(s->name)) < map->shard_count)
        return false;
    for (s->first_node = map->node_count; line.size > 0; s->node_count++, map->node_count++) {
        struct shard_node *n = &map->nodes[map->node_count];
        uint64_t port = 0;
        if (s->node_count == SHARD_NODES_MAX || map->node_count == SHARD_MAP_NODES_MAX ||
            !take_map_name(&line, n->host, sizeof n->host) ||
            !take_map_number(&line, UINT16_MAX, &port))
            return false;
        n->port = (uint16_t)port;
        n->shard = (uint8_t)map->shard_count;
    }
    map->shard_count++;
    return s->node_count > 0;
}

bool shard_text_take_map(struct bytes *text, struct shard_map *map)
{
    memset(map, 0, sizeof *map);
    bool valid = shard_text_take_version(text, &map->version);
    for (struct bytes line; valid && (line = bytes_take_until(text, '\n')).size > 0;)
        valid = take_map_shard(line, map);
    if (!valid || !shard_text_take_runs(text, map->owners, map->shard_count))
        return false;
    shard_map_seal(map);
    return true;
}
