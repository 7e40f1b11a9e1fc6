/* Counts the requests in a client's input without keeping it, for a node that only forwards the bytes.
 * A request is an array of RESP, or a line. The count of malformed input is arbitrary: the leader refuses that. */
#ifndef KV_CLIENT_REQUEST_COUNT_H
#define KV_CLIENT_REQUEST_COUNT_H

#include "kv/base/bytes.h"

/* Begins zeroed, between two requests. */
struct request_count {
    uint64_t skipped_bytes; /* the rest of the current word, with its line end */
    uint32_t words; /* of the current array, that have not begun */
    uint32_t number; /* the digits of the current line */
    uint8_t first; /* the first visible byte of the current line; 0 = none yet */
};

/* Returns how many requests have completed their first line with these bytes. */
uint64_t request_count_read(struct request_count *c, struct bytes input);

#endif
