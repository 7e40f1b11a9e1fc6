/* A client of one node, in one process. */
#include "client.h"

int client_set_up(void **state)
{
    int error = pair_set_up_1(state);
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    return error;
}

static void append_word(struct buffer *array, struct bytes word)
{
    if (bytes_equal(word, bytes_text("~")))
        word.size = 0;
    buffer_printf(array, "$%zu\r\n", word.size);
    buffer_append(array, word);
    buffer_append_text(array, "\r\n");
}

const char *client_send(struct pair *p, const char *words)
{
    struct buffer array;
    size_t count = 1;
    for (const char *c = words; *c != 0; c++)
        count += *c == ' ';
    buffer_init(&array, &p->allocator.allocator);
    buffer_printf(&array, "*%zu\r\n", count);
    for (const char *word = words; count > 0; count--) {
        size_t size = strcspn(word, " ");
        append_word(&array, bytes_of(word, size));
        word += size + 1;
    }
    session_read(&p->nodes[0].session, pair_now(p, 0), buffer_bytes(&array));
    buffer_close(&array);
    const char *reply = pair_replies(p, 0);
    size_t size = strlen(reply);
    if (size == 0)
        return reply; /* not yet */
    assert_true(reply[size - 1] == '\r');
    p->reply.data[p->reply.start + size - 1] = 0;
    return reply;
}

void client_use_users_file(struct pair *p, const char *text)
{
    struct clients *clients = &p->nodes[0].node->clients;
    struct allocator *allocator = clients->replica->allocator;
    struct users users = {};
    struct users_file_notes notes;
    assert_true(users_read_file(&users, allocator, &clients->commands, bytes_text(text), &notes));
    assert_true(users_finish(&users, allocator, &(struct passwords){}, &(struct passwords){}));
    access_replace(clients, &users);
}

void client_log_in(struct pair *p, const char *name)
{
    char line[100];
    pair_command(p, 0, "RESET");
    snprintf(line, sizeof line, "AUTH %s \"bobs password\"", name);
    assert_non_null(strstr(pair_command(p, 0, line), "OK")); /* RESP has a + before it */
}

bool client_is_refused(struct pair *p, const char *line, const char *part)
{
    const char *reply = pair_command(p, 0, line);
    return strncmp(reply, "ERROR ", 6) == 0 && strstr(reply, part) != nullptr &&
           strchr(reply, '\n') == nullptr;
}

const char *client_await_refusal(struct pair *p)
{
    assert_string_equal(pair_replies(p, 0), "");
    pair_run(p, ACCESS_WRONG_DELAY_MS + PAIR_STEP_MS);
    const char *reply = pair_replies(p, 0);
    size_t size = strlen(reply);
    if (size > 0 && reply[size - 1] == '\r')
        p->reply.data[p->reply.start + size - 1] = 0;
    return reply;
}

const char *client_finish(struct pair *p, uint32_t node)
{
    struct session *s = &p->nodes[node].session;
    while (s->job != nullptr)
        session_resume(s, pair_now(p, node));
    return pair_replies(p, node);
}

void client_write_both(struct pair *p, const char *first, const char *second)
{
    pair_cut(p, 0, 1);
    pair_command(p, 0, first);
    pair_run(p, 100);
    pair_command(p, 1, second);
    pair_heal(p, 0, 1);
    pair_run(p, 3000);
}

void client_assert_both(struct pair *p, const char *line, const char *answer)
{
    for (uint32_t i = 0; i < 2; i++)
        assert_string_equal(pair_command(p, i, line), answer);
}
