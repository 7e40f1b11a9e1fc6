/* Reads and prints the value of client-output-buffer-limit. */
#include "output_limit.h"

#include "kv/client/pubsub.h"

#include <inttypes.h>
#include <stdio.h>

void output_limit_print(const struct node_config *config, char *text, size_t size)
{
    const struct unread_limit *limit = &config->subscriber_limit;
    uint64_t hard_bytes = pubsub_hard_limit_bytes(config);
    snprintf(text, size, "normal 0 0 0 slave 0 0 0 pubsub %" PRIu64 " %" PRIu64 " %" PRIu64,
             hard_bytes == UNREAD_UNLIMITED ? 0 : hard_bytes, limit->soft_bytes, limit->soft_s);
}

static bool output_take_limit(struct bytes *value, struct unread_limit *limit)
{
    return bytes_parse_size(bytes_take_word(value), &limit->hard_bytes) &&
           bytes_parse_size(bytes_take_word(value), &limit->soft_bytes) &&
           bytes_parse_u64(bytes_take_word(value), &limit->soft_s) && limit->soft_s <= INT32_MAX &&
           limit->hard_bytes <= UNREAD_UNLIMITED && limit->soft_bytes <= UNREAD_UNLIMITED;
}

static bool output_class_is(struct bytes word, const char *name)
{
    return bytes_equal_ignoring_case(word, bytes_text(name));
}

const char *output_limit_parse(const struct node_config *config, struct bytes value,
                               struct unread_limit *limit)
{
    static const char EXPECTED[] =
        "expected normal, replica or pubsub, two sizes and seconds, such as pubsub 32mb 8mb 60";
    struct bytes name = bytes_take_word(&value);
    *limit = config->subscriber_limit;
    do {
        struct unread_limit one;
        if (!output_take_limit(&value, &one))
            return EXPECTED;
        if (output_class_is(name, "pubsub")) {
            *limit = one;
            limit->hard_bytes = one.hard_bytes == 0 ? UNREAD_UNLIMITED : one.hard_bytes;
        } else if (output_class_is(name, "normal")) {
            if (one.hard_bytes != 0 || one.soft_bytes != 0)
                return "the node pauses a normal client that does not read; see --max-output, "
                       "--max-output-total and --output-timeout";
        } else if (!output_class_is(name, "replica") && !output_class_is(name, "slave")) {
            return EXPECTED;
        }
    } while ((name = bytes_take_word(&value)).size > 0);
    return nullptr;
}
