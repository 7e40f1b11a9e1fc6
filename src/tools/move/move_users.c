#include "move_users.h"

#include "../shared/node_users.h"
#include "kv/base/fields.h"
#include "user_comparison.h"

#include "kv/base/glob.h"
#include "kv/client/stored_users.h"
#include "kv/client/token_logins.h"
#include "kv/client/users.h"
#include "kv/options/escape.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <stdlib.h>

#define SHOWN_NAME_BYTES 200u
#define BIRTH_BYTES      20u /* what a line of the record has beyond a line of a list */

#define SKIP_ALL "add --skip-user '*'"

/* The users of both sides at one moment. */
struct user_lists {
    struct move *m;
    bool is_check; /* the first one of the run */
    struct node_users node;
    struct user_table redis, of_files, stored; /* `stored` becomes what the cluster must store */
    bool changes;
    size_t replaced; /* stored users that --flush deletes or changes */
};

/* --- names and messages ----------------------------------------------------------------------- */

static bool is_default_name(struct bytes name)
{
    return bytes_equal(name, bytes_text(USER_DEFAULT));
}

static bool is_skipped(struct move *m, struct bytes name)
{
    bool matches = false;
    for (size_t i = 0; !matches && i < m->request.skipped_user_count; i++) {
        struct glob g;
        matches = glob_init(&g, bytes_text(m->request.skipped_users[i]), false, &m->allocator) &&
                  name.size <= GLOB_TEXT_BYTES_MAX && glob_matches(&g, name);
        glob_close(&g);
    }
    return matches;
}

static bool skips_all(const struct move *m)
{
    for (size_t i = 0; i < m->request.skipped_user_count; i++) {
        if (strcmp(m->request.skipped_users[i], "*") == 0)
            return true;
    }
    return false;
}

static const char *show_name(struct bytes name, char shown[SHOWN_NAME_BYTES])
{
    escape_text(shown, SHOWN_NAME_BYTES, (const char *)name.data, name.size, ESCAPE_TEXT);
    return shown;
}

static void object_to_user(struct user_lists *l, const struct remote *side, struct bytes name,
                           const char *problem, const char *advice)
{
    char shown[SHOWN_NAME_BYTES];
    show_name(name, shown);
    steps_object(&l->m->steps, STATUS_FAILED, side->name,
                 "its user \"%s\" %s. %s, or add --skip-user '%s'", shown, problem, advice, shown);
}

/* For a user that the operator keeps by hand. It may differ on purpose. */
static void warn_of_user(struct user_lists *l, const struct remote *side, struct bytes name,
                         const char *problem, const char *advice)
{
    char shown[SHOWN_NAME_BYTES];
    if (l->is_check)
        move_say(l->m, "Warning: the user \"%s\" of %s %s. %s, unless you mean this.",
                 show_name(name, shown), side->name, problem, advice);
}

static void run_out_of_memory(struct user_lists *l)
{
    steps_object(&l->m->steps, STATUS_FAILED, nullptr, "this program is out of memory");
}

/* --- reading ---------------------------------------------------------------------------------- */

/* line: NAME RULES. */
static void take_user(struct user_lists *l, struct user_table *table, struct bytes line,
                      bool has_all_channels)
{
    struct move *m = l->m;
    struct rule_error error = {.is_out_of_memory = true};
    char problem[USER_ERROR_BYTES];
    struct bytes name = bytes_take_until(&line, ' ');
    if (user_table_find(table, name) != nullptr || (table != &l->stored && is_skipped(m, name)))
        return;
    if (stored_lines_take_replaces(&line) != 0) /* `of_files` has it, and the node keeps it */
        return;
    struct user *u = user_new(&m->allocator, name, USER_STORED);
    if (u != nullptr && has_all_channels)
        user_begin_with_all_channels(u);
    if (u != nullptr && user_apply_line(u, &m->users.comparison->commands, line, &error)) {
        if (!user_table_add(table, u))
            run_out_of_memory(l);
        return;
    }
    user_free(u);
    if (error.is_out_of_memory) {
        run_out_of_memory(l);
        return;
    }
    snprintf(problem, sizeof problem, "has the rule %s, which simple-kv refuses (%.150s)",
             error.rule, error.reason);
    object_to_user(l, table == &l->redis ? m->redis : m->node, name, problem, "Change the rule");
}

static void take_list(struct user_lists *l, struct user_table *table, struct bytes list)
{
    while (list.size > 0)
        take_user(l, table, bytes_take_until(&list, '\n'), false);
}

