/* Limits the memory of the interpreter, and keeps garbage from using it up.
 *
 * Lua 5.1 does not collect garbage when an allocation fails. It begins only after its memory has
 * doubled, and then takes one small step for each allocation, however large. So the nearer the
 * memory comes to its limit, the more often this file asks for a whole collection. */
#include "script_internal.h"

#include "kv/client/bulk.h"
#include "kv/data/replica.h"

/* Lua collects after a script has taken this part of the memory that was left … */
#define LEFT_DIVISOR 4u

/* … but at least this part of the limit: a collection looks at all values. */
#define LIMIT_DIVISOR 32u

/* Lua's default for the size of a step, in percent. */
#define STEP_PERCENT 200

/* The interpreter may use this much, and in addition a few values: of the size that the operator has chosen, and of that
 * of its large arguments. */
#define MEMORY_BYTES  (64u << 20)
#define MEMORY_VALUES 4u

/* A short element takes up to so many times more memory in Lua than in a reply, and in the store. */
#define MEMORY_PER_READ_BYTE 10u
#define MEMORY_PER_DATA_BYTE 5u

/* Lua's libraries count the bytes of a string in an int. */
#define BLOCK_BYTES_MAX ((size_t)INT32_MAX)

/* Up to so much memory of the interpreter fits into the headroom of any node. */
#define MEMORY_UNCHECKED_BYTES (8u << 20)

void memory_set_limit(struct scripts *s)
{
    size_t read = MEMORY_PER_READ_BYTE * s->run.read_bytes;
    size_t data = MEMORY_PER_DATA_BYTE * s->run.data_bytes;
    size_t value = config_chosen_value_bytes(&s->clients->replica->config) + s->run.argument_bytes;
    s->bytes_max = MEMORY_BYTES + MEMORY_VALUES * value + (read < data ? read : data);
}

static bool memory_collection_is_due(const struct scripts *s, size_t wanted_bytes)
{
    size_t grown = wanted_bytes - s->bytes_least;
    size_t left = s->bytes_least < s->bytes_max ? s->bytes_max - s->bytes_least : 0;
    return grown > left / LEFT_DIVISOR && grown > s->bytes_max / LIMIT_DIVISOR;
}

/* Lua cannot collect within an allocation. These calls only set variables: Lua then takes a step of
 * unlimited size at the next safe point, also within a coroutine or a function of C. */
static void memory_ask_for_collection(struct scripts *s)
{
    lua_gc(s->lua, LUA_GCSETSTEPMUL, 0);
    lua_gc(s->lua, LUA_GCRESTART, 0);
    pause_check_soon(s->lua); /* a collection takes as long as many instructions */
}

bool memory_may_hold_taken(const struct scripts *s, size_t bytes)
{
    return s->clients->replica->request.records > 0 &&
           bytes <= MEMORY_PER_READ_BYTE * s->run.read_bytes;
}

/* The limit can be more than a small container has. So the kernel is asked, too, once for each BULK_SMALL_BYTES. */
static bool memory_allows(const struct scripts *s, size_t before, size_t size)
{
    size_t wanted = s->bytes - before + size;
    if (wanted > s->bytes_max)
        return false;
    if (wanted <= MEMORY_UNCHECKED_BYTES || size <= before)
        return true;
    if (size > LARGE_VALUE_BYTES)
        return size <= BLOCK_BYTES_MAX && large_has_room(s->clients, size);
    return wanted / BULK_SMALL_BYTES == s->bytes / BULK_SMALL_BYTES ||
           memory_may_hold_taken(s, wanted - MEMORY_UNCHECKED_BYTES) ||
           bulk_fits_scratch(s->clients, size - before + BULK_SMALL_BYTES);
}

/* Returns NULL if out of memory, and then keeps the old block. size: not 0. */
static void *memory_move(struct scripts *s, void *pointer, size_t before, size_t size)
{
    if (pointer != nullptr && !spares_is_small(before) && !spares_is_small(size))
        return allocator_resize(s->allocator, pointer, size);
    void *memory = spares_take(&s->spares, s->allocator, size);
    if (memory != nullptr && pointer != nullptr) {
        memcpy(memory, pointer, size < before ? size : before);
        spares_give(&s->spares, s->allocator, pointer, before);
    }
    return memory;
}

static void memory_note_shrunk(struct scripts *s, size_t by_bytes)
{
    s->bytes -= by_bytes;
    if (s->bytes < s->bytes_least)
        s->bytes_least = s->bytes;
}

/* Not inlined, so that a free does not save the registers that this needs. */
[[gnu::noinline]] static void *memory_resize(struct scripts *s, void *pointer, size_t before,
                                             size_t size)
{
    size_t wanted_bytes = s->bytes - before + size;
    bool collects = size > before && s->lua != nullptr && memory_collection_is_due(s, wanted_bytes);
    if (collects)
        memory_ask_for_collection(s);
    bool is_allowed = memory_allows(s, before, size) || s->ignores_limit;
    void *memory = is_allowed ? memory_move(s, pointer, before, size) : nullptr;
    if (size <= before) {
        memory_note_shrunk(s, before - size);
        return memory == nullptr ? pointer : memory; /* Lua relies on it that shrinking works */
    }
    if (memory != nullptr)
        s->bytes = wanted_bytes;
    if (memory != nullptr && collects)
        s->bytes_least = s->bytes;
    return memory;
}

void *memory_allocate(void *owner, void *pointer, size_t before, size_t size)
{
    struct scripts *s = owner;
    if (size > 0)
        return memory_resize(s, pointer, before, size);
    if (pointer != nullptr) {
        memory_note_shrunk(s, before);
        spares_give(&s->spares, s->allocator, pointer, before);
    }
    return nullptr;
}

/* Lua has no function for this. */
int memory_raise(lua_State *lua)
{
    lua_newuserdata(lua, BLOCK_BYTES_MAX + 1);
    return 0;
}

void memory_collect_in_steps(lua_State *lua)
{
    lua_gc(lua, LUA_GCSETSTEPMUL, STEP_PERCENT);
}
