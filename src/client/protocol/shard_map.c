/* Slots of keys, and questions to the map of the shards. */
#include "kv/client/shard_map.h"

#include "kv/base/hash.h"

#include <stdio.h>

/* CRC-16/XMODEM. Its polynomial x^16 + x^12 + x^5 + 1 has so few terms that a byte needs no table. */
static uint16_t slot_checksum(struct bytes text)
{
    unsigned crc = 0;
    for (size_t i = 0; i < text.size; i++) {
        unsigned x = (crc >> 8) ^ text.data[i];
        x ^= x >> 4;
        crc = ((crc << 8) ^ (x << 12) ^ (x << 5) ^ x) & 0xffff;
    }
    return (uint16_t)crc;
}

uint16_t shard_slot_of(struct bytes key)
{
    const uint8_t *open = key.size == 0 ? nullptr : memchr(key.data, '{', key.size);
    if (open != nullptr) {
        struct bytes rest = bytes_after(key, (size_t)(open - key.data) + 1);
        const uint8_t *close = memchr(rest.data, '}', rest.size);
        if (close != nullptr && close != rest.data)
            key = bytes_of(rest.data, (size_t)(close - rest.data));
    }
    return slot_checksum(key) % SHARD_SLOTS;
}

void shard_map_init_whole(struct shard_map *map, const char *name)
{
    map->shard_count = 1;
    snprintf(map->shards[0].name, sizeof map->shards[0].name, "%s", name);
    shard_map_seal(map);
}

/* A sum does not depend on the order of its terms. */
void shard_map_seal(struct shard_map *map)
{
    uint64_t names[SHARDS_MAX] = {}, sum = 0;
    for (uint32_t i = 0; i < map->shard_count; i++) {
        names[i] = hash_key(bytes_text(map->shards[i].name));
        map->shards[i].slot_count = 0;
    }
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        sum += hash_mix(names[map->owners[slot]], slot);
        map->shards[map->owners[slot]].slot_count++;
    }
    map->version.slots = sum;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct shard_node *n = &map->nodes[i];
        sum += hash_mix(names[n->shard], hash_seeded(bytes_text(n->host), n->port));
    }
    map->digest = sum == 0 ? 1 : sum;
}

uint32_t shard_map_range_end(const struct shard_map *map, uint32_t first)
{
    uint32_t end = first + 1;
    while (end < SHARD_SLOTS && map->owners[end] == map->owners[first])
        end++;
    return end;
}

uint32_t shard_map_index(const struct shard_map *map, struct bytes name)
{
    uint32_t i = 0;
    while (i < map->shard_count && !bytes_equal(name, bytes_text(map->shards[i].name)))
        i++;
    return i;
}

void shard_map_add(struct shard_map *map, const struct shard_map *from, uint32_t shard)
{
    const struct shard *s = &from->shards[shard];
    if (shard_map_index(map, bytes_text(s->name)) < map->shard_count ||
        map->shard_count == SHARDS_MAX || map->node_count + s->node_count > SHARD_MAP_NODES_MAX)
        return;
    map->shards[map->shard_count] = *s;
    map->shards[map->shard_count].first_node = map->node_count;
    for (uint32_t i = 0; i < s->node_count; i++) {
        map->nodes[map->node_count] = from->nodes[s->first_node + i];
        map->nodes[map->node_count++].shard = (uint8_t)map->shard_count;
    }
    map->shard_count++;
}

void shard_map_drop(struct shard_map *map, uint32_t shard)
{
    const struct shard gone = map->shards[shard];
    map->node_count -= gone.node_count;
    for (uint32_t i = gone.first_node; i < map->node_count; i++) {
        map->nodes[i] = map->nodes[i + gone.node_count];
        map->nodes[i].shard--;
    }
    map->shard_count--;
    for (uint32_t i = shard; i < map->shard_count; i++) {
        map->shards[i] = map->shards[i + 1];
        map->shards[i].first_node -= gone.node_count;
    }
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        map->owners[slot] = (uint8_t)(map->owners[slot] - (map->owners[slot] > shard));
    map->own = (uint8_t)(map->own - (map->own > shard));
    shard_map_seal(map);
}

bool shard_map_copy_slots(struct shard_map *map, const struct shard_map *from)
{
    for (uint32_t first = 0, end; first < SHARD_SLOTS; first = end) {
        uint32_t owner = shard_map_index(map, bytes_text(from->shards[from->owners[first]].name));
        if (owner == map->shard_count)
            return false;
        end = shard_map_range_end(from, first);
        memset(map->owners + first, (int)owner, end - first);
    }
    map->version = from->version;
    shard_map_seal(map);
    return true;
}

struct shard_node *shard_map_find(struct shard_map *map, const char *host, uint16_t port)
{
    for (uint32_t i = 0; i < map->node_count; i++) {
        if (map->nodes[i].port == port && strcmp(map->nodes[i].host, host) == 0)
            return &map->nodes[i];
    }
    return nullptr;
}

void shard_map_inherit(struct shard_map *map, struct shard_map *old)
{
    for (uint32_t i = 0; i < map->node_count; i++) {
        struct shard_node *n = &map->nodes[i];
        const struct shard_node *was = shard_map_find(old, n->host, n->port);
        uint8_t shard = n->shard;
        if (was == nullptr || strcmp(old->shards[was->shard].name, map->shards[shard].name) != 0)
            continue;
        *n = *was;
        n->shard = shard;
        n->due_mono_ms = n->soonest_mono_ms; /* it probably has a new map, too */
    }
}

const struct shard_node *shard_map_best(const struct shard_map *map, uint32_t shard)
{
    const struct shard_node *nodes = &map->nodes[map->shards[shard].first_node], *best = nodes;
    for (uint32_t i = 1; i < map->shards[shard].node_count; i++)
        best = nodes[i].health > best->health ? &nodes[i] : best;
    return best;
}

uint64_t shard_run_of(uint64_t origin)
{
    return hash_checksum(bytes_of(&origin, sizeof origin)) + UINT64_C(1);
}

bool shard_node_disagrees(const struct shard_map *map, const struct shard_node *n)
{
    return n->health == SHARD_NODE_WRONG || (shard_node_answers(n) && n->digest != map->digest);
}

bool shard_is_down(const struct shard_map *map, uint32_t shard)
{
    if (map->node_count == 0)
        return false;
    enum shard_health best = shard_map_best(map, shard)->health;
    return best != SHARD_NODE_UNKNOWN && best < SHARD_NODE_SERVES;
}
