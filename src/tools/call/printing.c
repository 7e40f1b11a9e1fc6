#include "printing.h"

#include "kv/options/escape.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#define PRINTING_DEPTH_MAX    128u
#define ESCAPED_BYTES_OF_BYTE 4u /* \xHH */

/* An array whose items are being printed. */
struct open_array {
    uint64_t count, printed;
    int column; /* at which the numbers of its items begin */
};

static bool is_array(struct upstream_reply a)
{
    return a.kind == '*' || a.kind == '%'; /* HELLO 3 answers with a map */
}

static uint64_t items_of(struct upstream_reply a)
{
    return !is_array(a) || a.number < 0 ? 0 : (uint64_t)a.number * (a.kind == '%' ? 2 : 1);
}

static bool is_nil(struct upstream_reply a)
{
    return (a.kind == '$' || is_array(a)) && a.number < 0;
}

static void put_escaped_line(struct remote *r, struct bytes line)
{
    const size_t room = (line.size + 1) * ESCAPED_BYTES_OF_BYTE;
    char *shown = malloc(room);
    if (shown == nullptr) {
        remote_fail(r, STATUS_FAILED, "this program is out of memory");
        return;
    }
    escape_text(shown, room, (const char *)line.data, line.size, ESCAPE_TEXT);
    puts(shown);
    free(shown);
}

/* A reply such as that of INFO is meant to be read in lines. */
static void put_escaped_lines(struct remote *r, struct bytes text)
{
    while (memchr(text.data, '\n', text.size) != nullptr && r->status == 0) {
        struct bytes line = bytes_take_until(&text, '\n');
        if (line.size > 0 && line.data[line.size - 1] == '\r')
            line.size--;
        put_escaped_line(r, line);
    }
    if (text.size > 0)
        put_escaped_line(r, text);
}

static void put_for_person(struct remote *r, struct upstream_reply a, bool is_item)
{
    if (a.kind == '-')
        fputs("(error) ", stdout);
    if (is_nil(a))
        puts("(nil)");
    else if (is_array(a))
        puts("(empty array)");
    else if (a.text.size == 0)
        puts("(empty string)");
    else if (is_item)
        put_escaped_line(r, a.text);
    else
        put_escaped_lines(r, a.text);
}

static void put_for_script(struct upstream_reply a)
{
    if (is_array(a) && !is_nil(a))
        return;
    if (!is_nil(a))
        fwrite(a.text.data, 1, a.text.size, stdout);
    putchar('\n');
}

/* The first item continues the line of its array. Returns the column after the number. */
static int put_item_number(const struct open_array *array)
{
    const int digits = snprintf(nullptr, 0, "%" PRIu64, array->count);
    printf("%*s%*" PRIu64 ") ", array->printed == 1 ? 0 : array->column, "", digits,
           array->printed);
    return array->column + digits + (int)strlen(") ");
}

void printing_put_reply(struct printing_source *s, struct upstream_reply reply)
{
    const bool is_for_person = tool_is_terminal(STDOUT_FILENO);
    struct remote *r = s->remote;
    struct open_array arrays[PRINTING_DEPTH_MAX];
    size_t depth = 0;
    int column = 0;
    while (r->status == 0) {
        if (items_of(reply) > 0 && depth == PRINTING_DEPTH_MAX)
            remote_fail(r, STATUS_FAILED, "the reply has more than %u nested arrays",
                        PRINTING_DEPTH_MAX);
        else if (items_of(reply) > 0)
            arrays[depth++] = (struct open_array){.count = items_of(reply), .column = column};
        else if (is_for_person)
            put_for_person(r, reply, depth > 0);
        else
            put_for_script(reply);
        while (depth > 0 && arrays[depth - 1].printed == arrays[depth - 1].count)
            depth--;
        if (depth == 0)
            return;
        reply = depth == 1 && s->next_item != nullptr ? s->next_item(s) : remote_read_any(r);
        r = s->remote;
        arrays[depth - 1].printed++;
        if (is_for_person && r->status == 0)
            column = put_item_number(&arrays[depth - 1]);
    }
}

int printing_finish(const struct tool *t)
{
    if (fflush(stdout) != 0 || ferror(stdout) != 0)
        return tool_fail(t, STATUS_FAILED, "cannot write the reply: %s", strerror(errno));
    return 0;
}
