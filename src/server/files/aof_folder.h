/* The steps with which own_aof.c changes the append-only files. They block, and return 0 or an error. */
#ifndef KV_SERVER_FILES_AOF_FOLDER_H
#define KV_SERVER_FILES_AOF_FOLDER_H

#include "kv/formats/aof_list.h"

/* Copies a dump to OWN_AOF_UNFINISHED, with the permissions of the present base. A dump without a name gets this
 * name instead, which takes no space. dump: a descriptor. */
int aof_folder_stage(const struct aof_list *l, int dump);

/* Gives the present files a second name, if there are any. kept: as for own_aof_publish(). */
int aof_folder_keep(const struct aof_list *l, char *kept);

/* Makes the staged file the only one with data, and removes the others.
 * is_only_base: all other files are empty, so the manifest can stay. */
int aof_folder_switch(const struct aof_list *l, bool is_only_base);

#endif
