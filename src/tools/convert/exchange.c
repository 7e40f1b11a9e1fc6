/* What --export and --import have in common. */
#include "../shared/wall_clock.h"
#include "exchange_internal.h"

#include "kv/base/base64.h"

#include <errno.h>
#include <string.h>
#include <time.h>

void exchange_begin(struct exchange *x, FILE *in, FILE *out, FILE *messages)
{
    *x = (struct exchange){.in = in, .out = out, .messages = messages};
    x->allocator = allocator_of_c_library();
    x->now_ms = wall_clock_ms();
    buffer_init(&x->buffer, &x->allocator);
    buffer_init(&x->text, &x->allocator);
    buffer_init(&x->key, &x->allocator);
    buffer_init(&x->string, &x->allocator);
    buffer_init(&x->sum, &x->allocator);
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
    buffer_close(&x->string);
    buffer_close(&x->sum);
    json_decref(x->line);
    json_decref(x->groups);
    if (x->held != nullptr)
        fclose(x->held);
    return result == 0 ? 0 : 1;
}

int exchange_out_of_memory(const struct exchange *x)
{
    fprintf(x->messages, "simple-kv: out of memory\n");
    return -ENOMEM;
}

json_t *exchange_text(struct exchange *x, struct bytes bytes, bool encoded)
{
    if (encoded) {
        buffer_truncate(&x->text, 0);
        base64_encode(bytes, &x->text);
        if (buffer_failed(&x->text))
            return nullptr;
        bytes = buffer_bytes(&x->text);
    }
    return json_stringn(bytes.size == 0 ? "" : (const char *)bytes.data, bytes.size);
}