/* Returns false if Redis does not show its users. Before version 6, it has no named ones. */
static bool read_redis_users(struct user_lists *l)
{
    struct remote *redis = l->m->redis;
    uint64_t major = 0, minor = 0;
    struct bytes version = fields_text(remote_try(redis, "INFO server").text, "redis_version");
    bytes_parse_u64(bytes_take_until(&version, '.'), &major);
    bytes_parse_u64(bytes_take_until(&version, '.'), &minor);
    remote_ask(redis, "ACL LIST", 0, nullptr);
    struct upstream_reply a = remote_read_any(redis);
    for (int64_t left = a.kind == '*' ? a.number : 0; left > 0 && redis->status == 0; left--) {
        struct bytes line = remote_read(redis, '$').text;
        bytes_take_until(&line, ' ');
        take_user(l, &l->redis, line, major == 6 && minor < 2); /* it has no rules for channels */
    }
    return a.kind == '*' || major < 6;
}

/* --- comparing -------------------------------------------------------------------------------- */

/* Returns what a client of the user `from` would lack as the user `to`, or NULL. Both may be NULL. */
static const char *find_loss(const struct user_lists *l, const struct user *from,
                             const struct user *to)
{
    if (!user_comparison_may_log_in(from))
        return nullptr;
    if (to == nullptr || !to->is_on)
        return to == nullptr ? "is missing" : "is off";
    if (!user_comparison_keeps_passwords(from, to))
        return from->nopass ? "needs a password, unlike that of the source"
                            : "lacks a password that the source accepts";
    return user_comparison_keeps_rights(l->m->users.comparison, from, to)
               ? nullptr
               : "lacks rights that it has at the source";
}

static void warn_of_gain(struct user_lists *l, const struct user *from, const struct user *to)
{
    char shown[SHOWN_NAME_BYTES];
    if (l->is_check && find_loss(l, to, from) != nullptr)
        move_say(l->m, "Warning: the user \"%s\" of %s allows logins or rights that %s does not.",
                 show_name(to->name, shown), l->m->mirror.target.name, l->m->mirror.source.name);
}

/* The cluster password also logs in as "default", but no list shows it. It may be the one with which this program logs in. */
static void compare_default(struct user_lists *l)
{
    struct move *m = l->m;
    bool in = m->request.is_inward;
    struct user *theirs = user_table_find(&l->redis, bytes_text(USER_DEFAULT));
    struct user *ours = user_table_find(&l->of_files, bytes_text(USER_DEFAULT));
    const char *password = m->request.node.password, *login = m->request.node.user;
    uint8_t digest[USER_DIGEST_BYTES];
    if (theirs == nullptr || ours == nullptr)
        return;
    SHA256((const uint8_t *)password, strlen(password), digest);
    bool is_hidden = password[0] != '\0' &&
                     (login[0] == '\0' || strcmp(login, USER_DEFAULT) == 0) && !ours->nopass &&
                     !user_comparison_has_digest(ours, digest);
    if (is_hidden && in && user_password_count(theirs) == 1 &&
        user_comparison_has_digest(theirs, digest))
        return;
    if (is_hidden && (user_password_count(ours) == 0 || user_comparison_has_digest(theirs, digest)))
        buffer_append(&ours->digests, bytes_of(digest, sizeof digest));
    ours->nopass |= l->node.is_open && theirs->nopass;
    const struct user *from = in ? theirs : ours, *to = in ? ours : theirs;
    const char *loss = find_loss(l, from, to);
    if (loss == nullptr && to->nopass && from->is_on && user_password_count(from) > 0)
        loss = "has no password, so it answers AUTH with an error";
    if (loss == nullptr)
        warn_of_gain(l, from, to);
    else
        warn_of_user(l, &m->mirror.target, to->name, loss,
                     in ? "Give the nodes the password and the rules of Redis "
                          "(docs/guide/security.md)"
                        : "Change it in Redis");
}

/* --- the way back ----------------------------------------------------------------------------- */

static const struct user *find_at_node(const struct user_lists *l, struct bytes name)
{
    const struct user *u = user_table_find(&l->of_files, name);
    return u != nullptr ? u : user_table_find(&l->stored, name);
}

/* Without stored users, the operator keeps those of both sides by hand. */
static void report_at_redis(struct user_lists *l, struct bytes name, const char *problem,
                            const char *advice)
{
    if (l->node.version != 0)
        object_to_user(l, l->m->redis, name, problem, advice);
    else
        warn_of_user(l, l->m->redis, name, problem, advice);
}

