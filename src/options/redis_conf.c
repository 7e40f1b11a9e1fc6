/* Splits a redis.conf into lines and words, with the quotes and escapes of Redis. */
#include "redis_conf.h"

#include "kv/options/value.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CONF_BLANKS " \t\f\v"

/* Returns the byte that the escape at *from stands for, and moves *from after it. */
static char conf_unescape(char **from)
{
    static const char LETTERS[] = "nrtba", BYTES[] = "\n\r\t\b\a";
    const char *at = *from + 1, *letter = strchr(LETTERS, at[0]);
    if (at[0] == 'x' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
        *from += 4;
        return (char)strtol((char[]){at[1], at[2], '\0'}, nullptr, 16);
    }
    *from += 2;
    if (letter != nullptr)
        return BYTES[letter - LETTERS];
    return at[0];
}

/* Replaces the word at *at by its value, and moves *at after it. Returns NULL, or what would be
 * right. */
static const char *conf_take_word(char **at)
{
    char *from = *at, *to = *at;
    while (*from != '\0' && strchr(CONF_BLANKS "\"'", *from) == nullptr)
        *to++ = *from++;
    if (*from == '"' || *from == '\'') {
        const char quote = *from++;
        while (*from != quote) {
            if (*from == '\0')
                return "a closing quote";
            if (*from != '\\' || from[1] == '\0' || (quote == '\'' && from[1] != '\''))
                *to = *from++;
            else if ((*to = conf_unescape(&from)) == '\0')
                return "a value without NUL bytes";
            to++;
        }
        if (*++from != '\0' && strchr(CONF_BLANKS, *from) == nullptr)
            return "a blank after the closing quote";
    }
    *at = *from == '\0' ? from : from + 1;
    *to = '\0';
    return nullptr;
}

void redis_conf_split(struct redis_line *line)
{
    char *at = line->text;
    while (line->malformed == nullptr && *(at += strspn(at, CONF_BLANKS)) != '\0') {
        if (line->count == REDIS_CONF_WORDS_MAX) {
            line->malformed = "fewer values";
            return;
        }
        line->words[line->count++] = at;
        line->malformed = conf_take_word(&at);
    }
}

static bool conf_is_comment(const char *text)
{
    text = value_after_mark(text);
    return text[strspn(text, CONF_BLANKS)] == '#';
}

/* Reads a line that ends with \n, \r\n or \r. Returns false at the end of the file. */
static bool conf_read_line(FILE *file, struct redis_line *line)
{
    size_t used = 0;
    int byte = fgetc(file);
    if (byte == EOF)
        return false;
    line->number++;
    line->count = 0;
    line->malformed = nullptr;
    line->text[0] = '\0';
    for (; byte != EOF && byte != '\n' && byte != '\r'; byte = fgetc(file)) {
        if (byte == '\0') {
            line->malformed = "a text file in UTF-8, without NUL bytes";
            return true;
        }
        if (used + 1 < sizeof line->text) {
            line->text[used++] = (char)byte;
            line->text[used] = '\0';
        } else if (!conf_is_comment(line->text)) {
            line->malformed = "a shorter line";
            return true;
        }
    }
    if (byte == '\r' && (byte = fgetc(file)) != '\n')
        ungetc(byte, file);
    const char *start = conf_is_comment(line->text) ? "" : value_after_mark(line->text);
    memmove(line->text, start, strlen(start) + 1);
    redis_conf_split(line);
    return true;
}

int redis_conf_read(const char *path, redis_conf_take *take, void *user)
{
    struct redis_line line = {.path = path};
    FILE *file = fopen(path, "re");
    if (file == nullptr)
        return -errno;
    int result = 0;
    while (result == 0 && conf_read_line(file, &line)) {
        if ((line.count > 0 || line.malformed != nullptr) && take(user, &line) != 0)
            result = -ECANCELED;
    }
    if (result == 0 && ferror(file))
        result = errno != 0 ? -errno : -EIO;
    fclose(file);
    return result;
}
