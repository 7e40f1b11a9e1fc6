/* Keeps samples of calls, and finds the busiest clients among them. */
#include "kv/client/call_samples.h"

#include "kv/base/abridge.h"
#include "kv/base/hash.h"
#include "kv/client/clients.h"
#include "kv/client/keys.h"
#include "kv/data/replica.h"

/* So much time, and so many bytes, weigh as much as a call. */
#define WEIGHT_US    10u
#define WEIGHT_BYTES 1024u

#define BAR_GROWTH 1.5F

/* A power of two, and twice the number of samples. */
#define BUSY_SLOTS ((size_t)2 * MINUTE_SLICES * SLICE_SAMPLES_MAX)

/* --- slices ---------------------------------------------------------------------------------- */

static float weight_of_load(struct call_load load)
{
    const uint64_t weight = load.calls + load.us / WEIGHT_US + load.bytes / WEIGHT_BYTES;
    return (float)weight;
}

static void raise_bar(struct sample_slice *slice)
{
    uint32_t kept = 0;
    slice->bar *= BAR_GROWTH;
    for (uint32_t i = 0; i < slice->count; i++) {
        if (slice->all[i].priority >= slice->bar)
            slice->all[kept++] = slice->all[i];
    }
    slice->count = kept;
}

/* Returns a sample that has only its load and priority, or NULL if it is not kept. */
static struct call_sample *admit_sample(struct call_samples *all, uint64_t mono_ms,
                                        struct call_load load)
{
    const uint64_t number = minute_slice_number(mono_ms);
    struct sample_slice *slice = &all->slices[number % MINUTE_SLICES];
    if (slice->number != number) {
        slice->number = number;
        slice->bar = 1;
        slice->count = 0;
    }
    const float chance = (float)((random_next(&all->random) >> 40) + 1) / 0x1p24F;
    const float priority = weight_of_load(load) / chance;
    while (priority >= slice->bar && slice->count == SLICE_SAMPLES_MAX)
        raise_bar(slice);
    if (priority < slice->bar)
        return nullptr;
    struct call_sample *sample = &slice->all[slice->count++];
    sample->load = load;
    sample->priority = priority;
    return sample;
}

/* --- samples --------------------------------------------------------------------------------- */

/* Of several keys, each has the same chance. */
static void sample_key(struct call_sample *to, const struct command_call *call, struct random *r)
{
    struct keys keys = keys_of_call(call);
    size_t count = 0, at = 0;
    for (struct keys all = keys; keys_next(&all) != 0;)
        count++;
    for (uint64_t left = count > 1 ? 1 + random_below(r, count) : count; left > 0; left--)
        at = keys_next(&keys);
    to->has_key = at != 0 && strcmp(keys.spec[-1].use, "not_key") != 0;
    if (!to->has_key)
        return;
    const struct bytes key = call->words[at];
    to->database = call->database;
    to->key_bytes = (uint8_t)(key.size < sizeof to->key ? key.size : sizeof to->key);
    to->key_checksum = key.size > to->key_bytes ? hash_checksum(key) : 0;
    if (key.size > 0)
        memcpy(to->key, key.data, to->key_bytes);
}

/* To ask the kernel each time would double the cost of a sample. */
static void learn_ip(struct session *s)
{
    char theirs[SLOWLOG_ADDRESS_BYTES], ours[SLOWLOG_ADDRESS_BYTES];
    session_addresses(s, theirs, ours, sizeof theirs);
    size_t size = strlen(theirs);
    while (size > 0 && theirs[size] != ':')
        size--;
    if (size < sizeof s->ip)
        memcpy(s->ip, theirs, size);
}

/* The unused bytes are 0, so that clients can be compared as bytes. */
static void sample_client(struct sampled_client *to, struct session *s)
{
    memset(to, 0, sizeof *to);
    if (s->user != nullptr)
        abridge_name(s->user->name, to->user, sizeof to->user);
    abridge_name(session_label(s, SESSION_NAME), to->name, sizeof to->name);
    if (s->ip[0] == '\0')
        learn_ip(s);
    memcpy(to->ip, s->ip, sizeof to->ip);
}

static void describe_sample(struct call_sample *to, const struct command_call *call,
                            struct call_samples *all)
{
    const struct command *row = command_row_of(call);
    to->row = row != nullptr ? row : call->command;
    sample_key(to, call, &all->random);
    if (!call->in_script)
        sample_client(&to->client, call->session);
    else if (call->session->caller != nullptr)
        sample_client(&to->client, call->session->caller);
    else
        to->client = all->script.client;
}

