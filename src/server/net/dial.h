/* Dials peers: connects (connector.h), and starts a link.
 *
 * A host name in --peers can stand for several nodes: then it has several addresses. Each look-up lists these,
 * and they are dialled like other addresses: see members_begin_list(). One IPv4 and one IPv6 address belong
 * to a single node. If there are more, each address of the kind that --bind has stands for a node. */
#ifndef KV_SERVER_NET_DIAL_H
#define KV_SERVER_NET_DIAL_H

#include "conn.h"
#include "connector.h"

struct dial {
    struct list all; /* in loop.dials */
    struct loop *loop;
    struct address *address; /* in state ADDRESS_DIALING, unless only_lists; borrowed */
    bool only_lists; /* ends after the look-up */
    bool has_tried_bind; /* see may_listen_at_bind() */
    struct connector connector;
};

/* Starts to dial. The result is a link, or a call of link_dial_failed() or link_dial_refused(). */
void dial_start(struct loop *l, struct address *address);

/* Looks up the name of an address with address->list != 0, and only lists the nodes that it stands for. */
void dial_look_up(struct loop *l, struct address *address);

/* Cancels after CONNECTOR_TIMEOUT_MS, or if address->dial_anew is set. */
void dial_tick(struct dial *d, struct moment now);

/* Cancels the attempt; a callback frees d later. A lookup that is already running ends first. */
void dial_cancel(struct dial *d);

#endif
