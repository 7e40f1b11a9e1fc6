/* The checker: a small model of the data that each node may have. It knows what clients have written, and
 * compares this with the stores. It shares no code with them.
 *
 * The invariants, by their numbers:
 *   1 once the cluster is idle, all nodes have the same data and equal digests
 *   2 each key has the greatest record that any running node has merged
 *   3 a node replaces a record only by a greater one, so the order of merging does not matter
 *   4 every value was written by a client, and no key is deleted without a reason
 *   5 two records with the same origin and stamp have the same content
 *   6 the stamps of a node increase, and exceed all stamps that it has merged
 *   7 a node merges no record whose stamp is further ahead of its own stamps than --max-clock-drift
 *   8 a deleted or expired value cannot be read again
 *   9 a node drops a tombstone only if the rules allow it
 *  10 of each record that its vector covers, a node has this record or a greater one
 *  11 an acknowledged write is on as many nodes as the reply says, and survives crashes as --fsync promises
 *  12 counting anew gives the same digests
 *  13 a node sends its own records in order, and only what the protocol allows
 *  14 memory is limited and freed, and clients get their replies
 *  15 once all faults are over, the nodes converge in time, and then exchange no more records
 *  16 a node or client that is refused changes no data
 *  17 the same seed gives the same run
 *  18 after a crash, the disk has all durable data, and intact files do not count as damaged
 *  19 a node that has started answers clients only once it has the data of all peers that it could reach
 *  20 a subscriber gets each message once, in the order in which it was published, and after the writes before it
 *  21 a change of the expiry never undoes a SET or DEL: the value from before it does not come back
 *  22 no increment and no field is lost
 *  23 no part of a key comes back after it was deleted
 *  24 loading a node's own disk gives the data that the node has
 *  25 no vector is ahead of all clocks
 *  26 a key expires if every writer has set an expiry; a new key has no old expiry; a replaced list is no mix
 *  27 no node, disk or backup has half of a request, unless the node catches up by a delta
 *
 * With streams, HyperLogLogs and bitmaps (visits.h):
 *  33 what any node has added is on all nodes, and clients read the same on all of them; an evicted key goes whole
 *     (evictions.h)
 *
 * With short lives of keys (lives.h):
 *  35 a key that is renewed in time lives, whole, on every node that has the renewal
 *  36 a key from which no client removes anything keeps its elements and its expiry
 *  37 a key that is created again after its expiry is visible, without anything of its old life
 *  38 a key that clients write as all types is the same on all nodes
 *
 * With fields that expire (fields.h), and functions (libraries.h):
 *  41 a node shows exactly the fields that are not due by its clock; nodes that have all writes show the same
 *  42 if each writer has all earlier writes, a hash behaves as in Redis
 *  43 the last write or deadline of a field wins, a renewal undoes no write, and no increment is lost, is back or counts twice
 *  44 a field expires if every writer has set a deadline
 *  45 freeing a due field changes nothing that clients see
 *  46 a node runs the newest version of a library that it has had; in the end, all nodes run the same functions
 *  47 each node has the stored users of a committed change, and never goes back to earlier ones: users.c
 *  55 a trim removes its range, and loses, doubles or brings back nothing that other nodes have written: trims.h
 *  56 a deleted job does not come back; on the leader port, a job stays until all groups have acknowledged it, and SET with
 *     IFNE reports each change once: queues.h
 *  57 each kind of export has the keys, types, values and expiries that clients see: exports.h
 *  58 a node announces the expiry of a string once: announced.h
 *  59 a tracking client keeps no stale key, and drops its cache when it loses its leader: caches.c
 *
 * With strangers and copies (clusters.h):
 *  65 no record crosses from one cluster into another, and production keeps its keys and its members
 *
 * With cache-keys (kept_keys.h):
 *  66 no other key is evicted, and in a calm cluster no write lacks memory
 *
 * With a history (keeping.h):
 *  48 a rewind gives a state that the node had, with whole requests, also from files with gaps; before a flush, one without it
 *  49 it names the moment of this state, which is neither after the wanted one nor needlessly early; it refuses no time in
 *     the range that the node reports
 *  50 the history keeps its bounds, its files never change, and it never makes the node refuse a write; the files before
 *     the largest flush go only by their age, or on a full disk
 *
 * With a leader port (leader.h):
 *  28 the requests that count form one sequence that respects real time. A request without a reply takes effect before
 *     the next leader's first reply, or never; a refused one never runs
 *  29 a model of Redis gives the same replies to this sequence, and ends with the same data as each node
 *  30 a minority of the voters gives no answer; a node that is alone refuses in time, and its local port takes writes
 *  31 once all faults are over, the clients of every leader port get answers
 *  32 a leader that stops in a calm cluster answers every command that it has run, and hands over
 *  34 clients of the local ports see only requests that count, and wait for no other node. The sweep waits only for
 *     large requests, and not for long
 *  39 if most voters are healthy and connected, a write is answered within a bounded time
 *  40 in the end, all nodes vote that were not forgotten since their start
 *  64 with --fsync always, neither port shows a write of the node's local port before its sync: retries.h
 * 28, 29, 30 and 34 end for a run if no voter has a committed write, or at a limit of the design: see leader_limits.c. */
