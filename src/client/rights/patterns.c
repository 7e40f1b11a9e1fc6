/* Keeps patterns for keys or channels, and matches names against them. */
#include "patterns.h"

#include "kv/base/hash.h"

void patterns_init(struct patterns *p, struct allocator *allocator)
{
    p->all = false;
    buffer_init(&p->list, allocator);
}

static void pattern_close(struct pattern *pattern, struct allocator *allocator)
{
    if (pattern->form == PATTERN_GLOB)
        glob_close(&pattern->glob);
    allocator_free(allocator, (void *)pattern->text.data);
}

void patterns_reset(struct patterns *p, bool all)
{
    for (size_t i = 0; i < patterns_count(p); i++)
        pattern_close(patterns_at(p, i), p->list.allocator);
    buffer_close(&p->list);
    p->all = all;
}

struct pattern *patterns_find(const struct patterns *p, struct bytes text)
{
    for (size_t i = 0; i < patterns_count(p); i++) {
        if (bytes_equal(patterns_at(p, i)->text, text))
            return patterns_at(p, i);
    }
    return nullptr;
}

struct bytes pattern_plain_part(struct bytes text)
{
    size_t size = 0;
    while (size < text.size && !pattern_is_special(text.data[size]))
        size++;
    return bytes_of(text.data, size);
}

bool patterns_append(struct patterns *p, struct bytes text, unsigned rights)
{
    struct allocator *allocator = p->list.allocator;
    uint8_t *copy = allocator_alloc(allocator, text.size + 1);
    if (copy == nullptr)
        return false;
    bytes_copy(text, copy);
    struct bytes rest = bytes_after(text, pattern_plain_part(text).size);
    struct pattern pattern = {.text = bytes_of(copy, text.size),
                              .rights = rights,
                              .form = rest.size == 0                       ? PATTERN_NAME
                                      : bytes_equal(rest, bytes_text("*")) ? PATTERN_PREFIX
                                                                           : PATTERN_GLOB};
    if (pattern.form != PATTERN_GLOB || glob_init(&pattern.glob, text, false, allocator)) {
        buffer_append(&p->list, bytes_of(&pattern, sizeof pattern));
        if (!buffer_failed(&p->list))
            return true;
    }
    pattern_close(&pattern, allocator);
    return false;
}

bool patterns_copy(struct patterns *to, const struct patterns *from)
{
    patterns_reset(to, from->all);
    for (size_t i = 0; i < patterns_count(from); i++) {
        if (!patterns_append(to, patterns_at(from, i)->text, patterns_at(from, i)->rights))
            return false;
    }
    return true;
}

/* A user can have tens of thousands of patterns, so a hash table finds the equal ones. */
bool patterns_merge_equal(struct patterns *p)
{
    size_t count = patterns_count(p), slot_count = 2 * count, kept = 0;
    if (count < 2)
        return true;
    struct pattern **slots = allocator_zalloc(p->list.allocator, slot_count * sizeof(void *));
    if (slots == nullptr)
        return false;
    for (size_t i = 0; i < count; i++) {
        struct pattern next = *patterns_at(p, i);
        size_t at = hash_key(next.text) % slot_count;
        while (slots[at] != nullptr && !bytes_equal(slots[at]->text, next.text))
            at = (at + 1) % slot_count;
        if (slots[at] == nullptr) {
            slots[at] = patterns_at(p, kept++);
            *slots[at] = next;
        } else {
            slots[at]->rights |= next.rights;
            pattern_close(&next, p->list.allocator);
        }
    }
    buffer_truncate(&p->list, kept * sizeof(struct pattern));
    allocator_free(p->list.allocator, (void *)slots);
    return true;
}

static bool pattern_matches(const struct pattern *pattern, struct bytes name)
{
    if (pattern->form == PATTERN_NAME)
        return bytes_equal(pattern->text, name);
    if (pattern->form == PATTERN_PREFIX)
        return name.size >= pattern->text.size - 1 &&
               bytes_equal(bytes_of(name.data, pattern->text.size - 1),
                           bytes_of(pattern->text.data, pattern->text.size - 1));
    /* Commands refuse a longer name anyway. */
    name.size = name.size < GLOB_TEXT_BYTES_MAX ? name.size : GLOB_TEXT_BYTES_MAX;
    return glob_matches(&pattern->glob, name);
}

bool patterns_match(const struct patterns *p, struct bytes name, unsigned rights)
{
    for (size_t i = 0; i < patterns_count(p); i++) {
        const struct pattern *pattern = patterns_at(p, i);
        if ((pattern->rights & rights) == rights && pattern_matches(pattern, name))
            return true;
    }
    return p->all;
}

bool patterns_match_all(const struct patterns *p, unsigned rights)
{
    const struct pattern *star = patterns_find(p, bytes_text("*"));
    return p->all || (star != nullptr && (star->rights & rights) == rights);
}
