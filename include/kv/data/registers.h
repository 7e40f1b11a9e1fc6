/* Registers: the parts of a HyperLogLog. */
#ifndef KV_DATA_REGISTERS_H
#define KV_DATA_REGISTERS_H

#include "kv/base/buffer.h"

/* For the table of kinds. */
bool registers_are_valid(struct bytes name, const struct bytes *value);
void registers_apply(struct buffer *string, struct bytes name, struct bytes value);

#endif
