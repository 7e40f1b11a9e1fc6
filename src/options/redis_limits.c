/* Translates the limits for unsent replies. */
#include "redis_limits.h"

#include "kv/options/value.h"

#include <inttypes.h>
#include <strings.h>

#define LIMIT_WORDS 4u /* the class, the hard and the soft limit, and seconds */

static bool parse_limit(const char *const *words, struct unread_limit *limit)
{
    return value_parse_size(words[1], &limit->hard_bytes) == 0 &&
           value_parse_size(words[2], &limit->soft_bytes) == 0 &&
           value_parse_number(words[3], &limit->soft_s) == 0 && limit->soft_s <= INT32_MAX &&
           limit->hard_bytes <= UNREAD_UNLIMITED && limit->soft_bytes <= UNREAD_UNLIMITED;
}

/* False if there is no such class. */
static bool take_class(struct redis_translation *t, const char *name, struct unread_limit limit)
{
    if (strcasecmp(name, "pubsub") == 0) {
        limit.hard_bytes = limit.hard_bytes == 0 ? UNREAD_UNLIMITED : limit.hard_bytes;
        t->o->subscriber_limit = limit;
    } else if (strcasecmp(name, "replica") == 0 || strcasecmp(name, "slave") == 0) {
        redis_note(t, "client-output-buffer-limit replica has no effect: a slow peer catches up "
                      "later, and needs no buffer");
    } else if (strcasecmp(name, "normal") != 0) {
        return false;
    } else if (limit.hard_bytes != 0 || limit.soft_bytes != 0) {
        redis_ignore(t, "client-output-buffer-limit normal",
                     "the node pauses a client that does not read; see --max-output, "
                     "--max-output-total and --output-timeout");
    }
    return true;
}

int redis_limits_take(struct redis_translation *t, const struct redis_line *list)
{
    bool is_valid = list->count > 0 && list->count % LIMIT_WORDS == 0 && list->malformed == nullptr;
    for (size_t i = 0; is_valid && i < list->count; i += LIMIT_WORDS) {
        struct unread_limit limit;
        is_valid = parse_limit(list->words + i, &limit) && take_class(t, list->words[i], limit);
    }
    return is_valid ? 0
                    : redis_fail(t, t->origin,
                                 "expected normal, replica or pubsub, two sizes and seconds, such "
                                 "as pubsub 32mb 8mb 60");
}

/* Reads a size, or a percentage of maxmemory. */
static bool parse_share(const struct options *o, const char *text, uint64_t *bytes)
{
    const size_t digits = strspn(text, "0123456789");
    uint64_t percent = 0;
    if (strcmp(text + digits, "%") != 0)
        return value_parse_size(text, bytes) == 0;
    if (!bytes_parse_u64(bytes_of(text, digits), &percent) || percent > 100)
        return false;
    *bytes = o->max_memory_bytes / 100 * percent;
    return true;
}

static int set_total(struct redis_translation *t, const char *origin, uint64_t bytes)
{
    const struct option *option = &OPTION_TABLE[OPTION_MAX_OUTPUT_TOTAL_ID];
    char text[VALUE_TEXT_BYTES_MAX];
    bytes = bytes < option->min ? option->min : bytes > option->max ? option->max : bytes;
    snprintf(text, sizeof text, "%" PRIu64, bytes);
    return redis_set(t, origin, OPTION_MAX_OUTPUT_TOTAL_ID, text);
}

int redis_limits_finish(struct redis_translation *t)
{
    const struct redis_kept *all = &t->kept[REDIS_SLOT_CLIENTS_MEMORY];
    const uint64_t hard_bytes = t->o->subscriber_limit.hard_bytes;
    uint64_t bytes = 0, usual_bytes = 0;
    if (all->value[0] != '\0' && !parse_share(t->o, all->value, &bytes))
        return redis_fail(t, all->origin,
                          "\"%.100s\": expected a size or a share, such as 1gb or 5%%", all->value);
    if (hard_bytes == UNREAD_UNLIMITED)
        redis_note(t, "client-output-buffer-limit pubsub 0: --max-output-total and "
                      "--output-timeout still hold for subscribers");
    if (bytes != 0)
        return set_total(t, all->origin, bytes);
    /* Otherwise the default for all clients would disconnect a subscriber before its own limit. */
    (void)value_parse_size(OPTION_TABLE[OPTION_MAX_OUTPUT_TOTAL_ID].default_text, &usual_bytes);
    if (hard_bytes == UNREAD_UNLIMITED || 2 * hard_bytes <= usual_bytes ||
        t->o->max_output_total_bytes != usual_bytes)
        return 0;
    return set_total(t, "client-output-buffer-limit", 2 * hard_bytes);
}
