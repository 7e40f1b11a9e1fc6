/* `simple-kv top` */
#include "culprits.h"
#include "printing.h"
#include "screen.h"

#include <errno.h>
#include <time.h>

#define TOP_ROWS       5u
#define TOP_REDRAW_S   2u
#define TOP_MEASURE_MS 60000u /* between two samples of the memory, which cost the nodes time */

static const char TOP_HELP[] =
    "Usage: simple-kv top [-n NODE] [NAME…]\n"
    "\n"
    "Shows the load of all nodes of all shards, or of the named ones. Names the long\n"
    "waits, hot keys, busy clients and costly commands of the last minute, and the\n"
    "prefixes that fill the memory. On a terminal, it redraws until you press q.\n"
    "\n";

static const struct flag TOP_FLAGS[] = {FLAG_NODE("show only this node"), FLAGS_END};

static unsigned count_lines(struct bytes text)
{
    unsigned count = 0;
    for (; text.size > 0; count++)
        bytes_take_until(&text, '\n');
    return count;
}

/* Shortens the lists until the frame has fewer lines than `height`. */
static void make_frame(struct buffer *frame, const struct tool *t, struct look *l,
                       const struct memory_use *memory, unsigned height)
{
    unsigned rows = TOP_ROWS;
    culprits_rank(l);
    do {
        buffer_truncate(frame, 0);
        top_print(frame, l, memory, rows);
    } while (--rows > 0 && count_lines(buffer_bytes(frame)) >= height);
    if (t->local.is_gateway)
        buffer_append_text(frame,
                           "On a member, this command also names keys, clients and waits.\n");
}

static void draw_frame(struct screen *s, const struct buffer *frame)
{
    char clock[16], footer[64];
    const time_t now = time(nullptr);
    strftime(clock, sizeof clock, "%T", localtime_r(&now, &(struct tm){}));
    snprintf(footer, sizeof footer, "%s  every %u s, q quits", clock, TOP_REDRAW_S);
    screen_draw(s, buffer_bytes(frame), footer);
}

[[noreturn]] static void keep_redrawing(struct screen *s, struct tool *t, struct buffer *frame,
                                        struct memory_use *memory)
{
    for (uint64_t measured_ms = upstream_clock_ms();;) {
        struct look l;
        draw_frame(s, frame);
        uv_sleep(TOP_REDRAW_S * 1000);
        const bool measures =
            memory->shards == 0 || upstream_clock_ms() - measured_ms >= TOP_MEASURE_MS;
        if (measures) {
            memory_use_clear(memory);
            measured_ms = upstream_clock_ms();
        }
        buffer_truncate(frame, 0);
        if (look_take(&l, t, measures ? memory : nullptr) == 0)
            make_frame(frame, t, &l, memory, screen_height());
        else
            buffer_append_text(frame, "No answer. `simple-kv status` says why.\n");
        look_close(&l);
    }
}

static int run_top(struct tool *t)
{
    struct memory_use memory = {};
    struct screen screen;
    struct buffer frame;
    struct look l;
    if (flags_read(t, nullptr) != 0)
        return STATUS_USAGE;
    for (char **word = t->words; *word != nullptr; word++) {
        if (tool_is_address(*word))
            return tool_unknown_word(t, *word);
    }
    const bool redraws = screen_is_there();
    buffer_init(&frame, &t->allocator);
    int status = look_take(&l, t, &memory);
    if (status == 0)
        make_frame(&frame, t, &l, &memory, redraws ? screen_height() : UINT_MAX);
    look_close(&l);
    if (status == 0 && buffer_failed(&frame))
        status = tool_fail(t, STATUS_FAILED, "out of memory");
    if (status == 0 && redraws && screen_enter(&screen))
        keep_redrawing(&screen, t, &frame, &memory);
    const struct bytes text = buffer_bytes(&frame);
    if (status == 0 && (fwrite(text.data, text.size, 1, stdout) != 1 || fflush(stdout) != 0))
        status = tool_fail(t, STATUS_FAILED, "cannot write: %s", strerror(errno));
    buffer_close(&frame);
    memory_use_clear(&memory);
    return status;
}

const struct subcommand top_subcommand = {.name = "top",
                                          .summary =
                                              "name the hot keys, busy clients and long waits",
                                          .usage = TOP_HELP,
                                          .flags = TOP_FLAGS,
                                          .needs_only_info = true,
                                          .handles_signals = true,
                                          .run = run_top};
