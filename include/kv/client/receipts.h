/* Receipts: notes in the log from which the next leader learns which commands of a proxied session have run, and their replies. */
#ifndef KV_CLIENT_RECEIPTS_H
#define KV_CLIENT_RECEIPTS_H

#include "kv/client/session.h"
#include "kv/peer/checkpoint.h"

/* In struct route. */
struct receipts {
    uint64_t logged; /* the output before this offset needs no more receipt */
};

void receipts_init(struct receipts *receipts, struct allocator *allocator);
/* The session ends, but still has its output. */
void receipts_close(struct session *s);

/* --- only for sessions with route.has_checkpoints --- */

/* The session has run the commands of a read. */
void receipts_end_read(struct session *s);
/* These bytes go into the tunnel. */
void receipts_note_sent(struct session *s, struct bytes output);
void receipts_tick(struct session *s, struct moment now);

/* --- at the next leader --- */

struct receipts_found {
    struct checkpoint point; /* of the last receipt, or else of the ticket */
};

/* Searches the log after the ticket's position. Appends to the session's output the replies after ticket->output, as far as
 * they have no hole. The log must be committed up to a term after ticket->doubt_term. */
enum obstacle receipts_find(struct session *s, const struct ticket *ticket,
                            struct receipts_found *found);

/* Call it once the session has its state again. Sends it the messages that it has missed. */
enum obstacle receipts_resume(struct session *s, struct moment now,
                              const struct receipts_found *found);

#endif
