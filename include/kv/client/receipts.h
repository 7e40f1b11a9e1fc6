/* Receipts: memos in the log (memos.h) from which the next leader learns which commands of a guest have run, and their replies.
 *
 * The replica names the author of each write by itself. The receipts follow just before the entry is sealed. An author without a
 * later receipt is in doubt. So a missing receipt closes a connection, but never lets a command run twice. */
#ifndef KV_CLIENT_RECEIPTS_H
#define KV_CLIENT_RECEIPTS_H

#include "kv/client/session.h"
#include "kv/peer/checkpoint.h"

/* A receipt has at most so many of the last bytes of the output. A failover can lose a job whose pop has a longer reply. */
#define RECEIPT_REPLY_BYTES (1u << 20)

/* In struct route. */
struct receipts {
    struct list owed; /* in receipt_book.owed */
    uint64_t logged; /* the output before this offset needs no more receipt, or must have none */
    struct buffer sent; /* the last bytes that have gone into the tunnel */
    bool has_sent; /* since the last tick */
    bool hides; /* the reply to its last command may show a password */
    bool may_lack_publish; /* its repeated input may have published beside the log: bypass.h */
};

/* In struct clients. */
struct receipt_book {
    struct list owed; /* struct receipts: of guests that have written since the last seal */
    struct memo_index *index; /* owned; NULL = no ticket has needed one lately */
    uint64_t work; /* of the searches in this tick, in memos */
    uint64_t tick_mono_ms;
    uint64_t guest_mono_ms; /* when a tick has last found a guest; 0 = never */
};

void receipts_init(struct receipts *receipts, struct allocator *allocator);
void receipts_close(struct session *s);

/* Call it once a turn, just before election_seal(). */
void receipts_turn(struct clients *clients, struct moment now);

/* For an entry that ends while this session runs a command: writes the receipts of all other sessions. */
void receipts_write_others(struct session *s, struct moment now);

/* Frees receipt_book.index. */
void receipts_drop_index(struct clients *clients);

/* --- only for sessions with route.has_checkpoints --- */

/* The session has run the commands of a read. */
void receipts_end_read(struct session *s);
/* These bytes go into the tunnel, which has sent all earlier ones. They end at route.output. */
void receipts_note_sent(struct session *s, struct bytes output);
void receipts_tick(struct session *s, struct moment now);

/* The running command has killed the session, whose entrance may not hear of that before the leader dies. */
void receipts_note_kill(struct session *s, struct moment now);

/* --- at the next leader --- */

struct receipts_found {
    struct checkpoint point; /* of the last receipt, or else of the ticket */
    struct buffer news; /* session_state_public_news() of all of them, the oldest first */
};

/* False if searches have taken their share of this tick. Tickets must then wait. */
bool receipts_may_search(const struct clients *clients);

/* Searches the log after the ticket's position. Appends to the session's output the replies after ticket->output, as far as
 * they have no hole. The ticket must be fenced: rule 7 of docs/internals/failover.md. */
enum obstacle receipts_find(struct session *s, const struct ticket *ticket,
                            struct receipts_found *found);

/* For a ticket without unanswered input: returns an obstacle if CLIENT KILL has closed its connection, or if the log
 * cannot show whom a later kill has closed. */
enum obstacle receipts_find_kill(struct clients *clients, const struct ticket *ticket);

/* Call it once the session has its state again. Sends it the messages that it has missed. */
enum obstacle receipts_resume(struct session *s, struct moment now,
                              const struct receipts_found *found);

#endif
