/* The origin and the stamp of the records that a node makes of a dump.rdb in its data directory.
 *
 * The time in a dump says nothing about the age of its data: a replica that was stopped today can have the data of
 * last week. So all records of a dump have one stamp below RDB_STAMPS_END, in 1971, and lose against every write of a
 * client. The later a node reads a dump, the lower is this stamp, so a dump also loses against those before it.
 *
 *      63        48 47              24 23               0
 *     +------------+------------------+------------------+
 *     | all set    | hash of the      | hash of the      |    origin
 *     |            | Redis            | names            |
 *     +------------+------------------+------------------+
 *
 *      63        52 51                           2 1    0
 *     +------------+------------------------------+------+
 *     | 0          | falls with the time, in 4 µs | state|    stamp
 *     +------------+------------------------------+------+
 *
 * Records have the state 0. The entry of a dump in a vector has any state, and so covers them. Thus a vector lists the
 * dumps that have come into the cluster: see peer/members/rdb_once.h. */
#ifndef KV_DATA_RDB_ORIGIN_H
#define KV_DATA_RDB_ORIGIN_H

#include <stdint.h>

#define RDB_STAMPS_END  (UINT64_C(1) << 52)
#define RDB_ORIGINS_MIN (UINT64_C(0xffff) << 48)
#define RDB_HASH_BITS   24u

/* Vectors merge by their maximum, so the state only rises. */
enum rdb_state { RDB_FRESH, RDB_IN_USE, RDB_LEFT_OUT, RDB_STATES = 4 };

/* redis  hash of the repl-id, which a master shares with its replicas
 * names  hash of the names of all keys and elements, in any order */
static inline uint64_t rdb_origin(uint64_t redis, uint64_t names)
{
    const uint64_t mask = (UINT64_C(1) << RDB_HASH_BITS) - 1;
    return RDB_ORIGINS_MIN | (redis & mask) << RDB_HASH_BITS | (names & mask);
}

/* Returns the stamp of the records for this stamp of a vector. */
static inline uint64_t rdb_records_stamp(uint64_t stamp)
{
    return stamp - stamp % RDB_STATES;
}

/* Returns the stamp of a dump that is read at this Unix time; 0 if it is before 2001 or after 2112. */
static inline uint64_t rdb_stamp(uint64_t wall_us)
{
    bool is_in_range = wall_us >= UINT64_C(1000000000000000) && wall_us < RDB_STAMPS_END;
    return is_in_range ? rdb_records_stamp(RDB_STAMPS_END - wall_us) : 0;
}

/* True for a record of a dump, and for the entry of a dump in a vector. */
static inline bool rdb_is_dump(uint64_t origin, uint64_t stamp)
{
    return origin >= RDB_ORIGINS_MIN && stamp < RDB_STAMPS_END;
}

static inline bool rdb_is_same_redis(uint64_t origin, uint64_t other)
{
    return origin >> RDB_HASH_BITS == other >> RDB_HASH_BITS;
}

#endif
