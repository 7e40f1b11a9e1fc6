/* Reads a redis.conf: one setting on each line, as words between blanks.
 *
 *     # a comment; only at the beginning of a line
 *     save 60 1
 *     requirepass "with blanks, \" and \x41"
 *     dir '/srv/my redis' */
#ifndef KV_OPTIONS_REDIS_CONF_H
#define KV_OPTIONS_REDIS_CONF_H

#include <stddef.h>

#define REDIS_CONF_LINE_BYTES 4096 /* with the NUL; comments may be longer */
#define REDIS_CONF_WORDS_MAX  512

struct redis_line {
    char text[REDIS_CONF_LINE_BYTES];
    const char *words[REDIS_CONF_WORDS_MAX]; /* the name, then the values; borrowed */
    size_t count;
    const char *path; /* borrowed; NULL = command line */
    int number; /* from 1 */
    const char *malformed; /* what would be right; NULL if the line could be read */
};

/* Splits line->text in place, and adds its words to line->words. May set line->malformed. */
void redis_conf_split(struct redis_line *line);

/* Receives a line that has words, or is malformed. Returns 0, or a negative number to stop. */
typedef int redis_conf_take(void *user, struct redis_line *line);

/* Returns 0, -ECANCELED if `take` has stopped, or another negative errno if the file cannot be
 * read. */
int redis_conf_read(const char *path, redis_conf_take *take, void *user);

#endif
