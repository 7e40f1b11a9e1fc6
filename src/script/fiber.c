/* Switches between the caller's stack and that of a fiber. */

/* With it, longjmp() refuses to go to another stack. */
#undef _FORTIFY_SOURCE

#include "fiber.h"

#include "kv/base/allocator.h"

#include <setjmp.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <ucontext.h>

/* Inaccessible addresses below the stack. No frame is so large that it could skip them. */
#define GUARD_BYTES (1u << 20)

struct stack {
    ucontext_t context; /* where it begins; only of a fiber */
    jmp_buf place; /* where it was left */
    const void *bottom;
    size_t size;
    void *thread; /* as ThreadSanitizer knows it */
};

struct fiber {
    struct allocator *allocator;
    struct stack caller, own;
    void (*function)(void *argument);
    void *argument;
    bool begun, returned;
};

/* --- sanitizers ------------------------------------------------------------------------------ */

#ifndef __has_feature
#define __has_feature(name) 0
#endif
#if defined(__SANITIZE_ADDRESS__) || __has_feature(address_sanitizer)
#include <sanitizer/common_interface_defs.h>
#define LEAVE(save, to)    __sanitizer_start_switch_fiber(save, (to)->bottom, (to)->size)
#define ARRIVE(save, from) __sanitizer_finish_switch_fiber(save, &(from)->bottom, &(from)->size)
#else
#define LEAVE(save, to)    ((void)(save), (void)(to))
#define ARRIVE(save, from) ((void)(save), (void)(from))
#endif
#if defined(__SANITIZE_THREAD__) || __has_feature(thread_sanitizer)
#include <sanitizer/tsan_interface.h>
#define THREAD_NEW()      __tsan_create_fiber(0)
#define THREAD_FREE(t)    __tsan_destroy_fiber(t)
#define THREAD_CURRENT()  __tsan_get_current_fiber()
#define THREAD_SWITCH(to) __tsan_switch_to_fiber((to)->thread, 0)
#else
#define THREAD_NEW()      nullptr
#define THREAD_FREE(t)    ((void)(t))
#define THREAD_CURRENT()  nullptr
#define THREAD_SWITCH(to) ((void)(to))
#endif

/* --- switching ------------------------------------------------------------------------------- */

/* Only the first switch needs setcontext(), which calls the kernel, as swapcontext() does. begins: this is
 * the first one. */
static void fiber_switch(struct stack *from, struct stack *to, bool begins)
{
    void *save = nullptr;
    LEAVE(&save, to);
    if (_setjmp(from->place) == 0) {
        THREAD_SWITCH(to);
        if (begins)
            setcontext(&to->context);
        longjmp(to->place, 1);
    }
    ARRIVE(save, to);
}

/* The first function on the fiber's stack. makecontext() passes only numbers of type int. */
static void fiber_begin(unsigned high, unsigned low)
{
    struct fiber *f = (struct fiber *)((uintptr_t)high << 32 | low);
    ARRIVE(nullptr, &f->caller);
    for (;;) {
        f->function(f->argument);
        f->returned = true;
        fiber_switch(&f->own, &f->caller, false);
    }
}

/* Returns the lowest address of a new stack, or NULL. An allocator cannot give it a guard. */
static void *fiber_map_stack(void)
{
    uint8_t *guard = mmap(nullptr, GUARD_BYTES + FIBER_STACK_BYTES, PROT_NONE,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (guard == MAP_FAILED)
        return nullptr;
    if (mprotect(guard + GUARD_BYTES, FIBER_STACK_BYTES, PROT_READ | PROT_WRITE) == 0)
        return guard + GUARD_BYTES;
    munmap(guard, GUARD_BYTES + FIBER_STACK_BYTES);
    return nullptr;
}

struct fiber *fiber_new(struct allocator *allocator)
{
    struct fiber *f = allocator_zalloc(allocator, sizeof *f);
    void *memory = f == nullptr ? nullptr : fiber_map_stack();
    if (memory == nullptr) {
        allocator_free(allocator, f);
        return nullptr;
    }
    f->allocator = allocator;
    f->own = (struct stack){.bottom = memory, .size = FIBER_STACK_BYTES, .thread = THREAD_NEW()};
    getcontext(&f->own.context);
    f->own.context.uc_stack.ss_sp = memory;
    f->own.context.uc_stack.ss_size = FIBER_STACK_BYTES;
    makecontext(&f->own.context, (void (*)(void))fiber_begin, 2,
                (unsigned)((uint64_t)(uintptr_t)f >> 32), (unsigned)(uintptr_t)f);
    return f;
}

void fiber_free(struct fiber *f)
{
    if (f == nullptr)
        return;
    THREAD_FREE(f->own.thread);
    munmap((uint8_t *)f->own.context.uc_stack.ss_sp - GUARD_BYTES, GUARD_BYTES + FIBER_STACK_BYTES);
    allocator_free(f->allocator, f);
}

bool fiber_run(struct fiber *f, void (*function)(void *argument), void *argument)
{
    f->function = function;
    f->argument = argument;
    return fiber_continue(f);
}

bool fiber_continue(struct fiber *f)
{
    f->returned = false;
    f->caller.thread = THREAD_CURRENT();
    bool begins = !f->begun;
    f->begun = true;
    fiber_switch(&f->caller, &f->own, begins);
    return f->returned;
}

void fiber_pause(struct fiber *f)
{
    fiber_switch(&f->own, &f->caller, false);
}

size_t fiber_unused_bytes(const struct fiber *f)
{
    return (uintptr_t)__builtin_frame_address(0) - (uintptr_t)f->own.context.uc_stack.ss_sp;
}
