/* Reads the clocks, logs notices, and exits if a sync has failed. */
#include "kv/server/loop.h"

#include "kv/options/variables.h"

#include <time.h>
#include <unistd.h>

extern char **environ;

void loop_read_clock(struct loop *l)
{
    struct timespec wall;
    loop_begin_turn(l);
    /* Read both clocks together: otherwise a long turn looks like a change of the wall clock. If this
     * thread was interrupted meanwhile, read them again. */
    do {
        uv_update_time(&l->uv);
        clock_gettime(CLOCK_REALTIME, &wall);
    } while (uv_hrtime() / 1000000 > uv_now(&l->uv) + 1);
    l->now.wall_ms = (uint64_t)wall.tv_sec * 1000 + (uint64_t)wall.tv_nsec / 1000000;
    l->now.fraction_us = (uint32_t)(wall.tv_nsec / 1000 % 1000);
    l->now.mono_ms = uv_now(&l->uv);
}

struct moment loop_now(struct loop *l)
{
    loop_begin_turn(l);
    if (l->now.mono_ms != uv_now(&l->uv) || l->now.wall_ms == 0)
        loop_read_clock(l);
    return l->now;
}

uint64_t loop_cpu_ms(void)
{
    struct timespec used = {};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000 + (uint64_t)used.tv_nsec / 1000000;
}

static void loop_follow_verbosity(struct loop *l)
{
    static const enum log_level levels[] = {[VERBOSITY_DEBUG] = LOG_LEVEL_DEBUG,
                                            [VERBOSITY_VERBOSE] = LOG_LEVEL_INFO,
                                            [VERBOSITY_NOTICE] = LOG_LEVEL_INFO,
                                            [VERBOSITY_WARNING] = LOG_LEVEL_WARN,
                                            [VERBOSITY_NOTHING] = LOG_LEVEL_ERROR};
    enum log_level level = levels[l->node->replica.config.verbosity];
    if (l->log.level != level) /* an atomic store in each turn would be slow */
        l->log.level = level;
}

void loop_log_notes(const struct loop *l)
{
    char text[VARIABLES_TEXT_BYTES];
    const char *end;
    for (char **entry = environ; *entry != nullptr; entry++) {
        if (variables_check(*entry, text) == VARIABLES_IGNORED)
            log_write(&l->log, LOG_LEVEL_WARN, "%s", text);
    }
    if (l->options->ignored[0] != '\0')
        log_write(&l->log, LOG_LEVEL_WARN, "%s", l->options->ignored);
    for (const char *at = l->options->notes; (end = strchr(at, '\n')) != nullptr; at = end + 1)
        log_write(&l->log, LOG_LEVEL_INFO, "%.*s", (int)(end - at), at);
}

void loop_log_notices(struct loop *l)
{
    log_notices(&l->log, &l->node->replica.notices);
    loop_follow_verbosity(l);
}

void loop_check_disk(struct loop *l)
{
    const struct storage *storage = l->node->storage;
    const char *reason = storage != nullptr && storage->fatal ? storage->reason : nullptr;
    if (l->node->replica.log.fatal)
        reason = "out of memory: this node has lost the lead, and cannot take back its unanswered "
                 "requests. It exits; start it again, and it loses no answered write";
    if (reason == nullptr)
        return;
    loop_log_notices(l);
    log_write(&l->log, LOG_LEVEL_ERROR, "%s", reason);
    _exit(1);
}
