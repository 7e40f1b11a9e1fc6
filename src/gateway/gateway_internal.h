/* Functions that the files of the gateway share. */
#ifndef KV_GATEWAY_GATEWAY_INTERNAL_H
#define KV_GATEWAY_GATEWAY_INTERNAL_H

#include "kv/gateway/shards.h"

#include "kv/base/check.h"
#include "kv/data/config.h"

#include <stdio.h>

#define GATEWAY_NEW_TOKEN                                                                          \
    "run `simple-kv init --token --gateway` on a member, and `simple-kv join` here"

/* The pause between the dials of an address while there is a leader. */
#define GATEWAY_PROBE_MS 5000u

/* True if a tunnel may be opened now. Input that goes to a silent leader would be in doubt. */
static inline bool gateway_has_leader(const struct gateway *g)
{
    return g->leader != nullptr && !g->is_silent;
}

/* True if a silent leader no longer counts as busy. */
static inline bool gateway_leader_is_gone(const struct gateway *g, struct moment now)
{
    return g->is_silent && now.mono_ms - g->heard_mono_ms >= g->election_ms;
}

static inline bool carrier_has_tunnels(const struct gateway_carrier *c)
{
    return c->state == GATEWAY_CARRIER_SERVES || c->state == GATEWAY_CARRIER_DRAINS;
}

static inline bool carrier_is_at(const struct gateway_carrier *c, struct bytes host, uint16_t port)
{
    return c->port == port && bytes_equal(bytes_text(c->host), host);
}

/* other: may be NULL. */
static inline bool carriers_share_address(const struct gateway_carrier *c,
                                          const struct gateway_carrier *other)
{
    return other != nullptr && carrier_is_at(c, bytes_text(other->host), other->port);
}

/* A second carrier to the address of the leader. */
static inline bool carrier_is_twin(const struct gateway_carrier *c)
{
    const struct gateway_carrier *leader = c->gateway->leader;
    return c != leader && carriers_share_address(c, leader);
}

/* carriers.c */
/* Returns the carrier to this address that has no tunnels. Adds one if there is none. NULL if there is no room. */
struct gateway_carrier *carriers_find(struct gateway *g, struct bytes host, uint16_t port);
/* Has all idle carriers dialled at once. */
void carriers_hurry(struct gateway *g);
/* True if its cluster has ever answered at an address that is given now. */
bool carriers_confirm_cluster(const struct gateway *g);
/* Replaces the given addresses of a further shard. */
void carriers_give(struct gateway *g, const struct greeting_shard *row);
/* Without a leader: forgets all refusals, and dials at once. */
void carriers_try_again(struct gateway *g, struct moment now);
/* The leader has accepted the carrier. No other one may serve. */
void carrier_serve(struct gateway_carrier *c, struct moment now);
/* Its leader's term is over. */
void carrier_drain(struct gateway_carrier *c, struct moment now);
/* Ends the attempt or the connection. problem: copied; "" = none. */
void carrier_finish(struct gateway_carrier *c, struct moment now, enum gateway_trouble trouble,
                    const char *problem);
/* There is a sign that a silent leader is not just busy. */
void carriers_doubt_leader(struct gateway *g, struct moment now);
/* True if the node of this carrier may be the only one that has lost a busy leader. */
bool carriers_may_know_better(const struct gateway_carrier *told, struct moment now);
/* Returns the carrier whose problem says most. NULL if none has one. */
const struct gateway_carrier *carriers_worst(const struct gateway *g);
/* True if a client that waits since then has waited for the longest election. */
bool carriers_are_overdue(const struct gateway *g, struct moment now, uint64_t waits_mono_ms);
/* Also true if the nodes say that no election can succeed now. A new client loses nothing by an early error. */
bool carriers_are_hopeless(const struct gateway *g, struct moment now, uint64_t waits_mono_ms);
/* Says why there is no leader. names: may name an address. */
void carriers_describe(const struct gateway *g, struct moment now, bool names,
                       char text[NOTICE_TEXT_BYTES]);
void gateway_carriers_tick(struct gateway *g, struct moment now);
/* Returns when the next dial is due. */
uint64_t carriers_next_due(struct gateway *g);

/* answers.c */
/* Closes the connections that a leader has served. Then only the given addresses count, and may lead to any cluster. */
void answers_forget_cluster(struct gateway *g, struct moment now);