#ifndef CHECKER_H
#define CHECKER_H

#include "sim.h"

void checker_open(struct sim *s);
void checker_close(struct sim *s);

enum write_kind { WRITE_VALUE, WRITE_DELETE, WRITE_EXPIRY };

/* A client of the node has just written the record with that stamp to that key.
 * value: what it gave; borrowed. Of WRITE_VALUE only. */
void checker_issued(struct sim *s, const struct sim_node *n, uint32_t key, uint64_t stamp,
                    enum write_kind kind, struct bytes value);

/* A reply has said that so many other nodes have the client's write with this stamp. */
void checker_acked(struct sim *s, const struct sim_node *n, uint64_t stamp, uint32_t peers);

/* A run has begun, with what its disk has given; or is about to end. */
void checker_started(struct sim *s, const struct sim_node *n);
void checker_stopped(struct sim *s, struct sim_node *n);

/* checker_join.c */
/* Notes that the node cannot reach all of its peers. */
void checker_upset(struct sim *s, const struct sim_node *n);
void checker_upset_all(struct sim *s);
/* A client has got an answer that needs the data. */
void checker_served(struct sim *s, const struct sim_node *n);

/* checker_disk.c */
/* A client was told that its write with that stamp is done. */
void checker_promised(struct sim *s, const struct sim_node *n, uint64_t stamp);
/* Power was cut since the last start. */
void checker_power_cut(struct sim *s, const struct sim_node *n);
/* The disk was harmed, or is an older one: it owes nothing of what was. */
void checker_disk_void(struct sim *s, const struct sim_node *n);

/* Something has happened at the node: what holds at any moment is checked. */
void checker_look(struct sim *s, struct sim_node *n);

/* Before a turn: a node that has too many tombstones can drop one in the turn after it has merged it. */
void checker_look_at_keys(struct sim *s, struct sim_node *n);

/* What a node holds and whom it counts among its members, as one number that is not 0; and that a
 * peer was refused since, which shall have changed nothing of it. */
/* purges: a flush has left keys, which any look at the store may free. The digest changes then, but the data does not. */
uint64_t checker_state(const struct sim_node *n, bool purges);
void checker_refused(struct sim *s, const struct sim_node *n, uint64_t state_before, bool purges);

/* A GET was answered. */
void checker_read(struct sim *s, const struct sim_node *n, uint32_t key, struct bytes reply);

/* A link was ended with a reason. */
void checker_link_ended(struct sim *s, const char *reason);

/* Returns the latest time that any clock has shown, in Unix ms. */
uint64_t checker_latest_ms(const struct sim *s);

/* All is calm: what holds then is checked. */
void checker_quiescent(struct sim *s);

/* Whether all nodes hold the same by now; for waiting. */
bool checker_is_converged(struct sim *s);

/* Whether no node holds a tombstone that could go. */
bool checker_is_swept(struct sim *s);

#endif
