/* Invariant 47: each node has the stored users as a committed change has left them, and never goes back to earlier ones.
 *
 * A client of each leader port creates, changes and deletes users. Each password is used once, so a login shows which change
 * a node has. The checker notes the changes as the leaders run them, and knows nothing of the record that holds the users.
 * In some runs, user0 is in the ACL file of each node, with lines that differ between nodes. It is never deleted. */
#include "leader_internal.h"

#include "kv/client/acl_file.h"
#include "kv/client/route.h"
#include "kv/data/acl_record.h"

#define CHANGE_ONE_IN   3u /* steps of the node's other clients */
#define LOGIN_ONE_IN    4u /* turns of a node */
#define RECENT_CHANGES  8u /* logins use the passwords of these */
#define SCARCE_MS       50u /* enough for a commit */
#define FILE_PASSWORD   1000000000u /* of user0, until a command or the file changes it */
#define LONG_RULE_BYTES (72u << 10) /* a reply can overtake an entry with two of them */

static struct users_run *users_of(const struct sim *s)
{
    return s->plan.parts == PARTS_USERS ? &s->leader->users : nullptr;
}

/* It draws no number, so the other seeds keep their stories. */
static bool is_in_file(const struct sim *s, uint32_t name)
{
    return name == 0 && s->plan.seed % 4 == 3;
}

static void load_acl_file(struct sim *s, struct sim_node *n, uint32_t password)
{
    struct clients *clients = &n->node->clients;
    struct users users = {};
    struct acl_reader reader = {&users, clients->replica->allocator, &clients->commands};
    const struct passwords none = {};
    uint64_t fail_one_in = s->allocator.fail_one_in;
    char text[64];
    s->allocator.fail_one_in = 0;
    snprintf(text, sizeof text, "user user0 on >%u ~key%u", password, n->index % 2);
    CHECK(acl_read_file(&reader, bytes_text(text)) &&
          users_finish(&users, reader.allocator, &none, &none));
    access_replace(clients, &users);
    s->allocator.fail_one_in = fail_one_in;
}

void users_started(struct sim *s, struct sim_node *n)
{
    if (users_of(s) != nullptr && is_in_file(s, 0))
        load_acl_file(s, n, FILE_PASSWORD);
}

/* --- the model ------------------------------------------------------------------------------- */

/* A delta can bring the page of a halved change without its root. The page has replaced that of the earlier changes, so the node
 * must keep its users until the root comes. */
static bool has_half_a_change(const struct users_run *run, const struct sim_node *n)
{
    for (uint32_t i = 1; i <= run->count; i++) {
        const struct user_change *c = &run->changes[i];
        if (c->was_halved && !vector_covers(&n->node->replica.vector, c->origin, c->stamp))
            return true;
    }
    return false;
}

/* Also raises the node's floor. Call it after each turn, because a crash can take a commit from the vector again. */
static void note_commits(struct sim *s, const struct sim_node *n)
{
    struct users_run *run = users_of(s);
    struct users_node *un = &run->nodes[n->index];
    for (uint32_t i = un->covered + 1; i <= run->count; i++) {
        struct user_change *c = &run->changes[i];
        c->was_halved |= oplog_is_same(n->node->replica.log.halved,
                                       (struct oplog_position){c->origin, c->stamp});
        if (vector_covers(&n->node->replica.vector, c->origin, c->stamp)) {
            c->is_committed = true;
            if (n->node->clients.stored.form != ACL_TORN ||
                (!c->lacks_root && !has_half_a_change(run, n)))
                un->covered = i;
        }
    }
    un->floor = un->covered > un->floor ? un->covered : un->floor;
}

/* A follower that has a change in its tail, and has heard of its commit, must not use the earlier users. */
static void note_unmerged(struct sim *s, const struct sim_node *n)
{
    struct users_run *run = users_of(s);
    struct users_node *un = &run->nodes[n->index];
    const struct replica *r = &n->node->replica;
    const struct link *l = n->node->mesh.election.chosen;
    if (l == nullptr || l->state == LINK_CLOSED || r->request.paused || r->log.must_close)
        return;
    const struct candidacy *leader = &l->candidacy;
    if ((leader->request.flags & CANDIDATE_LEADS) == 0 || leader->has_gap ||
        leader->request.term < r->log.now.promised)
        return;
    for (uint32_t i = un->floor + 1; i <= run->count; i++) {
        struct oplog_position at = {run->changes[i].origin, run->changes[i].stamp};
        if (run->changes[i].is_committed && !run->changes[i].lacks_root &&
            !oplog_is_before(leader->request.merged, at) && !oplog_is_before(leader->matched, at))
            un->floor = i;
    }
}

