/* `init --rotate` replaces the cluster's password and CA in three steps: see kv/data/rotation.h. A step only writes files that
 * nodes and gateways reload. No new secret crosses the network in the first step, because a thief may read there.
 *
 * From the first step on, a token for members has only the new secrets, and the state file as a setting. A token for gateways
 * has that setting and the new CA's certificate. */
#ifndef KV_TOOLS_SETUP_ROTATION_H
#define KV_TOOLS_SETUP_ROTATION_H

#include "kv/data/rotation.h"
#include "setup.h"

/* A text that is missing is "". */
struct setup_rotation {
    struct rotation state;
    const char *old_cas;
    const char *password, *ca, *ca_key; /* the new ones */
};

/* --- rotate.c --- */

int setup_rotate(struct setup *s);

/* Writes the files, and waits until the node uses them. s->self must be set. */
int rotation_take_step(struct setup *s, const struct setup_rotation *r);
void rotation_name_next_step(const struct setup_rotation *r);

/* --- rotation_join.c --- */

/* `join` with a token for members: takes the token's step if this member lacks it, and otherwise calls setup_join(). */
int setup_rotate_or_join(struct setup *s);

/* --- rotation_files.c --- */

uint64_t rotation_mark_of(const char *text);

/* True if the node has a certificate of the cluster's own CA. */
bool rotation_has_ca(struct setup *s);

/* Reads this member's files. Without the new password in them, r->password is "". */
int rotation_recall(struct setup *s, struct setup_rotation *r);
struct setup_rotation rotation_of_token(const struct setup *s);
struct join_setting rotation_as_setting(struct setup *s, const struct setup_rotation *r);

/* Returns the certificates that members and gateways trust after the step. */
const char *rotation_trusted(struct setup *s, const struct setup_rotation *r);

/* Plans a member's files for the step, and gives the token the password that the node then uses. */
int rotation_plan_step(struct setup *s, const struct setup_rotation *r);

/* Like setup_choose_authority(), but during a rotation, refuses the commands that would sign or spread a certificate. */
int rotation_choose_authority(struct setup *s);

/* Adds the state to the token's settings. */
int rotation_pack(struct setup *s);

/* Gives the token the new secrets of an unfinished rotation. After that, it may not open the other members yet. */
int rotation_put_secrets(struct setup *s);

/* A new member has only the token's secrets, so it has nothing left to do. */
int rotation_plan_new_member(struct setup *s);

/* --- rotation_roll.c --- */

/* Each line of these texts begins with a line break. */
struct rotation_roll {
    const char *access; /* the members and stored users */
    const char *missing; /* what is not ready for the step */
    const char *ahead; /* a member in a later rotation than this machine; nullptr = none */
    bool may_heal; /* something is missing that a failover can explain */
};

/* Asks the leaders of all shards whether this member may take the step. own: its state. Closes s->self->remote. */
struct rotation_roll rotation_call_roll(struct setup *s, const struct shard_map *map,
                                        const struct rotation *own, uint64_t step);

/* Reads the fields of INFO. */
struct rotation rotation_of_info(struct bytes info);

/* --- rotation_gateway.c --- */

int rotation_print_gateway_token(struct setup *s, const struct setup_rotation *r);

/* `join` with that token. */
int setup_rotate_gateways(struct setup *s);

/* Takes the step for a gateway beside this member. Afterwards, `s` describes that gateway. */
int rotation_update_neighbor(struct setup *s, const struct setup_rotation *r);

#endif
