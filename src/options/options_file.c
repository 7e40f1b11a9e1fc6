/* Passes a file to inih line by line. Counts the lines, because inih does not report them. */
#include "options_file.h"

#include "kv/options/value.h"
#include "kv/options/variables.h"

#include <ctype.h>
#include <errno.h>
#include <ini.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define QUOTED_BYTES_MAX 60

#define WHITE_SPACE " \t\r\f\v"

struct reader {
    FILE *file;
    const char *path;
    int line; /* current line, from 1 */
    bool continues; /* the current line continues a setting */
    bool in_setting; /* the next line may continue a setting */
    options_file_set *set;
    void *user;
    int result; /* 0, or the negative errno that stopped reading */
    char *error;
    size_t error_bytes;
};

static void malformed(struct reader *r, const char *text, const char *expected)
{
    char name[QUOTED_BYTES_MAX + 1];
    snprintf(name, sizeof name, "%.*s", (int)strcspn(text, WHITE_SPACE "=:"), text);
    r->result = -EBADMSG;
    snprintf(r->error, r->error_bytes, "%s:%d: \"%.*s\": expected %s", r->path, r->line,
             QUOTED_BYTES_MAX, variables_is_secret(name) ? name : text, expected);
}

/* Reads a line without its line end: \n, \r\n or \r. Returns its length, or -1 at the end or after
 * an error. */
static int read_line(struct reader *r, char text[OPTIONS_FILE_LINE_BYTES_MAX + 1])
{
    int bytes = 0;
    int byte = fgetc(r->file);
    if (byte == EOF)
        return -1;
    r->line++;
    for (; byte != EOF && byte != '\n' && byte != '\r'; byte = fgetc(r->file)) {
        text[bytes] = '\0';
        if (byte == '\0') {
            malformed(r, text, "a text file in UTF-8, without NUL bytes");
            return -1;
        }
        if (bytes == OPTIONS_FILE_LINE_BYTES_MAX) {
            malformed(r, text, "a shorter line; an indented line may continue the one above");
            return -1;
        }
        text[bytes++] = (char)byte;
    }
    text[bytes] = '\0';
    if (byte == '\r' && (byte = fgetc(r->file)) != '\n')
        ungetc(byte, r->file);
    return bytes;
}

/* Removes a trailing comment, because inih keeps it in continuation lines. */
static void cut_comment(char *text)
{
    for (char *at = text; *at != '\0'; at++) {
        if (*at == ';' && (at == text || isspace((unsigned char)at[-1]))) {
            *at = '\0';
            return;
        }
    }
}

/* inih calls this function to get the next line. `bytes` is always enough for a line. */
static char *next_line(char *out, int bytes, void *user)
{
    struct reader *r = user;
    char text[OPTIONS_FILE_LINE_BYTES_MAX + 1];
    if (r->result != 0 || read_line(r, text) < 0)
        return nullptr;
    cut_comment(text);
    const char *start = r->line == 1 ? value_after_mark(text) : text;
    const bool indented = isspace((unsigned char)start[0]) != 0;
    start += strspn(start, WHITE_SPACE);
    const bool blank = start[0] == '\0' || start[0] == '#';
    r->continues = indented && !blank && r->in_setting && strchr(start, '=') == nullptr;
    if (!blank && !r->continues && strpbrk(start, start[0] == '[' ? "]" : "=:") == nullptr) {
        malformed(r, start, "option = value");
        return nullptr;
    }
    if (start[0] == '[' && !r->continues)
        r->in_setting = false;
    /* Removes a setting's indent, because inih would treat the line as a continuation. */
    snprintf(out, (size_t)bytes, "%s\n", r->continues ? text : start);
    return out;
}

static int take_file_setting(void *user, const char *section, const char *key, const char *value)
{
    struct reader *r = user;
    if (r->result != 0)
        return 0;
    r->in_setting = true;
    if (section[0] != '\0' && strcasecmp(section, OPTIONS_FILE_SECTION) != 0)
        malformed(r, section, "the section [" OPTIONS_FILE_SECTION "] or none");
    else if (r->set(r->user, r->line, key, value, r->continues) != 0)
        r->result = -ECANCELED;
    return r->result == 0;
}

int options_file_read(const char *path, options_file_set *set, void *user, char *error,
                      size_t error_bytes)
{
    struct reader r = {.path = path, .set = set, .user = user};
    r.error = error;
    r.error_bytes = error_bytes;
    r.file = fopen(path, "r");
    if (r.file == nullptr)
        return -errno;
    errno = 0;
    int parsed = ini_parse_stream(next_line, &r, take_file_setting, &r);
    if (r.result == 0 && ferror(r.file))
        r.result = errno != 0 ? -errno : -EIO;
    if (r.result == 0 && parsed != 0) {
        r.line = parsed;
        malformed(&r, "", "option = value");
    }
    fclose(r.file);
    return r.result;
}
