/* The end of a subcommand. A thread takes the signals, so none is lost, whatever the tool is waiting for. */
#include "tool.h"

#include <signal.h>
#include <stdarg.h>
#include <unistd.h>

#define STOP_WATCHING SIGURG /* from anybody else, it is ignored as always */

void tool_last_words(struct tool *t, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    uv_mutex_lock(&t->end.lock);
    vsnprintf(t->end.last_words, sizeof t->end.last_words, format, arguments);
    uv_mutex_unlock(&t->end.lock);
    va_end(arguments);
}

void tool_unfinished(struct tool *t, const char *path)
{
    uv_mutex_lock(&t->end.lock);
    snprintf(t->end.unfinished, sizeof t->end.unfinished, "%s", path);
    uv_mutex_unlock(&t->end.lock);
}

static void wind_up(const struct tool *t)
{
    if (t->end.unfinished[0] != '\0')
        unlink(t->end.unfinished);
    if (t->end.last_words[0] != '\0')
        tool_say("%s", t->end.last_words);
}

/* A signal that the caller ignores stays ignored, as under nohup. */
static sigset_t watched_signals(void)
{
    static const int ENDINGS[] = {SIGINT, SIGTERM, SIGHUP};
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, STOP_WATCHING);
    for (size_t i = 0; i < sizeof ENDINGS / sizeof *ENDINGS; i++) {
        struct sigaction action;
        if (sigaction(ENDINGS[i], nullptr, &action) == 0 && action.sa_handler != SIG_IGN)
            sigaddset(&set, ENDINGS[i]);
    }
    return set;
}

/* After a signal, the lock stays taken. So the tool cannot pass on to a step of which the last words know nothing. */
static void watch_signals(void *context)
{
    struct tool *t = context;
    sigset_t set = watched_signals();
    int number = STOP_WATCHING;
    for (bool is_wanted = true; is_wanted;) {
        sigwait(&set, &number);
        uv_mutex_lock(&t->end.lock);
        if (number != STOP_WATCHING) {
            fputs(number == SIGINT && t->end.last_words[0] != '\0' ? "\n" : "",
                  stderr); /* after ^C */
            wind_up(t);
            _exit(128 + number);
        }
        is_wanted = t->end.is_watched;
        uv_mutex_unlock(&t->end.lock);
    }
}

void tool_begin(struct tool *t)
{
    t->end.lock = (uv_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    if (t->command->ignores_nodes)
        return;
    signal(SIGPIPE, SIG_IGN); /* these two become errors of a write */
    signal(SIGXFSZ, SIG_IGN);
    if (t->command->handles_signals)
        return;
    sigset_t set = watched_signals();
    pthread_sigmask(SIG_BLOCK, &set, nullptr);
    t->end.is_watched = true;
    if (uv_thread_create(&t->end.watcher, watch_signals, t) != 0) {
        t->end.is_watched = false;
        pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
    }
}

void tool_end(struct tool *t)
{
    if (t->end.is_watched) {
        uv_mutex_lock(&t->end.lock);
        t->end.is_watched = false;
        pthread_kill(t->end.watcher, STOP_WATCHING);
        uv_mutex_unlock(&t->end.lock);
        uv_thread_join(&t->end.watcher);
    }
    wind_up(t);
}
