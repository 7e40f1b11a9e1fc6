/* Shares the frequencies of keys, so that an -lfu policy keeps a key that is popular on any node.
 *
 * If a use has raised a frequency, the node sends the new one to its linked peers, and these keep the greater one. So
 * the uses on all nodes add up. A frequency is a logarithm, so few uses cause a message. A peer that misses one gets
 * the next. When a peer has caught up, it gets the frequencies of all keys that were used. */
#ifndef KV_PEER_FREQUENCIES_H
#define KV_PEER_FREQUENCIES_H

#include "kv/base/moment.h"

struct mesh;

/* Sends the frequencies that have risen since the last call, and some of the others. Returns true if more are due. */
bool frequencies_send(struct mesh *mesh, struct moment now);

#endif
