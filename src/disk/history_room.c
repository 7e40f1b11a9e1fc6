/* Decides who may take the room of pinned files on a full disk. All others get only the rest of the history. */
#include "history.h"

bool storage_made_room(struct storage *s, int error)
{
    struct history_state *h = s->history.state;
    if (h == NULL)
        return false;
    h->is_room_vital = true;
    bool has_room = disk_made_room(s->disk, error);
    h->is_room_vital = false;
    return has_room;
}

void storage_note_refusal(struct storage *s)
{
    if (s->history.state != NULL)
        s->history.state->has_refused_write = true;
}

/* A voter does not learn of the writes that a leader refuses for lack of its vote. */
bool storage_history_yields(struct storage *s, int error)
{
    const struct history_state *h = s->history.state;
    if (error == 0 || h == NULL)
        return false;
    bool votes = s->replica->log.now.promised != 0 && storage_members_has_any(s);
    return (outbox_has_writes(s->outbox) || h->has_refused_write || votes) &&
           storage_made_room(s, error);
}
