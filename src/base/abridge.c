#include "kv/base/abridge.h"

#include "kv/base/hash.h"

#include <stdio.h>

void abridge_name(struct bytes name, char *to, size_t size)
{
    char middle[sizeof "..3fa2c4.."];
    if (name.size < size) {
        bytes_copy(name, (uint8_t *)to);
        to[name.size] = '\0';
        return;
    }
    const size_t kept = size - sizeof middle, head = kept / 2, tail = kept - head;
    (void)snprintf(middle, sizeof middle, "..%06x..", (unsigned)(hash_checksum(name) & 0xffffff));
    memcpy(to, name.data, head);
    memcpy(to + head, middle, sizeof middle - 1);
    memcpy(to + size - 1 - tail, name.data + name.size - tail, tail);
    to[size - 1] = '\0';
}
