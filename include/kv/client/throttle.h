/* The throttle: slows down the writers of a node with --max-memory, if their writes would fill the headroom
 * (data/headroom.h). It refuses nothing, and it does not delay the records of peers.
 *
 * - Tombstones must wait for peers, and the changes of a backup for its reader. If they take too much memory, they may
 *   grow only a little in each period of 100 ms. After that, a client that has written in this period waits.
 * - A backlog that follows --max-memory is small, and clients can fill it in one turn. So writers wait until the links
 *   have sent most of it, but they keep a minimum rate, and do not wait for a silent peer.
 * - If the records of peers fill the headroom, the node says in its heartbeats that it is crowded. The writers on all
 *   other nodes then get only the minimum rate. If that is still too much, it says that it is overfull, and they get less.
 * - The evictions for a lowered limit wait before writers have to, and do not use up what the writers may write.
 *
 * Each wait ends by itself, so the node stays writable whatever its peers do. */
#ifndef KV_CLIENT_THROTTLE_H
#define KV_CLIENT_THROTTLE_H

#include "kv/base/moment.h"

#include <stdint.h>

struct clients;
struct command_call;
struct member;

struct throttle {
    bool is_on; /* the node has --max-memory */
    bool holds; /* a session waits: see session.is_throttled */
    uint64_t period_mono_ms; /* when the period began */
    uint64_t period_write; /* replica.last_write at that time */
    uint64_t period_written_bytes; /* replica.written_bytes at that time */
    uint64_t waiting_bytes_max; /* of tombstones and changes, in this period */
    uint64_t written_bytes_max; /* of replica.written_bytes, in this turn */
    uint64_t shrunk_mono_ms; /* when throttle_lets_shrink() last returned true */
    uint64_t waits; /* how often a command had to wait; for INFO */
    uint64_t period_waits; /* `waits` when the period began */
    const struct member *slow_peer; /* for which writers have last waited; NULL = none */
    uint64_t slow_first_mono_ms, slow_last_mono_ms; /* of the latest series of such waits */
};

/* Sets the limits for this turn, and wakes the sessions that may go on. Called once per turn. */
void throttle_turn(struct clients *clients, struct moment now);

/* Returns true if the call must wait. Its session then runs and reads nothing until throttle_turn() wakes it. */
bool throttle_holds(const struct command_call *call);

/* True if the next throttle_turn() will wake a session. Otherwise it can wait for the next tick. */
bool throttle_has_turn(const struct clients *clients);

/* Returns the peer that has been holding back the writers for some seconds, or NULL. */
const struct member *throttle_slow_peer(const struct throttle *t, struct moment now);

/* True if the node may now evict some keys that no write has displaced. This is so at least once in each period. */
bool throttle_lets_shrink(struct clients *clients, struct moment now);

/* Notes that data above the limit has gone. Tombstones may take its place in this period, because the memory does not grow. */
void throttle_note_shrunk(struct throttle *t, uint64_t bytes);

/* Notes that a part of replica.written_bytes is not from clients. */
void throttle_note_background(struct throttle *t, uint64_t written_bytes);

#endif
