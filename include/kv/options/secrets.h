/* Hides the passwords on the command line, which every user of the machine can read with ps. */
#ifndef KV_OPTIONS_SECRETS_H
#define KV_OPTIONS_SECRETS_H

/* Overwrites the secrets in argv with asterisks: the values of settings such as --requirepass, and passwords in URLs.
 * All other arguments stay, because kv-cli.sh finds its nodes by them.
 *
 * Returns  a copy of argv from before, in one block for free(); NULL if out of memory. */
char **secrets_hide(int argc, char **argv);

#endif
