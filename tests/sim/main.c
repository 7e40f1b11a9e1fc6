/* simple-kv-sim: runs seeds, and tells what it found. */
#include "clusters.h"
#include "kept_keys.h"
#include "names.h"
#include "parts.h"
#include "sharded.h"
#include "shrink.h"
#include "sim.h"
#include "stories.h"
#include "time_faults.h"

#include "kv/base/hash.h"

#include <malloc.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

struct options {
    uint64_t seed, seeds, seconds;
    bool verbose, no_shrink;
    bool repeats; /* runs each seed twice, and not only every 16th */
    struct sim_plan given; /* fields other than 0 were given */
    bool seed_given, faults_given, parts_given, story_given;
};

static int usage(void)
{
    fputs("Usage: simple-kv-sim [OPTION]…\n"
          "\n"
          "Runs clusters of simple-kv's core under faults drawn from a seed, and checks them.\n"
          "\n"
          "  --seed N          the first seed, or the only one [from the clock]\n"
          "  --seeds COUNT     how many [1 with --seed, else 100]\n"
          "  --seconds N       as many as fit\n"
          "  --mode NAME       what clients do [drawn from the first five; strings below seed "
          "1000000]\n"
          "      strings         only strings\n"
          "      hashes          also counters and hashes\n"
          "      sets            also sets, sorted sets and lists\n"
          "      applications    also a rate limiter, a session, a cached list and a cart\n"
          "      bank            transfers in transactions and scripts\n"
          "      leader          clients of the leader port\n"
          "      operator        the same while nodes are added, removed, renamed and wiped\n"
          "      visits          streams, HyperLogLogs and bitmaps\n"
          "      cache           the same with eviction\n"
          "      lives           many keys that are renewed, expire and return\n"
          "      windows         the same with short expiries on every write, and few tombstones\n"
          "      trims           lists, sorted sets and streams that are trimmed on both ports\n"
          "      queues          jobs in streams, which two groups acknowledge and delete\n"
          "      fields          hashes whose fields expire, and functions\n"
          "      leader-fields   the same on the leader port\n"
          "      users           clients of the leader port create, change and delete users\n"
          "      failover        clients of nodes and gateways keep their connections\n"
          "      shards          Cluster clients of a gateway, while slots move and leaders fail\n"
          "      clusters        strangers, copies and wiped members beside a cluster\n"
          "      cache-keys      a cache beside keys that must not be evicted\n"
          "  --with NAME,…     what the nodes also do, in any mode; fails if several seeds never "
          "did\n"
          "      compaction      keep their keys in the server's heap, and compact it\n"
          "      compression     compress their links\n"
          "      history         keep a history on a disk, which the checker rewinds\n"
          "      time            sleep, boot with a wrong clock, and get all clocks stepped\n"
          "      splits          split even small entries of the log into frames, for elections\n"
          "      slowness        get a slow disk, network or CPU, in the modes with a leader\n"
          "      exports         export their data, which must be what clients see\n"
          "      events          announce expired keys, in the mode strings\n"
          "      tracking        serve clients that cache keys, in the mode failover\n"
          "      retries         repeat unsynced writes on both ports, in the modes leader and "
          "operator\n"
          "  --without NAME,…  frames to leave out, so that an older seed keeps its story\n"
          "      contact-reports the contacts in MEMBERS\n"
          "      missed-members  the missed names, in MEMBERS and on the disk\n"
          "  --events N        of the phase under faults [10000]\n"
          "  --nodes N, --keys N, --clients N, --min-acks N\n"
          "                    use these numbers instead of those that the seed draws\n"
          "  --faults NAME,…   such as partition,crash; or none. A wrong name lists all\n"
          "  --story NAME      directed faults, such as late; or none, which --faults implies\n"
          "  --verbose         tell the story of the seed\n"
          "  --no-shrink       print a failing seed as it is\n"
          "\n"
          "Exit status: 0 all passed, 1 one failed, 2 usage.\n",
          stderr);
    return 2;
}

