/* Settings that the operator has given, and that the node does not follow. The log names them once; INFO and the status
 * page go on showing them. */
#ifndef KV_SERVER_OS_IGNORED_H
#define KV_SERVER_OS_IGNORED_H

#include <stddef.h>

struct loop;

/* Writes a sentence for each of them, on one line, which is cut to `size` bytes with its NUL. "" = there is none. The
 * node must exist. */
void ignored_settings(const struct loop *l, char *text, size_t size);

#endif
