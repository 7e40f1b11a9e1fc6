/* The positions and the uses of keys that depend on other words of the call. */
#include "kv/client/keys.h"

#include "kv/data/replica.h"

static struct key_range counted(size_t at, size_t step, const struct bytes *words, size_t count)
{
    int64_t number;
    if (at >= count || !command_parse_integer(words[at], &number) || number <= 0 ||
        (uint64_t)number > (count - at - 1) / step)
        return (struct key_range){0, 0};
    return (struct key_range){at + 1, at + 1 + (size_t)number * step};
}

/* Returns how many words belong to an option of SORT or GEORADIUS. Such a word is no option, even if it is "STORE". */
static size_t arguments_of(struct bytes option)
{
    static const char *const with_one[] = {"BY", "GET", "STORE", "STOREDIST"};
    for (size_t i = 0; i < sizeof with_one / sizeof with_one[0]; i++) {
        if (bytes_equal_ignoring_case(option, bytes_text(with_one[i])))
            return 1;
    }
    return bytes_equal_ignoring_case(option, bytes_text("LIMIT")) ? 2 : 0;
}

/* Finds the keys of XREAD and XREADGROUP. A group or a consumer can have the name "STREAMS". */
static struct key_range before_ids(const char *option, const struct bytes *words, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        size_t rest = count - i - 1;
        if (bytes_equal_ignoring_case(words[i], bytes_text(option)))
            return rest > 0 && rest % 2 == 0 ? (struct key_range){i + 1, i + 1 + rest / 2}
                                             : (struct key_range){0, 0};
        if (bytes_equal_ignoring_case(words[i], bytes_text("GROUP")))
            i += 2;
        else if (!bytes_equal_ignoring_case(words[i], bytes_text("NOACK")))
            i++;
    }
    return (struct key_range){0, 0};
}

struct key_range keys_search(const struct key_spec *spec, const struct bytes *words, size_t count)
{
    struct key_range found = {0, 0};
    if (spec->search == KEYS_COUNTED)
        return counted(spec->first, spec->step, words, count);
    if (spec->search == KEYS_BEFORE_IDS)
        return before_ids(spec->option, words, count);
    if (spec->search == KEYS_BY_PATTERN)
        return found;
    /* If an option is repeated, the commands use the last one. */
    for (size_t i = spec->first; i + 1 < count; i += 1 + arguments_of(words[i])) {
        if (bytes_equal_ignoring_case(words[i], bytes_text(spec->option)))
            found = (struct key_range){i + 1, i + 2};
    }
    return found;
}

static bool keys_set_reads(const struct bytes *words, size_t count)
{
    for (size_t i = 3; i < count; i++) {
        if (bytes_equal_ignoring_case(words[i], bytes_text("GET")))
            return true;
    }
    return false;
}

static bool keys_bitfield_only_reads(const struct bytes *words, size_t count)
{
    size_t at = 2;
    while (at < count) {
        if (bytes_equal_ignoring_case(words[at], bytes_text("GET")))
            at += 3;
        else if (bytes_equal_ignoring_case(words[at], bytes_text("OVERFLOW")))
            at += 2;
        else
            return false;
    }
    return at == count;
}

const char *keys_use(const struct command *row, const struct key_spec *spec,
                     const struct bytes *words, size_t count)
{
    if (strcmp(row->name, "SET") == 0)
        return keys_set_reads(words, count) ? "RW access update" : "OW update";
    if (strcmp(row->name, "BITFIELD") == 0)
        return keys_bitfield_only_reads(words, count) ? "RO access" : "RW access update";
    if (strcmp(row->name, "DELEX") == 0)
        return count == 4 ? "RW delete" : "RM delete";
    return spec->use;
}

void keys_look_ahead(const struct command_call *call, size_t index)
{
    const struct key_spec *spec = call->command->keys;
    size_t number = (index - spec->first) / spec->step, count = 0;
    if (number == 0 || number % STORE_PREFETCH_MAX != 0)
        return;
    struct bytes batch[STORE_PREFETCH_MAX];
    struct keys keys = keys_of_call(call);
    keys_next(&keys);
    keys.left.first = index;
    while (count < STORE_PREFETCH_MAX && (index = keys_next(&keys)) != 0)
        batch[count++] = call->words[index];
    store_prefetch(call->replica->store, call->database, batch, nullptr, count);
}
