/* Lists the chains, or chooses the one that comes closest to the wanted moment. */
#include "kv/tools/rewind_run.h"

#include "kv/data/stamp.h"
#include "kv/tools/when.h"
#include "rewound.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* A running node can remove a file between two looks. */
#define REWIND_TRIES 20

#define REWIND_DATABASES 256u

/* The elements of a buffer. */
#define results_for_each(type, each, buffer)                                                       \
    for (const type *each = (const void *)buffer_bytes(buffer).data,                               \
                    *each##_end = each == NULL ? NULL : each + buffer_size(buffer) / sizeof *each; \
         each != each##_end; each++)

struct rewind_job {
    struct chains all;
    struct moment now;
    bool only_tries; /* --try */
    bool wants_flush; /* before-flush */
    uint64_t target_ms;
    const struct rewind_flush *flush; /* before which the rewind stops; NULL = none */
    struct chain *chain; /* the best one; NULL = none */
    struct rewind_cut cut;
};

/* --- the listing --------------------------------------------------------------------------- */

static bool flush_has(const struct rewind_flush *f, unsigned database)
{
    return database < REWIND_DATABASES && (f->databases[database / 64] >> database % 64 & 1) != 0;
}

static void print_flush(FILE *out, const struct rewind_flush *f, const char *remark)
{
    char text[WHEN_TEXT_BYTES];
    unsigned count = 0;
    for (unsigned i = 0; i < REWIND_DATABASES; i++)
        count += flush_has(f, i);
    fprintf(out, "flush      %s  database%s", when_text(stamp_wall_ms(f->stamp), text),
            count > 1 ? "s" : "");
    for (unsigned i = 0, separator = ' '; i < REWIND_DATABASES; i++) {
        bool continues = i > 0 && flush_has(f, i - 1);
        if (!flush_has(f, i) || (continues && flush_has(f, i + 1)))
            continue;
        fprintf(out, "%c%u", continues ? '-' : (int)separator, i);
        separator = ',';
    }
    fprintf(out, "%s\n", remark);
}

static bool is_same_flush(const struct rewind_flush *a, const struct rewind_flush *b)
{
    return a != NULL && b != NULL && a->origin == b->origin && a->stamp == b->stamp;
}

/* Returns the stamp of the last flush that has deleted something; 0 = none. */
static uint64_t last_flush_stamp(const struct rewind *r)
{
    uint64_t stamp = 0;
    results_for_each (struct rewind_flush, f, &r->flushes)
        stamp = f->ended > 0 ? f->stamp : stamp;
    return stamp;
}

/* Of the chains with the last flush, the one that has seen most of a series decides. */
static const struct rewind_flush *find_meant_flush(const struct chains *all)
{
    const struct rewind_flush *meant = NULL;
    uint64_t last = 0;
    for (const struct chain *c = all->first; c != NULL; c = c->next) {
        const struct rewind_flush *f = rewind_meant_flush(&c->rewind);
        uint64_t stamp = last_flush_stamp(&c->rewind);
        if (f != NULL &&
            (meant == NULL || stamp > last || (stamp == last && f->stamp < meant->stamp))) {
            meant = f;
            last = stamp;
        }
    }
    return meant;
}

/* Returns false if no chain has a state. */
static bool print_chains(FILE *out, const struct chains *all)
{
    const struct rewind_flush *meant = find_meant_flush(all);
    char from[WHEN_TEXT_BYTES], to[WHEN_TEXT_BYTES];
    bool has_state = false;
    for (const struct chain *c = all->first; c != NULL; c = c->next) {
        const struct rewind *r = &c->rewind;
        if (all->first->next != NULL)
            fprintf(out, "chain      %s\n", chain_name(c));
        results_for_each (struct rewind_span, s, &r->spans) {
            bool is_last = s->newest_ms == REWIND_LATEST;
            fprintf(out, "history    %s to %s\n", when_text(s->oldest_ms, from),
                    is_last && c->is_running ? "now"
                                             : when_text(is_last ? r->ended_ms : s->newest_ms, to));
            has_state = true;
        }
        if (buffer_size(&r->spans) == 0)
            fputs(r->has_inexact
                      ? "history    none that is exact; --inexact accepts parts of requests\n"
                      : "history    none\n",
                  out);
        results_for_each (struct rewind_flush, f, &r->flushes)
            print_flush(out, f,
                        f->ended == 0             ? "  (was empty)"
                        : !f->before.found        ? "  (the history has no state before it)"
                        : is_same_flush(f, meant) ? "  (before-flush)"
                                                  : "");
        results_for_each (struct rewind_fault, f, &r->faults)
            fprintf(out, "gap        %s %s\n", f->name, f->what);
    }
    return has_state;
}

static int scan_patiently(struct chains *all, uint64_t target_ms)
{
    int error = -ENOENT;
    for (int i = 0; i < REWIND_TRIES && error == -ENOENT; i++)
        error = chains_scan(all, target_ms);
    return error;
}

void rewind_print_history(const char *path)
{
    struct chains all = {.path = path, .allocator = allocator_of_c_library()};
    if (scan_patiently(&all, REWIND_LATEST) == 0)
        print_chains(stdout, &all);
    else
        printf("history    unknown: %s\n", all.reason);
    chains_close(&all);
}

/* --- the choice ---------------------------------------------------------------------------- */

static const struct rewind_flush *find_flush_at(const struct chains *all, uint64_t ms)
{
    for (const struct chain *c = all->first; c != NULL; c = c->next) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (stamp_wall_ms(f->stamp) == ms && f->ended > 0)
                return f;
        }
    }
    return NULL;
}

