/* The state of a run with fields that expire. Private to fields*.c. */
#ifndef FIELDS_INTERNAL_H
#define FIELDS_INTERNAL_H

#include "fields.h"

#include "hash_model.h"

#define FIELDS_DATABASE 0u

/* Command i of a hash writes or adds 4^i. So a sum shows each write that is lost, is back, or counts twice. */
#define FIELDS_COMMANDS_MAX 30u
#define FIELDS_TWICE        UINT64_C(0xaaaaaaaaaaaaaaaa)
#define FIELDS_WRITES_MAX   256u /* records of a hash */

enum scenario {
    SCENARIO_IN_TURN, /* a node writes only if it has all earlier writes */
    SCENARIO_ONE_WRITER,
    SCENARIO_MIXED,
    SCENARIO_SESSION,
    SCENARIO_COUNTER, /* its deadline is renewed, and never comes */
    SCENARIO_NEW_COUNTER, /* the same, but each node may begin it, and give it its first deadline */
    SCENARIO_LIMITER, /* HINCRBY and HEXPIRE, with nothing in between */
    SCENARIO_SPLIT_LIMITER, /* records can arrive between the two */
    SCENARIO_CACHE,
    SCENARIO_TOKENS, /* short deadlines under a long expiry of the key */
    SCENARIOS
};

struct field_write {
    struct hash_record record;
    uint32_t had; /* bits: the nodes that had it when they ended */
    bool of_client;
    bool
        is_blind; /* written under the key's expiry, on a node that knew no deadline of the field */
    bool persists;
};

struct used_hash {
    char name[16];
    enum scenario scenario;
    uint32_t home; /* the node that began it */
    uint32_t unused; /* bits: the verbs of the scenario that its clients leave out */
    unsigned tempo_ms;
    bool uses_nx; /* a limiter: otherwise it calls HEXPIRE after the first increment */
    uint64_t next_ms;
    unsigned commands;
    uint64_t command_ms[FIELDS_COMMANDS_MAX]; /* by the clocks of their nodes */
    struct hash_command owed[SIM_NODES_MAX]; /* the second command of a limiter; value 0 = none */
    uint64_t deleted, counted; /* sums of values */
    uint64_t unlimited; /* increments that had found no deadline … */
    uint64_t late; /* … and whose HEXPIRE NX has then found one */
    unsigned excuses; /* bits of enum excuse */
    struct plain_hash plain;
    /* Two observers get each record at once. `unfreed` does not get those with which nodes free fields. */
    struct hash_records whole, unfreed;
    unsigned write_count;
    struct field_write writes[FIELDS_WRITES_MAX];
};

static inline unsigned fields_count(const struct sim *s)
{
    return (unsigned)(buffer_size(&s->hashes) / sizeof(struct used_hash));
}

static inline struct used_hash *fields_at(const struct sim *s, unsigned number)
{
    return (struct used_hash *)(void *)s->hashes.data + number;
}

static inline bool fields_covers(const struct sim_node *n, const struct hash_record *x)
{
    return n->node != nullptr && vector_covers(&n->node->replica.vector, x->origin, x->stamp);
}

static inline bool fields_is_counter(const struct used_hash *h)
{
    return h->scenario == SCENARIO_COUNTER || h->scenario == SCENARIO_NEW_COUNTER;
}

static inline bool fields_is_limiter(const struct used_hash *h)
{
    return h->scenario == SCENARIO_LIMITER || h->scenario == SCENARIO_SPLIT_LIMITER;
}

static inline bool fields_is_serial(const struct used_hash *h)
{
    return h->scenario == SCENARIO_IN_TURN || h->scenario == SCENARIO_ONE_WRITER;
}

/* fields_observers.c */
/* Gives the observers what the node has written since the last call. */
void fields_observe(struct sim *s, struct sim_node *n, bool of_client);
/* A node drops an expired key without writing a record. Returns a delete with that effect, or one without any. */
struct hash_record fields_drop(const struct sim *s, const struct sim_node *n,
                               const struct used_hash *h, const struct hash_records *mine);
/* Call it before a command. mine: the node's records. */
void fields_prepare(struct sim *s, struct sim_node *n, struct used_hash *h,
                    const struct hash_records *mine);
bool fields_has_all(const struct sim_node *n, const struct used_hash *h, bool only_of_clients);

/* fields_writes.c */
/* Runs a command, and checks its effect. Returns false if the node has refused it. */
bool fields_run(struct sim *s, struct sim_node *n, struct used_hash *h,
                const struct hash_command *c);

/* fields_reads.c */
/* Reads the hash, and checks the replies. Returns false if the node does not answer now. */
bool fields_read(struct sim *s, struct sim_node *n, struct used_hash *h, struct hash_view *view);

#endif
