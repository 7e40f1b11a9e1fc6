#include "tunnel_ends.h"

#include "kv/base/check.h"

#define FIRST_COMMANDS "CLIENT SETNAME first\nINCR n\nBLPOP jobs 0\n"

static void give_map(struct pair *p)
{
    struct node *n = p->nodes[0].node;
    struct shard_map *map = allocator_zalloc(n->replica.allocator, sizeof *map);
    CHECK(map != nullptr);
    shard_map_init_whole(map, "a");
    shard_map_seal(map);
    migration_use_file(&n->clients, map, p->now);
}

void tunnel_ends_open(struct tunnel_ends *e, uint8_t choices)
{
    e->end = (enum tunnel_end)((choices & ENDS_MASK) % ENDS_COUNT);
    pair_open(&e->pair, (choices & ENDS_HAVE_LOG) != 0 || tunnel_ends_are_peers(e) ? 2 : 1);
    rig_start_nodes(&e->pair);
    if ((choices & ENDS_HAVE_MAP) != 0 && !tunnel_ends_are_peers(e))
        give_map(&e->pair);
    rig_open(&e->rig, &e->pair, tunnel_ends_are_peers(e) ? 0 : 1);
    e->rig.stalled[0] = e->end == END_ASKING_GATEWAY;
    if (tunnel_ends_are_peers(e)) {
        CHECK(visitor_open(&e->visitor, &e->pair, 1));
        visitor_ask(&e->visitor, FIRST_COMMANDS);
    } else {
        rig_ask(&e->rig, 0, FIRST_COMMANDS);
    }
}

void tunnel_ends_close(struct tunnel_ends *e)
{
    if (tunnel_ends_are_peers(e))
        session_close(&e->visitor.session);
    rig_close(&e->rig);
    pair_close(&e->pair);
}