static struct sim_plan plan_of(const struct options *o, uint64_t seed)
{
    struct sim_plan plan;
    plan_draw(&plan, seed, o->parts_given ? o->given.parts : parts_drawn(seed));
    if (o->story_given)
        story_plan(&plan, (enum story_kind)o->given.story);
    else if (!o->faults_given)
        story_plan(&plan, story_drawn(&plan));
    if (o->given.events != 0)
        plan.events = o->given.events;
    if (o->given.nodes != 0)
        plan.nodes = o->given.nodes;
    if (o->given.keys != 0)
        plan.keys = o->given.keys;
    if (o->given.clients != 0)
        plan.clients = o->given.clients;
    if (o->given.min_acks != 0)
        plan.min_acks = o->given.min_acks == UINT32_MAX ? 0 : o->given.min_acks;
    if (o->faults_given)
        plan.faults = o->given.faults;
    plan.features = o->given.features;
    if (plan_uses(&plan, FEATURE_TIME))
        time_faults_plan(&plan);
    plan.omissions = o->given.omissions;
    sharded_limit_plan(&plan);
    clusters_limit_plan(&plan);
    kept_keys_limit_plan(&plan);
    return plan;
}

/* What the seeds of a call came to. */
struct tally {
    uint64_t seeds, failures, events;
    uint64_t trace; /* of all their traces, in order */
    struct excuse_counts excuses;
    uint64_t uses[FEATURE_COUNT];
};

/* A crash or a failed CHECK ends the simulator, which must still name the seed. */
static char last_words[80];

static void on_abort(int)
{
    _exit(write(STDOUT_FILENO, last_words, strlen(last_words)) < 0 ? 2 : 1);
}

static bool run_seed(const struct options *o, uint64_t seed, struct tally *tally)
{
    struct sim_plan plan = plan_of(o, seed);
    snprintf(last_words, sizeof last_words, "seed %llu FAILED, invariant 0: a crash or a CHECK\n",
             (unsigned long long)seed);
    struct sim_result result = sim_run(&plan, o->verbose ? stdout : nullptr);
    tally->events += result.events;
    excuses_add(&tally->excuses, &result.excuses);
    for (uint32_t f = 0; f < FEATURE_COUNT; f++)
        tally->uses[f] += result.uses[f];
    tally->trace = hash_mix(tally->trace, result.trace);
    if (result.passed && (o->repeats || seed % 16 == 0)) {
        struct sim_result again = sim_run(&plan, nullptr);
        if (again.trace != result.trace) {
            printf("seed %llu FAILED, invariant 17: its story is not the same the second time\n",
                   (unsigned long long)seed);
            return false;
        }
    }
    if (result.passed)
        return true;
    printf("seed %llu FAILED, invariant %d: %s\n", (unsigned long long)seed, result.invariant,
           result.failure);
    if (!o->no_shrink)
        shrink(&plan, &result);
    shrink_print(&plan);
    return false;
}

