/* Lowers --bootstrap-expect by the nodes that an operator has forgotten: rule 3 of docs/internals/voters.md.
 *
 * The option protects nodes that have lost data from old voters, which a larger cluster may have replaced. So a node lowers it
 * for the voters' forgotten nodes only if it has itself seen them go as a voter, and never below the nodes that it knows. */
#ifndef KV_PEER_EXPECT_H
#define KV_PEER_EXPECT_H

#include <stdint.h>

struct mesh;

struct expect {
    uint32_t forgotten; /* rows of the last committed voters that this node was one of */
    uint32_t forgotten_at_start; /* the same, from the file of the members */
};

/* Call it when the committed voters may have changed. */
void expect_note_voters(struct mesh *mesh);

/* Returns for how many nodes this node waits, if its options ask for `wanted`. */
uint32_t expect_lowered(const struct mesh *mesh, uint32_t wanted);

/* Returns the size of the cluster if this node was started with a greater --bootstrap-expect than that; otherwise 0. */
uint32_t expect_outdated(const struct mesh *mesh);

#endif
