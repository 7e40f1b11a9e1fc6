#include "redis_replicas.h"

#include "../shared/info_text.h"

#include "kv/peer/members.h"

#include <ctype.h>
#include <inttypes.h>

/* A replica reports to its primary every second. */
#define SILENT_S 5u

/* A visit of some replicas, and of their own replicas. */
struct walk {
    void (*visit)(struct move *m, struct remote *r, const struct walk *w);
    struct bytes primary; /* its INFO; empty = visit only the given addresses */
    uint64_t run; /* whose fences are lifted */
    struct fence unfenced;
    char addresses[MOVE_ADDRESSES_BYTES];
};

static struct bytes listed_replica(struct bytes info, uint64_t index)
{
    char field[32];
    snprintf(field, sizeof field, "slave%" PRIu64, index);
    return fields_text(info, field);
}

uint64_t redis_replicas_in_sync(struct bytes info)
{
    uint64_t listed = fields_number(info, "connected_slaves"), count = listed;
    for (uint64_t i = 0; i < listed; i++) {
        for (struct bytes pairs = listed_replica(info, i); pairs.size > 0;)
            count -= bytes_equal(bytes_take_until(&pairs, ','), bytes_text("offset=0"));
    }
    return count;
}

/* --- addresses -------------------------------------------------------------------------------- */

/* A replica can announce any text as its host. */
static void print_address(struct bytes host, uint64_t port, char address[ADDRESS_TEXT_BYTES])
{
    char plain[ADDRESS_HOST_BYTES + 1];
    snprintf(plain, sizeof plain, "%.*s", (int)host.size, host.data);
    for (char *at = plain; *at != '\0'; at++)
        *at = isalnum((uint8_t)*at) || strchr(".:_-", *at) != nullptr ? *at : '?';
    address_text(plain, (uint16_t)port, address);
}

static bool has_address(const char *list, const char *address)
{
    struct bytes rest = bytes_text(list);
    while (rest.size > 0) {
        if (bytes_equal(bytes_take_until(&rest, ','), bytes_text(address)))
            return true;
    }
    return false;
}

/* Returns false if the list has the address, or is full. */
static bool add_address(char *list, size_t room, const char *address)
{
    size_t used = strlen(list);
    return !has_address(list, address) && used + strlen(address) + 1 < room &&
           snprintf(list + used, room - used, "%s,", address) > 0;
}

/* A line has "ip=10.0.0.2,port=6379,state=online". Without a port, it is a tool such as redis-cli --rdb. */
static bool read_address(struct bytes line, char address[ADDRESS_TEXT_BYTES])
{
    uint64_t port = 0;
    bytes_take_until(&line, '=');
    struct bytes host = bytes_take_until(&line, ',');
    bytes_take_until(&line, '=');
    if (!bytes_parse_u64(bytes_take_until(&line, ','), &port) || port == 0)
        return false;
    print_address(host, port, address);
    return true;
}

static void find_replicas(struct move *m, struct bytes info, char list[MOVE_ADDRESSES_BYTES])
{
    for (uint64_t i = 0; i < fields_number(info, "connected_slaves"); i++) {
        char address[ADDRESS_TEXT_BYTES];
        if (!read_address(listed_replica(info, i), address))
            continue;
        if (add_address(m->replicas_named, MOVE_ADDRESSES_BYTES, address))
            move_say(m, "Redis has a replica at %s.", address);
        add_address(list, MOVE_ADDRESSES_BYTES, address);
    }
}

uint64_t redis_replicas_silent(const struct move *m, char *address)
{
    struct bytes info = buffer_bytes(&m->redis_info);
    char own[ADDRESS_TEXT_BYTES];
    uint64_t count = 0;
    for (uint64_t i = 0; i < fields_number(info, "connected_slaves"); i++) {
        struct bytes line = listed_replica(info, i);
        count += info_text_pair(line, "lag") >= SILENT_S &&
                 read_address(line, address != nullptr ? address : own);
    }
    return count;
}

