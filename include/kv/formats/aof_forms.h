/* Rewrites the forms of commands that Redis logs, but that simple-kv does not take from clients. */
#ifndef KV_FORMATS_AOF_FORMS_H
#define KV_FORMATS_AOF_FORMS_H

#include "kv/base/bytes.h"

/* Changes the words in place; *count is at least 1, and does not grow. */
void aof_forms_rewrite(struct bytes *words, size_t *count);

#endif
