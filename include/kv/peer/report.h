/* Reports: what each node tells its peers about itself, so that any node can describe the whole cluster to an operator.
 * A report is some lines of INFO: see kv/server/description.h. Apart from versions.h, no decision depends on one. */
#ifndef KV_PEER_REPORT_H
#define KV_PEER_REPORT_H

#include "kv/base/buffer.h"

#define REPORT_BYTES_MAX (32u << 10)

/* A link's receiver asks for reports with a SETTING of this name. */
#define REPORT_REQUEST "reports"

struct member;
struct mesh;

struct link_report {
    bool is_requested;
    uint32_t told_checksum; /* sender: of the last report; 0 = it has sent none */
    struct buffer text; /* receiver: the last report */
    bool is_unread; /* receiver: set when a report arrives; the caller may clear it */
};

/* Asks each newly linked peer for its reports. Returns true if a peer waits for this node's first one. */
bool report_request(struct mesh *mesh);

/* Sends this node's report to each peer that wants it, unless that peer has the same text. text: borrowed. */
void report_send(struct mesh *mesh, struct bytes text);

/* Returns the member's last report, borrowed until its link is read. Empty if the member is not linked.
 * Read it with kv/base/fields.h. */
struct bytes report_of(const struct member *m);

#endif
