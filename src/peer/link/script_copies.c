/* Keeps the copies of scripts on their shelves. */

/* If out of memory, uthash must refuse a copy and change nothing. The macros below need a `struct script_copies *copies` and a
 * `bool oom` in scope. */
#define HASH_NONFATAL_OOM          1
#define uthash_nonfatal_oom(copy)  (oom = true)
#define uthash_malloc(size)        allocator_alloc(copies->allocator, size)
#define uthash_free(pointer, size) allocator_free(copies->allocator, pointer)
#include "kv/peer/script_copies.h"

uint64_t script_copy_id(const char *sha)
{
    uint64_t id = 0;
    for (size_t i = 0; i < 16; i++)
        id = id << 4 | ((uint64_t)(sha[i] + (sha[i] > '9' ? 9 : 0)) & 15);
    return id;
}

static struct script_copy *copy_of_id(const struct script_copies *copies, uint64_t id)
{
    struct script_copy *c = nullptr;
    for (size_t shelf = 0; c == nullptr && shelf < SCRIPT_SHELVES; shelf++)
        HASH_FIND(hh, copies->shelves[shelf], &id, sizeof id, c);
    return c;
}

const struct script_copy *script_copies_find(const struct script_copies *copies, uint64_t id)
{
    return copy_of_id(copies, id);
}

const struct script_copy *script_copies_find_sha(const struct script_copies *copies,
                                                 const char *sha)
{
    const struct script_copy *c = copy_of_id(copies, script_copy_id(sha));
    return c != nullptr && memcmp(c->sha, sha, sizeof c->sha) == 0 ? c : nullptr;
}

static void remove_copy(struct script_copies *copies, struct script_copy **shelf,
                        struct script_copy *c)
{
    HASH_DEL(*shelf, c);
    copies->bytes[c->shelf] -= sizeof *c + c->size;
    allocator_free(copies->allocator, c);
}

void script_copies_close(struct script_copies *copies)
{
    for (size_t shelf = 0; shelf < SCRIPT_SHELVES; shelf++) {
        while (copies->shelves[shelf] != nullptr)
            remove_copy(copies, &copies->shelves[shelf], copies->shelves[shelf]);
    }
}

const struct script_copy *script_copies_keep(struct script_copies *copies, const char *sha,
                                             struct bytes text, enum script_shelf shelf)
{
    struct script_copy *c = allocator_alloc(copies->allocator, sizeof *c + text.size);
    struct script_copy *older = copy_of_id(copies, script_copy_id(sha));
    bool oom = false;
    if (c == nullptr)
        return nullptr;
    *c = (struct script_copy){.id = script_copy_id(sha), .shelf = shelf, .size = text.size};
    memcpy(c->sha, sha, sizeof c->sha);
    if (text.size > 0)
        memcpy(c->text, text.data, text.size);
    if (older != nullptr) {
        c->shelf = older->shelf > shelf ? older->shelf : shelf;
        remove_copy(copies, &copies->shelves[older->shelf], older);
    }
    struct script_copy **all = &copies->shelves[c->shelf];
    while (*all != nullptr && copies->bytes[c->shelf] + sizeof *c + c->size > SCRIPT_SHELF_BYTES)
        remove_copy(copies, all, *all);
    HASH_ADD(hh, *all, id, sizeof c->id, c);
    if (oom) {
        allocator_free(copies->allocator, c);
        return nullptr;
    }
    copies->bytes[c->shelf] += sizeof *c + c->size;
    c->added_at = copies->added[c->shelf] += sizeof *c + c->size;
    return c;
}
