/* Recognizes a blocked client by its unanswered input. The entrance cannot ask a leader that has died. */
#ifndef KV_PEER_TUNNEL_WAITING_INPUT_H
#define KV_PEER_TUNNEL_WAITING_INPUT_H

#include "kv/base/bytes.h"

/* True if the input has no command, or begins with a blocking one. input: of either protocol, from the start of a request. */
bool input_only_waits(struct bytes input);

/* True if the input begins with XREAD, and has the word $ or +. */
bool input_may_read_from_now(struct bytes input);

#endif
