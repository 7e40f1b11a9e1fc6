/* Reads only the lines that give sizes, and skips the words. */
#include "kv/client/request_count.h"

/* Returns true if the line begins a request. */
static bool end_counted_line(struct request_count *c)
{
    const struct request_count line = *c;
    c->first = 0;
    c->number = 0;
    if (line.words > 0) {
        c->words--;
        c->skipped_bytes = (uint64_t)line.number + 2;
        return false;
    }
    if (line.first != '*')
        return line.first != 0;
    c->words = line.number;
    return c->words > 0;
}

uint64_t request_count_read(struct request_count *c, struct bytes input)
{
    uint64_t requests = 0;
    size_t at = 0;
    while (c->skipped_bytes < input.size - at) {
        at += c->skipped_bytes;
        c->skipped_bytes = 0;
        const uint8_t byte = input.data[at++];
        if (byte == '\n')
            requests += end_counted_line(c);
        else if (c->first == 0 && byte > ' ')
            c->first = byte;
        else if (byte >= '0' && byte <= '9')
            c->number = c->number * 10 + (uint32_t)(byte - '0');
    }
    c->skipped_bytes -= input.size - at;
    return requests;
}
