/* Each shard has its own stored users. Slots move only between shards with equal ones: otherwise a user would lose the moved
 * keys, or a deleted one would get them back.
 *
 * Only a new shard gets a copy. It has no slots, and has never stored a user, so it cannot have deleted one. */
#include "../shared/node_users.h"
#include "reshard_state.h"

#define USERS_DIFFER                                                                               \
    "the shards %s and %s differ in these stored users:%s. Compare their ACL STORED, and make "    \
    "them equal with ACL SETUSER or ACL DELUSER"

static void check_room_for_users(struct remote *n, const struct node_users *users)
{
    node_users_replace(n, users->version, buffer_bytes(&users->stored));
}

void reshard_check_users(struct reshard *r)
{
    struct node_users users[SHARDS_MAX];
    uint32_t holders[SHARDS_MAX]; /* whose users each shard has when its slots arrive */
    bool is_checked[SHARDS_MAX][SHARDS_MAX] = {};
    char names[NODE_USERS_NAMES_BYTES];
    if (reshard_map_is_in_force(r))
        return;
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        node_users_read(&users[i], &r->leaders[i]);
        holders[i] = users[i].version == 0 && !reshard_has_slots(r, i) ? SHARDS_MAX : i;
    }
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        uint32_t from = r->current.owners[slot], to = r->map.owners[slot];
        if (is_checked[from][to] || r->leaders[from].status != 0 || r->leaders[to].status != 0)
            continue;
        is_checked[from][to] = true;
        struct bytes moving = buffer_bytes(&users[from].stored);
        if (holders[to] == SHARDS_MAX) {
            holders[to] = from;
            if (moving.size > 0)
                check_room_for_users(&r->leaders[to], &users[to]);
        } else if (node_users_differ(moving, buffer_bytes(&users[holders[to]].stored), names)) {
            steps_object(&r->steps, STATUS_FAILED, nullptr, USERS_DIFFER, r->map.shards[from].name,
                         r->map.shards[holders[to]].name, names);
        }
    }
    for (uint32_t i = 0; i < r->map.shard_count; i++)
        node_users_close(&users[i]);
}

void reshard_share_users(struct remote *from, struct remote *to, uint64_t *copied_version)
{
    struct node_users source, target;
    char names[NODE_USERS_NAMES_BYTES];
    node_users_read(&source, from);
    node_users_read(&target, to);
    struct bytes list = buffer_bytes(&source.stored);
    if (from->status == 0 && node_users_differ(list, buffer_bytes(&target.stored), names)) {
        if (target.version == *copied_version)
            *copied_version = node_users_copy(from, to, target.version, list);
        else
            remote_fail(to, STATUS_FAILED, USERS_DIFFER, from->name, to->name, names);
    }
    node_users_close(&source);
    node_users_close(&target);
}
