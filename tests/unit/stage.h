/* A scene whose real node leads, and has the guest of an entrance.
 *
 * The test decides when the log is committed, what reaches the entrance, and what a ticket says. With five nodes, the leader
 * delegates no reply. */
#ifndef STAGE_H
#define STAGE_H

#include "entrance.h"
#include "scene.h"

#include "kv/client/route.h"

struct stage {
    struct scene s;
    struct entrance e;
    struct clients *clients; /* of the leader */
    uint64_t connections; /* so far; the id of the last one */
    uint64_t script_us; /* the clock of scripts */
    char got[256];
};

/* Defines a test of `g`. A leads five nodes, and has answered the guest's PING. */
#define STAGE_TEST(name) STAGE_TEST_OF(5, name, scene_of(state, A))

/* The same with another scene, whose node must lead. */
#define STAGE_TEST_OF(nodes, name, scene)                                                          \
    static void name##_on_stage(struct stage *g);                                                  \
    PAIR_TEST(nodes, name)                                                                         \
    {                                                                                              \
        struct stage g;                                                                            \
        stage_open(&g, scene);                                                                     \
        name##_on_stage(&g);                                                                       \
        stage_close(&g);                                                                           \
    }                                                                                              \
    static void name##_on_stage(struct stage *g)

/* If the leader has not committed its first entry, the connection is instead one that has lost the last leader. */
void stage_open(struct stage *g, struct scene s);
/* Also stops the node, whose script may still read the clock of the stage. */
void stage_close(struct stage *g);
/* Replaces the connection with a new one, as at the start. */
void stage_reconnect(struct stage *g);

/* These let the leader and the entrance act, and return what the client has got since the last call. No time passes. */
const char *stage_wait(struct stage *g);
const char *stage_send(struct stage *g, const char *text);
/* First, all peers acknowledge the whole log. */
const char *stage_commit(struct stage *g);
/* Sends, and commits. */
const char *stage_ask(struct stage *g, const char *text);

/* A new client of the leader's own leader port sends a request, which is then committed. Returns the reply. */
const char *stage_ask_beside(struct stage *g, const char *text);
/* Such a client begins a script that pauses, and never ends. */
void stage_begin_script(struct stage *g);
/* One tick passes at the leader. */
void stage_tick(struct stage *g);
/* No peer can keep entries any more. */
void stage_stall(struct stage *g);
/* The leader hears of a later term. */
void stage_depose(struct stage *g);

/* The guest runs a request, which is committed. No output reaches the entrance any more. */
void stage_lose_reply(struct stage *g, const char *request);
/* Breaks the carrier, and returns the entrance's ticket. */
struct ticket stage_cut(struct stage *g);
/* Opens the next tunnel with this ticket. The leader has not had a turn yet. */
void stage_show(struct stage *g, struct ticket ticket);
/* Cuts, shows the entrance's ticket, and commits. */
const char *stage_resume(struct stage *g);

/* Of the guest, which must exist. */
struct route *stage_route(const struct stage *g);

#endif