/* Returns the first change from `floor` on after which the login has this outcome, or UINT32_MAX. */
static uint32_t explain(const struct sim *s, uint32_t floor, struct login l, bool works)
{
    const struct users_run *run = users_of(s);
    uint32_t password = is_in_file(s, l.name) ? FILE_PASSWORD : 0;
    for (uint32_t i = 0; i <= run->count; i++) {
        const struct user_change *c = &run->changes[i];
        if (i > 0 && !c->is_committed)
            continue;
        password = i > 0 && c->name == l.name ? c->password : password;
        if (i >= floor && (password == l.password) == works)
            return i;
    }
    return UINT32_MAX;
}

/* True if a committed change in this range has deleted the user. */
static bool was_deleted(const struct users_run *run, uint32_t name, uint32_t after, uint32_t last)
{
    for (uint32_t i = after + 1; i <= last; i++) {
        const struct user_change *c = &run->changes[i];
        if (c->is_committed && c->name == name && c->password == 0)
            return true;
    }
    return false;
}

/* Returns the change that explains the reply to AUTH, or `floor` if the reply says nothing. */
static uint32_t judge(struct sim *s, const struct sim_node *n, uint32_t floor, struct login l,
                      const char *reply)
{
    bool works = strstr(reply, "OK") == reply;
    if ((!works && strstr(reply, "WRONGPASS") != reply) ||
        excused(s, CHECK_LOGIN, s->leader->excused))
        return floor;
    uint32_t found = explain(s, floor, l, works);
    if (found != UINT32_MAX)
        return found;
    sim_fail(s, 47, "%s %s user%u with password %u, and has had change %u", n->name,
             works ? "accepts" : "refuses", l.name, l.password, floor);
    return floor;
}

/* --- logins on the local ports --------------------------------------------------------------- */

static void guest_close(struct users_node *un)
{
    if (un->has_guest)
        session_close(&un->guest);
    un->has_guest = false;
}

static void log_in(struct sim *s, struct sim_node *n, struct login l)
{
    const struct replica *r = &n->node->replica;
    struct users_node *un = &users_of(s)->nodes[n->index];
    char line[48];
    if (is_in_file(s, l.name) && r->joining) /* it cannot know yet whether its file is outdated */
        return;
    snprintf(line, sizeof line, "AUTH user%u %u", l.name, l.password);
    bool works = requests_ask(s, n, line) != nullptr;
    const char *reply = (const char *)buffer_bytes(&s->scratch).data;
    const struct stored_users *stored = &n->node->clients.stored;
    /* Users that were lost for lack of memory cannot be made again from torn pages. */
    bool awaits_pages =
        plan_has(&s->plan, FAULT_ALLOCATION) && stored->are_missing && stored->form == ACL_TORN;
    bool lacks_memory =
        awaits_pages || (n->failing_until_ms > s->now_ms && oplog_lacks_users(&r->log));
    if (reply[0] != 0 && (strstr(reply, "LOADING") == reply) != (r->joining || lacks_memory))
        sim_fail(s, 47, "%s %s, and answers a login with '%s'", n->name,
                 r->joining ? "joins" : "has joined", reply);
    un->floor = judge(s, n, un->floor, l, reply);
    if (!works || un->has_guest)
        return;
    session_init(&un->guest, &n->node->clients);
    local_send(s, n, &un->guest, line);
    un->has_guest = true;
    un->guest_has_lagged = n->node->clients.stored.is_late;
    un->guest_name = l.name;
    un->guest_since = un->floor;
}

/* A node that catches up cannot tell whether a login came before the change of its password. */
static bool guest_may_be_outdated(const struct users_run *run, const struct users_node *un)
{
    for (uint32_t i = un->guest_since + 1; un->guest_has_lagged && i <= run->count; i++) {
        if (run->changes[i].is_committed && run->changes[i].name == un->guest_name)
            return true;
    }
    return false;
}

/* A connection ends with its user, or with a change that its node has missed, and only then. */
static void check_guest(struct sim *s, const struct sim_node *n)
{
    const struct users_run *run = users_of(s);
    struct users_node *un = &users_of(s)->nodes[n->index];
    if (!un->has_guest || s->leader->excused)
        return;
    un->guest_has_lagged = un->guest_has_lagged || n->node->clients.stored.is_late;
    if (!un->guest.killed && was_deleted(run, un->guest_name, un->guest_since, un->floor))
        sim_fail(s, 47, "%s keeps a connection of user%u after its delete", n->name,
                 un->guest_name);
    if (un->guest.killed && !plan_has(&s->plan, FAULT_ALLOCATION) &&
        !guest_may_be_outdated(run, un) &&
        !was_deleted(run, un->guest_name, un->guest_since, run->count))
        sim_fail(s, 47, "%s closes a connection of user%u without a delete", n->name,
                 un->guest_name);
    if (un->guest.killed)
        guest_close(un);
}

