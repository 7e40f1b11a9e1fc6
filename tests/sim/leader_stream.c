/* Invariant 34: those who follow a stream through the leader ports read each of its entries, and under one id. */
#include "leader_internal.h"

#include <stdlib.h>

/* Reads "ms-sequence ", and moves past it. */
static struct xid take_id(const char **text)
{
    char *end;
    struct xid id = {.ms = strtoull(*text, &end, 10)};
    id.sequence = strtoull(end + 1, &end, 10);
    *text = end + 1;
    return id;
}

/* Reads "n number ", and moves past it. */
static uint64_t take_number(const char **text)
{
    char *end;
    uint64_t number = strtoull(*text + strlen("n "), &end, 10);
    *text = end + 1;
    return number;
}

static unsigned number_of(const struct sim *s, const struct request *r)
{
    return (unsigned)(r - s->leader->history.requests);
}

static void learn_id(struct sim *s, struct request *add, struct xid id)
{
    if (add->id.ms != 0 && xid_compare(add->id, id) != 0)
        sim_fail(s, 34, "entry %u has had two ids", number_of(s, add));
    add->id = id;
}

/* text: the key, and for each entry its id, its field and its value. */
static void check_entries(struct sim *s, const char *text)
{
    struct history *h = &s->leader->history;
    struct xid position = h->position;
    for (text += *text != 0 ? strlen("events ") : 0; *text != 0;) {
        struct xid id = take_id(&text);
        struct request *add = history_request_named(s, take_number(&text), REQUEST_ADD);
        if (add == NULL)
            return;
        learn_id(s, add, id);
        if (xid_compare(id, position) > 0)
            h->position = id;
        else if (!add->given)
            sim_fail(s, 34, "the readers have missed entry %u", number_of(s, add));
        add->given = true;
    }
}

static void check_none_lost(struct sim *s)
{
    const struct history *h = &s->leader->history;
    for (const struct request *r = h->requests + 1; r <= h->requests + h->count; r++) {
        if (r->kind == REQUEST_ADD && r->state == REQUEST_ANSWERED && !r->given)
            sim_fail(s, 34, "the answered entry %u is lost", number_of(s, r));
    }
}

void stream_answer(struct sim *s, struct request *r, const char *text)
{
    if (r->kind == REQUEST_ADD)
        learn_id(s, r, take_id(&text));
    else
        check_entries(s, text);
    if (r->kind == REQUEST_RANGE)
        check_none_lost(s);
}
