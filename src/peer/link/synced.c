/* Remembers how far the voters have synced the log. A position has the form of a setting: its stamp, and the text "ID TERM". */
#include "kv/peer/synced.h"

#include "kv/data/replica_log.h"
#include "kv/peer/wire.h"

#include <inttypes.h>
#include <stdio.h>

#define SYNCED_TEXT_BYTES 48U

static const char *synced_text(uint64_t id, uint64_t term, char text[SYNCED_TEXT_BYTES])
{
    snprintf(text, SYNCED_TEXT_BYTES, "%" PRIu64 " %" PRIu64, id, term);
    return text;
}

static bool synced_parse(uint64_t stamp, struct bytes text, struct synced_voter *v)
{
    *v = (struct synced_voter){.at.stamp = stamp};
    return bytes_parse_u64(bytes_take_until(&text, ' '), &v->id) && v->id != 0 &&
           bytes_parse_u64(text, &v->at.term) && oplog_is_term(v->at.term) && stamp != 0 &&
           stamp <= STAMP_MAX;
}

/* --- the table ------------------------------------------------------------------------------- */

static struct synced_voter *synced_find(struct mesh *mesh, uint64_t id)
{
    for (uint32_t i = 0; i < ROSTER_ROWS_MAX; i++) {
        if (mesh->election.peers_synced.voters[i].id == id)
            return &mesh->election.peers_synced.voters[i];
    }
    return nullptr;
}

static bool synced_is_voter(const struct mesh *mesh, uint64_t id)
{
    const struct roster *roster = &mesh->replica->log.committed.roster;
    for (uint32_t i = 0; i < roster->count && id != 0; i++) {
        if (roster->rows[i].ids[ROSTER_OLD] == id || roster->rows[i].ids[ROSTER_NEW] == id)
            return true;
    }
    return false;
}

/* Returns the row of a voter, or else the first row that no voter needs, or NULL. */
static struct synced_voter *synced_row_for(struct mesh *mesh, uint64_t id)
{
    struct synced_voter *v = synced_find(mesh, id);
    for (uint32_t i = 0; i < ROSTER_ROWS_MAX && v == nullptr; i++) {
        if (!synced_is_voter(mesh, mesh->election.peers_synced.voters[i].id)) {
            v = &mesh->election.peers_synced.voters[i];
            *v = (struct synced_voter){.id = id};
        }
    }
    return v;
}

/* Returns the row of the link's other end, or NULL if it is no voter. */
static struct synced_voter *synced_meet(const struct link *l)
{
    uint64_t id = l->profile.identity.id;
    struct synced_voter *v = synced_is_voter(l->mesh, id) ? synced_row_for(l->mesh, id) : nullptr;
    if (v != nullptr)
        v->linked_run = l->origin;
    return v;
}

/* The last heartbeat of a run also counts if its links have ended since. */
static void synced_note_run(const struct members *members, struct synced_voter *v)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (m->origin == v->linked_run && !oplog_is_before(oplog_position_of(&m->durable), v->at)) {
            v->at = oplog_position_of(&m->durable);
            v->run = m->origin;
        }
    }
}

void synced_note(struct mesh *mesh)
{
    struct synced_voter *voters = mesh->election.peers_synced.voters;
    list_for_each (item, &mesh->links) {
        (void)synced_meet(container_of(item, struct link, all));
    }
    for (uint32_t i = 0; i < ROSTER_ROWS_MAX && voters[i].id != 0; i++)
        synced_note_run(&mesh->members, &voters[i]);
}

/* --- the file -------------------------------------------------------------------------------- */

void synced_save(struct mesh *mesh)
{
    for (uint32_t i = 0; i < ROSTER_ROWS_MAX; i++) {
        struct synced_voter *v = &mesh->election.peers_synced.voters[i];
        mesh->notes_generation += !oplog_is_same(v->saved, v->at);
        v->saved = v->at;
    }
}

void synced_print(const struct mesh *mesh, struct buffer *out)
{
    char text[SYNCED_TEXT_BYTES];
    for (uint32_t i = 0; i < ROSTER_ROWS_MAX; i++) {
        const struct synced_voter *v = &mesh->election.peers_synced.voters[i];
        if (v->saved.stamp != 0 && synced_is_voter(mesh, v->id))
            buffer_printf(out, "=" SYNCED_NAME " %" PRIu64 " %s\n", v->saved.stamp,
                          synced_text(v->id, v->saved.term, text));
    }
}

void synced_restore(struct mesh *mesh, uint64_t stamp, struct bytes text)
{
    struct synced_voter read;
    struct synced_voter *v =
        synced_parse(stamp, text, &read) ? synced_row_for(mesh, read.id) : nullptr;
    if (v != nullptr)
        v->at = v->saved = read.at;
}

/* --- a voter returns ------------------------------------------------------------------------- */

/* Within one run, a handshake can be older than what the other link has reported since. */
void synced_judge_peer(struct link *l, uint64_t mono_ms)
{
    char text[SYNCED_TEXT_BYTES];
    const struct synced_voter *v = synced_meet(l);
    if (v == nullptr || v->run == l->origin ||
        !oplog_is_before(oplog_position_of(&l->vector), v->at))
        return;
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, v->at.stamp);
    frame_put_text(&l->out, bytes_text(SYNCED_NAME));
    frame_put_text(&l->out, bytes_text(synced_text(v->id, v->at.term, text)));
    frame_end(&l->out, begun, FRAME_SETTING);
    notice_warn_once(&l->replica->notices, mono_ms, nullptr,
                     "%s lacks writes that it had synced, as after a start from an old image of "
                     "its disk. Next time, give it an empty disk",
                     l->member->name);
}

bool synced_judge_self(struct link *l, uint64_t stamp, struct bytes text)
{
    struct replica *r = l->replica;
    struct election *e = &l->mesh->election;
    struct synced_voter v;
    if (!synced_parse(stamp, text, &v))
        return false;
    if (v.id != r->log.identity.id || !oplog_is_before(oplog_position_of(&r->restored), v.at))
        return true;
    replica_draw_id(r);
    e->peers_synced.has_old_image = e->due = true;
    notice_add(&r->notices, NOTICE_WARN,
               "this node lacks writes that it had synced, says %s: its disk is an old image, or "
               "files are missing. It counts as failed until a leader has brought it up to date; "
               "start all other voters",
               l->member->name);
    return true;
}
