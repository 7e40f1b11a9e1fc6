/* What --export and --import have in common. */
#include "exchange_internal.h"

#include <errno.h>
#include <string.h>
#include <time.h>

const struct exchange_form exchange_forms[RECORD_KIND_MAX + 1] = {
    [RECORD_KEY] = {{"value", "value_base64"}, "\"text\""},
    [RECORD_COUNT] = {{"", ""}, ""}, /* belongs to the value */
    [RECORD_EXPIRY] = {{"", ""}, ""}, /* is "expires_ms" */
    [RECORD_PIECE] = {{"", ""}, ""},
    [RECORD_REGISTERS] = {{"", ""}, ""},
    [RECORD_XSTATE] = {{"", ""}, ""},
    [RECORD_XGROUP] = {{"", ""}, ""},
    [RECORD_XCONSUMER] = {{"", ""}, ""},
    [RECORD_XPENDING] = {{"", ""}, ""},
    [RECORD_XENTRY] = {{"", ""}, ""},
    [RECORD_FIELD] = {{"hash", "hash_base64"}, "{\"field\":\"value\"}"},
    [RECORD_MEMBER] = {{"set", "set_base64"}, "[\"member\",\"member\"]"},
    [RECORD_ITEM] = {{"list", "list_base64"}, "[\"first\",\"second\"]"},
    [RECORD_SCORE] = {{"zset", "zset_base64"}, "{\"member\":1.5,\"last\":\"inf\"}"},
};

static uint64_t wall_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

void exchange_begin(struct exchange *x, FILE *in, FILE *out, FILE *messages)
{
    *x = (struct exchange){.in = in, .out = out, .messages = messages};
    x->allocator = allocator_of_c_library();
    x->now_ms = wall_ms();
    buffer_init(&x->buffer, &x->allocator);
    buffer_init(&x->text, &x->allocator);
    buffer_init(&x->key, &x->allocator);
    shown_init(&x->shown, &x->allocator);
}

int exchange_end(struct exchange *x, int result)
{
    if (result == 0 && (fflush(x->out) != 0 || ferror(x->out))) {
        fprintf(x->messages, "simple-kv: cannot write: %s\n", strerror(errno));
        result = -EIO;
    }
    buffer_close(&x->buffer);
    buffer_close(&x->text);
    buffer_close(&x->key);
    shown_close(&x->shown);
    json_decref(x->line);
    return result == 0 ? 0 : 1;
}

int exchange_out_of_memory(const struct exchange *x)
{
    fprintf(x->messages, "simple-kv: out of memory\n");
    return -ENOMEM;
}
