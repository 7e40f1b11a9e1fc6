/* --rewind: one place, one shard, and standard output. */
#include "kv/tools/rewind_run.h"

#include "../shared/tool.h"
#include "account.h"
#include "kv/data/stamp.h"
#include "listing.h"
#include "rewound.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static void print_shell_word(FILE *out, const char *word)
{
    fputs(" '", out);
    for (; *word != 0; word++) {
        if (*word == '\'')
            fputs("'\\''", out);
        else
            fputc((unsigned char)*word < ' ' ? '?' : *word, out);
    }
    fputc('\'', out);
}

static void print_flag_command(void *owner, const struct recall_command *command, FILE *out)
{
    (void)owner;
    fputs("simple-kv --rewind", out);
    print_shell_word(out, command->from[0]);
    fputs(" --to", out);
    print_shell_word(out, command->when);
}

/* For the kv-cli.sh of 0.5.0, which compares the nodes. */
static void print_sources(const struct shard_search *shard)
{
    const struct candidate *c = &shard->candidates[shard->best - shard->offers];
    for (const struct rewind_source *s = c->sources; s < c->sources + c->source_count; s++)
        printf("%016" PRIx64 " %" PRIu64 " %" PRIu64 "\n", s->origin, stamp_wall_ms(s->known),
               stamp_wall_ms(s->written));
}

static int write_to_stdout(struct search *s, const struct offer *best)
{
    struct recall_shard made = {.backup = stdout};
    buffer_init(&made.users, &s->allocator);
    s->reason = best->chain->all->reason;
    int error = rewound_write(best->chain, &best->point, s->now, &made);
    buffer_close(&made.users);
    /* Some file systems report a full disk only at the sync. Pipes have none. */
    if (error == 0 && fsync(STDOUT_FILENO) != 0 && errno != EINVAL && errno != EROFS &&
        errno != ENOTSUP) {
        snprintf(best->chain->all->reason, sizeof best->chain->all->reason,
                 "cannot write the backup: %s; it is incomplete", strerror(errno));
        return -EIO;
    }
    if (error == 0 && made.user_count > 0)
        tool_say("users      %" PRIu32
                 " stored, which no backup has; simple-kv rewind can bring them back",
                 made.user_count);
    return error;
}

/* Returns REWIND_REFUSED, or an error. */
static int refuse_rewind(struct search *s)
{
    char reason[RECALL_REASON_BYTES] = "files are missing; to accept the early end, add --inexact";
    const struct shard_search *shard = s->shards;
    int error = 0;
    if (s->shard_count > 1) {
        listing_print_all(stderr, s);
        snprintf(reason, sizeof reason,
                 "%.450s and %.450s are of different shards or clusters; give the folder of one",
                 chain_name(shard->chains), chain_name(shard->next->chains));
    } else if (shard == NULL || shard->verdict == VERDICT_NONE) {
        account_of_lack(s, shard, reason);
    } else if (shard->verdict != VERDICT_TAKEN) {
        error = account_of_fork(s, shard, reason);
    } else if (shard->best->is_guess) {
        account_of_guess(shard);
        snprintf(reason, sizeof reason, ACCOUNT_GUESS_REASON);
    } else {
        account_of_early_end(s, shard);
    }
    if (error == 0)
        tool_say("simple-kv: %s", reason);
    return error != 0 ? error : REWIND_REFUSED;
}

/* Returns an exit status, or an error. */
static int try_rewind(struct search *s, bool only_tries)
{
    bool inexact = s->request->inexact;
    int error = search_scan(s, inexact);
    struct shard_search *shard = s->shard_count == 1 ? s->shards : NULL;
    if (error == 0 && shard != NULL)
        error = search_choose(s, shard, inexact);
    if (error != 0)
        return error;
    if (shard == NULL || shard->verdict != VERDICT_TAKEN ||
        (!inexact && (search_ends_early(shard) || shard->best->is_guess)))
        return refuse_rewind(s);
    if (!only_tries && (error = write_to_stdout(s, shard->best)) != 0)
        return error;
    account_of_choice(s, shard);
    if (only_tries)
        print_sources(shard);
    return REWIND_DONE;
}

static int write_rewound(struct search *s, bool only_tries)
{
    if (!only_tries && isatty(STDOUT_FILENO)) {
        tool_say("simple-kv: a backup is binary; redirect it to a file, as in >then.backup");
        return REWIND_FAILED;
    }
    int outcome = -ENOENT;
    for (int i = 0; i < SEARCH_TRIES && outcome == -ENOENT; i++)
        outcome = try_rewind(s, only_tries);
    return outcome;
}

static int list_history(struct search *s)
{
    int error = search_scan(s, s->request->inexact);
    if (error != 0 || listing_print_all(stdout, s))
        return error;
    tool_say("simple-kv: \"%s\" has no history to which a rewind can go", s->request->places->name);
    return REWIND_REFUSED;
}

int rewind_run(const struct options *o)
{
    struct recall_place place = {.name = o->rewind, .directory = o->rewind};
    struct recall_request request = {.places = &place,
                                     .place_count = 1,
                                     .when = o->rewind_to[0] != 0 ? o->rewind_to : NULL,
                                     .inexact = o->inexact,
                                     .print_command = print_flag_command};
    struct search s;
    struct stat status;
    int error = stat(o->rewind, &status) != 0 ? errno : S_ISDIR(status.st_mode) ? 0 : ENOTDIR;
    if (error != 0) {
        tool_say(
            "simple-kv: --rewind \"%s\": %s; expected a data directory, or a copy of its history",
            o->rewind, strerror(error));
        return REWIND_FAILED;
    }
    const char *expected = search_init(&s, &request);
    if (expected != NULL) {
        tool_say("simple-kv: --to \"%s\": %s", o->rewind_to, expected);
        return REWIND_FAILED;
    }
    signal(SIGPIPE, SIG_IGN); /* these two become errors of a write */
    signal(SIGXFSZ, SIG_IGN);
    int outcome = request.when == NULL ? list_history(&s) : write_rewound(&s, o->rewind_try);
    if (outcome < 0)
        tool_say("simple-kv: %s", s.reason);
    search_close(&s);
    return outcome < 0 ? REWIND_FAILED : outcome;
}

void rewind_print_history(const char *path)
{
    struct recall_place place = {.name = path, .directory = path};
    struct recall_request request = {.places = &place, .place_count = 1};
    struct search s;
    search_init(&s, &request);
    if (search_scan(&s, false) == 0)
        listing_print_all(stdout, &s);
    else
        printf("history    unknown: %s\n", s.reason);
    search_close(&s);
}