static struct login draw_login(struct sim *s)
{
    const struct users_run *run = users_of(s);
    uint32_t back = leader_draw(s, RECENT_CHANGES);
    const struct user_change *c = &run->changes[run->count > back ? run->count - back : 0];
    if (is_in_file(s, c->name) && (c->password == 0 || back % 2 == 1))
        return (struct login){0, FILE_PASSWORD};
    return (struct login){c->name, c->password != 0 ? c->password : UINT32_MAX};
}

/* --- changes on the leader ports ------------------------------------------------------------- */

static void admin_close(struct users_node *un)
{
    if (!un->admin.open)
        return;
    session_close(&un->admin.session);
    buffer_close(&un->admin.arrived);
    un->admin.open = false;
}

/* The fourth word has the number of the request, which is also the new password. The login after a delete uses the last one. */
static void write_change(struct sim *s, struct users_node *un, struct buffer *text)
{
    struct users_run *run = users_of(s);
    uint32_t name = leader_draw(s, USER_NAMES);
    bool deletes = run->passwords[name] != 0 && leader_draw(s, 3) == 0 && !is_in_file(s, name);
    un->number = ++run->requests;
    un->change = 0;
    run->passwords[name] = deletes ? run->passwords[name] : un->number;
    un->login = (struct login){name, run->passwords[name]};
    if (deletes)
        buffer_printf(text, "ACL DELUSER user%u x%u", name, un->number);
    else
        buffer_printf(text, "ACL SETUSER user%u >%u reset on >%u", name, un->number, un->number);
    if (!deletes && name > 0 && plan_has(&s->plan, FAULT_BIG_VALUES) && leader_draw(s, 4) == 0)
        buffer_printf(text, " ~%0*u", (int)LONG_RULE_BYTES, 0u);
    buffer_printf(text, ";AUTH user%u %u", name, un->login.password);
    buffer_append(text, bytes_of("", 1));
}

void users_step(struct sim *s, struct sim_node *n)
{
    struct users_run *run = users_of(s);
    if (run == nullptr || s->healing || run->nodes[n->index].admin.open ||
        run->count + SIM_NODES_MAX >= USER_CHANGES_MAX || leader_draw(s, CHANGE_ONE_IN) != 0)
        return;
    struct users_node *un = &run->nodes[n->index];
    struct buffer text;
    session_init(&un->admin.session, &n->node->clients);
    buffer_init(&un->admin.arrived, &s->plain);
    un->admin.open = true;
    un->is_answered = false;
    if (!route_begin(&un->admin.session)) {
        admin_close(un);
        return;
    }
    buffer_init(&text, &s->plain);
    write_change(s, un, &text);
    un->sent_ms = s->now_ms;
    /* Chance rarely lets memory run out just when a node merges the change of its own client. */
    if (plan_has(&s->plan, FAULT_ALLOCATION) && n->failing_until_ms <= s->now_ms &&
        leader_draw(s, 2) == 0 && !s->leader->owes_all) {
        sim_tell(s, "%s: allocations fail", n->name);
        n->failing_until_ms = s->now_ms + SCARCE_MS;
    }
    sim_tell(s, "%s: %.40s", n->name, (const char *)buffer_bytes(&text).data);
    local_send(s, n, &un->admin.session, (const char *)buffer_bytes(&text).data);
    buffer_close(&text);
}

/* True if the command has failed, and has left the table in this form. */
static bool has_failed_in(struct sim *s, const struct command_call *call, enum acl_form form)
{
    struct buffer table;
    if (call->reply->errors == 0)
        return false;
    buffer_init(&table, &s->plain);
    bool has_form = acl_record_read(call->replica->store, &table) == form;
    buffer_close(&table);
    return has_form;
}

void users_note_change(struct sim *s, const struct command_call *call)
{
    struct users_run *run = users_of(s);
    const struct replica *r = call->replica;
    /* If memory runs out while a command splits a whole table, no root names the pages that it has written. */
    if (r->request.written == 0 || run->count + 1 == USER_CHANGES_MAX ||
        has_failed_in(s, call, ACL_WHOLE))
        return;
    struct user_change c = {.origin = replica_writer(r), .stamp = r->request.written};
    uint64_t number = 0;
    (void)bytes_parse_u64(bytes_after(call->words[3], 1), &number);
    c.name = (uint32_t)(call->words[2].data[strlen("user")] - '0');
    c.password = command_word_is(call, 1, "SETUSER") ? (uint32_t)number : 0;
    c.request = (uint32_t)number;
    c.lacks_root = has_failed_in(s, call, ACL_TORN);
    run->changes[++run->count] = c;
    sim_tell(s, "%s: runs change %u: user%u gets password %u", r->config.name, run->count, c.name,
             c.password);
    for (struct users_node *un = run->nodes; un < run->nodes + s->size; un++) {
        /* A deposed leader may still run a request that the next one has answered. */
        if (un->number == number && !un->is_answered)
            un->change = run->count;
    }
}

