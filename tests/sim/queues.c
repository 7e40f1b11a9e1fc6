/* Each job has a number of its own, which is also its id. The checker knows only what clients have seen, and no records. */
#include "queues.h"

#include "parts.h"
#include "port_client.h"

#include "kv/base/check.h"

#include <stdlib.h>

#define INVARIANT 56

#define GROUPS        2U
#define STATUSES      3U
#define LENGTH_MAX    12U /* then clients add no more jobs */
#define READ_MAX      1024U
#define COMMAND_BYTES 96U

enum queue { QUEUE_OF_LEADER, QUEUE_OF_ALL, QUEUES };

enum deed_kind {
    DEED_ADD,
    DEED_ACK, /* by XACK */
    DEED_ACKDEL, /* by XACKDEL with ACKED */
    DEED_REMOVE, /* by any command */
    DEED_CANCEL, /* a removal with DELREF */
    DEED_STATUS,
    DEED_KINDS
};

struct queue_deed {
    enum deed_kind kind;
    uint32_t queue;
    uint32_t number; /* of the job, or the new status */
    uint64_t origin, stamp;
};

struct jobs {
    uint32_t count;
    uint32_t numbers[READ_MAX];
};

/* What a client sees of a queue. */
struct view {
    struct jobs entries, pending[GROUPS];
};

static uint32_t draw(struct sim *s, uint32_t bound)
{
    return (uint32_t)random_below(&s->work, bound);
}

static uint32_t deed_count(const struct sim *s)
{
    return (uint32_t)(buffer_size(&s->queues) / sizeof(struct queue_deed));
}

static void note(const struct port_client *c, enum deed_kind kind, uint32_t number)
{
    struct queue_deed deed = {kind, c->key, number, c->origin, c->stamp};
    if (c->stamp != 0)
        buffer_append(&c->sim->queues, bytes_of(&deed, sizeof deed));
}

/* --- reads ----------------------------------------------------------------------------------- */

static char *reply_of(const struct sim *s)
{
    return (char *)buffer_bytes(&s->scratch).data;
}

/* Takes the ids from the reply. */
static bool read_jobs(struct port_client c, const char *command, struct jobs *jobs)
{
    jobs->count = 0;
    if (!port_client_run(&c, command))
        return false;
    for (char *at = reply_of(c.sim); *at != 0; at += strcspn(at, " ") + 1) {
        CHECK(jobs->count < READ_MAX);
        jobs->numbers[jobs->count] = (uint32_t)strtoul(at, &at, 10);
        jobs->count += *at == '-';
    }
    return true;
}

/* False if a group is missing, or if the node does not answer. The view then lacks these jobs. */
static bool read_view(const struct port_client *c, struct view *v)
{
    char command[COMMAND_BYTES];
    snprintf(command, sizeof command, "XRANGE q%u - +", c->key);
    bool is_whole = read_jobs(*c, command, &v->entries);
    for (uint32_t g = 0; g < GROUPS; g++) {
        snprintf(command, sizeof command, "XPENDING q%u g%u - + %u", c->key, g, READ_MAX);
        is_whole = read_jobs(*c, command, &v->pending[g]) && is_whole;
    }
    return is_whole;
}

static bool contains(const struct jobs *jobs, uint32_t number)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        if (jobs->numbers[i] == number)
            return true;
    }
    return false;
}

static bool is_pending(const struct view *v, uint32_t number)
{
    return contains(&v->pending[0], number) || contains(&v->pending[1], number);
}

/* --- writes ---------------------------------------------------------------------------------- */

static bool tell_and_run(struct port_client *c, const char *command)
{
    bool answered = port_client_run(c, command);
    sim_tell(c->sim, "%s: %s port: %s: %.60s", c->node->name, c->of_leader ? "leader" : "local",
             command, answered ? reply_of(c->sim) : "failed");
    return answered;
}

