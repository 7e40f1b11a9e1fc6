/* The subcommand `reshard`: its arguments. */
#include "../shared/target.h"
#include "../shared/tool.h"
#include "reshard_state.h"

#include <stdlib.h>
#include <sys/stat.h>

#define RESHARD_FORMS                                                                              \
    "--even, [--even] [--max-pause SECONDS] MAP, copy MAP, or finish [--keep-new|--drop-strays] "  \
    "MAP"

static const char RESHARD_USAGE[] =
    "Usage: simple-kv reshard --even [MAP]\n"
    "       simple-kv reshard MAP\n"
    "       simple-kv reshard copy MAP\n"
    "       simple-kv reshard finish [--keep-new|--drop-strays] MAP\n"
    "\n"
    "Moves hash slots between shards while the applications run. MAP is a file with\n"
    "the new shard map; - is stdin. The nodes' addresses come from MAP, not from -u\n"
    "or KV_NODES. After a failure, all slots remain usable: run the command again.\n"
    "\n"
    "  --even               spread the slots evenly, and print that map on stdout;\n"
    "                       without MAP, over the shards that the node knows\n"
    "  --max-pause SECONDS  give up if writes would wait longer (default: 1; with\n"
    "                       finish: 10)\n"
    "  copy                 only check that the slots can move; copies nothing\n"
    "  finish               also move stray keys, which are on the wrong shard\n"
    "  --keep-new           if the right shard has another value, keep that value,\n"
    "                       and delete the stray key\n"
    "  --drop-strays        delete stray keys that the right shard also has, even\n"
    "                       with another value; only list the others\n";

/* Each word refines one step. Returns false if the word does not apply to *step. */
static bool refine_step(enum reshard_step *step, const char *word, bool is_first)
{
    static const struct {
        const char *word;
        enum reshard_step from, to;
    } WORDS[] = {{"copy", RESHARD_LIVE, RESHARD_COPY},
                 {"finish", RESHARD_LIVE, RESHARD_FINISH},
                 {"--even", RESHARD_LIVE, RESHARD_EVEN},
                 {"--keep-new", RESHARD_FINISH, RESHARD_KEEP_NEW},
                 {"--drop-strays", RESHARD_FINISH, RESHARD_DROP_STRAYS}};
    for (size_t i = 0; i < sizeof WORDS / sizeof *WORDS; i++) {
        if (WORDS[i].from == *step && strcmp(WORDS[i].word, word) == 0 &&
            (is_first || word[0] == '-')) {
            *step = WORDS[i].to;
            return true;
        }
    }
    return false;
}

static int reshard_with_map(struct tool *t, struct reshard_request *request, const char *path)
{
    /* They describe a Redis, and only --reshard takes them for the nodes. */
    static const char *const FOREIGN[] = {"REDIS_PASSWORD", "REDIS_CA", "REDIS_CERT",
                                          "REDIS_CERT_KEY"};
    struct stat file;
    if (path != NULL && strcmp(path, "-") == 0)
        request->map = stdin;
    else if (path != NULL && (stat(path, &file) != 0 || S_ISDIR(file.st_mode) ||
                              (request->map = fopen(path, "re")) == NULL))
        return tool_fail(t, STATUS_USAGE, "cannot read the map %s; reshard takes " RESHARD_FORMS,
                         path);
    for (size_t i = 0; i < sizeof FOREIGN / sizeof *FOREIGN; i++)
        unsetenv(FOREIGN[i]);
    int status = reshard_carry_out(request, stdout, stderr);
    if (request->map != NULL)
        fclose(request->map);
    return status;
}

static int run_reshard(struct tool *t)
{
    struct reshard_request request = {.tool = t, .step = RESHARD_LIVE};
    const char *path = NULL;
    for (char **at = t->words; *at != NULL; at++) {
        const char *pause = tool_option_value(&at, "--max-pause");
        if (pause != NULL)
            request.max_pause = pause;
        else if (refine_step(&request.step, *at, at == t->words))
            continue;
        else if (tool_is_option_of_redis_cli(*at))
            return tool_unknown_word(t, *at);
        else if (path == NULL && strncmp(*at, "--", 2) != 0)
            path = *at;
        else
            return tool_misused(t, "reshard takes " RESHARD_FORMS);
    }
    if (path == NULL && request.step != RESHARD_EVEN)
        return tool_misused(t, "reshard takes " RESHARD_FORMS);
    if (path == NULL && target_require_one(t) != 0)
        return STATUS_CONNECT;
    if (path != NULL && t->named != NULL)
        return tool_misused(t, "reshard takes no -n: it finds the nodes in the map");
    return reshard_with_map(t, &request, path);
}

const struct subcommand reshard_subcommand = {.name = "reshard",
                                              .summary = "move hash slots between shards",
                                              .usage = RESHARD_USAGE,
                                              .handles_signals = true,
                                              .may_need_no_node = true,
                                              .holds_data = true,
                                              .run = run_reshard};
