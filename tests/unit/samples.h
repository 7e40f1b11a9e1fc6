/* Sample calls: at least one for each command and subcommand. test_samples.c runs the checks that every command needs
 * on them, and tests/cluster/security/test_passwords.py reads their classes. */
#ifndef SAMPLES_H
#define SAMPLES_H

#include "client.h"

enum sample_flag {
    SAMPLE_ANY_TYPE = 1, /* its keys may hold any type */
    SAMPLE_FAILS = 2, /* replies with an error on the node of samples_open() */
    SAMPLE_SCRIPT_WRITES = 4, /* writes, although its command has no COMMAND_WRITE */
    SAMPLE_SHRINKS =
        8, /* the store moves what is left to a smaller page, but also works without one */
    SAMPLE_VARIES = 16, /* its outcome depends on peers, or on how the key is stored */
    SAMPLE_PERSISTS = 32 /* takes the expiry of a key away */
};

struct sample {
    enum access_class needs; /* the lowest class that may run it */
    const char *call; /* words between single spaces. Keys, and no other words, begin with "k:" */
    unsigned flags;
};

/* Ends with a sample without a call. */
extern const struct sample SAMPLES[];

#define for_each_sample(s) for (const struct sample *s = SAMPLES; (s)->call != nullptr; (s)++)

/* Writes the keys that the samples use, on a running node. The key k:new is missing. */
void samples_fill(struct pair *p, uint32_t node);

/* Opens a pair of one node, starts it, and fills it. Its client speaks RESP. */
void samples_open(struct pair *p);

/* Returns the row of the sample's command or subcommand. */
const struct command *sample_row(const struct pair *p, const struct sample *s);

/* True if the sample changes the keys of samples_fill(). */
bool sample_writes(const struct pair *p, const struct sample *s);

#endif
