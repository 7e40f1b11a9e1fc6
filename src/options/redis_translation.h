/* A translation of Redis' settings in progress. redis_settings.c takes one setting after the other;
 * redis_translation.c then decides on those that depend on each other. */
#ifndef KV_OPTIONS_REDIS_TRANSLATION_H
#define KV_OPTIONS_REDIS_TRANSLATION_H

#include "redis_table.h"

#define REDIS_ORIGIN_BYTES 200

struct redis_kept {
    char value[OPTIONS_TEXT_MAX]; /* "" = not set */
    char origin[REDIS_ORIGIN_BYTES]; /* such as "dir (redis.conf:12)" */
};

struct redis_translation {
    struct options *o;
    const bool *given; /* see redis_settings_read() */
    bool is_server; /* see struct redis_command */
    enum { REDIS_SAVE_UNSET, REDIS_SAVE_OFF, REDIS_SAVE_ON } save;
    bool has_settings;
    bool save_is_of_file; /* the last setting `save` */
    size_t renamed_bytes; /* used of o->renamed */
    struct redis_kept kept[REDIS_SLOTS];
    struct redis_kept port_of_file; /* the command line may override it in `kept` */
    bool has_port_argument; /* it has done so, or there is no file */
    bool acl_may_protect; /* there is an ACL file, or a line that restricts "default" */
    char origin[REDIS_ORIGIN_BYTES]; /* of the current setting */
    int depth; /* of includes */
    char *error;
    size_t error_bytes;
    char failures[OPTIONS_ERROR_BYTES]; /* the errors after which the translation went on */
};

/* Writes the error "Redis setting ORIGIN: …", and returns -EINVAL. */
[[gnu::format(printf, 3, 4)]] int redis_fail(struct redis_translation *t, const char *origin,
                                             const char *format, ...);

/* Adds the line "Redis setting …" for the log, unless it is there already. */
[[gnu::format(printf, 2, 3)]] void redis_note(struct redis_translation *t, const char *format, ...);

/* Notes a setting without effect that clients or operators would miss. The node shows it as a problem. */
void redis_ignore(struct redis_translation *t, const char *name, const char *why);

/* Sets our option, unless it is on the command line. Returns 0 or -EINVAL. */
int redis_set(struct redis_translation *t, const char *origin, enum option_id id,
              const char *value);

/* Writes where Redis would find `path`: it changes to its `dir`. A path that does not fit is cut to a
 * length that no option accepts. */
void redis_locate(const struct redis_translation *t, const char *path,
                  char out[2 * OPTIONS_TEXT_MAX]);

/* Translates the kept settings. Returns 0 or -EINVAL. */
int redis_translation_finish(struct redis_translation *t);

#endif
