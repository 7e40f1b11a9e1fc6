/* Redis logs a command only if it has had an effect. So its conditions have held, and can be left out. */
#include "kv/formats/aof_forms.h"

/* True if the word is one of the names, which spaces separate. */
static bool is_one_of(struct bytes word, const char *names)
{
    for (const char *at = names; *at != '\0'; at += *at == ' ') {
        struct bytes name = bytes_of(at, strcspn(at, " "));
        if (bytes_equal_ignoring_case(name, word))
            return true;
        at += name.size;
    }
    return false;
}

static void remove_words(struct bytes *words, size_t *count, size_t first, size_t end)
{
    memmove(words + first, words + end, (*count - end) * sizeof *words);
    *count -= end - first;
}

/* Redis turns "MAXLEN ~ 10 LIMIT 5" into "MAXLEN = 12 LIMIT 5", and ignores the limit when it loads. */
static void rewrite_trim(struct bytes *words, size_t *count)
{
    for (size_t i = 2; i + 1 < *count;) {
        if (is_one_of(words[i], "LIMIT"))
            remove_words(words, count, i, i + 2);
        else if (is_one_of(words[i], "MAXLEN MINID"))
            i += is_one_of(words[i + 1], "= ~") ? 3 : 2;
        else if (is_one_of(words[i], "NOMKSTREAM KEEPREF DELREF ACKED"))
            i++;
        else
            return;
    }
}

static void rewrite_set(struct bytes *words, size_t *count)
{
    for (size_t i = 3; i + 1 < *count;) {
        if (is_one_of(words[i], "IFEQ IFNE IFDEQ IFDNE"))
            remove_words(words, count, i, i + 2);
        else
            i++;
    }
}

/* NX and XX are Valkey's conditions on the key. */
static void rewrite_hsetex(struct bytes *words, size_t *count)
{
    for (size_t i = 2; i < *count && !is_one_of(words[i], "FIELDS");) {
        if (is_one_of(words[i], "NX XX FNX FXX"))
            remove_words(words, count, i, i + 1);
        else
            i++;
    }
}

void aof_forms_rewrite(struct bytes *words, size_t *count)
{
    if (is_one_of(words[0], "SET"))
        rewrite_set(words, count);
    else if (is_one_of(words[0], "XADD XTRIM"))
        rewrite_trim(words, count);
    else if (is_one_of(words[0], "HSETEX"))
        rewrite_hsetex(words, count);
}
