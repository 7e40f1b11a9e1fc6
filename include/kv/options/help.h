/* The options as --help shows them. options.h has options_print_help(), which prints all. */
#ifndef KV_OPTIONS_HELP_H
#define KV_OPTIONS_HELP_H

#include "kv/options/options.h"

/* Prints the options that only a gateway has. */
void options_print_gateway_help(FILE *out);

#endif
