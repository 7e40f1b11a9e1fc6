/* Recognizes redis-cli --pipe with a text file, which the line protocol misreads.
 *
 * redis-cli sends the file unchanged, and then ECHO with 20 random bytes, as an array. It exits at the first reply that is
 * not RESP. So after a long file the ECHO never comes, and only the sudden end of the connection shows the client. */
#include "session_internal.h"

#define PIPE_ECHO "*2\r\n$4\r\nECHO\r\n$20\r\n"

/* redis-cli fills its first packet. */
#define PIPE_RUN_BYTES (1u << 10)

static void text_pipe_warn(struct session *s, uint64_t mono_ms)
{
    s->may_be_pipe = false;
    notice_warn_once(
        &s->clients->replica->notices, mono_ms, "text pipe",
        "a client seems to be redis-cli --pipe with a text file. Its lines have run in "
        "the line protocol, which refuses values with quotes or options, "
        "and later lines may be lost. Start the "
        "nodes with --inline redis, and send the file again");
}

void text_pipe_note_first_line(struct session *s, struct bytes rest)
{
    s->may_be_pipe = rest.size >= PIPE_RUN_BYTES;
}

void text_pipe_note_array(struct session *s, struct moment now, struct bytes input)
{
    const struct bytes echo = bytes_text(PIPE_ECHO);
    if (s->begun && input.size >= echo.size && memcmp(input.data, echo.data, echo.size) == 0)
        text_pipe_warn(s, now.mono_ms);
}

void text_pipe_note_end(struct session *s)
{
    struct bytes rest = buffer_bytes(&s->in);
    if (s->may_be_pipe && s->job == nullptr && rest.size > 0 && rest.data[rest.size - 1] != '\n')
        text_pipe_warn(s, s->active_mono_ms);
}

void text_pipe_note_close(struct session *s)
{
    if (s->may_be_pipe && s->job == nullptr && !s->closing && !s->failed && !s->killed)
        text_pipe_warn(s, s->active_mono_ms);
}
