/* Proves that a cluster has only added and changed stored users. If it has done so since a moment after a backup, it cannot
 * have deleted a user of that backup, so a restore may add those that it lacks.
 *
 * The table of users keeps no trace of a deleted name. So each ACL SETUSER also renews the cluster record "added-users":
 *
 *     VERSION SINCE_MS      the table's version, and the birth of the cluster id that has begun the table
 *
 * The record counts only for that version. So it lapses for good if a table is written without it: by ACL DELUSER, by a
 * move, or by a node up to 0.12.0. A new shard gets SINCE_MS with its copy of the users. A restore that brings users sets it
 * to a time before all backups, so that the record still proves that this cluster has deleted no user.
 *
 * A backup also proves the deletion of the users that it lacks, even if its restore writes no table. So the record
 * "restored-backup" has the time of the newest such backup, and older ones add no user.
 *
 * The record "changed-token" exists once ACL SETUSER has changed a login of a gateway token. Until then, these logins are as
 * in their tokens, so a backup has the same or a newer state. */
#ifndef KV_CLIENT_ADDED_USERS_H
#define KV_CLIENT_ADDED_USERS_H

#include "kv/base/moment.h"

struct clients;
struct replica;

/* Returns SINCE_MS, a Unix time. Before the first table, that is the birth of the cluster id.
 * 0 = the record has lapsed, or the id is inherited. */
uint64_t added_users_since_ms(const struct clients *clients);

/* Call it in the request that has written this version of the table. If it fails, the record lapses. */
void added_users_write(struct replica *r, struct moment now, uint64_t version, uint64_t since_ms);

/* Returns the Unix time of the newest restored backup; 0 = none was noted. */
uint64_t added_users_backup_ms(const struct replica *r);

/* Keeps the later time. Returns as replica_write(). */
int added_users_note_backup(struct replica *r, struct moment now, uint64_t made_ms);

bool added_users_has_changed_token(const struct replica *r);

/* Call it before the change. Returns as replica_write(). */
int added_users_note_changed_token(struct replica *r, struct moment now);

#endif
