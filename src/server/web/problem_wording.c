#include "problem_wording.h"

#include "kv/base/fields.h"

#include <stdio.h>
#include <strings.h>

#define THIS_NODE       "this node"
#define THIS_NODE_BYTES (sizeof THIS_NODE - 1)

/* Returns the place of the words, or of the NUL. */
static size_t find_this_node(const char *text)
{
    size_t at = 0;
    while (text[at] != '\0' && strncasecmp(text + at, THIS_NODE, THIS_NODE_BYTES) != 0)
        at++;
    return at;
}

static bool has_this_node(const char *text)
{
    return text[find_this_node(text)] != '\0';
}

static void wording_append(char out[PROBLEM_TEXT_BYTES], struct bytes text)
{
    const size_t used = strlen(out);
    (void)snprintf(out + used, PROBLEM_TEXT_BYTES - used, "%.*s", (int)text.size,
                   (const char *)text.data);
}

const char *wording_with_subject(const char *text, const char *first, const char *later,
                                 char out[PROBLEM_TEXT_BYTES])
{
    out[0] = '\0';
    for (;;) {
        const size_t at = find_this_node(text);
        wording_append(out, bytes_of(text, at));
        if (text[at] == '\0')
            return out;
        wording_append(out, bytes_text(text[at] == 'T' ? first : later));
        text += at + THIS_NODE_BYTES;
    }
}

const char *wording_general_advice(const char *advice, char out[PROBLEM_TEXT_BYTES])
{
    out[0] = '\0';
    while (*advice != '\0') {
        const char *stop = strstr(advice, ". ");
        const size_t size = stop != nullptr ? (size_t)(stop - advice) + 2 : strlen(advice);
        if (memchr(advice, '{', size) == nullptr)
            wording_append(out, bytes_of(advice, size));
        advice += size;
    }
    return out;
}

/* Only the first words are the table's. A detail can quote a refusal, in which they mean the peer. */
const char *wording_of_member(struct bytes member, const struct reported_problem *r,
                              bool needs_name, char out[PROBLEM_TEXT_BYTES])
{
    const struct bytes name = fields_text(member, "member");
    char line[PROBLEM_TEXT_BYTES] = "";
    size_t rest = 0;
    wording_append(line, r->line);
    out[0] = '\0';
    if (r->row < PROBLEM_COUNT && has_this_node(problem_line(&PROBLEM_TABLE[r->row])) &&
        has_this_node(line)) {
        wording_append(out, bytes_of(line, find_this_node(line)));
        wording_append(out, name);
        rest = find_this_node(line) + THIS_NODE_BYTES;
    } else if (needs_name) {
        wording_append(out, name);
        wording_append(out, bytes_text(": "));
    }
    wording_append(out, bytes_text(line + rest));
    return out;
}

/* A probe lacks the details, so this leaves out the clause that gives them. */
const char *wording_of_probe(const struct problem *p, const char *address,
                             char out[PROBLEM_TEXT_BYTES])
{
    const char *text = p->title[0] != '\0' ? p->title : p->line;
    char clause[PROBLEM_TEXT_BYTES] = "";
    wording_append(
        clause, bytes_of(text, strchr(text, '{') != nullptr ? strcspn(text, ",") : strlen(text)));
    if (has_this_node(clause))
        return wording_with_subject(clause, address, address, out);
    if (p == &PROBLEM_TABLE[PROBLEM_SHARD_FILE])
        (void)snprintf(out, PROBLEM_TEXT_BYTES,
                       "%s has lost its data, or cannot confirm its slots. If the data is lost, "
                       "run simple-kv restore FILE",
                       address);
    else if (strchr(clause, '{') != nullptr)
        (void)snprintf(out, PROBLEM_TEXT_BYTES, "%s reports a serious problem", address);
    else
        (void)snprintf(out, PROBLEM_TEXT_BYTES, "%s reports that %c%.500s", address,
                       clause[0] | 0x20, clause + 1);
    return out;
}
