/* Invariants 48 and 49: rewinds a node's files, and looks for the result among the states that the node has had. */
#include "keeping.h"

#include "bank.h"
#include "parts.h"
#include "pasts.h"

#include "kv/base/check.h"
#include "kv/disk/history_names.h"
#include "kv/disk/rewind.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

/* One rewind. */
struct trial {
    struct sim *sim;
    struct sim_node *node;
    const struct rewound *files;
    const struct past *pasts; /* borrowed */
    size_t count;
    bool has_times; /* the files are the node's present ones, so the checker knows their states */
    bool lacks_segment; /* the node has removed one, and has kept an older file */
    struct rewind rewind;
    char what[96]; /* for messages */
};

static uint64_t draw(const struct trial *t, uint64_t bound)
{
    return random_below(&t->node->history.random, bound);
}

static bool is_in_files(const struct trial *t, const struct past *p)
{
    return p->is_owed && p->position < t->files->position;
}

static bool follows_flush(const struct past *p, const struct rewind_flush *flush)
{
    if (flush == nullptr || p->position >= flush->position)
        return flush != nullptr;
    for (uint32_t i = 0; i < PAST_DATABASES; i++) {
        if ((flush->databases[0] >> i & 1) != 0 && p->flushed[i] >= flush->journal_stamp)
            return true;
    }
    return false;
}

/* True if the rewind reports a gap, and the files can have one. */
static bool tells_of_gap(const struct trial *t)
{
    return (t->files->has_gap || t->node->history.was_void || t->lacks_segment) &&
           buffer_size(&t->rewind.faults) > 0;
}

/* Returns the last state that is surely whole, and before the time and the flush; 0 if there is none. */
static size_t least_state(const struct trial *t, uint64_t wanted_ms,
                          const struct rewind_flush *flush)
{
    size_t least = 0;
    /* A gap that the rewind reports can hide the end of the history, and writes that have arrived late. */
    bool tells_gap = tells_of_gap(t);
    if (!t->has_times || (tells_gap && wanted_ms == REWIND_LATEST))
        return 0;
    for (size_t i = 0; i < t->count; i++) {
        const struct past *p = &t->pasts[i];
        if (!is_in_files(t, p))
            continue;
        if (stamp_wall_ms(p->seen) > wanted_ms || follows_flush(p, flush))
            break;
        if (tells_gap && stamp_greater(stamp_wall_ms(p->seen), p->wall_ms) >= wanted_ms)
            break;
        least = p->is_settled ? i : least;
    }
    return least;
}

/* Returns t->count after the last one. */
static size_t next_state(const struct trial *t, size_t i)
{
    for (i++; i < t->count && !t->pasts[i].is_owed; i++) {
    }
    return i;
}

/* True if the state has no later write than the recovery point says, and the node had not left it by the time of the recovery point. */
static bool is_of_its_time(const struct trial *t, size_t i, const struct rewind_point *point)
{
    size_t next = next_state(t, i);
    uint64_t until =
        next < t->count ? stamp_greater(t->pasts[i].seen, t->pasts[next].seen) : UINT64_MAX;
    return stamp_wall_ms(t->pasts[i].written) <= stamp_wall_ms(point->written) &&
           stamp_wall_ms(point->stamp) <= stamp_wall_ms(until);
}

/* Several states can have the same data. One of them must meet all demands. */
static void find_state(struct trial *t, const struct buffer *records,
                       const struct rewind_point *point, size_t least,
                       const struct rewind_flush *flush)
{
    static const char *const faults[] = {
        "gives a state that the node never had", "gives a state from the middle of a catch-up",
        "gives a state after the flush", "names a wrong moment", "goes further back than needed"};
    uint32_t best = 0;
    for (size_t i = t->count; i > 0 && best < 5; i--) {
        const struct past *p = &t->pasts[i - 1];
        if (!pasts_match(p, records))
            continue;
        bool has_time = p->is_owed && t->has_times;
        uint32_t met = !p->is_covered                                 ? 1
                       : has_time && follows_flush(p, flush)          ? 2
                       : has_time && !is_of_its_time(t, i - 1, point) ? 3
                       : i - 1 < least                                ? 4
                                                                      : 5;
        best = met > best ? met : best;
    }
    if (best < 5)
        sim_fail(t->sim, best < 3 ? 48 : 49, "%s %s: to position %llu, and %llu was whole", t->what,
                 faults[best], (unsigned long long)point->position,
                 (unsigned long long)t->pasts[least].position);
}