static struct rewind_cut wanted_cut(const struct rewind_job *j, const struct rewind *r)
{
    /* The stamps can lead the clock of this machine. */
    bool is_future = j->target_ms > j->now.wall_ms && j->target_ms > r->ended_ms;
    if (j->flush == NULL && (!is_future || j->target_ms == REWIND_LATEST))
        return r->at;
    results_for_each (struct rewind_flush, f, &r->flushes) {
        if (is_same_flush(f, j->flush))
            return f->before;
    }
    return (struct rewind_cut){0};
}

/* The newest write decides, not the time: a node that has just started can have old data. */
static void choose_chain(struct rewind_job *j)
{
    j->flush = j->wants_flush ? find_meant_flush(&j->all) : find_flush_at(&j->all, j->target_ms);
    j->chain = NULL;
    for (struct chain *c = j->all.first; c != NULL && (j->flush != NULL || !j->wants_flush);
         c = c->next) {
        struct rewind_cut cut = wanted_cut(j, &c->rewind);
        if (cut.found && (j->chain == NULL || cut.written > j->cut.written ||
                          (cut.written == j->cut.written &&
                           cut.left_out + cut.was_away < j->cut.left_out + j->cut.was_away))) {
            j->chain = c;
            j->cut = cut;
        }
    }
}

/* Returns a chain of another cluster. at_once: only one that has run at the same time, or as another shard. */
static const struct chain *find_stranger(const struct rewind_job *j, bool at_once)
{
    const struct rewind *own = &j->chain->rewind;
    for (const struct chain *c = j->all.first; c != NULL; c = c->next) {
        const struct rewind *r = &c->rewind;
        bool is_shard = own->shard[0] != 0 && r->shard[0] != 0 && strcmp(own->shard, r->shard) != 0;
        if (buffer_size(&r->spans) > 0 && !chains_are_related(j->chain, c) &&
            (!at_once || is_shard ||
             (r->begun_ms <= own->ended_ms && own->begun_ms <= r->ended_ms)))
            return c;
    }
    return NULL;
}

/* After the loss of all disks, the new cluster sends copies, too, and has the latest writes. So "latest" is ambiguous. */
static bool has_several_ends(const struct rewind_job *j)
{
    return j->target_ms == REWIND_LATEST && !j->wants_flush && j->chain->directory[0] == 0 &&
           find_stranger(j, false) != NULL;
}

static bool ends_its_cluster(const struct chain *c)
{
    bool is_before = true;
    for (const struct chain *o = c->all->first; o != NULL; o = o->next) {
        is_before = is_before && o != c;
        if (buffer_size(&o->rewind.spans) > 0 && chains_are_related(c, o) &&
            o->rewind.ended_ms + is_before > c->rewind.ended_ms)
            return false;
    }
    return buffer_size(&c->rewind.spans) > 0;
}

