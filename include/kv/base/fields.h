/* Reads a reply of INFO, or another text with lines "field:value". */
#ifndef KV_BASE_FIELDS_H
#define KV_BASE_FIELDS_H

#include "kv/base/bytes.h"

/* Return the value of the first line with this field; empty or 0 if there is none. */
struct bytes fields_text(struct bytes text, const char *field);
uint64_t fields_number(struct bytes text, const char *field);
bool fields_is(struct bytes text, const char *field, const char *value);

#endif
