/* The rules make a few exceptions. A check excuses a key only for something that has happened to this key, and counts how
 * often. The simulator prints the counts, so that a check cannot be switched off unnoticed. */
#ifndef EXCUSES_H
#define EXCUSES_H

#include <stdint.h>

#define EXCUSED_CHECKS(X)                                                                          \
    X(BEATEN, "no beaten string is back (8)")                                                      \
    X(READ, "reads of parts (22, 23)")                                                             \
    X(WRITE, "writes of parts (22, 23)")                                                           \
    X(NOT_LOST, "no part is lost (22)")                                                            \
    X(NOT_BACK, "no part is back (23)")                                                            \
    X(APPLICATION, "applications (26)")                                                            \
    X(NEW_KEY, "a new key has no expiry (26)")                                                     \
    X(EQUAL, "equal reads (1, 33)")                                                                \
    X(WHOLE, "an evicted key goes whole (33)")                                                     \
    X(RENEWED, "a renewed key lives (35)")                                                         \
    X(EXPIRES, "an expiry stays (36)")                                                             \
    X(REBORN, "a new life is visible (37)")                                                        \
    X(FIELD_READ, "a node shows all writes of fields (41)")                                        \
    X(LIKE_REDIS, "fields expire as in Redis (42)")                                                \
    X(RENEWAL, "a renewal undoes no write (43)")                                                   \
    X(LAST_WINS, "the last write of a field wins (43)")                                            \
    X(LAST_DEADLINE, "the last deadline of a counter wins (43)")                                   \
    X(FIELD_SUM, "no value is back, lost or doubled (43)")                                         \
    X(LIMITER, "a limiter's field expires (44)")                                                   \
    X(FREEING, "freeing changes no field (45)")                                                    \
    X(LOGIN, "logins (47)")                                                                        \
    X(HISTORY, "runs whose history is checked to its end (28, 29)")                                \
    X(DIALOGUE, "replies and writes of whole connections (51)")                                    \
    X(SHARD_CONNECTION, "a connection to a shard stays open (61)")                                 \
    X(SHARD_ERROR, "an error of a shard has a cause (61)")                                         \
    X(SHARD_ONCE, "a command for a shard runs exactly once (60)")                                  \
    X(SERVES, "a healthy majority serves (39)")

#define EXCUSE_REASONS(X)                                                                            \
    /* A node has dropped a tombstone unconfirmed, before a write that loses against it came. */     \
    X(UNSEEN_WRITE, "unseen write")                                                                  \
    /* A node did not wait for a member: it had forgotten it, or did not know it. */                 \
    X(UNAWAITED, "member not awaited")                                                               \
    /* --max-memory has forced the expired key out. */                                               \
    X(FORCED_OUT, "full memory")                                                                     \
    /* A wrong clock has stamped a write to the key, or has made the key expire. */                  \
    X(WRONG_CLOCK, "wrong clock")                                                                    \
    /* An old disk has lost a delete of the key and its skew, so a later write is older. */          \
    X(LOST_SKEW, "skew lost with a delete")                                                          \
    /* The key expires just now, by one clock before another. */                                     \
    X(ENDING, "expires now")                                                                         \
    /* A write to the key was only on nodes that have crashed. */                                    \
    X(CRASHED, "lost in a crash")                                                                    \
    /* Damage to a disk has destroyed the expiry of the key, and has left its elements. */           \
    X(DAMAGED, "damaged disk")                                                                       \
    /* A request on the key has failed in its middle, for lack of memory. */                         \
    X(TORN, "failed allocation")                                                                     \
    /* A leader has refused writes meanwhile: disks were full, or its clock was wrong. */            \
    X(REFUSING, "writes refused")                                                                    \
    /* The write has run, and its reply says that --min-acks was not met in time. */                 \
    X(FEW_ACKS, "--min-acks")                                                                        \
    /* A node that wrote to the key has ended, perhaps before it heard of an eviction. */            \
    X(WRITER_GONE, "writer gone")                                                                    \
    /* A client has created the key on a node that lacked a write of its earlier life. */            \
    X(UNAWARE, "writer unaware")                                                                     \
    /* This write is under the key's expiry, and its node knows no deadline of the field. */         \
    X(BLIND, "deadline unknown")                                                                     \
    /* Two nodes have written the field with the same stamp, so either write may win. */             \
    X(TIE, "equal stamps")                                                                           \
    /* A deadline has arrived between this increment and its HEXPIRE NX. */                          \
    X(LATE_NX, "late NX")                                                                            \
    /* The voters have changed, or one has failed, while the check waited. */                        \
    X(MAJORITY_GONE, "majority gone")                                                                \
    /* Every voter that had a committed entry has lost it. */                                        \
    X(NO_COPY, "no copy left")                                                                       \
    /* The limits in docs/internals/voters.md. A node votes that has not noticed its loss. */        \
    X(OLD_IMAGE, "old image")                                                                        \
    /* A leader counts a force-removed node that still exists. */                                    \
    X(FORCED_REMOVAL, "forced FORGET")                                                               \
    /* Wiped or copied voters elect a leader, with N at most half of the nodes, or below all. */     \
    X(SMALL_EXPECT, "N at most half")                                                                \
    X(MOST_WIPED, "most voters wiped")                                                               \
    /* The gateway was killed while the client had this connection, or waited for this reply. */     \
    X(GATEWAY_KILLED, "gateway killed")                                                              \
    /* The shard has lost all its disks, and was not restored when the client connected or asked. */ \
    X(SHARD_LOST, "shard lost")                                                                      \
    /* The connection is idle, and its port now leads to another shard. */                           \
    X(PORT_LEADS_ON, "port leads to another shard")

enum check {
#define CHECK_NAME(name, text) CHECK_##name,
    EXCUSED_CHECKS(CHECK_NAME)
#undef CHECK_NAME
        CHECK_COUNT
};

enum excuse {
#define EXCUSE_NAME(name, text) EXCUSE_##name,
    EXCUSE_REASONS(EXCUSE_NAME)
#undef EXCUSE_NAME
        EXCUSE_COUNT
};

#define EXCUSE_BIT(name) (1u << EXCUSE_##name)

struct excuse_counts {
    uint64_t due[CHECK_COUNT]; /* made or excused */
    uint64_t excused[CHECK_COUNT][EXCUSE_COUNT]; /* by the first reason */
};

struct sim;
struct sim_node;

/* Counts a check that is due. reasons: bits of enum excuse that hold for its key. Returns true if there is one. */
bool excused(struct sim *s, enum check check, unsigned reasons);

const char *excuses_text(enum excuse reason);
void excuses_add(struct excuse_counts *to, const struct excuse_counts *counts);

/* Prints a line for each check that was due. */
void excuses_print(const struct excuse_counts *counts);

/* True if the node drops tombstones without waiting for a node that has run: it has forgotten that node, does not know it,
 * or can take it for another one with the same name. */
bool excuses_is_unawaited(const struct sim *s, const struct sim_node *n);

/* True if the clock of the node, or the time of its stamps, is further from the right time than clocks may differ. */
bool excuses_clock_is_wrong(const struct sim *s, const struct sim_node *n);

#endif