static void check_point(struct trial *t, const struct rewind_point *point, uint64_t wanted_ms,
                        const struct rewind_flush *flush)
{
    struct sim *s = t->sim;
    struct moment now = sim_now(s, t->node);
    struct replica replica = {};
    struct past result = {};
    struct buffer records;
    buffer_init(&records, &s->plain);
    CHECK(replica_init(&replica, &t->node->config, &s->plain, now) == 0);
    if (rewind_load(&t->rewind, point, &replica, now) != 0)
        sim_fail(s, 49, "%s fails: %s", t->what, t->rewind.reason);
    if (stamp_wall_ms(point->stamp) > wanted_ms || point->written > point->stamp)
        sim_fail(s, 49, "%s names a later moment", t->what);
    if (s->plan.parts == PARTS_BANK && bank_sum(replica.store) != 0)
        sim_fail(s, 48, "%s has half of a request (at position %llu)", t->what,
                 (unsigned long long)point->position);
    pasts_read(&replica, &result, &records);
    find_state(t, &records, point, least_state(t, wanted_ms, flush), flush);
    s->uses[FEATURE_HISTORY]++;
    buffer_close(&records);
    replica_close(&replica);
}

/* Mostly near the time of a state, and now and then the oldest time that the node reports. */
static uint64_t draw_time(const struct trial *t)
{
    uint64_t way = draw(t, 8), among = way < 4 && t->count > 200 ? 200 : t->count;
    if (way == 7)
        return REWIND_LATEST;
    if (way == 6 && t->files->oldest_ms != 0)
        return t->files->oldest_ms;
    const struct past *p = &t->pasts[t->count - 1 - draw(t, among)];
    uint64_t seen_ms = stamp_elapsed_ms(stamp_span(p->skew_ms), p->seen);
    return stamp_greater(seen_ms, 1) - 1 + draw(t, way % 2 == 0 ? 3 : 300);
}

static bool is_in_range(const struct trial *t, uint64_t wanted_ms)
{
    const struct rewind_span *spans = (const void *)buffer_bytes(&t->rewind.spans).data;
    for (size_t i = 0; i < buffer_size(&t->rewind.spans) / sizeof *spans; i++) {
        if (spans[i].oldest_ms <= wanted_ms && wanted_ms <= spans[i].newest_ms)
            return true;
    }
    if (t->files->oldest_ms == 0 || wanted_ms < t->files->oldest_ms)
        return false;
    /* The node never reads its history, so it cannot know of damage there. */
    if (t->node->history.was_void && tells_of_gap(t))
        return false;
    /* From the reported time up to the wanted one, the node may only have been empty, or catching up. */
    uint64_t skew_ms = t->pasts[t->count - 1].skew_ms;
    uint64_t target_ms = wanted_ms == REWIND_LATEST ? wanted_ms : stamp_wall_ms(t->rewind.target);
    size_t least = least_state(t, target_ms, nullptr), next = next_state(t, least);
    return least > 0 && t->pasts[least].written != 0 &&
           (next == t->count || t->pasts[next].wall_ms > t->files->oldest_ms + skew_ms);
}

/* For --verbose. */
static void tell_trial(const struct trial *t)
{
    FILE *to = t->sim->story;
    const struct memory_disk *d = t->files->disk;
    for (const struct past *p = t->pasts; p < t->pasts + t->count; p++)
        fprintf(to,
                "  state at %" PRIu64 ", %" PRIu64 " ms: sum %04x, written %" PRIu64
                ", seen %" PRIu64 "%s%s\n",
                p->position, p->wall_ms, (uint16_t)p->sum, stamp_wall_ms(p->written),
                stamp_wall_ms(p->seen),
                p->is_settled   ? ", settled"
                : p->is_covered ? ", covered"
                                : "",
                p->is_owed ? "" : ", undone");
    for (uint32_t i = 0; i < d->link_count; i++)
        fprintf(to, "  file %s\n", d->links[i].name);
    for (uint32_t i = 0; i < d->file_count; i++) {
        if (d->files[i]->name[0] != 0)
            fprintf(to, "  file %s\n", d->files[i]->name);
    }
    fprintf(to,
            "  point at %" PRIu64 ": written %" PRIu64 ", seen %" PRIu64 "; files up to %" PRIu64
            "%s%s\n",
            t->rewind.at.position, stamp_wall_ms(t->rewind.at.written),
            stamp_wall_ms(t->rewind.at.stamp), t->files->position,
            t->files->has_gap ? ", with a gap" : "",
            t->rewind.live == nullptr ? ", only the history" : "");
}