/* The client's own node must have the change, unless the leader has given up waiting for it. */
static void take_ok(struct sim *s, struct sim_node *n, bool has_changed)
{
    struct users_run *run = users_of(s);
    struct users_node *un = &run->nodes[n->index];
    if (un->change == 0 || s->leader->excused)
        return;
    for (uint32_t i = un->change; i > 0 && !run->changes[un->change].is_committed; i--) {
        if (run->changes[i].request == un->number && run->changes[i].is_committed)
            un->change = i;
    }
    if (run->changes[un->change].is_committed != has_changed)
        sim_fail(s, 47, "%s answers change %u %s", n->name, un->change,
                 has_changed ? "before its commit" : "as if it had found no user");
    if (!has_changed) { /* only a deposed leader has deleted the user for this request */
        un->change = 0;
        return;
    }
    uint64_t wait_ms = s->plan.min_acks > 0 ? n->config.ack_timeout_ms : STORED_USERS_WAIT_MS;
    if (s->now_ms - un->sent_ms >= wait_ms)
        return;
    un->floor = un->change > un->floor ? un->change : un->floor;
    log_in(s, n, un->login);
}

static void read_admin(struct sim *s, struct sim_node *n)
{
    struct users_node *un = &users_of(s)->nodes[n->index];
    struct buffer *arrived = &un->admin.arrived, text;
    bool is_done = false;
    buffer_init(&text, &s->plain);
    for (size_t size; !is_done && (size = requests_parse_reply(buffer_bytes(arrived), &text)) > 0;
         buffer_truncate(&text, 0)) {
        const char *reply = (const char *)buffer_bytes(&text).data;
        is_done = un->is_answered || buffer_bytes(arrived).data[0] == '-';
        if (un->is_answered)
            (void)judge(s, n, un->change, un->login, reply);
        else if (!is_done)
            take_ok(s, n, strncmp(reply, "0 ", 2) != 0);
        un->is_answered = true;
        buffer_consume(arrived, size);
    }
    buffer_close(&text);
    if (is_done || session_finished(&un->admin.session))
        admin_close(un);
}

/* --- a node ---------------------------------------------------------------------------------- */

void users_slow_down(struct sim *s, const struct sim_node *n)
{
    sim_tell(s, "the links to %s get slow", n->name);
    for (uint32_t i = 0; i < s->size; i++)
        s->bytes_per_s[i][n->index] = 2 * LONG_RULE_BYTES;
}

void users_turn(struct sim *s, struct sim_node *n)
{
    struct users_run *run = users_of(s);
    uint64_t fail_one_in = s->allocator.fail_one_in;
    if (run == nullptr)
        return;
    s->allocator.fail_one_in = 0;
    note_commits(s, n);
    note_unmerged(s, n);
    check_guest(s, n);
    if (run->nodes[n->index].admin.open)
        read_admin(s, n);
    if (!s->healing && leader_draw(s, LOGIN_ONE_IN) == 0)
        log_in(s, n, draw_login(s));
    s->allocator.fail_one_in = fail_one_in;
}

void users_close_clients(struct sim *s, const struct sim_node *n)
{
    struct users_run *run = users_of(s);
    if (run == nullptr || n->node == nullptr)
        return;
    struct users_node *un = &run->nodes[n->index];
    if (!(n->disk.dying && n->disk.memory.copied)) /* else its turn has run on after its death */
        note_commits(s, n);
    admin_close(un);
    guest_close(un);
    un->covered = un->floor = 0;
}

void users_check_end(struct sim *s, struct sim_node *n)
{
    struct users_run *run = users_of(s);
    if (run == nullptr)
        return;
    struct users_node *un = &run->nodes[n->index];
    char line[48];
    for (un->floor = run->count; un->floor > 0 && !run->changes[un->floor].is_committed;)
        un->floor--;
    for (uint32_t i = 1; i <= run->count; i++) {
        if (run->changes[i].password != 0)
            log_in(s, n, (struct login){run->changes[i].name, run->changes[i].password});
    }
    if (is_in_file(s, 0))
        log_in(s, n, (struct login){0, FILE_PASSWORD});
    guest_close(un);
    if (!is_in_file(s, 0))
        return;
    load_acl_file(s, n, FILE_PASSWORD + 1);
    snprintf(line, sizeof line, "AUTH user0 %u", FILE_PASSWORD + 1);
    if (requests_ask(s, n, line) == nullptr)
        sim_fail(s, 47, "%s refuses the password of its changed file", n->name);
}