static void compare_at_redis(struct user_lists *l, struct bytes name)
{
    struct move *m = l->m;
    if (is_default_name(name) || is_skipped(m, name))
        return;
    const struct user *ours = find_at_node(l, name), *theirs = user_table_find(&l->redis, name);
    const char *loss = find_loss(l, ours, theirs);
    if (loss != nullptr)
        report_at_redis(l, name, loss, "Give Redis its line of the node's ACL LIST");
    else if (ours == nullptr && theirs != nullptr &&
             bytes_equal(name, bytes_text(m->request.redis.user)))
        warn_of_gain(l, ours, theirs); /* the move needs this one */
    else if (find_loss(l, theirs, ours) != nullptr)
        report_at_redis(l, name,
                        ours == nullptr
                            ? "can log in, but the cluster has deleted it, or never had it"
                            : "allows logins or rights that the cluster does not",
                        ours == nullptr ? "Delete it in Redis, its replicas and their files"
                                        : "Change it in Redis, its replicas and their files");
}

static void compare_way_back(struct user_lists *l)
{
    const struct user_table *tables[] = {&l->of_files, &l->stored, &l->redis};
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        for (const struct user *u = tables[i]->oldest; u != nullptr; u = u->newer)
            compare_at_redis(l, u->name);
    }
}

/* --- the way in ------------------------------------------------------------------------------- */

static bool has_equal_rules(struct user_lists *l, const struct user *a, const struct user *b)
{
    struct buffer text;
    buffer_init(&text, &l->m->allocator);
    user_describe(a, &text);
    size_t size = buffer_size(&text);
    user_describe(b, &text);
    struct bytes both = buffer_bytes(&text);
    bool is_equal =
        !buffer_failed(&text) && bytes_equal(bytes_of(both.data, size), bytes_after(both, size));
    buffer_close(&text);
    return is_equal;
}

/* From now on, this run lets the stored user of this name follow Redis. */
static void follow_user(struct user_lists *l, struct bytes name)
{
    if (key_names_add(&l->m->users.followed, name) < 0)
        run_out_of_memory(l);
}

/* Nothing shows whether an earlier move has stored the user, or the operator. Returns false after an objection. */
static bool drop_stored(struct user_lists *l, struct user *u, const char *problem)
{
    struct move *m = l->m;
    bool is_own = bytes_equal(u->name, bytes_text(m->request.node.user));
    bool is_followed = key_names_has(&m->users.followed, u->name);
    if (is_own || (!is_followed && !m->request.flushes)) {
        object_to_user(l, m->node, u->name, problem,
                       is_own ? "Log in to the node as another user"
                              : "To make it as in Redis, add --flush");
        return false;
    }
    l->replaced += !is_followed;
    l->changes = true;
    follow_user(l, u->name);
    user_table_remove(&l->stored, u);
    user_free(u);
    return true;
}

static void plan_user(struct user_lists *l, const struct user *u)
{
    struct move *m = l->m;
    const struct user *of_file = user_table_find(&l->of_files, u->name);
    struct user *stored = user_table_find(&l->stored, u->name);
    if (of_file != nullptr) {
        const char *loss = find_loss(l, u, of_file);
        if (loss != nullptr)
            warn_of_user(l, m->node, u->name, loss, "Change or delete it in the nodes' files");
        else
            warn_of_gain(l, u, of_file);
    } else if (stored != nullptr && has_equal_rules(l, u, stored)) {
        follow_user(l, u->name);
    } else if (stored == nullptr || drop_stored(l, stored, "differs from that of Redis")) {
        struct user *copy = user_copy(u);
        if (copy == nullptr || !user_table_add(&l->stored, copy))
            run_out_of_memory(l);
        /* Until the switch, the operator could still store another user of this name. */
        if (!l->is_check)
            follow_user(l, u->name);
        l->changes = true;
    }
}

/* The logins of gateway tokens stay: applications need them after the switch. */
static void plan_way_in(struct user_lists *l)
{
    for (struct user *u = l->stored.oldest, *next; u != nullptr; u = next) {
        next = u->newer;
        if (user_table_find(&l->redis, u->name) == nullptr && !is_skipped(l->m, u->name) &&
            !token_is_login(u->name) &&
            (l->is_check || key_names_has(&l->m->users.followed, u->name)))
            drop_stored(l, u, "is not in Redis, which may have deleted it");
    }
    for (const struct user *u = l->redis.oldest; u != nullptr; u = u->newer) {
        if (!is_default_name(u->name))
            plan_user(l, u);
    }
}

static int order_by_name(const void *a, const void *b)
{
    return bytes_compare((*(const struct user *const *)a)->name,
                         (*(const struct user *const *)b)->name);
}

