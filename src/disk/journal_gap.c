/* Tells the gap of a copy from other damage. */
#include "kv/disk/journal_gap.h"

#include "storage_internal.h"

static const char JOURNAL_GAP[] = "a gap";

/* Returns how many segments the recovery has read before the current one, or -1 if this one cannot have the gap. */
static int64_t journal_gap_segments_before(const struct storage *s)
{
    const struct recovery *r = &s->recovery;
    const struct storage_file *current = recovery_file(s, r->index);
    if (!s->disk->may_have_gap || s->config.salvage || r->pass != RECOVERY_LOAD ||
        current->kind != STORAGE_JOURNAL)
        return -1;
    uint64_t first = 1;
    int64_t count = 0;
    for (uint32_t i = 0; i < r->index; i++) { /* snapshots come first */
        const struct storage_file *f = recovery_file(s, i);
        if (f->kind == STORAGE_SNAPSHOT)
            first = f->number;
        else
            count += f->number >= first;
    }
    return first + (uint64_t)count == current->number ? count : -1;
}

const char *journal_gap_in_entries(const struct storage *s, const char *damage)
{
    return journal_gap_segments_before(s) >= 0 ? JOURNAL_GAP : damage;
}

const char *journal_gap_at_header(const struct storage *s, const char *damage)
{
    return journal_gap_segments_before(s) > 0 ? JOURNAL_GAP : damage;
}

bool journal_gap_is_found(const struct recovery *r)
{
    return r->damage == JOURNAL_GAP;
}