void call_samples_offer(const struct command_call *call, struct call_load load)
{
    struct call_samples *all = call->clients->host.samples;
    if (all == nullptr || call->session->reads_samples)
        return;
    struct call_sample *sample = admit_sample(all, call->now.mono_ms, load);
    if (sample != nullptr)
        describe_sample(sample, call, all);
}

void call_samples_begin_script(const struct command_call *call, struct call_load load)
{
    struct call_samples *all = call->clients->host.samples;
    if (all != nullptr)
        describe_sample(&all->script, call, all);
    call_samples_offer(call, load);
}

void call_samples_continue_script(struct clients *clients, struct moment now, uint64_t us)
{
    struct call_samples *all = clients->host.samples;
    struct call_sample *sample =
        all == nullptr ? nullptr : admit_sample(all, now.mono_ms, (struct call_load){.us = us});
    if (sample == nullptr)
        return;
    all->script.load = sample->load;
    all->script.priority = sample->priority;
    *sample = all->script;
}

/* --- reading --------------------------------------------------------------------------------- */

static uint64_t scale_amount(uint64_t amount, float times)
{
    return (uint64_t)((double)amount * (double)times + 0.5);
}

void call_samples_visit(const struct call_samples *all, uint64_t mono_ms,
                        void (*visit)(void *context, const struct call_sample *sample,
                                      struct call_load load),
                        void *context)
{
    for (size_t i = 0; all != nullptr && i < MINUTE_SLICES; i++) {
        const struct sample_slice *slice = &all->slices[i];
        if (!minute_has_slice(mono_ms, slice->number))
            continue;
        for (const struct call_sample *s = slice->all; s < slice->all + slice->count; s++) {
            const float weight = weight_of_load(s->load);
            const float times = weight < slice->bar ? slice->bar / weight : 1;
            visit(context, s,
                  (struct call_load){scale_amount(s->load.calls, times),
                                     scale_amount(s->load.us, times),
                                     scale_amount(s->load.bytes, times)});
        }
    }
}

static double greater_share(double share, uint64_t part, uint64_t total, uint64_t least_total)
{
    const double own = (double)part / (double)(total > least_total ? total : least_total);
    return own > share ? own : share;
}

double call_load_share(struct call_load part, struct call_load total)
{
    static const struct call_load LEAST = {.calls = 10000, .us = 1000000, .bytes = 100U << 20};
    double share = greater_share(0, part.calls, total.calls, LEAST.calls);
    share = greater_share(share, part.us, total.us, LEAST.us);
    return greater_share(share, part.bytes, total.bytes, LEAST.bytes);
}

/* A hash table with linear probing. */
struct busy_table {
    uint64_t seed;
    struct call_load total;
    struct busy_slot {
        const struct sampled_client *client; /* NULL = free */
        struct call_load load;
    } slots[BUSY_SLOTS];
};

static void add_to_client(void *table, const struct call_sample *sample, struct call_load load)
{
    struct busy_table *t = table;
    const struct sampled_client *client = &sample->client;
    size_t at = hash_seeded(bytes_of(client, sizeof *client), t->seed) % BUSY_SLOTS;
    while (t->slots[at].client != nullptr &&
           memcmp(t->slots[at].client, client, sizeof *client) != 0)
        at = (at + 1) % BUSY_SLOTS;
    t->slots[at].client = client;
    call_load_add(&t->slots[at].load, load);
    call_load_add(&t->total, load);
}

size_t call_samples_busiest(const struct clients *clients, struct moment now,
                            struct busy_client *busiest, size_t most, struct call_load *total)
{
    struct busy_table *t = allocator_zalloc(clients->replica->allocator, sizeof *t);
    size_t count = 0;
    *total = (struct call_load){};
    if (t == nullptr)
        return 0;
    t->seed = clients->awaited.seed;
    call_samples_visit(clients->host.samples, now.mono_ms, add_to_client, t);
    for (const struct busy_slot *slot = t->slots; slot < t->slots + BUSY_SLOTS; slot++) {
        if (slot->client == nullptr)
            continue;
        const double share = call_load_share(slot->load, t->total);
        size_t at = count;
        for (; at > 0 && call_load_share(busiest[at - 1].load, t->total) < share; at--) {
            if (at < most)
                busiest[at] = busiest[at - 1];
        }
        if (at < most)
            busiest[at] = (struct busy_client){*slot->client, slot->load};
        count += count < most;
    }
    *total = t->total;
    allocator_free(clients->replica->allocator, t);
    return count;
}
