/* --route: backups of all shards, and restores that send each key to the shard that owns it.
 *
 *     backup HOST:PORT                           writes one backup of all shards to standard output
 *     restore HOST:PORT [OPTION…] -- NAME PATH…  sends the keys of these backups to their shards
 *     restore - [OPTION…] -- NAME PATH…          writes them to standard output, for a cluster without shards
 *
 * `backup` reads the backup that it replaces from standard input, and names each shard that has lost almost all its keys.
 * HOST:PORT is the local port of any node. NAME stands for its PATH in messages. The options are those of kv-cli.sh restore:
 * --shard=NAME, --partial and --skip-unsupported. With --try, it stops before the first write. */
#ifndef KV_TOOLS_ROUTE_FLAG_H
#define KV_TOOLS_ROUTE_FLAG_H

/* arguments: those after --route, up to a NULL. Returns the exit status, as move_run() does. */
int route_flag_run(char **arguments);

#endif
