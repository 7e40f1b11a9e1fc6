#include "screen.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

/* The second screen has no cursor, and cuts long lines. */
#define ENTER_SCREEN "\033[?1049h\033[?25l\033[?7l"
#define LEAVE_SCREEN "\033[?7h\033[?25h\033[?1049l"

bool screen_is_there(void)
{
    const char *kind = getenv("TERM");
    return isatty(STDOUT_FILENO) && kind != nullptr && strcmp(kind, "dumb") != 0;
}

/* The caller has the lock. */
[[noreturn]] static void leave_screen(struct screen *s)
{
    fputs(LEAVE_SCREEN, stdout);
    fflush(stdout);
    if (s->keyboard >= 0)
        tcsetattr(s->keyboard, TCSANOW, &s->before);
    _exit(0);
}

/* A thread waits for the end, because a look at a frozen node takes seconds. */
static void watch_screen(void *screen)
{
    struct screen *s = screen;
    struct pollfd events[] = {{.fd = s->signals, .events = POLLIN},
                              {.fd = s->keyboard, .events = POLLIN}};
    for (char key = 0; key != 'q' && key != 'Q';) {
        if (poll(events, 2, -1) > 0 && (events[0].revents != 0 || read(s->keyboard, &key, 1) != 1))
            break;
    }
    uv_mutex_lock(&s->lock);
    leave_screen(s);
}

/* Ctrl-Z and Ctrl-\ would leave the shell on the second screen. */
static void take_keyboard(struct screen *s)
{
    struct termios keys = s->before;
    keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    keys.c_cc[VMIN] = 1;
    keys.c_cc[VTIME] = 0;
    keys.c_cc[VSUSP] = keys.c_cc[VQUIT] = _POSIX_VDISABLE;
    tcsetattr(s->keyboard, TCSANOW, &keys);
}

bool screen_enter(struct screen *s)
{
    sigset_t endings, before;
    sigemptyset(&endings);
    sigaddset(&endings, SIGINT);
    sigaddset(&endings, SIGTERM);
    sigaddset(&endings, SIGHUP);
    s->lock = (uv_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    s->keyboard = tcgetattr(STDIN_FILENO, &s->before) == 0 ? STDIN_FILENO : -1;
    s->signals = signalfd(-1, &endings, SFD_CLOEXEC);
    if (s->signals < 0)
        return false;
    pthread_sigmask(SIG_BLOCK, &endings, &before);
    uv_mutex_lock(&s->lock);
    const bool is_watched = uv_thread_create(&s->watcher, watch_screen, s) == 0;
    if (is_watched && s->keyboard >= 0)
        take_keyboard(s);
    if (is_watched)
        fputs(ENTER_SCREEN, stdout);
    uv_mutex_unlock(&s->lock);
    if (!is_watched) {
        pthread_sigmask(SIG_SETMASK, &before, nullptr);
        close(s->signals);
        return false;
    }
    const int nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (nowhere >= 0) {
        dup2(nowhere, STDERR_FILENO);
        close(nowhere);
    }
    return true;
}

unsigned screen_height(void)
{
    struct winsize size;
    return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 0 ? size.ws_row : UINT_MAX;
}

/* Writes over the old frame: a screen that is cleared first flickers. */
void screen_draw(struct screen *s, struct bytes text, const char *footer)
{
    uv_mutex_lock(&s->lock);
    fputs("\033[H", stdout);
    for (unsigned left = screen_height() - 1; left > 0 && text.size > 0; left--) {
        const struct bytes line = bytes_take_until(&text, '\n');
        printf("%.*s\033[K\r\n", (int)line.size, (const char *)line.data);
    }
    printf("%s\033[K\033[J", footer);
    if (fflush(stdout) != 0)
        leave_screen(s);
    uv_mutex_unlock(&s->lock);
}