static int refuse_latest(const struct rewind_job *j)
{
    char from[WHEN_TEXT_BYTES], to[WHEN_TEXT_BYTES];
    for (const struct chain *c = j->all.first; c != NULL; c = c->next) {
        if (ends_its_cluster(c))
            fprintf(stderr, "cluster    ends at '%s'; its files in %s begin at %s\n",
                    when_text(c->rewind.ended_ms, to), chain_name(c),
                    when_text(c->rewind.begun_ms, from));
    }
    fputs("simple-kv: the copies are of several clusters, as after a loss of all disks; instead of "
          "latest, give the time at which the right one ends\n",
          stderr);
    return REWIND_REFUSED;
}

static int refuse_rewind(const struct rewind_job *j)
{
    char text[WHEN_TEXT_BYTES];
    print_chains(stderr, &j->all);
    if (j->chain != NULL)
        fprintf(
            stderr,
            "simple-kv: %s and %s are of different shards or clusters; give the folder of one\n",
            chain_name(j->chain), chain_name(find_stranger(j, true)));
    else if (j->flush != NULL)
        fprintf(stderr,
                "simple-kv: the history has no exact state before the flush of %s; try "
                "another node, or a backup\n",
                when_text(stamp_wall_ms(j->flush->stamp), text));
    else if (j->wants_flush)
        fputs("simple-kv: the history has no flush that deleted anything; give a time, or use a "
              "backup if the flush was before this range\n",
              stderr);
    else if (j->target_ms == REWIND_LATEST)
        fputs("simple-kv: the history has no exact state; try another node, or --inexact\n",
              stderr);
    else
        fprintf(stderr,
                "simple-kv: %s is outside the history; give a time in its range, or latest\n",
                when_text(j->target_ms, text));
    return REWIND_REFUSED;
}

static void print_warnings(const struct rewind_job *j)
{
    const struct rewind *r = &j->chain->rewind;
    const struct chain *stranger = find_stranger(j, false);
    uint64_t wanted_ms = j->flush != NULL                ? stamp_wall_ms(j->flush->stamp)
                         : j->target_ms != REWIND_LATEST ? j->target_ms
                                                         : r->ended_ms;
    uint64_t reached_ms = stamp_wall_ms(j->cut.written);
    char text[WHEN_TEXT_BYTES];
    if (j->cut.left_out > 0)
        fprintf(
            stderr,
            "warning    this is %.3f s early, and lacks %" PRIu64 " earlier record%s: the node has "
            "no exact state between; another node%s may come closer%s\n",
            wanted_ms > reached_ms ? (double)(wanted_ms - reached_ms) / 1000 : 0, j->cut.left_out,
            j->cut.left_out == 1 ? "" : "s", j->all.inexact ? "" : " or --inexact",
            j->flush == NULL
                ? ""
                : ". Nothing is lost if only the flush's own MULTI or script is missing");
    if (j->cut.was_away)
        fprintf(stderr, "warning    the node %s; another node may have later writes\n",
                j->flush != NULL ? "has got the flush late" : "was not running at that time");
    if (!j->chain->is_running && wanted_ms > r->ended_ms)
        fprintf(stderr, "warning    the node is not running; its files end at %s\n",
                when_text(r->ended_ms, text));
    results_for_each (struct rewind_fault, f, &r->faults) {
        if (j->target_ms == REWIND_LATEST && f->position >= j->cut.position)
            fprintf(stderr, "warning    %s %s, so later writes or flushes may be unknown\n",
                    f->name, f->what);
    }
    if (stranger != NULL)
        fprintf(stderr,
                "warning    %s is of an earlier or later cluster; for its data, give its folder\n",
                chain_name(stranger));
}

/* For kv-cli.sh, which compares the nodes. */
static void print_sources(const struct rewind_job *j)
{
    const struct rewind *r = &j->chain->rewind;
    struct bytes all = buffer_bytes(&r->at_sources);
    size_t at = 0, end = all.size;
    results_for_each (struct rewind_flush, f, &r->flushes) {
        if (is_same_flush(f, j->flush)) {
            all = buffer_bytes(&r->flush_sources);
            at = f->sources_at;
            end = at + f->sources_bytes;
            break;
        }
    }
    for (struct rewind_source s; at < end; at += sizeof s) {
        memcpy(&s, all.data + at, sizeof s);
        printf("%016" PRIx64 " %" PRIu64 " %" PRIu64 "\n", s.origin, stamp_wall_ms(s.known),
               stamp_wall_ms(s.written));
    }
}

