/* Finds the value between blanks, quotes and a comment. */
#include "written.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BLANKS " \t\r\n\f\v"

/* Where the value is, and where the comment after it begins: at the end of the text if there is
 * none. */
struct written {
    const char *start, *end, *comment;
    bool quoted;
};

static bool written_is_blank(char c)
{
    return c != '\0' && strchr(BLANKS, c) != nullptr;
}

static const char *find_quoted(struct written *w)
{
    w->end = strchr(w->start + 1, w->start[0]);
    w->quoted = true;
    w->start++;
    if (w->end == nullptr)
        return "expected a closing quote";
    w->comment = w->end + 1 + strspn(w->end + 1, BLANKS);
    if (*w->comment != '\0' && (*w->comment != '#' || w->comment == w->end + 1))
        return "expected only a comment after the closing quote";
    return nullptr;
}

static void find_plain(struct written *w)
{
    w->comment = w->start;
    while (*w->comment != '\0' &&
           (*w->comment != '#' || w->comment == w->start || !written_is_blank(w->comment[-1])))
        w->comment++;
    w->end = w->comment;
    while (w->end > w->start && written_is_blank(w->end[-1]))
        w->end--;
}

/* A path may contain quotes, blanks and '#'. So the whole text could be meant.
 * Returns how to make it clear, or NULL if it is clear. */
static const char *find_doubt(const struct option *option, const char *text,
                              const struct written *w)
{
    if (option->kind != OPTION_PATH)
        return nullptr;
    bool tight = w->comment[0] == '#' && w->comment[1] != '\0' && !written_is_blank(w->comment[1]);
    if (tight || (w->start[0] == '#' && !w->quoted))
        return "expected a blank after the # of a comment, or quotes around a path that contains #";
    bool whole = w->start == text && w->end[0] == '\0';
    if (!whole && access(text, F_OK) == 0)
        return "there is a file of this whole name: expected quotes around it if it is meant, or "
               "another name for it";
    return nullptr;
}

/* True for a path such as /srv/kv" or “data”, unless it exists. */
static bool has_stray_quote(const char *path)
{
    static const char *const quotes[] = {"\"", "'", "“", "”", "‘", "’"};
    for (size_t i = 0; i < sizeof quotes / sizeof quotes[0]; i++) {
        const char *first = strstr(path, quotes[i]), *last = first;
        size_t count = 0, bytes = strlen(quotes[i]);
        for (const char *at = first; at != nullptr; at = strstr(at + bytes, quotes[i])) {
            last = at;
            count++;
        }
        if (count % 2 == 1 && (first == path || last[bytes] == '\0'))
            return access(path, F_OK) != 0;
    }
    return false;
}

char *written_value(const struct option *option, const char *text, const char **reason)
{
    struct written w = {.start = text + strspn(text, BLANKS)};
    *reason = nullptr;
    if (w.start[0] == '"' || w.start[0] == '\'')
        *reason = find_quoted(&w);
    else
        find_plain(&w);
    if (*reason == nullptr)
        *reason = find_doubt(option, text, &w);
    if (*reason != nullptr)
        return nullptr;
    char *value = strndup(w.start, (size_t)(w.end - w.start));
    if (value == nullptr) {
        *reason = "out of memory";
    } else if (option->kind == OPTION_PATH && !w.quoted && has_stray_quote(value)) {
        *reason = "expected straight quotes at both ends of the path, or none";
        free(value);
        value = nullptr;
    }
    return value;
}
