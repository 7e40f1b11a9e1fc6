/* Each version of a library has one function, which returns the number of the version. Library i calls it fi, except that
 * the last two libraries compete for one name. */
#include "libraries.h"

#include "requests.h"

#include <stdlib.h>

#define FUNCTIONS 3u
#define CONTESTED (FUNCTIONS - 1)

struct library_write {
    unsigned library;
    long version; /* 0 = it deletes the library */
    uint64_t origin, stamp;
};

static unsigned draw(struct sim *s, unsigned bound)
{
    return (unsigned)random_below(&s->work, bound);
}

static void change(struct sim *s, struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    struct library_write w = {.library = draw(s, FUNCTIONS + 1), .origin = r->origin};
    uint64_t before = r->last_write;
    char line[64];
    w.version = draw(s, 3) == 0 ? 0 : s->events;
    if (w.version == 0)
        snprintf(line, sizeof line, "FUNCTION DELETE lib%u", w.library);
    else
        snprintf(line, sizeof line, "LIBRARY lib%u f%u %ld", w.library,
                 w.library < CONTESTED ? w.library : CONTESTED, w.version);
    requests_ask(s, n, line);
    if (r->last_write == before)
        return;
    sim_tell(s, "%s: %s", n->name, line);
    w.stamp = r->last_write;
    buffer_append(&s->libraries, bytes_of(&w, sizeof w));
}

/* Returns the version; 0 = there is no such function; -1 = the node does not answer now. */
static long call(struct sim *s, struct sim_node *n, unsigned function)
{
    char line[32];
    snprintf(line, sizeof line, "FCALL f%u 0", function);
    const char *reply = requests_ask(s, n, line);
    if (reply != nullptr)
        return strtol(reply, nullptr, 10);
    return strstr((const char *)buffer_bytes(&s->scratch).data, "Function not found") != nullptr
               ? 0
               : -1;
}

/* The node runs the newest version that its vector covers, or a newer one. */
static void check_newest(struct sim *s, struct sim_node *n, unsigned library)
{
    const struct library_write *all = (const void *)s->libraries.data;
    long version = call(s, n, library);
    uint64_t covered = 0, shown = 0;
    for (size_t i = 0; i < buffer_size(&s->libraries) / sizeof *all; i++) {
        const struct library_write *w = &all[i];
        if (w->library != library)
            continue;
        if (vector_covers(&n->node->replica.vector, w->origin, w->stamp))
            covered = stamp_greater(covered, w->stamp);
        if (w->version == version && w->stamp > shown)
            shown = w->stamp;
    }
    if (version >= 0 && shown < covered)
        sim_fail(s, 46, "%s runs version %ld of lib%u, and has had a newer write", n->name, version,
                 library);
}

/* How often Lua allocates for a library depends on addresses. If allocations could fail, a seed would not repeat. */
void libraries_step(struct sim *s, struct sim_node *n)
{
    uint64_t fail_one_in = s->allocator.fail_one_in;
    s->allocator.fail_one_in = 0;
    if (draw(s, 40) == 0)
        change(s, n);
    if (draw(s, 10) == 0)
        check_newest(s, n, draw(s, CONTESTED));
    s->allocator.fail_one_in = fail_one_in;
}

void libraries_check(struct sim *s)
{
    for (unsigned f = 0; f < FUNCTIONS && buffer_size(&s->libraries) > 0; f++) {
        for (struct sim_node *n = s->nodes; n < s->nodes + s->size && n->node != nullptr; n++) {
            if (f != CONTESTED)
                check_newest(s, n, f);
            long first = call(s, s->nodes, f), version = call(s, n, f);
            if (first != version || version < 0)
                sim_fail(s, 46, "f%u returns %ld on %s, and %ld on %s", f, first, s->nodes->name,
                         version, n->name);
        }
    }
}
