/* One gateway without a cluster. The test plays its nodes and its clients. No time passes by itself. */
#ifndef LOBBY_H
#define LOBBY_H

#include "failing_allocator.h"
#include "unit.h"

#include "kv/gateway/gateway.h"

#define LOBBY_PORT        6379u
#define LOBBY_TIMEOUT_MS  UINT64_C(2000) /* --leader-timeout */
#define LOBBY_ELECTION_MS UINT64_C(9000)

struct lobby {
    struct failing_allocator memory;
    struct gateway *gateway;
    struct gateway_carrier *a, *b, *c; /* to the given addresses 10.0.0.1, 10.0.0.2 and 10.0.0.3 */
    struct greeting news; /* what the nodes say; at first, it names these three */
    struct moment now;
    bool is_leader_silent;
    struct gateway_client clients[8];
    size_t client_count;
    bool have_gone; /* all clients have closed their sockets */
    char text[NOTICE_TEXT_BYTES];
};

/* Defines a test of `l`, whose gateway has not dialled yet. */
#define LOBBY_TEST(name)                                                                           \
    static void name##_body(struct lobby *l);                                                      \
    TEST(name)                                                                                     \
    {                                                                                              \
        struct lobby l;                                                                            \
        lobby_open(&l);                                                                            \
        name##_body(&l);                                                                           \
        lobby_close(&l);                                                                           \
    }                                                                                              \
    static void name##_body(struct lobby *l)

void lobby_open(struct lobby *l);
/* Fails the test if memory was not given back. */
void lobby_close(struct lobby *l);
void lobby_reset(struct lobby *l);

/* Lets the time pass in ticks. Closes finished carriers, and dials none. */
void lobby_pass(struct lobby *l, uint64_t ms);

/* --- nodes. Unless a carrier is connected, these dial it first, whether that is due or not --- */

void lobby_connect(struct lobby *l, struct gateway_carrier *c);
void lobby_say(struct lobby *l, struct gateway_carrier *c, const char *text);
void lobby_send_frame(struct lobby *l, struct gateway_carrier *c, enum frame_type type,
                      struct bytes payload);
/* These send l->news: by itself; as the leader's answer; as a follower's answer. */
void lobby_greet(struct lobby *l, struct gateway_carrier *c);
void lobby_lead(struct lobby *l, struct gateway_carrier *c);
void lobby_hint(struct lobby *l, struct gateway_carrier *c);
/* The connection ends. */
void lobby_break(struct lobby *l, struct gateway_carrier *c);

/* --- clients --- */

/* A new client sends the text. */
struct gateway_client *lobby_client(struct lobby *l, const char *text);
/* Takes the client's output. Borrowed until the next call. */
const char *lobby_output(struct lobby *l, struct gateway_client *client);

#endif