static void check_flush(struct trial *t)
{
    const struct rewind_flush *flush = (const void *)buffer_bytes(&t->rewind.flushes).data;
    size_t count = buffer_size(&t->rewind.flushes) / sizeof *flush;
    if (count == 0 || !(flush += draw(t, count))->before.found)
        return;
    snprintf(t->what, sizeof t->what, "a rewind of %s before the flush %" PRIx64, t->node->name,
             flush->stamp);
    check_point(t, &flush->before, REWIND_LATEST, flush);
}

static bool has_segment(const struct memory_disk *d, uint64_t chain, uint64_t number)
{
    char path[DISK_NAME_BYTES];
    history_name_print(&(struct history_name){.chain = chain, .number = number}, path);
    return memory_disk_find(d, path) != nullptr ||
           memory_disk_find(d, strrchr(path, '/') + 1) != nullptr;
}

/* True if a number between the files of the chain and the data directory has no segment. */
static bool lacks_segment(const struct memory_disk *d, uint64_t chain)
{
    uint64_t least = UINT64_MAX, most = 0;
    for (uint32_t i = 0; i < d->link_count + d->file_count; i++) {
        struct history_name n = {.chain = chain};
        const char *name = i < d->link_count ? d->links[i].name : d->files[i - d->link_count]->name;
        if (strncmp(name, "snapshot-", 9) == 0)
            n.number = strtoull(name + 9, nullptr, 16);
        else if (!history_name_parse(&n, name) && !history_path_parse(&n, name))
            continue;
        least = n.chain == chain && n.number < least ? n.number : least;
        most = n.chain == chain && n.number > most ? n.number : most;
    }
    while (least < most && has_segment(d, chain, least))
        least++;
    return least < most;
}

/* path: of a file in the chain, or NULL. Returns false if the data directory does not continue the chain. */
static bool check_chain(struct trial *t, const char *path, struct disk *live)
{
    struct rewind *r = &t->rewind;
    struct memory_folder folder;
    struct history_name name = {};
    uint64_t wanted_ms = draw_time(t);
    snprintf(t->what, sizeof t->what, "a rewind of %s to %" PRIu64, t->node->name, wanted_ms);
    rewind_init(r, &t->sim->plain, path != nullptr ? &folder.disk : nullptr, live);
    if (path != nullptr) {
        memory_folder_init(&folder, t->files->disk, path);
        CHECK(history_path_parse(&name, path));
        r->start =
            (name.chain & 0xf) == HISTORY_CHAIN_HAS_BASE ? REWIND_START_BASE : REWIND_START_EMPTY;
    }
    t->lacks_segment = lacks_segment(t->files->disk, name.chain);
    int error = rewind_scan(r, wanted_ms);
    if (error != 0 && error != -EXDEV)
        sim_fail(t->sim, 49, "%s fails: %s", t->what, r->reason);
    else if (error == 0 && r->at.found)
        check_point(t, &r->at, wanted_ms == REWIND_LATEST ? wanted_ms : stamp_wall_ms(r->target),
                    nullptr);
    else if (error == 0 && is_in_range(t, wanted_ms))
        sim_fail(t->sim, 49, "%s is refused, though the node reports %" PRIu64, t->what,
                 t->files->oldest_ms);
    if (error == 0)
        check_flush(t);
    if (t->sim->story != nullptr && t->sim->failed_invariant >= 48)
        tell_trial(t);
    rewind_close(r);
    return error != -EXDEV;
}

/* Returns the path of a file in the newest chain, or NULL. */
static const char *newest_chain(const struct memory_disk *d)
{
    const char *newest = nullptr;
    for (uint32_t i = 0; i < d->link_count; i++)
        newest =
            newest == nullptr || strcmp(d->links[i].name, newest) > 0 ? d->links[i].name : newest;
    return newest;
}

void rewinds_check(struct sim *s, struct sim_node *n, const struct rewound *files)
{
    struct memory_disk *d = files->disk;
    struct memory_dials dials = d->dials;
    struct trial t = {.sim = s, .node = n, .files = files, .has_times = true};
    uint64_t steps = d->steps;
    t.pasts = pasts_of(n, &t.count);
    d->dials = (struct memory_dials){};
    if (t.count > 0) {
        if (!check_chain(&t, newest_chain(d), &d->disk))
            check_chain(&t, nullptr, &d->disk);
        t.has_times = false; /* as from a copy on another machine */
        if (d->link_count > 0 && draw(&t, 4) == 0)
            check_chain(&t, d->links[draw(&t, d->link_count)].name, nullptr);
    }
    if (d->steps != steps)
        sim_fail(s, 50, "a rewind of %s changes its files", n->name);
    d->dials = dials;
}
