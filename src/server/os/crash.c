/* Writes the report of a crash.
 *
 * The heap may be broken, and the thread may hold any lock. So the report allocates nothing, and has a deadline. It does call
 * snprintf(), gmtime_r(), backtrace() and dladdr1(), which POSIX does not allow in a handler: in glibc, they allocate only at their
 * first call, and the deadline covers their locks. */
#include "kv/server/crash.h"

#include "kv/client/command.h"
#include "kv/server/log.h"
#include "version.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <link.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define CRASH_JSON_VARIABLE  "SIMPLE_KV_CRASH_JSON"
#define CRASH_DEADLINE_S     3u
#define CRASH_FRAMES_MAX     64
#define CRASH_STACK_BYTES    (128u << 10)
#define CRASH_BUILD_ID_BYTES 32u
#define CRASH_CAUSE_BYTES    512u
#define CRASH_NULL_BYTES     4096u /* a lower address is a field of NULL */

/* The program's only global variable: a signal handler gets no argument through which it could reach anything else. */
static struct {
    struct log log;
    const char *role;
    char build_id[2 * CRASH_BUILD_ID_BYTES + 1];
    const struct command *const *running;
    pid_t runner; /* the thread that writes *running */
    _Atomic pid_t reporter; /* the first thread that has crashed; 0 = none */
    volatile sig_atomic_t number; /* of its signal */
    volatile sig_atomic_t is_unwinding;
    sigjmp_buf after_unwinding;
    void *frames[CRASH_FRAMES_MAX + 1]; /* NULL follows the last one */
} crash;

/* --- the lines ------------------------------------------------------------------------------- */