static void list_stored(struct user_lists *l, struct buffer *list)
{
    size_t count = 0;
    const struct user **sorted = (const struct user **)calloc(l->stored.count + 1, sizeof(void *));
    if (sorted == nullptr) {
        run_out_of_memory(l);
        return;
    }
    for (const struct user *u = l->stored.oldest; u != nullptr; u = u->newer)
        sorted[count++] = u;
    qsort((void *)sorted, count, sizeof(void *), order_by_name);
    for (size_t i = 0; i < count; i++) {
        buffer_append(list, sorted[i]->name);
        buffer_append_text(list, " ");
        user_describe(sorted[i], list);
        buffer_append_text(list, "\n");
    }
    free((void *)sorted);
    if (buffer_failed(list))
        run_out_of_memory(l);
    else if (buffer_size(list) + count * BIRTH_BYTES > STORED_USERS_BYTES_MAX)
        steps_object(&l->m->steps, STATUS_FAILED, l->m->redis->name,
                     "its users take more than the %u KiB that a cluster stores. Leave some out "
                     "with --skip-user",
                     STORED_USERS_BYTES_MAX >> 10);
}

/* Uses a new connection, because a change of the leader closes it. */
static void send_to_leader(struct user_lists *l, struct bytes list)
{
    struct remote leader;
    move_connect_to_leader(l->m, &leader);
    remote_run(&leader, "TRANSFER STATUS"); /* the list may then exceed --max-value */
    node_users_replace(&leader, l->node.version, list);
    steps_take_failure(&l->m->steps, &leader, "to move without the users of Redis, " SKIP_ALL);
    remote_close(&leader);
}

static void store_plan(struct user_lists *l)
{
    struct move *m = l->m;
    struct buffer list;
    buffer_init(&list, &m->allocator);
    list_stored(l, &list);
    if (l->is_check) {
        send_to_leader(l, buffer_bytes(&l->node.stored));
        if (l->replaced > 0 && m->steps.status == 0)
            move_say(m, "%s: at the switch, --flush deletes or changes stored users: %zu",
                     m->node->name, l->replaced);
    } else if (m->steps.status == 0) {
        send_to_leader(l, buffer_bytes(&list));
        if (m->steps.status == 0)
            move_say(m, "Users copied. The cluster stores: %zu", l->stored.count);
    }
    buffer_close(&list);
}

/* --- both ways -------------------------------------------------------------------------------- */

static void judge_lists(struct user_lists *l)
{
    struct move *m = l->m;
    bool in = m->request.is_inward, is_shown = read_redis_users(l);
    take_list(l, &l->of_files, buffer_bytes(&l->node.of_files));
    take_list(l, &l->stored, buffer_bytes(&l->node.stored));
    if (m->redis->status != 0 || m->node->status != 0)
        return;
    if (!is_shown && !in && l->node.version != 0)
        steps_object(&m->steps, STATUS_SERVER, m->redis->name,
                     "it lacks or forbids ACL LIST, so its users are unknown. Allow it, or see to "
                     "the users yourself, and " SKIP_ALL);
    else if (!is_shown && l->is_check)
        move_say(m,
                 "Warning: %s lacks or forbids ACL LIST, so this move copies and checks no users.",
                 m->redis->name);
    if (!is_shown)
        return;
    compare_default(l);
    if (in)
        plan_way_in(l);
    else
        compare_way_back(l);
    if (l->changes)
        store_plan(l);
}

static void compare_users(struct move *m, bool is_check)
{
    struct user_lists l = {.m = m, .is_check = is_check};
    if (skips_all(m))
        return;
    if (m->users.comparison == nullptr) {
        m->users.comparison = calloc(1, sizeof *m->users.comparison);
        if (m->users.comparison == nullptr) {
            run_out_of_memory(&l);
            return;
        }
        user_comparison_init(m->users.comparison, m->redis);
    }
    node_users_read(&l.node, m->node);
    if (m->node->status == 0 || m->request.is_inward)
        judge_lists(&l);
    node_users_close(&l.node);
    user_table_close(&l.redis);
    user_table_close(&l.of_files);
    user_table_close(&l.stored);
}

void move_users_check(struct move *m)
{
    compare_users(m, true);
}

bool move_users_settle(struct move *m)
{
    if (move_check_sides(m))
        compare_users(m, false);
    return m->steps.status == 0;
}

void move_users_settle_last(struct move *m)
{
    if (mirror_is_intact(&m->mirror))
        compare_users(m, false);
    if (m->steps.status != 0)
        remote_fail(&m->mirror.target, m->steps.status, "users have changed during the switch");
}

void move_users_tell_stored(struct move *m)
{
    struct upstream_reply a = remote_try(m->node, "ACL STORED");
    if (a.kind == '*' && a.number > 0)
        move_say(m, "%s keeps its stored users (%" PRId64 "). ACL STORED lists them.",
                 m->node->name, a.number);
}

void move_users_close(struct move *m)
{
    free(m->users.comparison);
    key_names_clear(&m->users.followed);
}
