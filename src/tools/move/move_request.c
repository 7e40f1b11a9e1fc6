#include "move_request.h"

#include <stdlib.h>

#define MAX_PAUSE_MS 2000u
#define SECONDS_MAX  1e6

static bool *find_switch(struct move_request *q, const char *word)
{
    const char *const names[] = {"--flush",  "--switch", "--retire",
                                 "--cancel", "--check",  "--skip-replicas"};
    bool *const fields[] = {&q->flushes, &q->switches, &q->retires,
                            &q->cancels, &q->checks,   &q->skips_replicas};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strcmp(word, names[i]) == 0)
            return fields[i];
    }
    return NULL;
}

static bool read_seconds(const char *text, uint64_t *ms)
{
    char *end = NULL;
    double seconds = text == NULL ? -1 : strtod(text, &end);
    if (end == NULL || end == text || *end != '\0' || !(seconds >= 0 && seconds <= SECONDS_MAX))
        return false;
    *ms = (uint64_t)(seconds * 1000);
    return true;
}

static int read_sides(struct move_request *q, const char *from, const char *to,
                      struct upstream *problem)
{
    q->is_inward = strstr(from, "://") != NULL;
    if (q->is_inward == (strstr(to, "://") != NULL))
        return upstream_fail(problem,
                             "one side of a move must be redis://HOST, and the other a node");
    q->node_text = q->is_inward ? to : from;
    if (upstream_parse_address(problem, q->is_inward ? from : to, &q->redis) != 0)
        return -1;
    if (q->redis.has_database)
        return upstream_fail(problem, "a move takes all databases: leave out the /NUMBER. "
                                      "./kv-cli.sh import can copy one database");
    return upstream_parse_node_address(problem, q->node_text, &q->node, q->node_password);
}

int move_request_read(struct move_request *q, char **arguments, struct upstream *problem)
{
    const char *sides[2];
    size_t count = 0;
    *q = (struct move_request){.max_pause_ms = MAX_PAUSE_MS, .watch_ms = UINT64_MAX};
    for (; *arguments != NULL; arguments++) {
        const char *word = *arguments;
        bool *field = find_switch(q, word), is_watch = strcmp(word, "--watch") == 0;
        if (field != NULL) {
            *field = true;
        } else if (is_watch || strcmp(word, "--max-pause") == 0) {
            if (!read_seconds(*++arguments, is_watch ? &q->watch_ms : &q->max_pause_ms))
                return upstream_fail(problem, "%s takes a number of seconds, such as 5", word);
        } else if (strcmp(word, "--skip-user") == 0) {
            if (*++arguments == NULL || q->skipped_user_count == MOVE_SKIPPED_USERS_MAX)
                return upstream_fail(problem,
                                     "--skip-user takes a name or a pattern, at most %u times",
                                     MOVE_SKIPPED_USERS_MAX);
            q->skipped_users[q->skipped_user_count++] = *arguments;
        } else if (word[0] == '-' || count == 2) {
            break;
        } else {
            sides[count++] = word;
        }
    }
    if (*arguments != NULL || count != 2)
        return upstream_fail(
            problem,
            "a move takes FROM and TO, and the options --flush, --switch, "
            "--skip-replicas, --skip-user PATTERN, --max-pause SECONDS, --check, --retire, --watch "
            "SECONDS and --cancel");
    return read_sides(q, sides[0], sides[1], problem);
}