/* Returns true if the list has grown. */
static bool add_listed(struct bytes info, char list[MOVE_NOTED_ADDRESSES_BYTES])
{
    char address[ADDRESS_TEXT_BYTES];
    bool has_grown = false;
    for (uint64_t i = 0; i < fields_number(info, "connected_slaves"); i++)
        has_grown |= read_address(listed_replica(info, i), address) &&
                     add_address(list, MOVE_NOTED_ADDRESSES_BYTES, address);
    return has_grown;
}

bool redis_replicas_remember(struct move *m)
{
    return add_listed(buffer_bytes(&m->redis_info), m->replicas_seen);
}

/* It does not ask the replica for its role: the user may have declined to send the password, or may still do so. */
static void object_to_lost_replicas(struct move *m)
{
    char listed[MOVE_NOTED_ADDRESSES_BYTES] = "";
    remote_query(m->redis, "INFO");
    add_listed(buffer_bytes(&m->redis->info), listed);
    move_read_record(m);
    struct move_note note = move_read_note(m);
    if (!move_state_is(m, "filling") || m->redis->status != 0 ||
        (note.process != move_process_of(&m->redis->info) &&
         !remote_field_is(m->node, "other", m->redis->name)))
        return;
    for (char *at = note.seen, *end; (end = strchr(at, ',')) != nullptr; at = end + 1) {
        *end = '\0';
        if (!has_address(listed, at))
            steps_object(&m->steps, STATUS_FAILED, m->redis->name,
                         "its replica %s has left since the last run, and may be the primary now. "
                         "If it is, move from there, with --flush. If not, add --cancel, and then "
                         "start the move again",
                         at);
    }
}

bool redis_replicas_list(struct move *m)
{
    size_t named = strlen(m->replicas_named);
    if (!m->request.skips_replicas)
        find_replicas(m, remote_try(m->redis, "INFO replication").text, m->replicas_named);
    if (strlen(m->replicas_named) == named)
        return false;
    move_say(m,
             "To fence the replicas, this command sends the password of Redis to these addresses, "
             "and to further replicas that it finds.\nTo decline, %sadd --skip-replicas. Then a "
             "replica that takes over accepts writes that simple-kv never gets.",
             m->request.switches ? "" : "type \"skip\", or ");
    return true;
}

bool redis_replicas_have_fenced_primary(const struct move *m, struct bytes info)
{
    char address[ADDRESS_TEXT_BYTES];
    print_address(fields_text(info, "master_host"), fields_number(info, "master_port"), address);
    return has_address(m->replicas_fenced, address);
}

/* --- visits ----------------------------------------------------------------------------------- */

static void connect_to_replica(struct move *m, struct remote *r, struct bytes address)
{
    char url[UPSTREAM_TEXT_BYTES];
    snprintf(url, sizeof url, "redis%s://%.*s", m->request.redis.ca != nullptr ? "s" : "",
             (int)address.size, address.data);
    remote_init(r, r->address.url, &m->allocator);
    if (upstream_parse_address(&r->io, url, &r->address) != 0 || m->request.skips_replicas)
        remote_fail(r, STATUS_FAILED, "its address is not valid, or was declined");
    memcpy(r->address.url, url, sizeof url);
    memcpy(r->address.user, m->request.redis.user, sizeof r->address.user);
    remote_connect(r);
}

/* Behind NAT, another Redis can have the address that the primary lists. */
static bool has_same_history(struct remote *r, const struct walk *w)
{
    remote_query(r, "INFO replication");
    return w->primary.size > 0 &&
           bytes_equal(remote_field(r, "master_replid"), fields_text(w->primary, "master_replid"));
}

/* Notes the failures in m->steps. Returns false if there is one. */
static bool walk_replicas(struct move *m, struct walk *w)
{
    bool is_done = true;
    find_replicas(m, w->primary, w->addresses);
    for (const char *at = w->addresses; *at != '\0'; at += strspn(at, ",")) {
        struct remote r;
        struct bytes address = bytes_of(at, strcspn(at, ","));
        at += address.size;
        connect_to_replica(m, &r, address);
        if (has_same_history(&r, w))
            find_replicas(m, buffer_bytes(&r.info), w->addresses);
        w->visit(m, &r, w);
        is_done &= move_take_failure(m, &r);
        remote_close(&r);
    }
    return is_done;
}

