/* Limits the tool to the free memory of its cgroup, and estimates what the node will take of it. */
#include "container.h"

#include "kv/base/fields.h"
#include "kv/server/memory_limit.h"

#include <inttypes.h>
#include <malloc.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

/* Stays free for the kernel, the programs' code and the node's clients: these bytes, and this part of the rest. */
#define CONTAINER_SPARE_BYTES (UINT64_C(6) << 20)
#define CONTAINER_SPARE_PART  32u

/* While the keys are written, the buffers of node and tool take these bytes, and this part of the data. */
#define CONTAINER_BUFFER_BYTES (UINT64_C(8) << 20)
#define CONTAINER_BUFFER_PART  10u

/* A stack gets this part of the room, or the minimum. */
#define CONTAINER_STACK_PART      256u
#define CONTAINER_STACK_BYTES_MIN (UINT64_C(1536) << 10)

#define CONTAINER_TEXT_BYTES 4096u

/* Clients, or temporary files in memory, can still fill the container. Then the kernel should kill the tool first. */
#define CONTAINER_OOM_SCORE 1000

struct container_limits {
    struct rlimit data, stack;
    long oom_score;
};

/* Returns `text`, which is empty after an error. */
static const char *container_read(uint64_t pid, const char *name, char text[CONTAINER_TEXT_BYTES])
{
    (void)snprintf(text, CONTAINER_TEXT_BYTES, "/proc/%" PRIu64 "/%s", pid, name);
    FILE *file = fopen(text, "re");
    text[file == nullptr ? 0 : fread(text, 1, CONTAINER_TEXT_BYTES - 1, file)] = '\0';
    if (file != nullptr)
        (void)fclose(file);
    return text;
}

/* Returns 0 on error. */
static uint64_t container_status_bytes(uint64_t pid, const char *field)
{
    char text[CONTAINER_TEXT_BYTES];
    const char *line = strstr(container_read(pid, "status", text), field);
    return line == nullptr ? 0 : strtoull(line + strlen(field), nullptr, 10) << 10;
}

uint64_t container_room_bytes(void)
{
    uint64_t bytes = memory_group_free_bytes();
    if (bytes == UINT64_MAX)
        return bytes;
    bytes = bytes > CONTAINER_SPARE_BYTES ? bytes - CONTAINER_SPARE_BYTES : 0;
    return bytes - bytes / CONTAINER_SPARE_PART;
}

static struct container_limits container_read_limits(void)
{
    char text[CONTAINER_TEXT_BYTES];
    struct container_limits limits = {};
    (void)getrlimit(RLIMIT_DATA, &limits.data);
    (void)getrlimit(RLIMIT_STACK, &limits.stack);
    limits.oom_score =
        strtol(container_read((uint64_t)getpid(), "oom_score_adj", text), nullptr, 10);
    return limits;
}

void container_toggle_limits(const struct tool *t)
{
    if (t->other_limits == nullptr)
        return;
    const struct container_limits wanted = *t->other_limits;
    *t->other_limits = container_read_limits();
    (void)setrlimit(RLIMIT_DATA, &wanted.data);
    (void)setrlimit(RLIMIT_STACK, &wanted.stack);
    FILE *file = fopen("/proc/self/oom_score_adj", "we");
    if (file == nullptr)
        return;
    (void)fprintf(file, "%ld", wanted.oom_score);
    (void)fclose(file);
}

/* The whole stack of a thread counts for RLIMIT_DATA, and libuv takes its size from RLIMIT_STACK. Returns false if it lowers nothing. */
static bool container_lower_limits(struct container_limits *limits, uint64_t room)
{
    uint64_t mapped = container_status_bytes((uint64_t)getpid(), "VmData:");
    uint64_t stack = room / CONTAINER_STACK_PART;
    if (mapped == 0 || limits->data.rlim_cur < mapped + room)
        return false;
    limits->data.rlim_cur = mapped + room;
    stack = stack > CONTAINER_STACK_BYTES_MIN ? stack : CONTAINER_STACK_BYTES_MIN;
    if (stack < limits->stack.rlim_cur)
        limits->stack.rlim_cur = stack;
    return true;
}

int container_run(struct tool *t)
{
    const struct subcommand *command = t->command;
    bool yields = command->holds_data || !command->ignores_nodes;
    uint64_t self = (uint64_t)getpid(), room = yields ? container_room_bytes() : UINT64_MAX;
    if (room == UINT64_MAX)
        return command->run(t);
    struct container_limits limits = container_read_limits();
    bool is_limited = command->holds_data && container_lower_limits(&limits, room);
    limits.oom_score = CONTAINER_OOM_SCORE;
    t->other_limits = &limits;
    container_toggle_limits(t);
    int status = command->run(t);
    container_toggle_limits(t);
    t->other_limits = nullptr;
    /* `check` exits with 2 if it cannot read the data. */
    bool has_failed = status == STATUS_FAILED || (status != 0 && command->ignores_nodes);
    /* A buffer that doubles can fail when a third of the room is in use. */
    if (is_limited && has_failed && container_status_bytes(self, "VmHWM:") > room / 3)
        tool_say("This container had %" PRIu64 " MiB of memory left for the command. If it needs "
                 "more, raise the limit, or run it in a container of its own.",
                 room >> 20);
    return status;
}

/* The process id of a node in another container means another process here, or none. */
static bool container_has_node(uint64_t pid)
{
    char theirs[CONTAINER_TEXT_BYTES], ours[CONTAINER_TEXT_BYTES];
    uint64_t self = (uint64_t)getpid();
    container_read(pid, "comm", theirs);
    return pid != self &&
           (strstr(theirs, "simple-kv") != nullptr || strstr(theirs, "-server") != nullptr) &&
           strcmp(container_read(pid, "cgroup", theirs), container_read(self, "cgroup", ours)) == 0;
}

void container_check_node(struct tool *t, const struct tool_node *node, uint64_t data_bytes)
{
    struct remote r;
#ifdef __GLIBC__
    (void)malloc_trim(0); /* a rewind has held all data */
#endif
    uint64_t needed = data_bytes + data_bytes / CONTAINER_BUFFER_PART + CONTAINER_BUFFER_BYTES;
    if (data_bytes == 0 || needed <= container_room_bytes())
        return;
    tool_connect(t, node, &r);
    uint64_t pid = fields_number(remote_try(&r, "INFO server").text, "process_id");
    remote_close(&r);
    uint64_t room = container_status_bytes(pid, "RssAnon:");
    room += container_room_bytes();
    if (needed > room && container_has_node(pid))
        steps_object(&t->steps, STATUS_FAILED, node->name,
                     "with these keys, the node needs about %" PRIu64
                     " MiB, but its container has %" PRIu64
                     " MiB beside this command; raise the container's memory limit",
                     (needed >> 20) + 1, room >> 20);
}
