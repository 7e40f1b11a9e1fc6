/* Reads only the name and the options of the first command, which needs no full parser. */
#include "waiting_input.h"

/* With XREAD and XREADGROUP, these are the commands with COMMAND_BLOCKS. A gateway has no table of commands. */
static const char *const BLOCKING_POPS[] = {"BLPOP",  "BRPOP",    "BRPOPLPUSH", "BLMOVE",
                                            "BLMPOP", "BZPOPMIN", "BZPOPMAX",   "BZMPOP"};

/* Skips the sizes of RESP. Returns an empty word at the end. */
static struct bytes take_input_word(struct bytes *input)
{
    while (input->size > 0) {
        struct bytes word = bytes_of(input->data, 0);
        while (word.size < input->size && word.data[word.size] > ' ')
            word.size++;
        *input = bytes_after(*input, word.size > 0 ? word.size : 1);
        if (word.size > 0 && word.data[0] != '*' && word.data[0] != '$')
            return word;
    }
    return *input;
}

static bool input_word_is(struct bytes word, const char *text)
{
    return bytes_equal_ignoring_case(word, bytes_text(text));
}

static bool has_block_option(struct bytes options)
{
    struct bytes word;
    while ((word = take_input_word(&options)).size > 0 && !input_word_is(word, "STREAMS")) {
        if (input_word_is(word, "BLOCK"))
            return true;
        if (input_word_is(word, "GROUP")) { /* a group or consumer can have the name of an option */
            (void)take_input_word(&options);
            (void)take_input_word(&options);
        }
    }
    return false;
}

bool input_only_waits(struct bytes input)
{
    struct bytes name = take_input_word(&input);
    if (input_word_is(name, "XREAD") || input_word_is(name, "XREADGROUP"))
        return has_block_option(input);
    for (size_t i = 0; i < sizeof BLOCKING_POPS / sizeof BLOCKING_POPS[0]; i++) {
        if (input_word_is(name, BLOCKING_POPS[i]))
            return true;
    }
    return name.size == 0;
}

bool input_may_read_from_now(struct bytes input)
{
    if (!input_word_is(take_input_word(&input), "XREAD"))
        return false;
    for (size_t i = 1; i + 1 < input.size; i++) {
        if ((input.data[i] == '$' || input.data[i] == '+') && input.data[i - 1] <= ' ' &&
            input.data[i + 1] <= ' ')
            return true;
    }
    return false;
}
