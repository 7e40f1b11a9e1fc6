/* CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. */
#include "client_tracking.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"

#define SWITCH_TEXT                                                                                \
    "before disabling tracking for this client, and then re-enabling it with a different mode."

/* The words of CLIENT TRACKING. */
struct tracking_options {
    struct tracking_mode mode;
    struct bytes prefixes[TRACKER_PREFIXES_MAX];
    size_t prefix_count;
};

/* --- TRACKING -------------------------------------------------------------------------------- */

static bool may_close_others(const struct command_call *call)
{
    const struct user *u = call->session->user;
    return user_has_command(u, subcommand_find(call->command, bytes_text("KILL"))) &&
           user_has_all_keys(u, KEY_READ_WRITE);
}

/* An id of the other port comes from another node, unless this one happens to lead. Only a user who may close a connection
 * of another user may send messages to it. */
static bool may_redirect(const struct command_call *call, const struct session *to)
{
    const struct session *s = call->session;
    return to != nullptr && to->of_leader_port == s->of_leader_port &&
           (to->route == nullptr || to->route->state == ROUTE_LED) &&
           client_id_is_believed(s, to) && (to->user == s->user || may_close_others(call));
}

static bool read_redirect(struct command_call *call, size_t index, struct tracking_mode *mode)
{
    int64_t id;
    if (mode->redirect != 0) {
        reply_error(call->reply, "A client can only redirect to a single other client");
        return false;
    }
    if (!command_integer(call, index, &id))
        return false;
    mode->redirect = (uint64_t)id;
    mode->target = clients_find(call->clients, mode->redirect);
    if (may_redirect(call, mode->target))
        return true;
    reply_error(call->reply, "The client ID you want redirect to does not exist");
    return false;
}

static bool read_prefix(struct command_call *call, size_t index, struct tracking_options *o)
{
    const struct tracker *t = call->session->tracker;
    if (o->prefix_count + (t != nullptr ? tracker_prefix_count(t) : 0) >= TRACKER_PREFIXES_MAX ||
        call->words[index].size > TRACKED_PREFIX_BYTES_MAX) {
        reply_error(call->reply, "a client can track at most %u prefixes, each of at most %u bytes",
                    TRACKER_PREFIXES_MAX, TRACKED_PREFIX_BYTES_MAX);
        return false;
    }
    o->prefixes[o->prefix_count++] = call->words[index];
    return true;
}

/* Reads the options, or replies with an error. */
static bool read_tracking_options(struct command_call *call, struct tracking_options *o)
{
    bool read = true;
    for (size_t i = 3; read && i < call->word_count; i++) {
        bool has_value = i + 1 < call->word_count;
        if (has_value && command_word_is(call, i, "REDIRECT")) {
            read = read_redirect(call, ++i, &o->mode);
        } else if (has_value && command_word_is(call, i, "PREFIX")) {
            read = read_prefix(call, ++i, o);
        } else if (command_word_is(call, i, "BCAST")) {
            o->mode.bcast = true;
        } else if (command_word_is(call, i, "OPTIN")) {
            o->mode.optin = true;
        } else if (command_word_is(call, i, "OPTOUT")) {
            o->mode.optout = true;
        } else if (command_word_is(call, i, "NOLOOP")) {
            o->mode.noloop = true;
        } else {
            reply_error_syntax(call->reply);
            read = false;
        }
    }
    return read;
}

/* Returns why the options do not fit together, or do not fit the client's mode. NULL if they do. */
static const char *mode_refusal(const struct tracker *t, const struct tracking_options *o)
{
    const struct tracking_mode *m = &o->mode;
    if (!m->bcast && o->prefix_count > 0)
        return "PREFIX option requires BCAST mode to be enabled";
    if (t != nullptr && t->mode.bcast != m->bcast)
        return "You can't switch BCAST mode on/off " SWITCH_TEXT;
    if (m->bcast && (m->optin || m->optout))
        return "OPTIN and OPTOUT are not compatible with BCAST";
    if (m->optin && m->optout)
        return "You can't specify both OPTIN mode and OPTOUT mode";
    if (t != nullptr && ((m->optin && t->mode.optout) || (m->optout && t->mode.optin)))
        return "You can't switch OPTIN/OPTOUT mode " SWITCH_TEXT;
    return nullptr;
}

/* If one prefix begins with the other, replies with an error and returns true. */
static bool refuse_overlap(struct command_call *call, struct bytes a, const char *which,
                           struct bytes b)
{
    size_t size = a.size < b.size ? a.size : b.size;
    if (!bytes_equal(bytes_of(a.data, size), bytes_of(b.data, size)))
        return false;
    reply_error(call->reply,
                "Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must "
                "not overlap.",
                (int)(a.size < 128 ? a.size : 128), (const char *)a.data, which,
                (int)(b.size < 128 ? b.size : 128), (const char *)b.data);
    return true;
}