/* Returns an exit status, or an error. */
static int try_rewind(struct rewind_job *j)
{
    char text[WHEN_TEXT_BYTES];
    int error = scan_patiently(&j->all, j->target_ms);
    if (error != 0)
        return error;
    choose_chain(j);
    if (j->chain == NULL || find_stranger(j, true) != NULL)
        return refuse_rewind(j);
    if (has_several_ends(j))
        return refuse_latest(j);
    error = j->only_tries ? 0 : rewound_write(j->chain, &j->cut, j->now);
    if (error != 0)
        return error;
    fprintf(stderr, "reached    %s\n", when_text(stamp_wall_ms(j->cut.written), text));
    if (j->target_ms != REWIND_LATEST)
        fprintf(stderr, "target     %s\n", when_text(j->target_ms, text));
    if (j->flush != NULL)
        print_flush(stderr, j->flush, "");
    if (j->all.first->next != NULL)
        fprintf(stderr, "chain      %s\n", chain_name(j->chain));
    print_warnings(j);
    if (j->only_tries)
        print_sources(j);
    return REWIND_DONE;
}

/* --- the program --------------------------------------------------------------------------- */

static int list_history(struct chains *all)
{
    int error = scan_patiently(all, REWIND_LATEST);
    if (error != 0 || print_chains(stdout, all))
        return error;
    fprintf(stderr, "simple-kv: \"%s\" has no history to which a rewind can go\n", all->path);
    return REWIND_REFUSED;
}

static int write_rewound(struct rewind_job *j, const char *to)
{
    const char *expected = NULL;
    j->wants_flush = strcasecmp(to, "before-flush") == 0;
    if (!j->wants_flush && strcasecmp(to, "latest") != 0 && strcasecmp(to, "now") != 0)
        expected = when_parse(to, j->now.wall_ms, &j->target_ms);
    if (expected != NULL) {
        fprintf(stderr, "simple-kv: --to \"%s\": %s\n", to, expected);
        return REWIND_FAILED;
    }
    if (!j->only_tries && isatty(STDOUT_FILENO)) {
        fputs("simple-kv: a backup is binary; redirect it to a file, as in >then.backup\n", stderr);
        return REWIND_FAILED;
    }
    int outcome = -ENOENT;
    for (int i = 0; i < REWIND_TRIES && outcome == -ENOENT; i++)
        outcome = try_rewind(j);
    return outcome;
}

int rewind_run(const struct options *o)
{
    struct timespec wall;
    struct stat status;
    clock_gettime(CLOCK_REALTIME, &wall);
    struct rewind_job j = {
        .all = {.path = o->rewind, .allocator = allocator_of_c_library(), .inexact = o->inexact},
        .now = {.wall_ms = (uint64_t)wall.tv_sec * 1000 + (uint64_t)wall.tv_nsec / 1000000,
                .mono_ms = 1},
        .only_tries = o->rewind_try,
        .target_ms = REWIND_LATEST};
    int error = stat(o->rewind, &status) != 0 ? errno : S_ISDIR(status.st_mode) ? 0 : ENOTDIR;
    if (error != 0) {
        fprintf(
            stderr,
            "simple-kv: --rewind \"%s\": %s; expected a data directory, or a copy of its history\n",
            o->rewind, strerror(error));
        return REWIND_FAILED;
    }
    signal(SIGPIPE, SIG_IGN); /* these two become errors of a write */
    signal(SIGXFSZ, SIG_IGN);
    int outcome = o->rewind_to[0] == 0 ? list_history(&j.all) : write_rewound(&j, o->rewind_to);
    if (outcome < 0)
        fprintf(stderr, "simple-kv: %s\n", j.all.reason);
    chains_close(&j.all);
    return outcome < 0 ? REWIND_FAILED : outcome;
}
