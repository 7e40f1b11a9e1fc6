/* Reads glob patterns, and matches texts against them. */
#include "kv/base/glob.h"

/* Any bytes, or one byte of a set. */
struct element {
    bool star;
    uint64_t set[4]; /* a bit for each value of a byte */
};

/* --- reading ------------------------------------------------------------------------------- */

struct reader {
    struct bytes rest;
    bool lower;
};

static uint8_t peek(const struct reader *r, size_t at)
{
    uint8_t c = r->rest.data[at];
    return r->lower && c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

static void skip(struct reader *r, size_t size)
{
    r->rest = bytes_after(r->rest, size);
}

static void add_range(struct element *e, uint8_t low, uint8_t high)
{
    for (unsigned c = low; c <= high; c++)
        e->set[c / 64] |= UINT64_C(1) << c % 64;
}

static void add_all(struct element *e)
{
    memset(e->set, 0xff, sizeof e->set);
}

/* Reads the rest of a class, after its [. As in Redis, the first ] ends it, also right after the [,
 * and so does the end of the pattern. */
static void glob_read_class(struct reader *r, struct element *e)
{
    bool inverted = r->rest.size > 0 && peek(r, 0) == '^';
    skip(r, inverted);
    while (r->rest.size > 0 && peek(r, 0) != ']') {
        bool quoted = peek(r, 0) == '\\' && r->rest.size > 1;
        bool range = !quoted && r->rest.size > 2 && peek(r, 1) == '-';
        uint8_t first = peek(r, quoted), last = range ? peek(r, 2) : first;
        add_range(e, first < last ? first : last, first < last ? last : first);
        skip(r, range ? 3 : quoted ? 2 : 1);
    }
    skip(r, r->rest.size > 0);
    for (size_t i = 0; i < 4 && inverted; i++)
        e->set[i] = ~e->set[i];
}

static struct element read_element(struct reader *r)
{
    struct element e = {.star = false};
    uint8_t c = peek(r, 0);
    if (c == '\\' && r->rest.size > 1) {
        add_range(&e, peek(r, 1), peek(r, 1));
        skip(r, 2);
        return e;
    }
    skip(r, 1);
    if (c == '*')
        e.star = true;
    else if (c == '?')
        add_all(&e);
    else if (c == '[')
        glob_read_class(r, &e);
    else
        add_range(&e, c, c);
    return e;
}

bool glob_init(struct glob *g, struct bytes pattern, bool lower, struct allocator *allocator)
{
    struct reader r = {.rest = pattern, .lower = lower};
    bool after_star = false;
    buffer_init(&g->elements, allocator);
    g->least = 0;
    while (r.rest.size > 0 && g->least <= GLOB_TEXT_BYTES_MAX) {
        struct element e = read_element(&r);
        if (!e.star || !after_star)
            buffer_append(&g->elements, bytes_of(&e, sizeof e));
        g->least += !e.star;
        after_star = e.star;
    }
    return !buffer_failed(&g->elements);
}

void glob_close(struct glob *g)
{
    buffer_close(&g->elements);
}

/* --- matching ------------------------------------------------------------------------------ */

static bool glob_has(const struct element *e, uint8_t c)
{
    return (e->set[c / 64] >> c % 64 & 1) != 0;
}

bool glob_matches(const struct glob *g, struct bytes text)
{
    /* The buffer contains only elements, so it is aligned. */
    const struct element *elements = (const void *)buffer_bytes(&g->elements).data;
    size_t count = buffer_size(&g->elements) / sizeof *elements;
    size_t next = 0, at = 0, after_star = 0, star_at = 0;
    if (text.size < g->least || g->least > GLOB_TEXT_BYTES_MAX)
        return false;
    /* Only the last star needs another try: if an earlier star matched more, less text would be
     * left for the last one. So the time is quadratic at worst, never exponential. */
    while (at < text.size) {
        if (next < count && elements[next].star) {
            after_star = ++next;
            star_at = at;
            if (next == count)
                return true;
        } else if (next < count && glob_has(&elements[next], text.data[at])) {
            next++;
            at++;
        } else if (after_star > 0) {
            next = after_star;
            at = ++star_at;
        } else {
            return false;
        }
    }
    return next == count || (elements[next].star && next + 1 == count);
}
