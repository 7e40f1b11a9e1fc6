/* Reads times, counts and the numbers of databases from the words of a call. */
#ifndef KV_COMMANDS_ARGUMENTS_H
#define KV_COMMANDS_ARGUMENTS_H

#include "kv/client/command.h"

/* How a client gives a time: from now, or as Unix time. */
enum command_time {
    COMMAND_SECONDS,
    COMMAND_MILLISECONDS,
    COMMAND_UNIX_SECONDS,
    COMMAND_UNIX_MILLISECONDS
};

/* Reads a time from words[index], or replies with an error. *when_ms: Unix ms, past ones too. */
bool command_time(struct command_call *call, size_t index, enum command_time time,
                  int64_t *when_ms);

/* Reads the expiry of a value from words[index], or replies with an error. Times from now must be
 * positive; a Unix time may be in the past. *expires_ms: Unix ms, never 0. */
bool command_expiry(struct command_call *call, size_t index, enum command_time time,
                    uint64_t *expires_ms);

/* Reads a count whose sign has a meaning from words[index], or replies with an error. The count can be negated. */
bool command_signed_count(struct command_call *call, size_t index, int64_t *count);

/* Reads the number of a database from words[index], or replies with an error. */
bool command_database(struct command_call *call, size_t index, uint8_t *database);

#endif
