/* simple-kv backup, restore, rewind and the others. */
#ifndef KV_TOOLS_SUBCOMMANDS_H
#define KV_TOOLS_SUBCOMMANDS_H

#include <stdio.h>

struct subcommand;

/* NULL if there is none of this name. */
const struct subcommand *subcommands_find(const char *name);

/* program: argv[0]. arguments: those after the name, up to a NULL; the array is changed. Returns the exit status. */
int subcommands_run(const struct subcommand *command, const char *program, char **arguments);

/* Prints a line for each, for --help. */
void subcommands_print(FILE *out);

#endif
