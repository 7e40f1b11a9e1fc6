/* Keeps the copies of scripts, and sends and receives SCRIPT. */

/* If out of memory, uthash must refuse a copy and change nothing. The macros below need a `struct script_copies *copies` and a
 * `bool oom` in scope. */
#define HASH_NONFATAL_OOM          1
#define uthash_nonfatal_oom(copy)  (oom = true)
#define uthash_malloc(size)        allocator_alloc(copies->allocator, size)
#define uthash_free(pointer, size) allocator_free(copies->allocator, pointer)
#include "kv/peer/script_copies.h"

#include "kv/peer/messages.h"
#include "kv/peer/wire.h"

/* SCRIPT: flushes (8). If more follows: shelf (2), SHA-1 (40), then the text up to the end of the frame */

/* --- the shelves ----------------------------------------------------------------------------- */

uint64_t script_copy_id(const char *sha)
{
    uint64_t id = 0;
    for (size_t i = 0; i < 16; i++)
        id = id << 4 | ((uint64_t)(sha[i] + (sha[i] > '9' ? 9 : 0)) & 15);
    return id;
}

static struct script_copy *copy_of_id(const struct script_copies *copies, uint64_t id)
{
    struct script_copy *c = NULL;
    for (size_t shelf = 0; c == NULL && shelf < SCRIPT_SHELVES; shelf++)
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
    return c != NULL && memcmp(c->sha, sha, sizeof c->sha) == 0 ? c : NULL;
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
        while (copies->shelves[shelf] != NULL)
            remove_copy(copies, &copies->shelves[shelf], copies->shelves[shelf]);
    }
}

/* Makes it the newest copy. text: may be that of the older one. Returns NULL if out of memory. */
static const struct script_copy *keep_copy(struct script_copies *copies, const char *sha,
                                           struct bytes text, enum script_shelf shelf)
{
    struct script_copy *c = allocator_alloc(copies->allocator, sizeof *c + text.size);
    struct script_copy *older = copy_of_id(copies, script_copy_id(sha));
    bool oom = false;
    if (c == NULL)
        return NULL;
    *c = (struct script_copy){.id = script_copy_id(sha), .shelf = shelf, .size = text.size};
    memcpy(c->sha, sha, sizeof c->sha);
    if (text.size > 0)
        memcpy(c->text, text.data, text.size);
    if (older != NULL) {
        c->shelf = older->shelf > shelf ? older->shelf : shelf;
        remove_copy(copies, &copies->shelves[older->shelf], older);
    }
    struct script_copy **all = &copies->shelves[c->shelf];
    while (*all != NULL && copies->bytes[c->shelf] + sizeof *c + c->size > SCRIPT_SHELF_BYTES)
        remove_copy(copies, all, *all);
    HASH_ADD(hh, *all, id, sizeof c->id, c);
    if (oom) {
        allocator_free(copies->allocator, c);
        return NULL;
    }
    copies->bytes[c->shelf] += sizeof *c + c->size;
    c->added_at = copies->added[c->shelf] += sizeof *c + c->size;
    return c;
}

/* --- sending --------------------------------------------------------------------------------- */

/* A peer that misses a copy only closes some connections when it leads. c: NULL = only the flushes. */
static void put_copy(struct link *l, const struct script_copy *c)
{
    if (l == NULL || (l->state != LINK_HOLD && l->state != LINK_LIVE) ||
        l->member->format < CHECKPOINT_FORMAT ||
        buffer_size(&l->messages) > MESSAGES_WAITING_BYTES / 2)
        return;
    size_t begun = frame_begin(&l->messages);
    frame_put_u64(&l->messages, l->mesh->scripts.flushes);
    if (c != NULL) {
        frame_put_u16(&l->messages, (uint16_t)c->shelf);
        buffer_append(&l->messages, bytes_of(c->sha, sizeof c->sha));
        buffer_append(&l->messages, bytes_of(c->text, c->size));
    }
    frame_end(&l->messages, begun, FRAME_SCRIPT);
    if (buffer_failed(&l->messages))
        link_fail(l, "out of memory");
}

static void send_copy(struct mesh *mesh, const struct script_copy *c)
{
    for (uint32_t i = 0; i < mesh->members.count; i++)
        put_copy(mesh->members.list[i]->sender, c);
}

/* The peers do not see which scripts are in use. So they get such a script again before their shelf drops it. */
void script_copies_use(struct mesh *mesh, const char *sha, const struct bytes *text,
                       enum script_shelf shelf)
{
    struct script_copies *copies = &mesh->scripts;
    const struct script_copy *c = script_copies_find_sha(copies, sha);
    if (c == NULL
            ? text == NULL || text->size > SCRIPT_COPY_BYTES_MAX
            : c->shelf >= shelf && copies->added[c->shelf] - c->added_at < SCRIPT_SHELF_BYTES / 2)
        return;
    c = keep_copy(copies, sha, c == NULL ? *text : bytes_of(c->text, c->size), shelf);
    if (c != NULL)
        send_copy(mesh, c);
}

void script_copies_flush(struct mesh *mesh)
{
    script_copies_close(&mesh->scripts);
    mesh->scripts.flushes++;
    send_copy(mesh, NULL);
}

void script_copies_begin(struct link *l)
{
    const struct script_copies *copies = &l->mesh->scripts;
    if (copies->flushes > 0)
        put_copy(l, NULL);
    for (size_t shelf = 0; shelf < SCRIPT_SHELVES; shelf++) {
        for (const struct script_copy *c = copies->shelves[shelf]; c != NULL; c = c->hh.next)
            put_copy(l, c);
    }
}

/* --- receiving ------------------------------------------------------------------------------- */

void link_on_script(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct script_copies *copies = &l->mesh->scripts;
    uint64_t flushes = frame_read_u64(payload);
    bool has_copy = payload->rest.size > 0;
    uint16_t shelf = has_copy ? frame_read_u16(payload) : 0;
    (void)now;
    payload->failed = payload->failed || shelf >= SCRIPT_SHELVES ||
                      (has_copy && payload->rest.size < SCRIPT_COPY_SHA_BYTES);
    if (payload->failed || flushes < copies->flushes)
        return;
    if (flushes > copies->flushes)
        script_copies_close(copies);
    copies->flushes = flushes;
    if (has_copy)
        (void)keep_copy(copies, (const char *)payload->rest.data,
                        bytes_after(payload->rest, SCRIPT_COPY_SHA_BYTES),
                        (enum script_shelf)shelf);
}