/* ways.c. news, term: the greeting that has just come; hinted_term is still that of the one before. */
#define WAY_TEXT_BYTES 280u
/* Returns the argument of GATEWAY, which says whether a follower may relay this carrier. */
const char *ways_version(const struct gateway_carrier *c, struct moment now);
/* True if the gateway takes this way, on which a new leader has welcomed it. */
bool ways_accept(const struct gateway_carrier *c, struct moment now, const struct greeting *news);
/* A leader has answered on a way that the gateway has not taken. */
void ways_note_passed(struct gateway *g, struct moment now, uint64_t term);
/* Returns true if ways_version() has changed, so that the nodes must be asked again. */
bool ways_tick(struct gateway *g, struct moment now);
/* A carrier has begun to serve, or is about to be finished. */
void ways_note_taken(struct gateway *g, struct moment now);
void ways_note_finished(const struct gateway_carrier *c, struct moment now, bool is_planned);
/* The way in use, or the one about to be taken, has brought a greeting. True if the nodes must be dialled at once. */
bool ways_note_greeting(struct gateway *g, const struct greeting *news);
/* True if the gateway has a relay that it does not want. There must be a leader. */
bool ways_is_detour(const struct gateway *g);
/* Writes the leader's address, and that of its relay. There must be a leader. */
void ways_describe(const struct gateway *g, char text[WAY_TEXT_BYTES]);
/* True if it is time to return to the best way. */
bool ways_seek_best(const struct gateway *g);
/* True if it is also worth dialling this carrier for that. */
bool ways_seek_at(const struct gateway_carrier *c);
/* True if this welcomed carrier stays open, as ways.offer, so that the clients can move to it. */
bool ways_keep_offer(struct gateway_carrier *c, struct moment now, const struct greeting *news);
/* Returns when the offer is over, or MOMENT_NEVER. */
uint64_t ways_offer_due(const struct gateway *g);

/* nearest.c */
void nearest_note_handshake(const struct gateway_carrier *c);
/* Returns a carrier to the member that is much nearer than all others. NULL if none is, or without prefers_nearest. */
const struct gateway_carrier *nearest_find(const struct gateway *g);
/* Returns when to dial an idle carrier in order to measure its distance, or MOMENT_NEVER. */
uint64_t nearest_dial_due(const struct gateway_carrier *c);

/* move.c */
/* Takes the clients to ways.offer if they are ready. True if move_holds_input() may have changed for any of them. */
bool move_step(struct gateway *g, struct moment now);
bool move_holds_input(const struct gateway_client *c);

/* outdated.c */
/* Warns if most given addresses are no members any more. news: from the leader. */
void outdated_check(struct gateway *g, const struct greeting *news);

/* memory.c. news: from the leader. */
void memory_note(struct gateway *g, const struct greeting *news);

/* reach.c */
/* Returns when to try an idle carrier again. There must be a leader. */
uint64_t reach_dial_due(const struct gateway_carrier *c);
/* The carrier is about to be finished, because its node does not answer. */
void reach_note_miss(struct gateway_carrier *c, const char *reason);
/* Answers a greeting of the leader with the unreached members and the version. news: NULL = only the version. */
void reach_report(struct gateway *g, const struct greeting *news);

/* clients.c */
void gateway_clients_tick(struct gateway *g, struct moment now);
/* Ends all connections that a leader has served. No carrier may have tunnels. */
void gateway_clients_give_up(struct gateway *g, struct moment now);
/* If it is astray and has all its replies, the connection ends once they have left. */
void client_end_if_astray(struct gateway_client *c);
/* Gives a client that has had no tunnel yet to another core. */
void client_hand_over(struct gateway_client *c, struct gateway *to);

/* shards.c */
/* Returns the shard of this name, with a core. NULL if there is no room or memory. */
struct gateway_shard *shards_add(struct gateway_shards *s, struct moment now, struct bytes name);
/* Returns the further entry of this name, perhaps without a core. NULL if there is no room. */
struct gateway_shard *shards_enter_further(struct gateway_shards *s, struct bytes name);
void shard_list(struct gateway_shard *shard, struct moment now, bool has_slots);

/* shard_clients.c */
/* Moves or closes the clients whose port leads to another shard now. */
void shard_clients_follow(struct gateway_shards *s);

#endif
