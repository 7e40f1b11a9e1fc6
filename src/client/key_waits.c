/* Commands that must wait until one of their keys is ready. The session runs them again in the next turn. */
#include "session_internal.h"

#include "kv/base/check.h"
#include "kv/client/transaction.h"
#include "kv/data/store.h"

/* Returns true if the word at this position is a key of the command. For scripts, and for commands that count their
 * keys, the table does not tell: then any word may be one. */
static bool may_be_key(const struct command *c, size_t position, size_t count)
{
    if (c->key_first == 0 || c->key_number != 0)
        return (c->flags & (COMMAND_WRITE | COMMAND_READS_FIRST | COMMAND_READONLY)) != 0;
    return position >= (size_t)c->key_first && position <= command_last_key(c, count) &&
           (position - (size_t)c->key_first) % (size_t)c->key_step == 0;
}

/* --- keys that the store trims ------------------------------------------------------------- */

static bool word_waits(struct store *store, uint8_t database, const struct command *c,
                       struct bytes word)
{
    return word.size > 0 && word.size <= RECORD_KEY_BYTES_MAX &&
           store_key_waits(store, database, word, (c->flags & COMMAND_BY_NAME) != 0);
}

static bool queue_waits(const struct session *s, struct bytes queue)
{
    const struct command *select = command_find(&s->clients->commands, bytes_text("SELECT"));
    uint8_t database = s->database;
    int64_t number;
    while (queue.size > 0) {
        size_t count = transaction_take_count(&queue);
        const struct command *c =
            command_find(&s->clients->commands, transaction_take_word(&queue));
        for (size_t i = 1; i < count; i++) {
            struct bytes word = transaction_take_word(&queue);
            if (c == select && bytes_parse_i64(word, &number))
                database = (uint8_t)number;
            if (may_be_key(c, i, count) &&
                word_waits(s->clients->replica->store, database, c, word))
                return true;
        }
    }
    return false;
}

/* What this misses, such as a key that a script has not declared, is still right: it finishes the trim in one step. */
bool session_waits_for_trim(const struct session *s, const struct command *command,
                            const struct bytes *words, size_t count)
{
    if (command == NULL || s->user == NULL)
        return false;
    if ((command->flags & COMMAND_EXECABORT) != 0)
        return s->transaction != NULL && queue_waits(s, buffer_bytes(&s->transaction->queue));
    for (size_t i = 1; i < count; i++) {
        if (may_be_key(command, i, count) &&
            word_waits(s->clients->replica->store, s->database, command, words[i]))
            return true;
    }
    return false;
}
