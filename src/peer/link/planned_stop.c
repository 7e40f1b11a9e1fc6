/* Announces and confirms planned stops. */
#include "kv/peer/planned_stop.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

void planned_stop_begin(struct mesh *mesh, struct moment now)
{
    mesh->stop_mono_ms = now.mono_ms;
}

bool planned_stop_waits(const struct mesh *mesh, struct moment now)
{
    if (now.mono_ms - mesh->stop_mono_ms >= PLANNED_STOP_WAIT_MS)
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (mesh_hears(m) && !m->has_confirmed_stop)
            return true;
    }
    return false;
}

unsigned planned_stop_flags(const struct link *l)
{
    return (l->mesh->stop_mono_ms != 0 ? PLANNED_STOP_ANNOUNCES : 0) |
           (l->member->stopped_run == l->origin ? PLANNED_STOP_CONFIRMS : 0);
}

void planned_stop_hear(struct link *l, unsigned flags)
{
    struct member *m = l->member;
    if ((flags & PLANNED_STOP_CONFIRMS) != 0)
        m->has_confirmed_stop = true;
    if ((flags & PLANNED_STOP_ANNOUNCES) == 0 || m->stopped_run == l->origin)
        return;
    m->stopped_run = l->origin;
    notice_add(&l->replica->notices, NOTICE_INFO, "%s is stopping as planned", m->name);
}

bool planned_stop_is_announced(const struct member *m)
{
    return m != nullptr && m->stopped_run != 0 && m->stopped_run == m->run;
}
