/* The file `members` keeps the settings that CONFIG SET has changed for all nodes. Some replies wait for it. */
#ifndef KV_CLIENT_SETTINGS_FILE_H
#define KV_CLIENT_SETTINGS_FILE_H

struct clients;

enum settings_file_state { SETTINGS_FILE_WRITTEN, SETTINGS_FILE_PENDING, SETTINGS_FILE_FAILS };

/* Says whether a restart would find these settings. Without any, or without a disk, they count as written. */
enum settings_file_state settings_file_state(const struct clients *clients);

#endif
