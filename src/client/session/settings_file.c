/* Compares the settings of the cluster with what the storage has written. */
#include "kv/client/settings_file.h"

#include "kv/client/clients.h"
#include "kv/disk/storage.h"
#include "kv/peer/mesh.h"

enum settings_file_state settings_file_state(const struct clients *clients)
{
    const struct mesh *mesh = clients->mesh;
    const struct storage *storage = clients->storage;
    bool has_shared = false;
    for (enum setting_id id = 0; id < SETTING_IDS; id++)
        has_shared = has_shared || mesh->settings.all[id].stamp != 0;
    if (!has_shared || storage == nullptr ||
        (mesh->settings_noted == mesh->settings.generation && storage_members_are_written(storage)))
        return SETTINGS_FILE_WRITTEN;
    return storage->members.failing || storage->error != 0 ? SETTINGS_FILE_FAILS
                                                           : SETTINGS_FILE_PENDING;
}
