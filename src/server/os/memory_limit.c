/* Reads the limits of cgroups. libuv knows those of version 2 only from 1.45 on, and none of a parent. */
#include "kv/server/memory_limit.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>
#include <uv.h>

/* The watchdog and the four threads of libuv start when they are first needed. */
#define MEMORY_LATER_STACKS_BYTES (5 * (UINT64_C(8) << 20))

/* A buffer that doubles maps more than it fills: of six copies' addresses, five get pages. */
#define MEMORY_UNFILLED_PART 6

/* From this part of the limit on, a block of malloc has a mapping of its own. heap_init() has set the maximum. */
#define MEMORY_MAPPED_PART      64
#define MEMORY_MAPPED_BYTES_MAX (32 << 20)

static const struct {
    const char *controllers; /* as /proc/self/cgroup names them, between colons */
    const char *root, *file;
} MEMORY_HIERARCHIES[] = {
    {"::", "/sys/fs/cgroup", "memory.max"},
    {"::", "/sys/fs/cgroup", "memory.high"}, /* above it, the kernel stalls the process */
    {":memory:", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"}};

static uint64_t memory_lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* A lack of descriptors must not look as if the limit had been lifted. */
static uint64_t memory_of_unopened_file(void)
{
    return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? 0 : UINT64_MAX;
}

/* Returns UINT64_MAX if the file is missing, or says "max". */
static uint64_t memory_read_limit(const char *root, const char *group, const char *name)
{
    char path[2 * PATH_MAX], text[32] = "";
    (void)snprintf(path, sizeof path, "%s%s/%s", root, group, name);
    FILE *file = fopen(path, "re");
    if (file == nullptr)
        return memory_of_unopened_file();
    uint64_t bytes = fgets(text, sizeof text, file) != nullptr ? strtoull(text, nullptr, 10) : 0;
    (void)fclose(file);
    return bytes != 0 ? bytes : UINT64_MAX;
}

/* Version 1 first lists the group alone, and then with its children, as "total_". */
static uint64_t memory_read_free(const char *root, const char *group, const char *name)
{
    char path[2 * PATH_MAX], line[128];
    uint64_t limit = memory_read_limit(root, group, name), private_bytes = 0, shared_bytes = 0;
    (void)snprintf(path, sizeof path, "%s%s/memory.stat", root, group);
    FILE *file = limit < uv_get_total_memory() ? fopen(path, "re") : nullptr;
    if (file == nullptr)
        return UINT64_MAX;
    while (fgets(line, sizeof line, file) != nullptr) {
        char *space = line + strcspn(line, " ");
        uint64_t bytes = strtoull(space, nullptr, 10);
        *space = 0;
        if (strcmp(line, "anon") == 0 || strcmp(line, "total_rss") == 0)
            private_bytes = bytes;
        if (strcmp(line, "shmem") == 0 || strcmp(line, "total_shmem") == 0)
            shared_bytes = bytes;
    }
    (void)fclose(file);
    return limit - memory_lower(limit, private_bytes + shared_bytes);
}

typedef uint64_t memory_reader(const char *root, const char *group, const char *name);

/* line: "ID:CONTROLLERS:/GROUP"; loses its newline. A container may see its own group as the root, whatever the line says. */
static uint64_t memory_least_of_group(char *line, memory_reader *reader)
{
    uint64_t least = UINT64_MAX;
    line[strcspn(line, "\n")] = 0;
    line += strcspn(line, ":");
    for (size_t i = 0; i < sizeof MEMORY_HIERARCHIES / sizeof *MEMORY_HIERARCHIES; i++) {
        size_t size = strlen(MEMORY_HIERARCHIES[i].controllers);
        if (strncmp(line, MEMORY_HIERARCHIES[i].controllers, size) != 0)
            continue;
        char group[PATH_MAX];
        (void)snprintf(group, sizeof group, "%s", line + size);
        for (char *end = strchr(group, 0); end != nullptr; end = strrchr(group, '/')) {
            *end = 0;
            least = memory_lower(
                least, reader(MEMORY_HIERARCHIES[i].root, group, MEMORY_HIERARCHIES[i].file));
        }
    }
    return least;
}

/* Both are 0 on error. */
struct memory_use {
    uint64_t mapped_bytes, resident_bytes;
};

int memory_open_meter(void)
{
    return open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
}

static struct memory_use memory_read_meter(int meter)
{
    char text[64] = "", *rest = text;
    struct memory_use use = {};
    if (meter >= 0 && pread(meter, text, sizeof text - 1, 0) > 0) {
        uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
        use.mapped_bytes = strtoull(text, &rest, 10) * page_bytes;
        use.resident_bytes = strtoull(rest, nullptr, 10) * page_bytes;
    }
    return use;
}

uint64_t memory_metered_bytes(int meter)
{
    return memory_read_meter(meter).resident_bytes;
}

static struct memory_use memory_read_use(void)
{
    const int meter = memory_open_meter();
    const struct memory_use use = memory_read_meter(meter);
    if (meter >= 0)
        close(meter);
    return use;
}

uint64_t memory_resident_bytes(void)
{
    return memory_read_use().resident_bytes;
}

/* ulimit -v also counts what is mapped but not resident, such as most of the stacks and libraries. */
uint64_t memory_limit_of_addresses(void)
{
    struct rlimit addresses;
    if (getrlimit(RLIMIT_AS, &addresses) != 0 || addresses.rlim_cur == RLIM_INFINITY)
        return UINT64_MAX;
    struct memory_use use = memory_read_use();
    uint64_t taken = memory_lower(use.mapped_bytes + MEMORY_LATER_STACKS_BYTES, addresses.rlim_cur);
    uint64_t left = addresses.rlim_cur - taken;
    return use.resident_bytes + left - left / MEMORY_UNFILLED_PART;
}

static uint64_t memory_least_of_groups(memory_reader *reader)
{
    char line[PATH_MAX];
    uint64_t least = UINT64_MAX;
    FILE *groups = fopen("/proc/self/cgroup", "re");
    if (groups == nullptr)
        return memory_of_unopened_file();
    while (fgets(line, sizeof line, groups) != nullptr)
        least = memory_lower(least, memory_least_of_group(line, reader));
    (void)fclose(groups);
    return least;
}

uint64_t memory_limit_of_ram(void)
{
    uint64_t machine = uv_get_total_memory();
    return memory_lower(machine != 0 ? machine : UINT64_MAX,
                        memory_least_of_groups(memory_read_limit));
}

uint64_t memory_limit_bytes(void)
{
    return memory_lower(memory_limit_of_ram(), memory_limit_of_addresses());
}

uint64_t memory_group_free_bytes(void)
{
    return memory_least_of_groups(memory_read_free);
}

void memory_tune_malloc(uint64_t limit_bytes)
{
#ifdef __GLIBC__
    (void)mallopt(M_MMAP_THRESHOLD,
                  (int)memory_lower(limit_bytes / MEMORY_MAPPED_PART, MEMORY_MAPPED_BYTES_MAX));
#else
    (void)limit_bytes;
#endif
}

/* The mapping gets no pages. It fails under ulimit, and if the kernel does not overcommit. */
static bool memory_has_room_now(uint64_t bytes, uint64_t limit_bytes)
{
    if ((limit_bytes != UINT64_MAX && memory_resident_bytes() + bytes > limit_bytes) ||
        bytes > SIZE_MAX)
        return false;
    void *probe = mmap(nullptr, (size_t)bytes, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return probe != MAP_FAILED && munmap(probe, (size_t)bytes) == 0;
}

bool memory_has_room(uint64_t bytes, uint64_t limit_bytes)
{
    if (memory_has_room_now(bytes, limit_bytes))
        return true;
#ifdef __GLIBC__
    (void)malloc_trim(0); /* malloc may have kept the copies of the last large value */
#endif
    return memory_has_room_now(bytes, limit_bytes);
}
