/* simple-kv backup, restore, rewind and the others. */
#ifndef KV_TOOLS_SUBCOMMANDS_H
#define KV_TOOLS_SUBCOMMANDS_H

struct subcommand;

/* NULL if there is none of this name. */
const struct subcommand *subcommands_find(const char *name);

/* program: argv[0]. arguments: those after the name, up to a NULL; the array is changed. Returns the exit status. */
int subcommands_run(const struct subcommand *command, const char *program, char **arguments);

/* For arguments that are not valid for a node. If a subcommand was probably meant, says so on stderr, and returns true.
 * arguments: those after argv[0], up to a NULL. */
bool subcommands_suggest(char **arguments);

/* Prints the --help of the program: the subcommands, and the options of a node. */
void subcommands_print_help(void);

#endif
