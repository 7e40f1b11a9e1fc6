/* Looks at both ends of the base. A dump of Redis states its time; that of a node does not. */
#include "aof_descent.h"

#include "initial_dump.h"

#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define DESCENT_END_OF_DUMP 0xff

static uint64_t descent_total_bytes(const struct aof_list *l)
{
    uint64_t total = 0;
    for (size_t i = 0; i < aof_list_count(l); i++) {
        struct stat status;
        if (fstatat(l->directory, aof_list_path(l, i), &status, 0) == 0)
            total += (uint64_t)status.st_size;
    }
    return total;
}

static bool descent_has_at(FILE *base, off_t offset, uint8_t wanted)
{
    uint8_t found;
    return pread(fileno(base), &found, 1, offset) == 1 && found == wanted;
}

static bool descent_begins_with(FILE *base, struct own_aof_base saved)
{
    uint64_t found;
    return pread(fileno(base), &found, sizeof found, (off_t)(saved.bytes - sizeof found)) ==
               sizeof found &&
           found == saved.checksum;
}

/* True if the file ends neither like a dump nor like a command. */
static bool descent_is_cut(FILE *base, off_t size)
{
    return !descent_has_at(base, size - 1 - (off_t)sizeof(uint64_t), DESCENT_END_OF_DUMP) &&
           !(descent_has_at(base, size - 2, '\r') && descent_has_at(base, size - 1, '\n'));
}

static enum aof_descent descent_judge(const struct aof_list *l, const struct own_aof *own,
                                      FILE *base)
{
    struct stat status;
    const char *path = aof_list_path(l, 0);
    const uint64_t total = descent_total_bytes(l);
    if (descent_begins_with(base, own->base))
        return total > own->base.bytes ? AOF_CONTINUED : AOF_DAMAGED;
    if (fstat(fileno(base), &status) != 0)
        return AOF_FOREIGN;
    bool is_dump = fnmatch("*.base.rdb", path, 0) == 0 || descent_has_at(base, 0, 'R');
    int64_t begun_s = is_dump ? initial_dump_begun_s(base, l->paths.allocator) : status.st_mtime;
    if (begun_s == 0 && total == (uint64_t)status.st_size && descent_is_cut(base, status.st_size))
        return AOF_DAMAGED;
    bool is_first = fnmatch("*.1.base.???", path, 0) == 0; /* a rewrite raises the number */
    return !is_first && begun_s >= (int64_t)(own->saved_ns / 1000000000) ? AOF_REWRITTEN
                                                                         : AOF_FOREIGN;
}

enum aof_descent aof_descent_of(struct aof_list *l, const struct own_aof *own)
{
    FILE *base = aof_list_open(l, aof_list_path(l, 0));
    if (base == nullptr)
        return AOF_FOREIGN;
    enum aof_descent descent = descent_judge(l, own, base);
    (void)fclose(base);
    return descent;
}

bool aof_descent_is_unused(struct aof_list *l)
{
    static const char end[] = "\372\010aof-base\300\001\377"; /* the last field before any key */
    char found[sizeof end - 1 + sizeof(uint64_t)];
    const char *path = aof_list_path(l, 0);
    FILE *base = fnmatch("*.1.base.rdb", path, 0) == 0 ? aof_list_open(l, path) : nullptr;
    if (base == nullptr)
        return false;
    const off_t offset = (off_t)descent_total_bytes(l) - (off_t)sizeof found;
    bool is_read = pread(fileno(base), found, sizeof found, offset) == sizeof found;
    (void)fclose(base);
    return is_read && memcmp(found, end, sizeof end - 1) == 0;
}

bool aof_descent_shows_redis(struct aof_list *l, int64_t since_s)
{
    FILE *base = aof_list_open(l, aof_list_path(l, 0));
    if (base == nullptr)
        return false;
    const int64_t begun_s = initial_dump_begun_s(base, l->paths.allocator);
    const off_t end = (off_t)descent_total_bytes(l) - 1 - (off_t)sizeof(uint64_t);
    bool has_commands =
        descent_has_at(base, 0, 'R') && !descent_has_at(base, end, DESCENT_END_OF_DUMP);
    (void)fclose(base);
    return begun_s == 0 ? has_commands : begun_s >= since_s && !aof_descent_is_unused(l);
}
