/* Commands that must wait until one of their keys is ready. The session runs them again in the next turn. */
#include "session_internal.h"

#include "kv/base/check.h"
#include "kv/client/keys.h"
#include "kv/client/transaction.h"
#include "kv/data/store.h"

static bool a_key_is_trimmed(const struct command_call *call)
{
    bool by_name = (call->command->flags & COMMAND_BY_NAME) != 0;
    struct keys keys = keys_of_call(call);
    for (size_t at; (at = keys_next(&keys)) != 0;) {
        struct bytes key = call->words[at];
        if (key.size <= RECORD_KEY_BYTES_MAX &&
            store_key_waits(call->replica->store, call->database, key, by_name))
            return true;
    }
    return false;
}

static bool a_queued_key_is_trimmed(const struct command_call *exec)
{
    const struct command *select = command_find(&exec->clients->commands, bytes_text("SELECT"));
    struct bytes queue = buffer_bytes(&exec->session->transaction->queue);
    struct resp_reader words = {0};
    struct command_call call;
    int64_t database = exec->database;
    bool trimmed = false;
    buffer_init(&words.words, exec->replica->allocator);
    while (!trimmed && queue.size > 0 && transaction_take(exec, &queue, &words, &call)) {
        if (call.command == select)
            (void)bytes_parse_i64(call.words[1], &database);
        call.database = (uint8_t)database;
        trimmed = a_key_is_trimmed(&call);
    }
    buffer_close(&words.words);
    return trimmed;
}

/* A key that this misses, such as one that a script has not declared, is trimmed in one step when it is used. */
bool session_waits_for_trim(const struct command_call *call)
{
    if (call->command == NULL || call->session->user == NULL)
        return false;
    if ((call->command->flags & COMMAND_EXECABORT) != 0)
        return call->session->transaction != NULL && a_queued_key_is_trimmed(call);
    return a_key_is_trimmed(call);
}