/* Runs a command, and notes the jobs that it has removed. */
static void change(struct port_client *c, const char *command, const struct view *before)
{
    struct view after;
    tell_and_run(c, command);
    if (c->stamp == 0)
        return;
    CHECK(read_view(c, &after));
    for (uint32_t i = 0; i < before->entries.count; i++) {
        uint32_t number = before->entries.numbers[i];
        if (contains(&after.entries, number))
            continue;
        note(c, DEED_REMOVE, number);
        if (strstr(command, "DELREF") != nullptr)
            note(c, DEED_CANCEL, number);
        if (is_pending(&after, number))
            sim_fail(c->sim, INVARIANT, "%s has removed job %u, which is still pending", command,
                     number);
    }
}

static void add_job(struct port_client *c, const struct view *v)
{
    char command[COMMAND_BYTES];
    uint32_t number = deed_count(c->sim) + 1;
    snprintf(command, sizeof command, "XADD q%u ACKED MAXLEN %u %u f v", c->key, LENGTH_MAX / 2,
             number);
    change(c, command, v);
    note(c, DEED_ADD, number);
}

static void work_on_jobs(struct port_client *c, const struct view *v)
{
    char command[COMMAND_BYTES];
    uint32_t g = draw(c->sim, GROUPS);
    if (v->pending[g].count == 0 || draw(c->sim, 4) == 0) {
        snprintf(command, sizeof command, "XREADGROUP GROUP g%u w COUNT 3 STREAMS q%u >", g,
                 c->key);
        tell_and_run(c, command);
        return;
    }
    uint32_t number = v->pending[g].numbers[draw(c->sim, v->pending[g].count)];
    bool deletes = draw(c->sim, 3) != 0;
    snprintf(command, sizeof command,
             deletes ? "XACKDEL q%u g%u ACKED IDS 1 %u" : "XACK q%u g%u %u", c->key, g, number);
    change(c, command, v);
    note(c, deletes ? DEED_ACKDEL : DEED_ACK, number);
}

static void remove_jobs(struct port_client *c, const struct view *v)
{
    char command[COMMAND_BYTES];
    const char *references = draw(c->sim, 4) == 0 ? "DELREF" : "ACKED";
    uint32_t number = v->entries.numbers[draw(c->sim, v->entries.count)];
    snprintf(command, sizeof command,
             draw(c->sim, 2) == 0 ? "XDELEX q%u %s IDS 1 %u" : "XTRIM q%u %s MINID %u", c->key,
             references, number);
    change(c, command, v);
}

static void set_status(struct port_client *c)
{
    char command[COMMAND_BYTES];
    uint32_t status = 1 + draw(c->sim, STATUSES);
    snprintf(command, sizeof command, "SET status %u IFNE %u GET", status, status);
    if (tell_and_run(c, command) &&
        (strtoul(reply_of(c->sim), nullptr, 10) != status) != (c->stamp != 0))
        sim_fail(c->sim, INVARIANT, "%s has not obeyed its condition", command);
    note(c, DEED_STATUS, status);
}

static void act(struct port_client *c)
{
    char command[COMMAND_BYTES];
    struct view v;
    uint32_t way = draw(c->sim, 16);
    if (!read_view(c, &v)) {
        snprintf(command, sizeof command, "XGROUP CREATE q%u g%u 0 MKSTREAM", c->key, way % GROUPS);
        tell_and_run(c, command);
    } else if (way == 0 && c->of_leader) {
        set_status(c);
    } else if (way < 3 && v.entries.count > 0) {
        remove_jobs(c, &v);
    } else if (way < 7 && v.entries.count < LENGTH_MAX) {
        add_job(c, &v);
    } else {
        work_on_jobs(c, &v);
    }
}