static bool refuse_overlaps(struct command_call *call, const struct tracking_options *o)
{
    const struct tracker *t = call->session->tracker;
    for (size_t i = 0; i < o->prefix_count; i++) {
        for (size_t k = 0; t != nullptr && k < tracker_prefix_count(t); k++) {
            if (refuse_overlap(call, o->prefixes[i], "an existing",
                               tracked_prefix_name(tracker_prefix(t, k))))
                return true;
        }
        for (size_t k = i + 1; k < o->prefix_count; k++) {
            if (refuse_overlap(call, o->prefixes[i], "another provided", o->prefixes[k]))
                return true;
        }
    }
    return false;
}

static bool has_empty_prefix(const struct tracker *t)
{
    for (size_t i = 0; t != nullptr && i < tracker_prefix_count(t); i++) {
        if (tracker_prefix(t, i)->size == 0)
            return true;
    }
    return false;
}

static void turn_tracking_on(struct command_call *call, struct tracking_options *o)
{
    struct session *s = call->session;
    const char *refusal = mode_refusal(s->tracker, o);
    if (refusal != nullptr) {
        reply_error(call->reply, "%s", refusal);
        return;
    }
    if (refuse_overlaps(call, o))
        return;
    if (o->mode.bcast && o->prefix_count == 0 && !has_empty_prefix(s->tracker))
        o->prefixes[o->prefix_count++] = bytes_text("");
    if (tracking_begin(s, &o->mode, o->prefixes, o->prefix_count))
        reply_ok(call->reply);
    else if (call->clients->tracking.prefixes.count + o->prefix_count > TRACKED_PREFIXES_MAX)
        reply_error(call->reply,
                    "the clients of a node can track at most %u different prefixes; use fewer and "
                    "shorter ones",
                    TRACKED_PREFIXES_MAX);
    else
        reply_error(call->reply, "out of memory");
}

void cmd_client_tracking(struct command_call *call)
{
    struct tracking_options o = {.prefix_count = 0};
    if (!read_tracking_options(call, &o))
        return;
    if (command_word_is(call, 2, "ON")) {
        turn_tracking_on(call, &o);
    } else if (command_word_is(call, 2, "OFF")) {
        tracking_end(call->session);
        reply_ok(call->reply);
    } else {
        reply_error_syntax(call->reply);
    }
}

/* --- the other subcommands ------------------------------------------------------------------- */

void cmd_client_caching(struct command_call *call)
{
    struct tracker *t = call->session->tracker;
    bool yes = command_word_is(call, 2, "YES");
    if (t == nullptr) {
        reply_error(call->reply, "CLIENT CACHING can be called only when the client is in tracking "
                                 "mode with OPTIN or OPTOUT mode enabled");
    } else if (!yes && !command_word_is(call, 2, "NO")) {
        reply_error_syntax(call->reply);
    } else if (!(yes ? t->mode.optin : t->mode.optout)) {
        reply_error(call->reply,
                    "CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
                    yes ? "YES" : "NO", yes ? "OPTIN" : "OPTOUT");
    } else {
        t->caching = true;
        reply_ok(call->reply);
    }
}

int64_t client_redirect(const struct session *s)
{
    return s->tracker == nullptr ? -1 : (int64_t)s->tracker->mode.redirect;
}

void cmd_client_getredir(struct command_call *call)
{
    reply_number(call->reply, client_redirect(call->session));
}

static void reply_tracking_flags(struct reply *reply, const struct tracker *t)
{
    const char *flags[6] = {t == nullptr ? "off" : "on"};
    size_t count = 1;
    if (t != nullptr && t->mode.bcast)
        flags[count++] = "bcast";
    if (t != nullptr && (t->mode.optin || t->mode.optout)) {
        flags[count++] = t->mode.optin ? "optin" : "optout";
        if (t->caching)
            flags[count++] = t->mode.optin ? "caching-yes" : "caching-no";
    }
    if (t != nullptr && t->mode.noloop)
        flags[count++] = "noloop";
    if (t != nullptr && t->is_broken)
        flags[count++] = "broken_redirect";
    reply_set(reply, count);
    for (size_t i = 0; i < count; i++)
        reply_value_text(reply, flags[i]);
}

void cmd_client_trackinginfo(struct command_call *call)
{
    const struct tracker *t = call->session->tracker;
    size_t count = t == nullptr ? 0 : tracker_prefix_count(t);
    reply_map(call->reply, 3);
    reply_value_text(call->reply, "flags");
    reply_tracking_flags(call->reply, t);
    reply_value_text(call->reply, "redirect");
    reply_number(call->reply, client_redirect(call->session));
    reply_value_text(call->reply, "prefixes");
    reply_list(call->reply, count);
    for (size_t i = 0; i < count; i++)
        reply_key(call->reply, tracked_prefix_name(tracker_prefix(t, i)));
}
