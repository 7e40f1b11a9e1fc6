/* Which of several histories a rewind takes, and when it refuses. */
#include "unit.h"

#include "../../src/tools/history/choice.h"
#include "kv/data/oplog.h"
#include "kv/data/restore_entry.h"
#include "kv/data/stamp.h"

#define CANDIDATES_MAX 6
#define EPOCH_MS       UINT64_C(1700000000000)

/* A candidate is a list of words. Times are seconds.
 *
 *     a1=10      it has the writes of node a's first run, the last of them from 10 s
 *     a1=10/30   … and has heard of this run until 30 s. a1=/30 has no write
 *     a1=10@5    this run has begun at 5 s on its own disk. The last such word is the run of the recovery point
 *     T2=10      the same for a term
 *     R20=2      the entry of a start from a backup at 20 s, and its state
 *     +a1=50     it has heard so much only after its recovery point
 *     at=40      the wanted moment, which its files have; else it is their end, and the latest of the above times
 *     end=90     of its files
 *     flaws=1 */
struct story {
    const char *name;
    enum verdict verdict;
    const char *standings; /* a letter for each candidate: Best, Rival, covered (-), replaced (x) */
    const char *candidates[CANDIDATES_MAX];
};

static const struct story ORDINARY[] = {
    {"a single history", VERDICT_TAKEN, "B", {"a1=10@1"}},
    {"copies that end at different times",
     VERDICT_TAKEN,
     "-B-",
     {"a1=100@1 b1=100 c1=99", "a1=160 b1=160@1 c1=160", "a1=130 b1=129 c1=130@1"}},
    {"each node has a write in flight",
     VERDICT_TAKEN,
     "--B",
     {"a1=50.01@1 b1=50 c1=50", "a1=50 b1=50.02@1 c1=50", "a1=50 b1=50 c1=50.03@1"}},
    {"overloaded nodes lag by seconds", VERDICT_TAKEN, "RB", {"a1=50@1 b1=47", "a1=47 b1=51@1"}},
    {"heartbeats are no writes", VERDICT_TAKEN, "B-", {"a1=10/20@1 b1=/20", "a1=5/9 b1=/900@1"}},
    {"equal data, of which one has a flaw",
     VERDICT_TAKEN,
     "-B",
     {"a1=10@1 flaws=1", "a1=10 b1=/10@1"}},
    {"a replaced node", VERDICT_TAKEN, "-B", {"a1=20 b1=20@1", "a1=90 b1=20 b2=90@40"}},
    {"one of two nodes has died with a write",
     VERDICT_TAKEN,
     "BR",
     {"a1=900@1 b1=20", "a1=20 b1=20.1@1"}},
    {"a node was rolled back, and has caught up",
     VERDICT_TAKEN,
     "-B",
     {"a1=50@1 b1=50", "a1=50@1 a2=90@60 b1=90"}},
    {"a moment before the fork",
     VERDICT_TAKEN,
     "B-",
     {"a1=10@1 at=15 +a1=50 end=50", "a1=10@1 at=15 +a2=90 end=90"}},
    {"an empty new cluster", VERDICT_TAKEN, "B-", {"a1=10@1", "n1=/90@60"}},
    {"a moment after a recovery from these files",
     VERDICT_TAKEN,
     "xB",
     {"a1=50@1", "n1=70@60 at=80 end=90"}},
    {"an earlier chain of the same disk",
     VERDICT_TAKEN,
     "-B",
     {"a1=50@1", "a1=50@1 a2=70@60 at=80 end=90"}},
    {"a moment after a restart from a backup",
     VERDICT_TAKEN,
     "xB",
     {"a1=50@1", "a1=20 R60=2 a2=70@60 at=80 end=90"}},
    {"a moment between the loss and that restart",
     VERDICT_TAKEN,
     "B-",
     {"a1=50@1", "a1=20 R60=1 at=55 +a2=90 end=90"}},
    {"a wiped node has joined with an old backup",
     VERDICT_TAKEN,
     "BR",
     {"a1=90.2@1 b2=88", "a1=88 R60=3 b2=90.1@60"}},
};