static double seconds_now(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Returns false if several seeds have never used a feature that they were to test. A single seed may have no occasion. */
static bool print_uses(const struct sim_plan *given, const struct tally *t)
{
    static const char *const what[FEATURE_COUNT] = {
        "blocks were moved",           "frames were compressed",
        "rewinds were checked",        "clocks were set",
        "pieces were skipped",         "slow nodes have rested",
        "exported keys were compared", "expiries were announced",
        "caches were dropped",         "retries were answered"};
    bool all_used = true;
    for (uint32_t f = 0; f < FEATURE_COUNT; f++) {
        if (!plan_uses(given, f))
            continue;
        bool is_unused = t->uses[f] == 0 && t->seeds > 1;
        printf("  %s%llu %s\n", is_unused ? "FAILED: " : "", (unsigned long long)t->uses[f],
               what[f]);
        all_used = all_used && !is_unused;
    }
    return all_used;
}

static int run(const struct options *o)
{
    double begin = seconds_now(), spent = 0;
    struct tally t = {};
    printf("first seed %llu\n", (unsigned long long)o->seed);
    while (o->seconds != 0 ? spent < (double)o->seconds : t.seeds < o->seeds) {
        t.failures += !run_seed(o, o->seed + t.seeds, &t);
        t.seeds++;
        spent = seconds_now() - begin;
        if (t.failures >= 5)
            break;
    }
    excuses_print(&t.excuses);
    bool all_used = print_uses(&o->given, &t);
    printf("%llu seeds from %llu, %llu events, trace %016llx, %.0f seeds a minute, %llu failed\n",
           (unsigned long long)t.seeds, (unsigned long long)o->seed, (unsigned long long)t.events,
           (unsigned long long)t.trace, (double)t.seeds * 60 / (spent > 0 ? spent : 1),
           (unsigned long long)t.failures);
    return t.failures != 0 || !all_used;
}

/* Takes an option that has a number; false when it is another. */
static bool take_number(struct options *o, const char *name, uint64_t number)
{
    struct sim_plan *g = &o->given;
    if (strcmp(name, "--seed") == 0) {
        o->seed = number;
        o->seed_given = true;
    } else if (strcmp(name, "--seeds") == 0) {
        o->seeds = number;
    } else if (strcmp(name, "--seconds") == 0) {
        o->seconds = number;
    } else if (strcmp(name, "--events") == 0) {
        g->events = (uint32_t)number;
    } else if (strcmp(name, "--nodes") == 0 && number >= 3 && number < SIM_NODES_MAX) {
        g->nodes = (uint32_t)number;
    } else if (strcmp(name, "--keys") == 0 && number >= 1 && number <= SIM_KEYS_MAX) {
        g->keys = (uint32_t)number;
    } else if (strcmp(name, "--clients") == 0 && number >= 1 && number <= SIM_CLIENTS_MAX) {
        g->clients = (uint32_t)number;
    } else if (strcmp(name, "--min-acks") == 0) {
        g->min_acks = number == 0 ? UINT32_MAX : (uint32_t)number;
    } else {
        return false;
    }
    return true;
}

/* Takes an option that has a value; false if either is wrong. */
static bool take_value(struct options *o, const char *name, char *value)
{
    char *end = nullptr;
    if (strcmp(name, "--mode") == 0)
        return o->parts_given = names_find(name, mode_names, value, &o->given.parts);
    if (strcmp(name, "--story") == 0)
        return o->story_given = names_find(name, story_names, value, &o->given.story);
    if (strcmp(name, "--faults") == 0)
        return o->faults_given = names_find_list(name, fault_names, value, &o->given.faults);
    if (strcmp(name, "--with") == 0)
        return names_find_list(name, feature_names, value, &o->given.features);
    if (strcmp(name, "--without") == 0)
        return names_find_list(name, omission_names, value, &o->given.omissions);
    uint64_t number = strtoull(value, &end, 10);
    return *value != 0 && *end == 0 && take_number(o, name, number);
}

static bool story_fits_mode(const struct options *o)
{
    uint32_t needed = plan_of(o, o->seed).parts;
    if (!o->parts_given || needed == o->given.parts)
        return true;
    fprintf(stderr, "--story %s does not run in --mode %s; use --mode %s\n",
            story_names[o->given.story], mode_names[o->given.parts], mode_names[needed]);
    return false;
}

static bool parse(struct options *o, int count, char **words)
{
    for (int i = 1; i < count; i++) {
        if (strcmp(words[i], "--verbose") == 0)
            o->verbose = true;
        else if (strcmp(words[i], "--no-shrink") == 0)
            o->no_shrink = true;
        else if (i + 1 < count && take_value(o, words[i], words[i + 1]))
            i++;
        else
            return false;
    }
    return true;
}

int main(int count, char **words)
{
    struct options o = {};
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    o.seed = (uint64_t)t.tv_sec * 1000 % 1000000000;
    if (!parse(&o, count, words))
        return usage();
    if (!story_fits_mode(&o))
        return 2;
    o.repeats = o.seed_given && o.seeds == 0 && o.seconds == 0;
    if (o.seeds == 0)
        o.seeds = o.seed_given ? 1 : 100;
    /* Nodes and their checks allocate the same large blocks again and again. Page faults took a third of the time. */
    mallopt(M_MMAP_THRESHOLD, 32 << 20);
    mallopt(M_TRIM_THRESHOLD, 1 << 30);
    setvbuf(stdout, nullptr, _IOLBF, 0);
    signal(SIGABRT, on_abort);
    struct sigaction sanitizer; /* its report says more */
    if (sigaction(SIGSEGV, nullptr, &sanitizer) == 0 && sanitizer.sa_handler == SIG_DFL)
        signal(SIGSEGV, on_abort);
    return run(&o);
}
