/* Options from a file, the environment and the command line: what is wrong is refused in one clean line;
 * and what a value is, it is again once it was written out.
 *
 * The input is texts that end with NUL: the file, then arguments; those that begin with "KV_" are the
 * environment. The file can also be a redis.conf; then the arguments are left out. */
#include "input.h"

#include "../../src/options/redis_conf.h"
#include "kv/options/options.h"
#include "kv/options/value.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#define FILE_IS_READ     1u
#define FILE_IS_OF_REDIS 2u
#define TEXTS_MAX        16u

struct texts {
    char *at[TEXTS_MAX + 2]; /* each owned; NULL behind the last */
    uint32_t count;
};

static void add(struct texts *texts, struct bytes text)
{
    char *copy = malloc(text.size + 1);
    CHECK(copy != nullptr);
    if (text.size > 0)
        memcpy(copy, text.data, text.size);
    copy[text.size] = 0;
    texts->at[texts->count++] = copy;
}

static void release(struct texts *texts)
{
    for (uint32_t i = 0; i < texts->count; i++)
        free(texts->at[i]);
}

static struct bytes next_text(struct bytes *rest)
{
    const uint8_t *end = rest->size == 0 ? nullptr : memchr(rest->data, 0, rest->size);
    struct bytes text = *rest;
    if (end != nullptr)
        text.size = (size_t)(end - rest->data);
    *rest = bytes_after(*rest, end == nullptr ? rest->size : text.size + 1);
    return text;
}

/* Parsed back, it is the same. */
static void check_measures(const char *text)
{
    char again[VALUE_TEXT_BYTES_MAX];
    uint64_t value = 0, other = 1;
    if (value_parse_size(text, &value) == 0) {
        value_format_size(again, value);
        CHECK(value_parse_size(again, &other) == 0 && value == other);
    }
    if (value_parse_time(text, &value) == 0) {
        value_format_time(again, value);
        CHECK(value_parse_time(again, &other) == 0 && value == other);
    }
}

static void check_value(const char *text)
{
    char host[OPTIONS_TEXT_MAX];
    uint16_t port = 0;
    check_measures(text);
    if (value_parse_address(text, strlen(text), host, sizeof host, &port) == 0)
        CHECK(port > 0 && host[0] != 0 && strlen(host) < strlen(text));
    if (value_parse_bind(text, host, sizeof host) == 0)
        CHECK(strpbrk(host, "[] ") == nullptr);
    if (value_is_name(text, OPTIONS_NAME_BYTES_MAX))
        CHECK(strlen(text) <= OPTIONS_NAME_BYTES_MAX);
}

/* What was accepted is within what the table says. */
static void check_accepted(const struct options *o)
{
    CHECK(o->peer_count <= OPTIONS_PEERS_MAX && o->min_acks <= OPTIONS_PEERS_MAX);
    if (o->show_help || o->show_version)
        return;
    CHECK(o->ack_timeout_ms >= 1 && o->max_clients >= 1 && o->max_value_bytes >= 1);
    CHECK(memchr(o->name, 0, sizeof o->name) != nullptr && o->cluster[0] != 0);
    for (size_t i = 0; i < o->peer_count; i++)
        CHECK(o->peers[i].host[0] != 0 && strlen(o->peers[i].host) <= 253);
    if (o->discover[0] != 0)
        CHECK(value_is_etcd(o->discover));
}

static void check_refused(const char *error)
{
    CHECK(memchr(error, 0, OPTIONS_ERROR_BYTES) != nullptr && error[0] != 0);
    for (; *error != 0; error++)
        CHECK((unsigned char)*error >= ' ' && *error != 0x7f);
}

static void parse(struct texts *arguments, struct texts *env)
{
    struct options o;
    char error[OPTIONS_ERROR_BYTES];
    arguments->at[arguments->count] = env->at[env->count] = nullptr;
    memset(error, 'x', sizeof error);
    int result =
        options_parse(&o, (int)arguments->count, arguments->at, env->at, error, sizeof error);
    CHECK(result == 0 || result == -EINVAL);
    if (result == 0)
        check_accepted(&o);
    else
        check_refused(error);
}

static void parse_with_config(struct bytes file, struct texts *arguments, struct texts *env)
{
    char path[FUZZ_PATH_BYTES], argument[FUZZ_PATH_BYTES + 16];
    int fd = fuzz_file(file, path);
    snprintf(argument, sizeof argument, "--config=%s", path);
    add(arguments, bytes_text(argument));
    parse(arguments, env);
    close(fd);
}

/* No other files than the one here. */
static int stop_at_include(void *, struct redis_line *line)
{
    return line->count > 0 && strcasecmp(line->words[0], "include") == 0 ? -1 : 0;
}

static void parse_redis_conf(struct bytes file, struct texts *env)
{
    char path[FUZZ_PATH_BYTES];
    struct texts arguments = {.count = 0};
    int fd = fuzz_file(file, path);
    add(&arguments, bytes_text("simple-kv"));
    add(&arguments, bytes_text(path));
    if (redis_conf_read(path, stop_at_include, nullptr) != -ECANCELED)
        parse(&arguments, env);
    release(&arguments);
    close(fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct texts arguments = {.count = 0}, env = {.count = 0};
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    struct bytes file = next_text(&in.rest);
    add(&arguments, bytes_text("simple-kv"));
    add(&arguments,
        bytes_text("--log-level=info")); /* a first word without a dash would name a file */
    while (in.rest.size > 0 && arguments.count < TEXTS_MAX && env.count < TEXTS_MAX) {
        struct bytes text = next_text(&in.rest);
        bool names_file = text.size >= 8 && memcmp(text.data, "--config", 8) == 0;
        names_file = names_file ||
                     (text.size >= 9 &&
                      bytes_equal_ignoring_case(bytes_of(text.data, 9), bytes_text("--include")));
        bool is_env = text.size >= 3 && memcmp(text.data, "KV_", 3) == 0;
        if (is_env && text.size >= 9 && memcmp(text.data, "KV_CONFIG", 9) == 0)
            continue; /* no other files than the one here */
        if (!names_file)
            add(is_env ? &env : &arguments, text);
    }
    for (uint32_t i = 1; i < arguments.count; i++)
        check_value(arguments.at[i]);
    if ((in.choices & FILE_IS_OF_REDIS) != 0)
        parse_redis_conf(file, &env);
    else if ((in.choices & FILE_IS_READ) != 0)
        parse_with_config(file, &arguments, &env);
    else
        parse(&arguments, &env);
    release(&arguments);
    release(&env);
    return 0;
}
