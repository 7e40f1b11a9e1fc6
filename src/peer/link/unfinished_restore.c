/* Writes and reads the cluster record of a restore. */
#include "kv/peer/unfinished_restore.h"

#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/data/restore_record.h"
#include "kv/peer/mesh.h"

int unfinished_restore_note(struct replica *r, struct moment now, enum restore_progress progress,
                            uint64_t *written)
{
    uint8_t run[RESTORE_RECORD_BYTES];
    put_u64(run, progress == RESTORE_IS_RUNNING ? r->origin : 0);
    struct record rec = {.key = bytes_text(""),
                         .kind = RECORD_CLUSTER,
                         .part = bytes_text(RESTORE_RECORD_NAME),
                         .value = bytes_of(run, progress == RESTORE_HAS_FINISHED ? 0 : sizeof run)};
    if (bytes_equal(rec.value, cluster_records_get(r->store, RESTORE_RECORD_NAME)))
        return 0;
    int error = replica_write(r, now, &rec);
    if (error == 0)
        *written = rec.stamp;
    return error;
}

bool unfinished_restore_exists(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    struct bytes value = cluster_records_get(r->store, RESTORE_RECORD_NAME);
    bool restores_now = r->eviction.watchers > 0;
    if (value.size != RESTORE_RECORD_BYTES || restores_now || r->loading || r->joining)
        return false;
    uint64_t run = get_u64(value.data);
    for (uint32_t i = 0; i < mesh->members.count && run != 0; i++) {
        if (mesh->members.list[i]->run == run && mesh_hears(mesh->members.list[i]))
            return false;
    }
    return true;
}

void unfinished_restore_tick(struct mesh *mesh, struct moment now)
{
    if (unfinished_restore_exists(mesh))
        notice_warn_once(&mesh->replica->notices, now.mono_ms, nullptr,
                         "a restore, import or rewind was interrupted, so keys may be missing or "
                         "outdated; run it again");
}
