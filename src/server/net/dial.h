/* Dials peers: connects (connector.h), and starts a link.
 *
 * A host name in --peers can stand for several nodes: then it has several addresses. Each look-up lists these,
 * and they are dialled like other addresses: see members_begin_list(). One IPv4 and one IPv6 address belong
 * to a single node. If there are more, each address of the kind that --bind has stands for a node.
 *
 * If a member's name does not resolve, or not within DIAL_PATIENCE_MS, the node dials the last answer for it: see
 * connector_keep_answer(). If that fails, too, the failed look-up is the result. */
#ifndef KV_SERVER_NET_DIAL_H
#define KV_SERVER_NET_DIAL_H

#include "conn.h"
#include "connector.h"

/* How long a node that has a last answer waits for a look-up, and then for a connection. */
#define DIAL_PATIENCE_MS 1000u

enum dial_job {
    DIAL_CONNECT, /* looks up the host, and connects */
    DIAL_FALL_BACK, /* connects to the last answer */
    DIAL_LIST, /* only looks up the host, and lists its nodes */
    DIAL_AWAIT, /* only awaits a slow look-up, for the next last answer */
    DIAL_KEEP /* holds the last answer for as long as the address has this host; has no connector */
};

struct dial_answer {
    union connector_address addresses[CONNECTOR_ANSWER_MAX];
    uint32_t count;
    uint32_t first; /* each fallback begins with another address */
};

struct dial {
    struct list all; /* in loop.dials */
    struct loop *loop;
    enum dial_job job;
    struct address *address; /* borrowed; in state ADDRESS_DIALING if the job is to connect */
    char host[ADDRESS_HOST_BYTES + 1]; /* the address can get another one, unless it is dialled */
    uint64_t began_mono_ms;
    bool has_tried_bind; /* see may_listen_at_bind() */
    struct connector connector;

    /* DIAL_FALL_BACK and DIAL_KEEP: */
    struct dial_answer last;
    struct member *expected; /* at the last answer. DIAL_KEEP: NULL = no link awaits this check */

    /* DIAL_FALL_BACK: */
    uint32_t tried_count;
    enum connector_outcome look_up_outcome;
    char look_up_reason[MEMBER_REASON_BYTES];
};

/* Starts to dial. The result is a link, or a call of link_dial_failed() or link_dial_refused(). */
void dial_start(struct loop *l, struct address *address);

/* Looks up the name of an address with address->list != 0, and only lists the nodes that it stands for. */
void dial_look_up(struct loop *l, struct address *address);

/* Cancels after CONNECTOR_TIMEOUT_MS, or if address->dial_anew is set. May free d. */
void dial_tick(struct dial *d, struct moment now);

/* Cancels the attempt; d is freed now, or later by a callback. A lookup that is already running ends first. */
void dial_cancel(struct dial *d);

#endif
