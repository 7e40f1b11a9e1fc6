/* What the interpreter knows about libraries of functions. scripts_run() calls a function.
 *
 * The store has only their code (data/libraries.h). A node compiles it when a command needs it, so the variables of a
 * library belong to one node. */
#ifndef KV_SCRIPT_FUNCTIONS_H
#define KV_SCRIPT_FUNCTIONS_H

#include "kv/base/glob.h"
#include "kv/client/command.h"

/* What happens to the stored libraries when new ones come. */
enum functions_policy {
    FUNCTIONS_ADD, /* all stay */
    FUNCTIONS_APPEND, /* the same, with the error text of FUNCTION RESTORE */
    FUNCTIONS_REPLACE, /* those with the same names go */
    FUNCTIONS_FLUSH /* all go */
};

/* Returns true if all codes of the list load, and no name is taken. Otherwise replies with an error. Stores nothing.
 * Libraries of the list may have the same function, as in the store from which FUNCTION DUMP took them. */
bool functions_check(struct command_call *call, struct bytes list, enum functions_policy policy);

/* Appends a line to `clashes` for each stored library that has a function of a new one, and stays. list: the name and then
 * the code of each new library; a code need not load. Returns false if out of memory. The client gets no reply. */
bool functions_find_clashes(const struct command_call *call, struct bytes list,
                            struct buffer *clashes);

/* Logs a warning for each library that has a function of an older one. */
void functions_warn_of_clashes(const struct command_call *call);

/* Replies to FUNCTION LIST. pattern: for names in lower case. */
void functions_list(struct command_call *call, const struct glob *pattern, bool with_code);

void cmd_function_stats(struct command_call *call);

/* Returns false if the function of FCALL is known to have the flag no-writes. */
bool functions_may_write(const struct command_call *call);

#endif
