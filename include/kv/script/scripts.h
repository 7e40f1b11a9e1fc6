/* Lua scripts, as in Redis 7.4: EVAL, EVALSHA, FCALL and SCRIPT.
 *
 * Each node has one Lua interpreter, and runs one script at a time. Commands of other clients wait
 * until the script ends. A long script pauses now and then, so that the links stay open. After
 * --script-timeout, other clients get BUSY, the node is not ready, and SCRIPT KILL or SHUTDOWN NOSAVE
 * can end the script. Its writes reach the journal and the peers only at its end: replica_pause(). */
#ifndef KV_SCRIPT_SCRIPTS_H
#define KV_SCRIPT_SCRIPTS_H

#include "kv/client/command.h"

struct clients;
struct scripts;

/* How a script is run. */
enum script_how {
    SCRIPT_BY_SHA = 1, /* words[1] is the script's SHA-1, not its text */
    SCRIPT_READ_ONLY = 2, /* it may not write */
    SCRIPT_FUNCTION = 4 /* words[1] is the name of a function: functions.h */
};

/* Runs the script in words[1], with the keys and arguments after it, and replies. */
void scripts_run(struct command_call *call, unsigned how);

/* Return false if the script of EVAL, or of EVALSHA, is known to have the flag no-writes. */
bool scripts_text_may_write(const struct command_call *call);
bool scripts_sha_may_write(const struct command_call *call);

/* Keeps the script in words[2], and replies with its SHA-1. */
void cmd_script_load(struct command_call *call);

/* Replies whether the scripts with the SHA-1s in words[2] and later are kept. */
void cmd_script_exists(struct command_call *call);

/* How many scripts are kept, and the memory of the interpreter. A script that both EVAL and SCRIPT LOAD have sent can count
 * twice. */
struct scripts_size {
    uint64_t count, bytes;
};
struct scripts_size scripts_size(const struct clients *clients);

/* Forgets all scripts. */
void scripts_flush(struct command_call *call);

/* Ends the script that runs longer than --script-timeout, if it has written nothing. */
void cmd_script_kill(struct command_call *call);

/* Never continues the script that has paused, and closes the connection of its client. For a node that stops. */
void scripts_abandon(struct clients *clients);

/* Continues a script that has paused. Called once per turn. */
void scripts_turn(struct clients *clients, struct moment now);

/* Frees the interpreter. All sessions must be closed before. */
void scripts_close(struct clients *clients);

#endif
