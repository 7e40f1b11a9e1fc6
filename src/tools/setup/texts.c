/* The texts of one command. They are freed together, so that no step owns one. */
#include "setup.h"

#include <openssl/rand.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

struct setup_block {
    struct setup_block *next;
    char bytes[];
};

[[noreturn]] static void give_up_setup(const struct setup *s, const char *lack)
{
    _exit(tool_fail(s->tool, STATUS_FAILED, "the system gives this program no %s", lack));
}

char *setup_allocate(struct setup *s, size_t bytes)
{
    struct setup_block *block = calloc(1, sizeof *block + bytes);
    if (block == nullptr)
        give_up_setup(s, "memory");
    block->next = s->blocks;
    s->blocks = block;
    return block->bytes;
}

const char *setup_text(struct setup *s, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    const size_t bytes = (size_t)vsnprintf(nullptr, 0, format, arguments) + 1;
    va_end(arguments);
    char *text = setup_allocate(s, bytes);
    va_start(arguments, format);
    vsnprintf(text, bytes, format, arguments);
    va_end(arguments);
    return text;
}

const char *setup_copy(struct setup *s, struct bytes text)
{
    char *copy = setup_allocate(s, text.size + 1);
    bytes_copy(text, (uint8_t *)copy);
    return copy;
}

const char *setup_random_hex(struct setup *s, size_t digits)
{
    char *text = setup_allocate(s, digits + 1);
    if (RAND_bytes((uint8_t *)text, (int)digits) != 1)
        give_up_setup(s, "random numbers");
    for (size_t i = 0; i < digits; i++)
        text[i] = "0123456789abcdef"[text[i] & 15];
    return text;
}

const char *setup_as_file(struct setup *s, const char *text)
{
    const int file = memfd_create("setup", MFD_CLOEXEC);
    if (file < 0 || dprintf(file, "%s", text) < 0)
        give_up_setup(s, "file in memory");
    return setup_text(s, "/proc/self/fd/%d", file);
}

void setup_free_texts(struct setup *s)
{
    while (s->blocks != nullptr) {
        struct setup_block *block = s->blocks;
        s->blocks = block->next;
        free(block);
    }
}