static bool is_replica(struct remote *r, const struct walk *w)
{
    if (!has_same_history(r, w) || remote_field_is(r, "role", "master"))
        remote_fail(r, STATUS_FAILED, "it is another server, or has not loaded the data yet");
    return r->status == 0;
}

static void check_replica(struct move *, struct remote *r, const struct walk *w)
{
    if (is_replica(r, w) && !fence_read(r, &(struct fence){}))
        remote_fail(r, STATUS_SERVER, "it forbids CONFIG");
}

/* The second look rules out that the replica has taken over, and accepted a write, just before the fence. */
static void fence_replica(struct move *m, struct remote *r, const struct walk *w)
{
    size_t noted = strlen(m->replicas_fenced);
    if (is_replica(r, w) &&
        add_address(m->replicas_fenced, sizeof m->replicas_fenced, strstr(r->name, "//") + 2) &&
        m->has_begun)
        move_write_note(m, 0);
    if (m->has_begun && m->node->status != 0)
        return;
    if (!fence_write(r, fence_of_run(m->run)) && r->status == 0) {
        remote_fail(r, STATUS_SERVER, "it forbids CONFIG");
        m->replicas_fenced[noted] = '\0';
    }
    if (!is_replica(r, w))
        move_say(m,
                 "Warning: cannot fence the replica %s. If it takes over, it accepts writes, so "
                 "stop it before Redis.",
                 r->name);
}

static void lift_replica(struct move *m, struct remote *r, const struct walk *w)
{
    uint64_t fenced_by = fence_run(r);
    if (fenced_by != 0 && (fenced_by == w->run || has_same_history(r, w)))
        fence_lift(r, w->unfenced, false);
    if (r->status != 0)
        move_say(m, "Warning: the replica %s may still be fenced. Send it:\n  " FENCE_REQUEST,
                 r->name, w->unfenced.replicas, w->unfenced.lag);
}

void redis_replicas_check(struct move *m)
{
    object_to_lost_replicas(m);
    if (!redis_replicas_list(m) || !m->request.switches || !m->has_sentinels)
        return;
    struct walk w = {check_replica, .primary = remote_try(m->redis, "INFO replication").text};
    if (!walk_replicas(m, &w))
        steps_object(&m->steps, STATUS_FAILED, nullptr, REDIS_REPLICAS_UNFENCED);
}

bool redis_replicas_fence(struct move *m)
{
    struct walk w = {fence_replica, .primary = remote_try(m->redis, "INFO replication").text};
    if (!m->request.skips_replicas)
        walk_replicas(m, &w);
    return steps_go_ahead(&m->steps, stderr) == 0;
}

void redis_replicas_reopen(struct move *m)
{
    struct walk w = {lift_replica, .run = m->run, .unfenced = m->unfenced};
    memcpy(w.addresses, m->replicas_fenced, sizeof m->replicas_fenced);
    m->replicas_fenced[0] = '\0';
    walk_replicas(m, &w);
    steps_go_ahead(&m->steps, stderr);
}

void redis_replicas_lift(struct move *m)
{
    struct move_note note = move_read_note(m);
    struct walk w = {lift_replica, .run = remote_number(m->node, "run"), .unfenced = note.unfenced};
    uint64_t fenced_by = fence_run(m->redis);
    /* The replicas of another Redis must not get this password. */
    if (remote_field_is(m->node, "other", m->redis->name) || fenced_by == w.run)
        memcpy(w.addresses, note.replicas, sizeof note.replicas);
    /* Replicas that have come after the switch are not in the note. */
    if (!note.skips_replicas && (move_state_is(m, "switched") || fenced_by != 0))
        w.primary = remote_try(m->redis, "INFO replication").text;
    walk_replicas(m, &w);
    steps_go_ahead(&m->steps, stderr);
}
