/* Dials peers: looks up the host name, connects, and starts a link.
 *
 * The C library looks up the names, in a thread. So /etc/hosts and all that /etc/nsswitch.conf names count.
 *
 * A host name in --peers can stand for several nodes: then it has several addresses. Each look-up lists these,
 * and they are dialled like other addresses: see members_begin_list(). One IPv4 and one IPv6 address belong
 * to a single node. If there are more, each address of the kind that --bind has stands for a node. */
#ifndef KV_SERVER_NET_DIAL_H
#define KV_SERVER_NET_DIAL_H

#include "conn.h"

#define DIAL_TIMEOUT_MS 5000u

/* What is known of a peer after attempts at some of its addresses. A later one outweighs those before. */
enum dial_outcome {
    DIAL_UNTRIED,
    DIAL_NO_IPV6, /* this machine has no IPv6, so the address says nothing */
    DIAL_REFUSED, /* no program listens there */
    DIAL_UNKNOWN /* a node may run there */
};

struct dial {
    struct list all; /* in loop.dials */
    struct loop *loop;
    struct address *address; /* in state ADDRESS_DIALING, unless only_lists; borrowed */
    bool only_lists; /* ends after the look-up */
    uv_getaddrinfo_t resolve;
    uv_connect_t connect;
    struct addrinfo *found; /* owned; result of the lookup */
    struct addrinfo *next; /* next result to try */
    bool named; /* they come from a name, so --bind may be tried after them */
    int family; /* that is looked up, or of the current attempt */
    struct conn *conn; /* current attempt, or NULL */
    enum dial_outcome outcome; /* of the attempts so far */
    int error; /* libuv error of the one that counts */
    uint64_t attempt_end_mono_ms; /* of the current attempt */
    uint64_t deadline_mono_ms; /* of all */
    bool resolving;
    bool exists; /* the name exists, perhaps without an address, or the look-up has failed */
};

/* Starts to dial. The result is a link, or a call of link_dial_failed() or link_dial_refused(). */
void dial_start(struct loop *l, struct address *address);

/* Looks up the name of an address with address->list != 0, and only lists the nodes that it stands for. */
void dial_look_up(struct loop *l, struct address *address);

/* Cancels after DIAL_TIMEOUT_MS, or if address->dial_anew is set. */
void dial_tick(struct dial *d, struct moment now);

/* Cancels the attempt; a callback frees d later. A lookup that is already running ends first. */
void dial_cancel(struct dial *d);

#endif
