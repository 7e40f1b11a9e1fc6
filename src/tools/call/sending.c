#include "sending.h"

#include <stdlib.h>

void sending_queue(const struct tool *t, struct remote *r, const char *before)
{
    size_t count = 1;
    while (t->words[count] != nullptr)
        count++;
    struct bytes *words = calloc(count, sizeof *words);
    if (words == nullptr) {
        remote_fail(r, STATUS_FAILED, "this program is out of memory");
        return;
    }
    for (size_t i = 0; i < count; i++)
        words[i] = bytes_text(t->words[i]);
    remote_ask(r, before, count, words);
    free(words);
}

struct upstream_reply sending_run(const struct tool *t, struct remote *r)
{
    sending_queue(t, r, "");
    r->io.name = nullptr;
    r->io.is_known = r->io.timeout_s < UPSTREAM_SILENCE_S; /* the longer of the two limits */
    return remote_read_any(r);
}
