/* The commands of a selector, and the rules that have chosen them: +get, -@admin, +config|get, +select|0. */
#ifndef KV_CLIENT_RIGHTS_COMMAND_SET_H
#define KV_CLIENT_RIGHTS_COMMAND_SET_H

#include "kv/client/command.h"

/* Why a rule is refused, in Redis' words. Functions return these texts, or NULL for success. */
#define RULE_SYNTAX_ERROR "Syntax error"
extern const char RULE_OUT_OF_MEMORY[];

struct command_set {
    uint64_t bits[(COMMAND_COUNT_MAX + 63) / 64]; /* by command.number */
    struct buffer exceptions; /* first arguments for which the opposite of a row's bit holds */
    bool began_with_all; /* the last of +@all and -@all */
    struct buffer rules; /* those since then, each after a blank; a later one replaces its like */
    /* command_set_finish() sets these. */
    uint64_t barred[(COMMAND_COUNT_MAX + 63) / 64]; /* forbidden in spite of `bits`: twins.h */
    bool is_complete; /* every command with every argument */
    bool writes; /* some command that writes */
    bool restores; /* RESTORE without arguments, which has no row in the index */
};

/* The set is empty. */
void command_set_init(struct command_set *s, struct allocator *allocator);
void command_set_close(struct command_set *s);

/* to: initialized. Returns false if out of memory. */
bool command_set_copy(struct command_set *to, const struct command_set *from);

/* +@all or -@all. It needs no command_set_finish(). */
void command_set_reset(struct command_set *s, bool all);

/* rule: begins with + or -. */
const char *command_set_apply(struct command_set *s, const struct command_index *commands,
                              struct bytes rule);

/* Call it after the last rule. */
void command_set_finish(struct command_set *s, const struct command_index *commands);

void command_set_describe(const struct command_set *s, struct buffer *out);

/* first: the word after the command's name; NULL = none. */
bool command_set_has(const struct command_set *s, const struct command *row,
                     const struct bytes *first);

#endif
