/* Finds what does not fit a cluster across regions: timeouts that are too short, and voters that are badly spread. */
#ifndef KV_LEADER_REGIONS_H
#define KV_LEADER_REGIONS_H

#include "kv/peer/mesh.h"

#define REGIONS_TIMEOUTS 4u

struct short_timeout {
    const char *option;
    const struct member *farthest;
    uint64_t round_trip_ms, needed_ms;
};

/* Writes the timeouts that are too short for the farthest member. Returns how many there are. */
size_t regions_short_timeouts(const struct mesh *mesh,
                              struct short_timeout found[REGIONS_TIMEOUTS]);

struct vital_region {
    const char *name; /* borrowed from the mesh; NULL = there is none */
    uint32_t voters, all_voters;
};

/* Returns a region without which the voters have no majority; of two, the first by name. A cluster that names only one
 * region has none, because it is not meant to outlive that region. */
struct vital_region regions_vital(const struct mesh *mesh);

#endif
