#include "key_names.h"

#include <errno.h>

#define HASH_NONFATAL_OOM         1
#define uthash_nonfatal_oom(item) (oom = true)
#include <uthash.h>

struct key_name {
    UT_hash_handle hh;
    uint8_t bytes[];
};

int key_names_add(struct key_names *set, struct bytes name)
{
    struct key_name *known, *added = malloc(sizeof *added + name.size);
    bool oom = false;
    if (added == nullptr)
        return -ENOMEM;
    bytes_copy(name, added->bytes);
    HASH_FIND(hh, set->first, added->bytes, (unsigned)name.size, known);
    if (known == nullptr)
        HASH_ADD_KEYPTR(hh, set->first, added->bytes, (unsigned)name.size, added);
    if (known == nullptr && !oom)
        return 1;
    free(added);
    return oom ? -ENOMEM : 0;
}

bool key_names_has(const struct key_names *set, struct bytes name)
{
    struct key_name *known;
    HASH_FIND(hh, set->first, name.data, (unsigned)name.size, known);
    return known != nullptr;
}

size_t key_names_count(const struct key_names *set)
{
    return HASH_COUNT(set->first);
}

struct bytes key_names_next(const struct key_name **at)
{
    struct bytes name = bytes_of((*at)->bytes, (*at)->hh.keylen);
    *at = (*at)->hh.next;
    return name;
}

void key_names_clear(struct key_names *set)
{
    struct key_name *name = set->first;
    HASH_CLEAR(hh, set->first);
    while (name != nullptr) {
        struct key_name *next = name->hh.next;
        free(name);
        name = next;
    }
}