/* Unlike the rest of the log, the report waits for a slow reader. */
[[gnu::format(printf, 1, 2)]] static void crash_say(const char *format, ...)
{
    char text[LOG_LINE_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    poll(&(struct pollfd){.fd = crash.log.fd, .events = POLLOUT}, 1, -1);
    log_write(&crash.log, LOG_LEVEL_ERROR, "crash: %s", text);
}

/* The name comes from the table, not from the client: a new name of rename-command is a secret. */
static void crash_say_command(void)
{
    const struct command *c = crash.runner == gettid() ? *crash.running : nullptr;
    if (c != nullptr && c->parent != nullptr)
        crash_say("command: %s %s", c->parent->name, c->name);
    else
        crash_say("command: %s", c != nullptr ? c->name : "none");
}

/* Gives the address as addr2line needs it: without the random place at which its file was loaded. */
static void crash_say_frame(int number, const char *address)
{
    Dl_info symbol;
    struct link_map *file;
    if (dladdr1(address, &symbol, (void **)&file, RTLD_DL_LINKMAP) == 0) {
        crash_say("#%d unknown", number); /* a broken stack can hold the bytes of a value */
        return;
    }
    const char *name = file->l_name[0] == '\0' ? "simple-kv" : basename(file->l_name);
    const size_t offset = (uintptr_t)address - file->l_addr;
    if (symbol.dli_sname != nullptr)
        crash_say("#%d %s+%#zx (%s)", number, name, offset, symbol.dli_sname);
    else
        crash_say("#%d %s+%#zx", number, name, offset);
}

/* A broken stack can crash backtrace() itself. The frames that it has found until then remain. */
static void crash_unwind(void)
{
    if (sigsetjmp(crash.after_unwinding, 1) == 0) {
        crash.is_unwinding = true;
        backtrace(crash.frames, CRASH_FRAMES_MAX);
    }
    crash.is_unwinding = false;
}

/* trampoline: where the signal handler would return to; NULL without a signal. */
static void crash_say_backtrace(const void *trampoline)
{
    int interrupted = -1;
    crash_unwind();
    for (int i = 0; crash.frames[i] != nullptr && interrupted < 0; i++)
        interrupted = crash.frames[i] == trampoline ? i + 1 : -1;
    /* All other frames are return addresses. The call is before them, and may be on another line. */
    for (int first = interrupted < 0 ? 0 : interrupted, i = first; crash.frames[i] != nullptr; i++)
        crash_say_frame(i - first, (const char *)crash.frames[i] - (i != interrupted));
}

/* --- the end --------------------------------------------------------------------------------- */

/* The kernel drops a signal that process 1 sends to itself. A container shows this status for the signal, too. */
[[noreturn]] static void crash_end(int number)
{
    signal(number, SIG_DFL);
    raise(number);
    _exit(128 + number);
}

static void crash_on_deadline(int)
{
    crash_end(crash.number);
}

/* Returns only for the first crash. Another thread waits for the end of the report. */
static void crash_claim(int number)
{
    pid_t reporter = 0;
    if (atomic_compare_exchange_strong(&crash.reporter, &reporter, gettid())) {
        crash.number = number;
        return;
    }
    while (reporter != gettid())
        pause();
    if (crash.is_unwinding)
        siglongjmp(crash.after_unwinding, 1);
    crash_end(crash.number);
}

static void crash_report(int number, const char *cause, const void *trampoline)
{
    crash_claim(number);
    signal(SIGPIPE, SIG_IGN); /* a log that fails must not change the exit status */
    signal(SIGXFSZ, SIG_IGN);
    signal(SIGALRM, crash_on_deadline);
    alarm(CRASH_DEADLINE_S);
    crash_say("simple-kv %s (%s), build id %s", VERSION_TEXT, crash.role, crash.build_id);
    crash_say("cause: %s", cause);
    crash_say_command();
    crash_say_backtrace(trampoline);
    crash_say("please report this as a bug, with these lines: they contain no keys or values. To "
              "read the offsets in simple-kv, get the debug symbols with this build id, and run: "
              "addr2line -fipe SYMBOLS OFFSET...");
}

static void crash_on_signal(int number, siginfo_t *info, void *)
{
    char cause[CRASH_CAUSE_BYTES];
    const char *name = sigabbrev_np(number);
    const bool is_fault = info->si_code > 0;
    if (is_fault && (uintptr_t)info->si_addr < CRASH_NULL_BYTES)
        snprintf(cause, sizeof cause, "SIG%s, code %d, address 0x%zx", name, info->si_code,
                 (size_t)(uintptr_t)info->si_addr);
    else if (is_fault) /* a wild pointer can consist of the bytes of a value */
        snprintf(cause, sizeof cause, "SIG%s, code %d", name, info->si_code);
    else if (info->si_pid != getpid())
        snprintf(cause, sizeof cause, "SIG%s, sent by process %ld", name, (long)info->si_pid);
    else
        snprintf(cause, sizeof cause, "SIG%s", name);
    crash_report(number, cause, __builtin_return_address(0));
    bool repeats = is_fault && number != SIGTRAP && number != SIGSYS;
    if (!repeats || getpid() != 1)
        crash_end(number);
    signal(number, SIG_DFL); /* the instruction fails again, which ends even process 1 */
}

[[noreturn]] void crash_check_failed(const char *condition, const char *file, int line)
{
    char cause[CRASH_CAUSE_BYTES];
    snprintf(cause, sizeof cause, "%s:%d: check failed: %s", file, line, condition);
    crash_report(SIGABRT, cause, nullptr);
    crash_end(SIGABRT);
}

/* --- the start ------------------------------------------------------------------------------- */

static void crash_read_notes(const uint8_t *at, size_t size)
{
    for (const uint8_t *end = at + size; at + sizeof(ElfW(Nhdr)) <= end;) {
        const ElfW(Nhdr) *note = (const void *)at;
        const uint8_t *name = at + sizeof *note, *id = name + ((note->n_namesz + 3) & ~3u);
        if (note->n_type == NT_GNU_BUILD_ID && note->n_namesz == sizeof ELF_NOTE_GNU &&
            memcmp(name, ELF_NOTE_GNU, sizeof ELF_NOTE_GNU) == 0) {
            for (size_t i = 0; i < note->n_descsz && i < CRASH_BUILD_ID_BYTES; i++)
                snprintf(crash.build_id + 2 * i, 3, "%02x", id[i]);
        }
        at = id + ((note->n_descsz + 3) & ~3u);
    }
}

/* The first file is the program. */
static int crash_read_build_id(struct dl_phdr_info *file, size_t, void *)
{
    for (const ElfW(Phdr) *part = file->dlpi_phdr; part < file->dlpi_phdr + file->dlpi_phnum;
         part++) {
        if (part->p_type == PT_NOTE && part->p_align == 4)
            crash_read_notes((const uint8_t *)(file->dlpi_addr + part->p_vaddr), part->p_memsz);
    }
    return 1;
}

void crash_install(void)
{
    static const int FATAL[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT, SIGTRAP, SIGSYS};
    /* SA_NODEFER: a crash within the handler enters it again, instead of ending the process. */
    const struct sigaction ours = {.sa_sigaction = crash_on_signal,
                                   .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    crash.log.fd = STDERR_FILENO;
    crash.log.format = getenv(CRASH_JSON_VARIABLE) != nullptr ? LOG_FORMAT_JSON : LOG_FORMAT_TEXT;
    crash.role = "tool";
    strcpy(crash.build_id, "none");
    dl_iterate_phdr(crash_read_build_id, nullptr);
    backtrace(&(void *){nullptr}, 1); /* loads libgcc */
    tzset(); /* for gmtime_r() */
    crash_guard_thread();
    for (size_t i = 0; i < sizeof FATAL / sizeof *FATAL; i++) {
        struct sigaction theirs;
        if (sigaction(FATAL[i], nullptr, &theirs) == 0 &&
            (theirs.sa_handler == SIG_DFL || theirs.sa_handler == SIG_IGN))
            sigaction(FATAL[i], &ours, nullptr);
    }
}

void crash_set_role(const char *role)
{
    crash.role = role;
}

void crash_set_format(enum log_format format)
{
    crash.log.format = format;
    if (format == LOG_FORMAT_JSON)
        setenv(CRASH_JSON_VARIABLE, "yes", 1);
}

void crash_watch(const struct command *const *running)
{
    crash.running = running;
    crash.runner = running != nullptr ? gettid() : 0;
}

void crash_guard_thread(void)
{
    stack_t stack;
    if (sigaltstack(nullptr, &stack) != 0 || (stack.ss_flags & SS_DISABLE) == 0)
        return;
    void *memory = mmap(nullptr, CRASH_STACK_BYTES, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (memory != MAP_FAILED)
        sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = CRASH_STACK_BYTES}, nullptr);
}