static const struct story PARTITIONS[] = {
    {"the greater side",
     VERDICT_TAKEN,
     "RB-",
     {"a1=10 b1=/10 c1=90@1", "a1=50@1 b1=/50 c1=/10", "a1=50 b1=/50@1 c1=/10"}},
    {"the greater side, with writes in flight",
     VERDICT_TAKEN,
     "R-B",
     {"a1=10 b1=10 c1=90@1", "a1=50.1@1 b1=50 c1=/10", "a1=50 b1=50.2@1 c1=/10"}},
    {"the greater side of a short partition",
     VERDICT_TAKEN,
     "-B-",
     {"a1=10 c1=10.3@1", "a1=10.2@1 c1=/10", "a1=10.2 b1=/10.2@1 c1=/10"}},
    {"the side that commits, although only one of its copies is there",
     VERDICT_TAKEN,
     "RB",
     {"T1=10 a1=/10 c1=/10@1 c2=90@80", "T1=10 T2=50 a1=/50@1 c1=/10"}},
    {"a side whose copies end before the moment",
     VERDICT_TAKEN,
     "RB",
     {"T1=10 a1=/10 c1=/10@1 c2=70@60 at=80 end=90", "T1=50 a1=/50@1 c1=/10"}},
    {"two copies of one disk are one node",
     VERDICT_TAKEN,
     "R-B-",
     {"a1=10 c1=90@1", "a1=10 c1=80@1", "a1=50@1 c1=/10", "a1=50 b1=/50@1 c1=/10"}},
    {"the greater side, against two nodes that have restarted",
     VERDICT_TAKEN,
     "RB--",
     {"a1=10 d2=90@20 e2=/90", "a1=50@1", "a1=50 b1=/50@1", "a1=50 c1=/50@1"}},
    {"equal sides that have met again",
     VERDICT_TAKEN,
     "RB",
     {"a1=40@1 b1=10 at=60 +b1=50 end=99", "a1=10 b1=50@1 at=60 end=99"}},
    {"equal sides", VERDICT_TIED, "RB", {"a1=40@1 b1=10", "a1=10 b1=50@1"}},
};

static const struct story FORKS[] = {
    {"a restart from a backup",
     VERDICT_FORKED,
     "B-R",
     {"a1=50@1", "a1=50 b1=/50@1", "a1=20 R60=2 a2=70@60"}},
    {"a rolled-back disk", VERDICT_FORKED, "RB", {"a1=50@1", "a1=20@1 a2=70@60"}},
    {"a rolled-back disk, and only the copies of other nodes",
     VERDICT_FORKED,
     "B-R",
     {"a1=50 b1=/50@1", "a1=50 c1=/50@1", "a1=20@1 a2=70@60"}},
    {"a clone of a stopped node",
     VERDICT_FORKED,
     "BR",
     {"a1=20@1 a2=20.3@20.1", "a1=20@1 s1=20.2@20.1"}},
    {"a clone that has elected a leader",
     VERDICT_FORKED,
     "R-B",
     {"T1=/5 a1=50@1", "T1=/5 a1=50 b1=/50@1", "T1=/5 T2=40 a1=20 b1=/20@1 s1=/40@30"}},
    {"an old clone, whose log has forked",
     VERDICT_FORKED,
     "RB",
     {"T1=50 a1=/50@1", "T1=20 T2=40 a1=/20 s1=/40@30"}},
    {"an old clone, whose log only goes further",
     VERDICT_TIED,
     "R-B",
     {"T1=/5 a1=50@1", "T1=/5 a1=50 b1=/50@1", "T1=/5 T2=40 a1=20 s1=/40@30"}},
    {"two cloned disks, and one copy of a cluster that has restarted since",
     VERDICT_TIED,
     "RB-",
     {"a1=10@1 b1=/10 c1=/10 a2=30@20 b2=/30 c2=/30", "a1=10 b1=/10@1 c1=/10 b3=50@40 c3=/50",
      "a1=10 b1=/10 c1=/10@1 b3=50 c3=/50@40"}},
    {"a clone that has outlived its original",
     VERDICT_FORKED,
     "RB",
     {"a1=50@1", "a1=20@1 s1=55@30 at=60 end=90"}},
    {"a new cluster that was too quick",
     VERDICT_STRANGERS,
     "B-R",
     {"a1=50.1@1 b1=50", "a1=50 b1=50.05@1", "n1=70@60"}},
    {"strangers with the same term", VERDICT_STRANGERS, "RB", {"T1=10 a1=20@1", "T1=10 n1=30@1"}},
};

struct made {
    struct rewind_source sources[8];
    struct vector heard;
};

/* Takes the time after this sign, if the text begins with the sign. Returns Unix ms, or 0. */
static uint64_t take_ms(char **text, char sign)
{
    if (**text != sign)
        return 0;
    double seconds = strtod(*text + 1, text);
    return seconds == 0 ? 0 : EPOCH_MS + (uint64_t)(seconds * 1000 + 0.5);
}

