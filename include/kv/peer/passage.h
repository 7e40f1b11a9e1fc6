/* A passage: a client's connection at its entrance, from leader to leader. Nodes and the gateway share this code.
 *
 *                      passage_open()              the tunnel is cut
 *     PASSAGE_NEW ----------------------> PASSAGE_OPEN <----------> PASSAGE_CUT
 *                                              |      passage_open()     |
 *                                              +----> PASSAGE_ENDED <----+
 *
 * It keeps the last checkpoint and the input after it. Whether that input has run, only a leader can say. */
#ifndef KV_PEER_PASSAGE_H
#define KV_PEER_PASSAGE_H

#include "kv/base/moment.h"
#include "kv/peer/tunnel.h"

/* With more unanswered input, the connection does not outlive its leader. */
#define PASSAGE_KEPT_BYTES (1u << 20)

/* Input that may wait for a leader. Beyond it, the client is not read. */
#define PASSAGE_WAITING_BYTES (16u << 10)

/* A request may have caused the death of a leader up to so long after it was sent. To run out of memory takes time. */
#define PASSAGE_SUSPECT_MS 60000u

enum passage_state { PASSAGE_NEW, PASSAGE_OPEN, PASSAGE_CUT, PASSAGE_ENDED };

struct passage {
    enum passage_state state;
    struct tunnel *tunnel; /* owned; only while it is open */
    struct resume_counts *counts; /* borrowed */
    uint64_t id;
    uint64_t term; /* of the last tunnel */
    struct checkpoint_news last; /* with the whole state */
    struct buffer kept; /* the end of the input */
    uint64_t input, output; /* so many bytes have come from the client, and gone to it */
    uint64_t forwarded; /* the input before this offset may have run */
    uint64_t repeated; /* as in struct ticket */
    uint64_t waits_mono_ms; /* since when the first unanswered command waits */
    uint64_t opened_mono_ms, cut_mono_ms; /* of the last tunnel */
    uint64_t suspect; /* the input before this offset was sent to a leader that has died */
    uint8_t crashes; /* so many leaders have died with the same request */
    bool is_seen; /* since waits_mono_ms, a checkpoint has come that has not answered it */
    bool was_lost; /* tunnel.is_lost of the last tunnel, until the next leader is known */
    bool is_resuming; /* since the cut, no leader has accepted it */
    bool has_yielded; /* the leader has said that `term` is over */
    bool input_ended;
    uint8_t marked; /* tunnel.marked of the last tunnel */
};

/* id: no other connection of the cluster has it. */
void passage_init(struct passage *p, struct allocator *allocator, struct resume_counts *counts,
                  uint64_t id);

/* drops_input: the leader does not get the input that the tunnel has not sent yet. */
void passage_close(struct passage *p, bool drops_input);

/* Makes a new passage a cut one: for a client whom this node has served as the leader of the term. last: final; emptied.
 * The caller then sends the input after it. out: as for passage_receive(). */
void passage_take_over(struct passage *p, struct moment now, uint64_t term,
                       struct checkpoint_news *last, struct buffer *out);

/* --- the client --- */

/* True if the client is a gateway, which this node relays. */
static inline bool passage_is_relay(const struct passage *p)
{
    return p->tunnel != nullptr && p->tunnel->is_relay;
}

/* False if out of memory: the connection must close. */
bool passage_send(struct passage *p, struct moment now, struct bytes bytes);
void passage_end_input(struct passage *p);
bool passage_wants_input(const struct passage *p);

/* Call it when the tunnel of an open passage has changed, and when the client has taken replies. Appends replies to `out`
 * if it has room, and in any case when the tunnel has ended. A tracker that loses its leader also gets CHECKPOINT_DROP_CACHE. */
void passage_receive(struct passage *p, struct moment now, struct buffer *out, bool has_room);

/* --- the next leader --- */

/* True if the unanswered input begins with a blocking command with which another tunnel can go on. */
bool passage_can_wait_again(const struct passage *p);

/* True if a cut passage may go to the leader of this term. If not, it waits for another leader, or has ended.
 * The caller must also make sure that the client is still there. */
bool passage_may_resume(struct passage *p, uint64_t term);

/* Opens the tunnel of a new or a cut passage. committed: a position of the log that is. The caller sets the tunnel's owner and
 * addresses. False if out of memory: the passage has ended. */
bool passage_open(struct passage *p, struct moment now, struct tunnels *carrier, uint64_t term,
                  struct oplog_position committed);

/* For a node that is the next leader itself. The ticket borrows from the passage, and `kept` has its input. */
struct ticket passage_ticket(const struct passage *p, struct moment now, uint64_t term);

/* Ends a cut passage, and counts that. */
void passage_give_up(struct passage *p, enum obstacle obstacle);

#endif
