/* Decides who may take the room of pinned files on a full disk. All others get only the rest of the history.
 *
 * While a tool has locked the history, no file gives way. The tool's temporary files may be what fills the disk. */
#include "history.h"

/* The kernel can drop the lock of a killed tool before it has freed the tool's files. */
#define LOCK_LINGER_MS 2000u

static void history_look_at_lock(struct storage *s)
{
    enum history_lock lock =
        s->disk->history_lock != nullptr ? s->disk->history_lock(s->disk) : HISTORY_UNLOCKED;
    if (lock != HISTORY_UNLOCKED) {
        s->history.state->lock = lock;
        s->history.state->locked_mono_ms = 0;
    }
}

void history_note_lock(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    history_look_at_lock(s);
    if (h->locked_mono_ms == 0)
        h->locked_mono_ms = now.mono_ms;
    if (h->lock != HISTORY_UNLOCKED && now.mono_ms - h->locked_mono_ms >= LOCK_LINGER_MS) {
        h->lock = HISTORY_UNLOCKED;
        h->has_told_lock = false;
        h->must_measure = true; /* a running measurement may have seen the tool's files */
    }
}

bool history_must_stay(struct storage *s)
{
    struct history_state *h = s->history.state;
    history_look_at_lock(s);
    if (h->lock != HISTORY_LOCKED)
        return h->lock == HISTORY_LOCKED_WEAKLY && !h->is_room_vital;
    if (!h->has_told_lock)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: full, but the history stays while a rewind, restore or import runs; "
                   "finish or stop that command, or make room");
    h->has_told_lock = true;
    return true;
}

bool storage_made_room(struct storage *s, int error)
{
    struct history_state *h = s->history.state;
    if (h == nullptr)
        return false;
    h->is_room_vital = true;
    bool has_room = disk_made_room(s->disk, error);
    h->is_room_vital = false;
    return has_room;
}

void storage_note_refusal(struct storage *s)
{
    if (s->history.state != nullptr)
        s->history.state->has_refused_write = true;
}

/* A voter does not learn of the writes that a leader refuses for lack of its vote. */
bool storage_history_yields(struct storage *s, int error)
{
    const struct history_state *h = s->history.state;
    if (error == 0 || h == nullptr)
        return false;
    bool votes = s->replica->log.now.promised != 0 && storage_members_has_any(s);
    return (outbox_has_writes(s->outbox) || h->has_refused_write || votes) &&
           storage_made_room(s, error);
}