/* Without memory, a command can stop halfway, and its client does not learn where. */
void queues_step(struct sim *s, struct sim_node *n)
{
    struct port_client c = {.sim = s, .node = n, .of_leader = n->node->replica.log.term != 0};
    uint64_t fail_one_in = s->allocator.fail_one_in;
    c.key = c.of_leader && draw(s, 4) != 0 ? QUEUE_OF_LEADER : QUEUE_OF_ALL;
    s->allocator.fail_one_in = 0;
    if (c.of_leader || draw(s, 3) == 0)
        act(&c);
    s->allocator.fail_one_in = fail_one_in;
}

/* --- checks ---------------------------------------------------------------------------------- */

/* What has become of a job. A crash can take a write that no peer has yet, and then no vector covers it. */
struct fate {
    uint32_t queue;
    uint32_t done[DEED_KINDS], covered[DEED_KINDS];
};

/* Returns NULL if all is right. */
static const char *wrong_with(const struct fate *f, const struct view *v, uint32_t number)
{
    bool found = contains(&v->entries, number);
    bool is_gone = f->covered[DEED_ADD] > 0 && !found;
    uint32_t acks = f->covered[DEED_ACK] + f->covered[DEED_ACKDEL];
    if (is_gone && f->done[DEED_REMOVE] == 0)
        return "lost";
    if (found && f->covered[DEED_REMOVE] > 0)
        return "back";
    if (f->queue != QUEUE_OF_LEADER)
        return nullptr;
    if (is_gone && f->covered[DEED_CANCEL] == 0 && acks < GROUPS)
        return "deleted before all groups have acknowledged it";
    if (found && f->covered[DEED_ACKDEL] == GROUPS)
        return "kept after XACKDEL of all groups";
    if (!found && is_pending(v, number))
        return "deleted, but pending";
    return acks > GROUPS ? "acknowledged twice by a group" : nullptr;
}

static void check_jobs(struct sim *s, struct sim_node *n)
{
    const struct queue_deed *deeds = (const void *)s->queues.data;
    struct fate *fates = calloc(deed_count(s) + 1, sizeof *fates);
    struct view views[QUEUES];
    CHECK(fates != nullptr);
    for (uint32_t i = 0; i < deed_count(s); i++) {
        const struct queue_deed *d = &deeds[i];
        if (d->kind == DEED_STATUS)
            continue;
        fates[d->number].queue = d->queue;
        fates[d->number].done[d->kind]++;
        fates[d->number].covered[d->kind] +=
            vector_covers(&n->node->replica.vector, d->origin, d->stamp);
    }
    for (struct port_client c = {.sim = s, .node = n}; c.key < QUEUES; c.key++)
        read_view(&c, &views[c.key]);
    for (uint32_t i = 1; i <= deed_count(s) && s->failed_invariant == 0; i++) {
        const char *wrong = wrong_with(&fates[i], &views[fates[i].queue], i);
        if (wrong != nullptr)
            sim_fail(s, INVARIANT, "on %s, job %u is %s", n->name, i, wrong);
    }
    free(fates);
}

static void check_status(struct sim *s, struct sim_node *n)
{
    const struct queue_deed *deeds = (const void *)s->queues.data;
    uint32_t status = 0;
    for (uint32_t i = 0; i < deed_count(s); i++) {
        const struct queue_deed *d = &deeds[i];
        if (d->kind != DEED_STATUS || !vector_covers(&n->node->replica.vector, d->origin, d->stamp))
            continue;
        if (d->number == status)
            sim_fail(s, INVARIANT, "two clients in a row have changed the status to %u", status);
        status = d->number;
    }
    CHECK(port_client_run(&(struct port_client){.sim = s, .node = n}, "GET status"));
    if (strtoul(reply_of(s), nullptr, 10) != status)
        sim_fail(s, INVARIANT, "%s does not have the last status, %u", n->name, status);
}

void queues_check(struct sim *s)
{
    for (uint32_t i = 0; s->plan.parts == PARTS_QUEUES && i < s->size; i++) {
        port_clients_prepare_reads(&s->nodes[i]);
        check_jobs(s, &s->nodes[i]);
        check_status(s, &s->nodes[i]);
    }
}
