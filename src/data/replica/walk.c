/* Which tombstones a walk still needs. */
#include "kv/data/walk.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

void walk_init(struct walk *w)
{
    *w = (struct walk){.partition = 0};
    list_init(&w->all);
}

void walk_begin(struct walk *w, struct replica *r)
{
    CHECK(list_is_empty(&w->all) && w->partition == 0); /* a walk begins once */
    w->stamp_begun = r->clock.stamps.last;
    list_push_back(&r->walks, &w->all);
}

void walk_end(struct walk *w)
{
    list_remove(&w->all);
}

/* Newer tombstones are in a journal segment that stays. Older ones count even if the file's vector
 * lacks them: a later mark may cover them, but not the records that they have beaten. */
bool walk_awaits(const struct walk *w, uint32_t partition, uint64_t stamp)
{
    return stamp <= w->stamp_begun && partition >= w->partition;
}
