/* One passage without a cluster. The test plays its client, and its leaders at the other end of real tunnels. */
#ifndef ENTRANCE_H
#define ENTRANCE_H

#include "failing_allocator.h"
#include "unit.h"

#include "kv/peer/passage.h"

/* Of the first leader. */
#define ENTRANCE_TERM UINT64_C(7)

/* One end of the carrier. */
struct entrance_end {
    struct failing_allocator memory;
    struct buffer out;
    struct list changed;
    struct tunnels carrier;
};

/* What becomes of the leader's output. */
enum entrance_flow {
    OUTPUT_ARRIVES,
    OUTPUT_IS_LATE, /* it leaves the tunnel, and stays on its way */
    OUTPUT_IS_STUCK /* it stays in the tunnel */
};

struct entrance {
    enum entrance_flow flow;
    struct moment now;
    struct entrance_end here, leader;
    struct resume_counts counts;
    struct passage passage;
    struct buffer replies; /* that the client has got */
    struct tunnel *guest; /* the leader's end of the tunnel; NULL = it has none */
};

/* Defines a test of `e`, whose passage is open to a leader of ENTRANCE_TERM. */
#define ENTRANCE_TEST(name)                                                                        \
    static void name##_body(struct entrance *e);                                                   \
    TEST(name)                                                                                     \
    {                                                                                              \
        struct entrance e;                                                                         \
        entrance_init(&e);                                                                         \
        entrance_connect(&e, ENTRANCE_TERM);                                                       \
        name##_body(&e);                                                                           \
        entrance_close(&e);                                                                        \
    }                                                                                              \
    static void name##_body(struct entrance *e)

/* The passage is new. */
void entrance_init(struct entrance *e);
/* Fails the test if memory was not given back. */
void entrance_close(struct entrance *e);
/* Begins again, as ENTRANCE_TEST does. */
void entrance_reset(struct entrance *e);

/* Delivers the frames of both directions, as far as `flow` allows. Neither end takes the bytes of its tunnel. */
void entrance_deliver(struct entrance *e);
/* Opens the tunnel. committed: as in passage_open(). */
void entrance_open(struct entrance *e, uint64_t term, struct oplog_position committed);
/* The same at the beginning of the term, and delivers. */
void entrance_connect(struct entrance *e, uint64_t term);
/* Returns the ticket that the leader has got. */
struct ticket entrance_ticket(const struct entrance *e);

/* OBSTACLE_NONE: the connection has closed, and no failover is the reason. */
void entrance_assert_closed(const struct entrance *e, enum obstacle obstacle);

/* The client sends a text, or so many zeros. Nothing is delivered. */
void entrance_send(struct entrance *e, const char *text);
void entrance_send_zeros(struct entrance *e, size_t size);

/* The leader sends replies, and these reach the client. */
void entrance_reply(struct entrance *e, const char *replies);
/* The same with a checkpoint after them. */
void entrance_answer(struct entrance *e, const char *replies, struct checkpoint point);
/* The leader closes the tunnel. */
void entrance_end_guest(struct entrance *e);
/* The same, because its term is over. */
void entrance_yield(struct entrance *e);
/* Breaks the carrier, like entrance_lose_leader(), but neither end acts on it yet. */
void entrance_cut(struct entrance *e);
/* The carrier breaks, and output that is on its way is lost. */
void entrance_lose_leader(struct entrance *e);

#endif