static struct rewind_source read_source(char *word)
{
    char *rest;
    uint64_t number = strtoul(word + 1, &rest, 10);
    if (word[0] == 'R')
        return (struct rewind_source){.origin = restore_origin(EPOCH_MS + number * 1000),
                                      .known = strtoul(rest + 1, nullptr, 10)};
    struct rewind_source s = {
        .origin = number + (word[0] == 'T' ? OPLOG_TERM_MARK : (uint64_t)word[0] << 8)};
    s.written = stamp_of_wall(take_ms(&rest, '='));
    s.known = stamp_greater(s.written, stamp_of_wall(take_ms(&rest, '/')));
    s.run_ms = take_ms(&rest, '@');
    return s;
}

static int compare_sources(const void *a, const void *b)
{
    const struct rewind_source *x = a, *y = b;
    return (x->origin > y->origin) - (x->origin < y->origin);
}

static struct candidate read_candidate(const char *description, struct made *m)
{
    struct candidate c = {.sources = m->sources, .heard = &m->heard, .is_exact = true};
    struct rewind_source *last_run = nullptr;
    char text[200], *state = nullptr;
    uint64_t at_ms = 0;
    snprintf(text, sizeof text, "%s", description);
    for (char *word = strtok_r(text, " ", &state); word != nullptr;
         word = strtok_r(nullptr, " ", &state)) {
        char *value = strchr(word, '=');
        if (strncmp(word, "at=", 3) == 0) {
            at_ms = take_ms(&value, '=');
        } else if (strncmp(word, "end=", 4) == 0) {
            c.ended_ms = take_ms(&value, '=');
        } else if (strncmp(word, "flaws=", 6) == 0) {
            c.flaws = (unsigned)strtoul(value + 1, nullptr, 10);
        } else {
            struct rewind_source s = read_source(word + (word[0] == '+'));
            assert_int_equal(vector_advance(&m->heard, s.origin, s.known), 0);
            if (word[0] == '+')
                continue;
            last_run = s.run_ms != 0 ? &m->sources[c.source_count] : last_run;
            m->sources[c.source_count++] = s;
            c.written = stamp_greater(c.written, s.written);
            c.moment_ms = stamp_greater(c.moment_ms, stamp_wall_ms(s.known));
        }
    }
    if (last_run != nullptr)
        last_run->is_last_run = true;
    qsort(m->sources, c.source_count, sizeof *m->sources, compare_sources);
    c.ended_ms = stamp_greater(c.ended_ms, c.moment_ms);
    c.moment_ms = stamp_greater(c.moment_ms, at_ms);
    c.is_observer = at_ms != 0;
    return c;
}

/* Returns the verdict, and the letters of the standings. */
static enum verdict choose(const struct story *story, bool is_reversed, char *standings)
{
    struct allocator allocator = allocator_of_c_library();
    struct candidate all[CANDIDATES_MAX];
    struct made made[CANDIDATES_MAX];
    size_t count = strlen(story->standings);
    for (size_t i = 0; i < count; i++) {
        vector_init(&made[i].heard, &allocator);
        all[is_reversed ? count - 1 - i : i] = read_candidate(story->candidates[i], &made[i]);
    }
    enum verdict verdict = choose_history(all, count);
    for (size_t i = 0; i < count; i++) {
        standings[i] = "?BR-x"[all[is_reversed ? count - 1 - i : i].standing];
        vector_close(&made[i].heard);
    }
    return verdict;
}

/* The order of the candidates may only decide between equal ones. */
static void check_stories(const struct story *stories, size_t count)
{
    bool are_right = true;
    for (const struct story *s = stories; s < stories + count; s++) {
        char standings[CANDIDATES_MAX + 1] = "", reversed[CANDIDATES_MAX + 1] = "";
        enum verdict verdict = choose(s, false, standings);
        if (verdict == s->verdict && strcmp(standings, s->standings) == 0 &&
            choose(s, true, reversed) == verdict &&
            strcspn(reversed, "x") == strcspn(standings, "x") &&
            (strchr(reversed, 'R') == nullptr) == (strchr(standings, 'R') == nullptr))
            continue;
        print_error("%s: verdict %d, %s; reversed: %s\n", s->name, verdict, standings, reversed);
        are_right = false;
    }
    assert_true(are_right);
}

TEST(history_choice_refuses_no_ordinary_case)
{
    check_stories(ORDINARY, sizeof ORDINARY / sizeof *ORDINARY);
    assert_int_equal(choose_history(nullptr, 0), VERDICT_NONE);
}

TEST(history_choice_takes_the_side_of_the_leader_or_the_greater_one)
{
    check_stories(PARTITIONS, sizeof PARTITIONS / sizeof *PARTITIONS);
}

TEST(history_choice_refuses_forks_and_names_each_end_once)
{
    check_stories(FORKS, sizeof FORKS / sizeof *FORKS);
}
