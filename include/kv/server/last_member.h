/* The file of the members lists a forgotten node until that one has stopped; only the journal says that it is forgotten. But a
 * start must know whether the node is alone before it reads the journal. So a stop notes that. All functions block. */
#ifndef KV_SERVER_LAST_MEMBER_H
#define KV_SERVER_LAST_MEMBER_H

struct mesh;

/* Call it once the storage has stopped. If it fails, the next start only asks the operator needlessly. */
void last_member_note(int directory, const struct mesh *mesh);

/* True if the file lists members, and the cluster has forgotten all of them. */
bool last_member_is(int directory);

/* Removes them from the file in that case. Call it before the journal is replaced. Returns 0 or an error. */
int last_member_drop_others(int directory);

#endif
