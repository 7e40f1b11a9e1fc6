/* The options of a subcommand: one table gives both its parser and its part of --help. */
#ifndef KV_TOOLS_SHARED_FLAGS_H
#define KV_TOOLS_SHARED_FLAGS_H

#include <stddef.h>

struct tool;

/* One option of the command line. */
struct flag_use {
    const struct tool *tool;
    const char *name; /* such as "--match" */
    const char *value; /* borrowed from the arguments; "" if it has none */
    bool lacks_value; /* it takes one, but is the last word */
    void *target; /* the member of FLAG_FIELD, or the whole request of FLAG_CALL */
};

/* A table ends with FLAGS_END. */
struct flag {
    const char *label; /* as --help shows it: "--try", "-y, --yes" or "--match PATTERN" */
    const char *help; /* one line, which --help wraps */
    size_t offset; /* in the request */
    int (*take)(const struct flag_use *use); /* returns the exit status; NULL = only for --help */
};

/* clang-format off */
/* Sets a bool of the request. */
#define FLAG_SWITCH(label, type, member, help) \
    {label, help, _Generic(((type *)nullptr)->member, bool: offsetof(type, member)), flags_turn_on}
/* Calls `take` for a member of the request. */
#define FLAG_FIELD(label, type, member, take, help) {label, help, offsetof(type, member), take}
/* Calls `take` for the whole request. */
#define FLAG_CALL(label, take, help) {label, help, 0, take}
/* Only explains a word. */
#define FLAG_NOTE(label, help) {label, help, 0, nullptr}
#define FLAGS_END {nullptr, nullptr, 0, nullptr}
/* clang-format on */

/* Says what -n, which all subcommands with nodes take, means for this one. */
#define FLAG_NODE(help) FLAG_NOTE("-n, --node NODE", help)

/* Which words are operands although they begin with a dash. */
enum dash_operands {
    DASH_NONE,
    DASH_ALONE, /* "-", for stdin or stdout */
    DASH_NUMBER, /* such as "-10m" */
    DASH_ANY /* all that the table lacks */
};

int flags_turn_on(const struct flag_use *use);

/* Applies the subcommand's options to `request`, in their order, and leaves only the operands in t->words. Returns the
 * exit status. */
int flags_read(struct tool *t, void *request);

/* Returns the row that **at spells in full, or NULL. Then *at is its last word, and *value is NULL if it has none. */
const struct flag *flags_match(const struct flag *table, char ***at, const char **value);

void flags_print_help(const struct flag *table);

#endif
