/* Finds peers in SRV records of DNS, with c-ares. These contain host names and ports, and the C library
 * cannot look them up. It looks up the host names: dial.h. */
#ifndef KV_SERVER_DISCOVER_DNS_H
#define KV_SERVER_DISCOVER_DNS_H

#include "look_up.h"
#include "watch.h"

#include <sys/select.h> /* ares.h needs it */

#include <ares.h>

struct dns {
    struct look_up *look_up; /* borrowed */
    ares_channel channel; /* NULL = no look-up is running */
    struct watches watches;
    bool answered;
    int status; /* of the answer: ARES_SUCCESS … */
    bool absent; /* DNS has answered that there are no such records */
};

/* Starts a look-up. dns->look_up must be set. dns must stay where it is. */
void dns_start(struct dns *dns);

/* Runs the timeouts of c-ares. */
void dns_tick(struct dns *dns);

/* Ends the look-up without calling look_up->ended. */
void dns_close(struct dns *dns);

#endif
