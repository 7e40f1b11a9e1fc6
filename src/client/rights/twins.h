/* Twins: our own commands that can do the job of a command of Redis. Rules written for Redis do not name them, so a rule
 * that forbids the original also forbids its twin, unless another rule allows the twin by name. */
#ifndef KV_CLIENT_RIGHTS_TWINS_H
#define KV_CLIENT_RIGHTS_TWINS_H

#include "kv/client/command.h"

/* Sets the bits of the twins that the rules forbid in this way, and clears all others. Returns false if there is none.
 * rules: those of a command_set. barred: by command.number. */
bool twins_find_barred(struct bytes rules, const struct command_index *commands,
                       uint64_t barred[(COMMAND_COUNT_MAX + 63) / 64]);

/* True if this call of a twin does no job of Redis. first: the word after the command's name; NULL = none. */
bool twins_spare(const struct command *row, const struct bytes *first);

#endif
