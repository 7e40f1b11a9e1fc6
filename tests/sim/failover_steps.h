/* The steps of which the stories of --mode failover consist. They are in failover_stories.c. */
#ifndef FAILOVER_STEPS_H
#define FAILOVER_STEPS_H

#include "dialogues.h"

#define REPLY_MS    300u
#define ELECTION_MS 12000u
#define LONG_MS     100000u /* longer than a story */

/* Gives each seat a new dialogue, with a state drawn from these requests. Returns the leader. */
struct sim_node *gather(struct sim *s, uint32_t asks);
/* Each open dialogue shows its state and its diary. A last message shows whether a subscriber has missed one. */
void finish(struct sim *s);

struct dialogue *first_at(struct sim *s, const struct sim_node *n);
void await_replies(struct sim *s);
/* The dialogues of this node may close. n: NULL = all. */
void let_close(struct sim *s, const struct sim_node *n);

/* The leader goes on with the gateways and this follower, but they no longer hear it. */
void mute(struct sim *s, const struct sim_node *leader, const struct sim_node *follower);
/* What is on its way from the leader is lost. */
void kill_leader(struct sim *s, struct sim_node *leader, uint32_t down_ms);
void await_successor(struct sim *s, const struct sim_node *leader);

/* These wait for the next leader. */
void crash(struct sim *s, struct sim_node *leader);
/* The next leader dies when it has only just taken the connections. */
void crash_twice(struct sim *s, struct sim_node *leader);
void fail_somehow(struct sim *s, struct sim_node *leader);

#endif
