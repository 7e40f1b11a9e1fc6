/* Sends and receives the copies of scripts: SCRIPT in docs/internals/wire.md. */
#include "kv/peer/messages.h"
#include "kv/peer/script_copies.h"
#include "kv/peer/wire.h"

/* --- sending --------------------------------------------------------------------------------- */

/* A peer that misses a copy only closes some connections when it leads. c: NULL = only the flushes. */
static void put_copy(struct link *l, const struct script_copy *c)
{
    if (l == nullptr || (l->state != LINK_HOLD && l->state != LINK_LIVE) ||
        buffer_size(&l->messages) > MESSAGES_WAITING_BYTES / 2)
        return;
    size_t begun = frame_begin(&l->messages);
    frame_put_u64(&l->messages, l->mesh->scripts.flushes);
    if (c != nullptr) {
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
    if (c == nullptr
            ? text == nullptr || text->size > SCRIPT_COPY_BYTES_MAX
            : c->shelf >= shelf && copies->added[c->shelf] - c->added_at < SCRIPT_SHELF_BYTES / 2)
        return;
    c = script_copies_keep(copies, sha, c == nullptr ? *text : bytes_of(c->text, c->size), shelf);
    if (c != nullptr)
        send_copy(mesh, c);
}

void script_copies_flush(struct mesh *mesh)
{
    script_copies_close(&mesh->scripts);
    mesh->scripts.flushes++;
    send_copy(mesh, nullptr);
}

void script_copies_begin(struct link *l)
{
    const struct script_copies *copies = &l->mesh->scripts;
    if (copies->flushes > 0)
        put_copy(l, nullptr);
    for (size_t shelf = 0; shelf < SCRIPT_SHELVES; shelf++) {
        for (const struct script_copy *c = copies->shelves[shelf]; c != nullptr; c = c->hh.next)
            put_copy(l, c);
    }
}

/* --- receiving ------------------------------------------------------------------------------- */

void link_on_script(struct link *l, struct moment, struct frame_reader *payload)
{
    struct script_copies *copies = &l->mesh->scripts;
    uint64_t flushes = frame_read_u64(payload);
    bool has_copy = payload->rest.size > 0;
    uint16_t shelf = has_copy ? frame_read_u16(payload) : 0;
    payload->failed = payload->failed || shelf >= SCRIPT_SHELVES ||
                      (has_copy && payload->rest.size < SCRIPT_COPY_SHA_BYTES);
    if (payload->failed || flushes < copies->flushes)
        return;
    if (flushes > copies->flushes)
        script_copies_close(copies);
    copies->flushes = flushes;
    if (has_copy)
        (void)script_copies_keep(copies, (const char *)payload->rest.data,
                                 bytes_after(payload->rest, SCRIPT_COPY_SHA_BYTES),
                                 (enum script_shelf)shelf);
}
