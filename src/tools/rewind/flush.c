/* `rewind before-flush` undoes only the flush: it deletes no key, and changes only the flushed databases.
 * A cluster that has never had a flush is a new one, which recovers from a copy of the history. It needs all keys. */
#include "rewinding.h"

#include <inttypes.h>

struct changes_filter flush_narrow(const struct rewinding *w)
{
    struct changes_filter f = w->request.filter;
    if (w->recall.undoes_flush) {
        f.keeps_new = true;
        f.was_flushed = w->recall.was_flushed;
        f.may_be_new_cluster = w->request.from_count > 0;
    }
    return f;
}

struct rewind_request flush_as_options(const struct rewinding *w)
{
    struct rewind_request q = w->request;
    struct rewind_databases flushed = {};
    bool spares_one = false;
    if (!w->recall.undoes_flush)
        return q;
    for (unsigned i = 0; i < REWIND_DATABASES; i++) {
        if (w->recall.was_flushed[i])
            rewind_databases_add(&flushed, i);
        else if (i < delivery_facts(w->delivery)->databases)
            spares_one = true;
    }
    q.filter.keeps_new = true;
    if (spares_one && !changes_summary(w->comparison)->is_new_cluster)
        q.filter.databases = flushed;
    return q;
}

void flush_advise(const struct rewinding *w)
{
    const uint64_t *keys = changes_summary(w->comparison)->keys;
    if (!w->recall.undoes_flush)
        return;
    if (keys[FATE_REVERTS] > 0)
        tool_say("warning    keys that were written again since the flush lose these writes: "
                 "%" PRIu64 ". To keep them, add --keep-changed",
                 keys[FATE_REVERTS]);
    if (keys[FATE_KEPT] + keys[FATE_RENEWED] + keys[FATE_UNFLUSHED] > 0)
        tool_say("before-flush deletes no key, and changes only the flushed databases. For the "
                 "exact earlier state, give the time of the flush instead.");
}
