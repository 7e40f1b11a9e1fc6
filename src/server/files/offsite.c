/* Reads the time of --offsite-file. */
#include "offsite.h"

#include "kv/disk/storage.h"

#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>

#define OFFSITE_LOOK_MS 1000u

static void offsite_look(uv_work_t *work)
{
    struct offsite *o = container_of(work, struct offsite, work);
    char path[OPTIONS_TEXT_MAX];
    struct stat status;
    snprintf(path, sizeof path, "%s", o->loop->options->offsite_file);
    o->found.last_s = stat(path, &status) == 0 ? (uint64_t)status.st_mtime : 0;
    o->found.is_on = stat(dirname(path), &status) == 0;
}

static void offsite_on_looked(uv_work_t *work, int status)
{
    struct offsite *o = container_of(work, struct offsite, work);
    struct clients *clients = &o->loop->node->clients;
    uint64_t stalled_s =
        clients->storage == nullptr ? 0 : clients->storage->history.stalled_ms / 1000;
    o->is_looking = false;
    if (stalled_s != 0 && stalled_s < o->found.last_s) /* the copier knows only the history */
        o->found.last_s = stalled_s;
    if (status == 0)
        clients->offsite = o->found;
}

void offsite_tick(struct offsite *o, struct loop *l, uint64_t now_mono_ms)
{
    if (l->options->offsite_file[0] == '\0' || l->stopping || o->is_looking ||
        now_mono_ms < o->due_mono_ms)
        return;
    o->loop = l;
    o->due_mono_ms = now_mono_ms + OFFSITE_LOOK_MS;
    o->is_looking = uv_queue_work(&l->uv, &o->work, offsite_look, offsite_on_looked) == 0;
}
