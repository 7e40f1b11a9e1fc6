/* Shortens the names that users choose, so that different names stay different. */
#ifndef KV_BASE_ABRIDGE_H
#define KV_BASE_ABRIDGE_H

#include "kv/base/bytes.h"

/* Copies a name and a NUL to `to`. If it does not fit, a checksum such as "..3fa2c4.." replaces its middle.
 * size: at least 16. The bytes after the NUL stay unchanged. */
void abridge_name(struct bytes name, char *to, size_t size);

#endif
