/* Keeps the labels of a session. */
#include "session_internal.h"

bool session_label_is_valid(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < '!' || text.data[i] > '~')
            return false;
    }
    return true;
}

bool session_set_label(struct session *s, enum session_label which, struct bytes text)
{
    struct allocator *allocator = s->clients->replica->allocator;
    struct buffer fresh;
    if (s->labels == nullptr && text.size == 0)
        return true;
    if (s->labels == nullptr) {
        s->labels = allocator_alloc(allocator, SESSION_LABELS * sizeof *s->labels);
        for (size_t i = 0; s->labels != nullptr && i < SESSION_LABELS; i++)
            buffer_init(&s->labels[i], allocator);
    }
    if (s->labels == nullptr)
        return false;
    buffer_init(&fresh, allocator);
    buffer_append(&fresh, text);
    if (buffer_failed(&fresh)) {
        buffer_close(&fresh);
        return false;
    }
    buffer_move(&s->labels[which], &fresh);
    state_news_of_label(s, which);
    return true;
}

void session_free_labels(struct session *s)
{
    for (size_t i = 0; s->labels != nullptr && i < SESSION_LABELS; i++)
        buffer_close(&s->labels[i]);
    allocator_free(s->clients->replica->allocator, s->labels);
    s->labels = nullptr;
}
