/* Keeps the counters of gcov in a mapped file. gcov itself writes hundreds of files in exit():
 * that is slow, and misses each process that is killed, calls _exit() or changes its user.
 *
 * A process counts on in the first file of its program that no other process has locked. With
 * KV_WRITE_COVERAGE set, the program only adds up its files, and lets gcov write the sums. */
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef COUNTERS_DIRECTORY /* `run` sets it, but the linter does not */
#define COUNTERS_DIRECTORY "."
#endif

extern int64_t counters_begin[], counters_end[]; /* counters.ld */
extern char etext[];

/* The linker's --wrap sends the calls of __gcov_init here. gcov writes only what is registered. */
void register_really(void *object) __asm__("__real___gcov_init");
void register_object(void *object) __asm__("__wrap___gcov_init");

void register_object(void *object)
{
    if (getenv("KV_WRITE_COVERAGE") != nullptr)
        register_really(object);
}

static size_t counters_bytes(void)
{
    return (uintptr_t)counters_end - (uintptr_t)counters_begin;
}

/* Tests copy and rename programs, so a distance in the program names its files. */
static int open_file(unsigned number, int flags)
{
    char path[PATH_MAX];
    const size_t program = (uintptr_t)counters_begin - (uintptr_t)etext;
    snprintf(path, sizeof path, "%s/%zx.%u", COUNTERS_DIRECTORY, program, number);
    const mode_t mask = umask(0); /* for the processes of other users */
    const int file = open(path, flags, 0666);
    umask(mask);
    return file;
}

/* The mapping holds the lock until the process ends. */
static void count_in_a_file(void)
{
    int file;
    for (unsigned number = 0; (file = open_file(number, O_RDWR | O_CREAT)) >= 0; number++) {
        const int taken = flock(file, LOCK_EX | LOCK_NB) == 0;
        if (taken && (ftruncate(file, (off_t)counters_bytes()) != 0 ||
                      mmap(counters_begin, counters_bytes(), PROT_READ | PROT_WRITE,
                           MAP_SHARED | MAP_FIXED, file, 0) == MAP_FAILED))
            perror("coverage: this process is not counted");
        close(file);
        if (taken)
            return;
    }
}

static void add_up_the_files(void)
{
    int file;
    for (unsigned number = 0; (file = open_file(number, O_RDONLY)) >= 0; number++) {
        int64_t count;
        for (size_t i = 0; i < counters_bytes() / sizeof count; i++)
            if (read(file, &count, sizeof count) == sizeof count)
                counters_begin[i] += count;
        close(file);
    }
}

[[gnu::constructor]] static void start(void)
{
    if (getenv("KV_WRITE_COVERAGE") != nullptr) {
        add_up_the_files();
        exit(0);
    }
    if (counters_bytes() > 0) /* CMake's trial programs have none */
        count_in_a_file();
}
