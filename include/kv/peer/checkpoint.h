/* Checkpoints and tickets: what a connection needs to outlive its leader. docs/internals/failover.md has the rules.
 *
 * The *entrance* is the node or gateway that has the client's socket. The leader gives it a checkpoint with each batch of
 * replies. The entrance shows the last one to the next leader, in a ticket. */
#ifndef KV_PEER_CHECKPOINT_H
#define KV_PEER_CHECKPOINT_H

#include "kv/data/oplog.h"
#include "kv/peer/frame.h"

#define CHECKPOINT_BYTES           38u
#define CHECKPOINT_STATE_BYTES_MAX (1u << 20)
#define TICKET_BYTES_MAX           (48 + CHECKPOINT_BYTES + CHECKPOINT_STATE_BYTES_MAX)

/* Why a connection is closed instead of resumed. Frames and the log carry these numbers. */
enum obstacle {
    OBSTACLE_NONE,
    OBSTACLE_TRANSACTION, /* the state lacks it, or a watched key may have changed */
    OBSTACLE_UNFINISHED, /* a command has run, and its reply is not complete */
    OBSTACLE_NEWEST_ENTRY, /* XREAD waits with $ or + */
    OBSTACLE_OBSERVER, /* a tracker with RESP2 or REDIRECT, its target, a monitor, or a subscriber of Sentinel's news */
    OBSTACLE_STATE, /* the state is too large, has not arrived, or is that of a tool */
    OBSTACLE_INPUT, /* the entrance has not kept all unanswered input */
    OBSTACLE_REPLY, /* the client has a part of a reply, and the log lacks the rest */
    OBSTACLE_DOUBT, /* the log does not show whether the unanswered input has run */
    OBSTACLE_LOGIN, /* the user or its password has gone */
    OBSTACLE_SCRIPT, /* the next leader lacks a script */
    OBSTACLE_REPEAT, /* a command that acts outside the log may have run */
    OBSTACLE_MESSAGE, /* a subscriber may have missed a message */
    OBSTACLE_VERSION, /* no longer occurs; frames and metrics keep its place */
    OBSTACLE_NO_LEADER,
    OBSTACLE_NO_ROOM, /* --max-clients, or out of memory */
    OBSTACLE_ENDED, /* the client has gone, or the connection was about to end */
    OBSTACLE_CRASHES, /* two leaders have died with its request; only entrances use it */
    OBSTACLES
};

/* Returns a word for metrics. */
const char *obstacle_name(enum obstacle obstacle);

/* What has become of the connections that have lost their leader. */
struct resume_counts {
    uint64_t resumed, closed[OBSTACLES];
};

/* The commands before `input` have run, and no later one. Offsets count from the beginning of the connection. */
struct checkpoint {
    uint64_t input, output;
    struct oplog_position position; /* the output has all that the log has for it up to here */
    uint32_t state; /* the number of the session's state; 0 = that of a new connection */
    enum obstacle obstacle;
    bool is_final; /* the leader runs no more of the input */
    bool tracks; /* the client caches keys, so it must hear when it may miss an invalidation */
};

/* The push of RESP3 with which a client drops its whole cache. */
#define CHECKPOINT_DROP_CACHE ">2\r\n$10\r\ninvalidate\r\n_\r\n"

void checkpoint_put(struct buffer *out, const struct checkpoint *point);
struct checkpoint checkpoint_read(struct frame_reader *from);

/* A checkpoint on its way, with the news of the state. Only a leader can read these bytes. */
struct checkpoint_news {
    struct checkpoint point;
    struct buffer state; /* to be appended to the state that the entrance has … */
    bool replaces; /* … or to take its place */
    bool is_set;
};

/* Lets `into` have the effect of both, and clears `from`. Check buffer_failed(&into->state). */
void checkpoint_news_move(struct checkpoint_news *into, struct checkpoint_news *from);

/* Opens a tunnel. Its input begins at point.input. */
struct ticket {
    uint64_t term; /* any other term refuses the ticket */
    uint64_t id; /* of the connection, in receipts */
    bool resumes; /* otherwise the connection is new, and the rest is 0 */
    struct checkpoint point;
    uint64_t output; /* so much has reached the entrance */
    uint64_t doubt_term; /* terms up to this one may have run input after the point; 0 = none has */
    uint64_t repeated; /* a leader may have seen the input before this offset */
    uint32_t waited_ms; /* for so long, the first command has waited */
    struct bytes state; /* borrowed */
};

void ticket_put(struct buffer *out, const struct ticket *ticket);
/* Takes all the rest. */
struct ticket ticket_read(struct frame_reader *from);

#endif
