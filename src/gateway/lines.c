/* Decides which addresses are dialled, and what the gateway concludes if no leader answers. */
#include "gateway_internal.h"

#include <inttypes.h>

/* The pause after a failed attempt doubles from the first to the second. */
#define REDIAL_MS_MIN 10u
#define REDIAL_MS_MAX 400u

/* The pause after a misfit, and for an address that has never answered while there is a leader. */
#define REDIAL_MISFIT_MS 2000u
#define REDIAL_PROBE_MS  5000u

/* Every fourth dial gets four times as long, for a slow name server. */
#define DIAL_MS 2000u

/* --- the table ------------------------------------------------------------------------------- */

static bool line_is_at(const struct gateway_line *l, struct bytes host, uint16_t port)
{
    return l->port == port && bytes_equal(bytes_text(l->host), host);
}

/* A second line to the address of the carrier. */
static bool line_is_twin(const struct gateway_line *l)
{
    const struct gateway_line *carrier = l->gateway->carrier;
    return carrier != NULL && l != carrier &&
           line_is_at(l, bytes_text(carrier->host), carrier->port);
}

struct gateway_line *lines_find(struct gateway *g, struct bytes host, uint16_t port)
{
    struct gateway_line *vacant = NULL;
    for (uint32_t i = 0; i < g->line_count; i++) {
        struct gateway_line *l = &g->lines[i];
        if (line_is_at(l, host, port) && !line_has_tunnels(l))
            return l;
        if (!l->is_given && !l->is_named && l->state == GATEWAY_LINE_IDLE)
            vacant = l;
    }
    if (vacant == NULL && g->line_count == GATEWAY_LINES_MAX)
        return NULL;
    struct gateway_line *l = vacant != NULL ? vacant : &g->lines[g->line_count++];
    *l = (struct gateway_line){.gateway = g, .port = port};
    memcpy(l->host, host.data, host.size);
    buffer_init(&l->in, g->allocator);
    buffer_init(&l->out, g->allocator);
    tunnels_init(&l->tunnels, &l->out, &g->changed, false);
    return l;
}

bool gateway_add_address(struct gateway *g, const char *host, uint16_t port)
{
    uint32_t given = 0;
    for (uint32_t i = 0; i < g->line_count; i++)
        given += g->lines[i].is_given;
    if (given == GATEWAY_ADDRESSES_MAX || host[0] == 0 || port == 0 ||
        !address_host_is_valid(bytes_text(host)))
        return false;
    struct gateway_line *l = lines_find(g, bytes_text(host), port);
    if (l != NULL)
        l->is_given = true;
    return l != NULL;
}

/* --- dials ----------------------------------------------------------------------------------- */

/* While there is a leader, the gateway only finds out whether all given addresses are of its cluster. */
static uint64_t line_dial_due(const struct gateway_line *l)
{
    if (l->state != GATEWAY_LINE_IDLE)
        return MOMENT_NEVER;
    if (!gateway_has_leader(l->gateway))
        return l->is_given || l->is_named ? l->due_mono_ms : MOMENT_NEVER;
    return l->is_given && !l->vouches ? l->due_mono_ms + REDIAL_PROBE_MS : MOMENT_NEVER;
}

uint64_t lines_next_due(const struct gateway *g)
{
    uint64_t first = MOMENT_NEVER;
    for (uint32_t i = 0; i < g->line_count; i++) {
        uint64_t due = line_dial_due(&g->lines[i]);
        first = due < first ? due : first;
    }
    return first;
}

struct gateway_line *gateway_next_dial(struct gateway *g, struct moment now)
{
    for (uint32_t i = 0; i < g->line_count; i++) {
        struct gateway_line *l = &g->lines[i];
        if (line_dial_due(l) > now.mono_ms)
            continue;
        l->state = GATEWAY_LINE_DIALS;
        l->due_mono_ms = now.mono_ms + (l->failures % 4 == 3 ? 4 * DIAL_MS : DIAL_MS);
        return l;
    }
    return NULL;
}

void lines_hurry(struct gateway *g)
{
    for (uint32_t i = 0; i < g->line_count; i++) {
        struct gateway_line *l = &g->lines[i];
        l->failures = 0;
        if (l->state == GATEWAY_LINE_IDLE || l->state == GATEWAY_LINE_FINISHED)
            l->due_mono_ms = 0;
    }
}

/* The next leader may be at the address of the last one, whose connection is still there. */
static void lines_add_twin(const struct gateway_line *l)
{
    struct gateway_line *twin = lines_find(l->gateway, bytes_text(l->host), l->port);
    if (twin == NULL)
        return;
    twin->is_named = true;
    twin->vouches = twin->vouches || l->vouches;
}

static void put_word(struct buffer *out, const char *word)
{
    buffer_printf(out, "$%zu\r\n", strlen(word));
    buffer_append_text(out, word);
    buffer_append_text(out, "\r\n");
}

void gateway_line_open(struct gateway_line *l, struct moment now)
{
    const struct gateway *g = l->gateway;
    if (l->state != GATEWAY_LINE_DIALS)
        return;
    l->state = GATEWAY_LINE_ASKS;
    l->due_mono_ms = now.mono_ms + 2 * g->election_ms + g->leader_timeout_ms;
    l->awaits = g->config.password != NULL ? GATEWAY_LOGIN : GATEWAY_ANSWER;
    if (g->config.password != NULL) {
        buffer_append_text(&l->out, "*3\r\n");
        put_word(&l->out, "AUTH");
        put_word(&l->out, g->config.user != NULL ? g->config.user : "default");
        put_word(&l->out, g->config.password);
    }
    buffer_append_text(&l->out, "*2\r\n");
    put_word(&l->out, "GATEWAY");
    put_word(&l->out, GREETING_VERSION);
    if (buffer_failed(&l->out))
        line_finish(l, now, GATEWAY_UNREACHED, "out of memory");
}

/* --- the carrier ----------------------------------------------------------------------------- */

static void lose_carrier(struct gateway *g, struct moment now, const char *reason)
{
    char address[ADDRESS_TEXT_BYTES];
    address_text(g->carrier->host, g->carrier->port, address);
    notice_add(&g->notices, NOTICE_INFO, "lost the leader at %s: %s", address, reason);
    g->carrier = NULL;
    g->is_silent = false;
    g->drop_mono_ms = MOMENT_NEVER;
    g->leaderless_mono_ms = now.mono_ms;
    for (uint32_t i = 0; i < g->line_count; i++) {
        if (g->lines[i].trouble != GATEWAY_MISFIT)
            g->lines[i].problem[0] = 0;
    }
    lines_hurry(g);
}

void line_carry(struct gateway_line *l, struct moment now)
{
    struct gateway *g = l->gateway;
    char address[ADDRESS_TEXT_BYTES];
    if (g->carrier != NULL)
        line_finish(g->carrier, now, GATEWAY_FOLLOWS, "another node leads");
    l->state = GATEWAY_LINE_CARRIES;
    tunnels_init(&l->tunnels, &l->out, &g->changed, false);
    l->tunnels.resumes = true;
    greeting_put_frame(&l->out, FRAME_HELLO, bytes_of(g->config.secret, sizeof g->config.secret));
    g->carrier = l;
    g->counts.carriers++;
    g->heard_mono_ms = g->spoken_mono_ms = now.mono_ms;
    g->waiting_is_due = true;
    g->has_warned = false;
    l->problem[0] = 0;
    /* A misfit of the whole cluster, such as a wrong password, has passed. The given addresses are asked again. */
    for (uint32_t i = 0; i < g->line_count; i++) {
        if (g->lines[i].vouches || !g->lines[i].is_given)
            g->lines[i].problem[0] = 0;
    }
    address_text(l->host, l->port, address);
    notice_add(&g->notices, NOTICE_INFO, "the leader is at %s", address);
}

void line_drain(struct gateway_line *l, struct moment now)
{
    l->state = GATEWAY_LINE_DRAINS;
    l->due_mono_ms = now.mono_ms + l->gateway->leader_timeout_ms;
    if (l->tunnels.all != NULL)
        lines_add_twin(l);
    lose_carrier(l->gateway, now, "its term is over");
}

/* The leader may have been busy until just now, and its frames may be on their way. */
void lines_doubt_carrier(struct gateway *g, struct moment now)
{
    if (g->is_silent && g->drop_mono_ms == MOMENT_NEVER)
        g->drop_mono_ms = now.mono_ms + g->leader_timeout_ms / 2;
}

/* A follower that still has the leader keeps the gateway waiting. But so does a frozen one. */
bool lines_may_know_better(const struct gateway_line *told, struct moment now)
{
    const struct gateway *g = told->gateway;
    for (uint32_t i = 0; i < g->line_count; i++) {
        const struct gateway_line *l = &g->lines[i];
        if (l != told && l->state == GATEWAY_LINE_ASKS && !line_is_twin(l))
            return now.mono_ms - g->heard_mono_ms < g->election_ms;
    }
    return false;
}

static void carrier_tick(struct gateway *g, struct moment now)
{
    struct gateway_line *l = g->carrier;
    if (!g->is_silent && now.mono_ms - g->heard_mono_ms >= g->leader_timeout_ms / 2) {
        g->is_silent = true;
        lines_add_twin(l);
        lines_hurry(g);
    }
    if (now.mono_ms >= g->drop_mono_ms)
        line_finish(l, now, GATEWAY_UNREACHED, "it has fallen silent");
}

/* --- the end of a connection ----------------------------------------------------------------- */

static uint64_t line_pause_ms(struct gateway_line *l)
{
    uint64_t pause_ms = REDIAL_MS_MIN << (l->failures < 8 ? l->failures : 8);
    pause_ms = l->trouble == GATEWAY_MISFIT ? REDIAL_MISFIT_MS
               : pause_ms < REDIAL_MS_MAX   ? pause_ms
                                            : REDIAL_MS_MAX;
    return pause_ms / 2 + random_below(&l->gateway->random, pause_ms / 2 + 1);
}

void line_finish(struct gateway_line *l, struct moment now, enum gateway_trouble trouble,
                 const char *problem)
{
    struct gateway *g = l->gateway;
    char address[ADDRESS_TEXT_BYTES];
    bool had_tunnels = line_has_tunnels(l);
    if (l == g->carrier)
        lose_carrier(g, now, problem);
    tunnels_cut_all(&l->tunnels);
    buffer_close(&l->out);
    l->state = GATEWAY_LINE_FINISHED;
    l->trouble = trouble;
    snprintf(l->problem, sizeof l->problem, "%s", problem);
    l->due_mono_ms = now.mono_ms + line_pause_ms(l);
    l->failures++;
    l->dials++;
    g->waiting_is_due = true;
    address_text(l->host, l->port, address);
    if (trouble == GATEWAY_MISFIT)
        notice_warn_once(&g->notices, now.mono_ms, NULL, "cannot use %s: %s", address, problem);
    else if (!had_tunnels && problem[0] != 0)
        notice_add(&g->notices, NOTICE_DEBUG, "%s: %s", address, problem);
}

/* The machine of a busy leader still takes connections. */
static void line_fail(struct gateway_line *l, struct moment now, const char *reason)
{
    if (line_is_twin(l))
        lines_doubt_carrier(l->gateway, now);
    line_finish(l, now, GATEWAY_UNREACHED, reason);
}

void gateway_line_close(struct gateway_line *l, struct moment now, const char *reason)
{
    if (l->state != GATEWAY_LINE_FINISHED && l->state != GATEWAY_LINE_IDLE)
        line_fail(l, now, reason != NULL ? reason : "the connection has ended");
    buffer_close(&l->in);
    l->state = GATEWAY_LINE_IDLE;
    l->owner = NULL;
    l->unsent = 0;
}

struct buffer *gateway_line_output(struct gateway_line *l)
{
    while (tunnels_have_output(&l->tunnels) &&
           buffer_size(&l->out) + l->unsent < GREETING_UNSENT_BYTES)
        tunnels_step(&l->tunnels, 0);
    if (buffer_failed(&l->out))
        line_finish(l, (struct moment){.mono_ms = l->gateway->tick_mono_ms}, GATEWAY_UNREACHED,
                    "out of memory");
    return &l->out;
}

void lines_tick(struct gateway *g, struct moment now)
{
    bool speaks = now.mono_ms + NODE_TICK_MS - g->spoken_mono_ms > g->leader_timeout_ms / 8;
    g->spoken_mono_ms = speaks ? now.mono_ms : g->spoken_mono_ms;
    if (g->carrier != NULL)
        carrier_tick(g, now);
    for (uint32_t i = 0; i < g->line_count; i++) {
        struct gateway_line *l = &g->lines[i];
        bool is_overdue = now.mono_ms >= l->due_mono_ms;
        if (l->state == GATEWAY_LINE_DIALS && is_overdue)
            line_fail(l, now, "the attempt to connect has timed out");
        else if ((l->state == GATEWAY_LINE_ASKS || l->state == GATEWAY_LINE_DRAINS) && is_overdue)
            line_finish(l, now, GATEWAY_UNREACHED, "it does not answer");
        else if (line_has_tunnels(l) && speaks && buffer_size(&l->out) + l->unsent == 0)
            greeting_put_frame(&l->out, FRAME_HEARTBEAT, bytes_of(NULL, 0));
    }
}

/* --- no leader ------------------------------------------------------------------------------- */

const struct gateway_line *lines_worst(const struct gateway *g)
{
    const struct gateway_line *worst = NULL;
    for (uint32_t i = 0; i < g->line_count; i++) {
        const struct gateway_line *l = &g->lines[i];
        if (l->problem[0] != 0 && (l->is_given || l->is_named) &&
            (worst == NULL || l->trouble > worst->trouble))
            worst = l;
    }
    return worst;
}

/* True if a node has refused the gateway, none keeps it waiting, and none has named a leader. */
static bool lines_are_hindered(const struct gateway *g)
{
    bool is_refused = false;
    for (uint32_t i = 0; i < g->line_count; i++) {
        const struct gateway_line *l = &g->lines[i];
        if (!l->is_given && !l->is_named)
            continue;
        if (l->problem[0] == 0 || l->trouble == GATEWAY_FOLLOWS || l->state == GATEWAY_LINE_ASKS)
            return false;
        is_refused = is_refused || l->trouble == GATEWAY_TOLD ||
                     (l->trouble == GATEWAY_MISFIT && (l->vouches || g->counts.carriers == 0));
    }
    return is_refused;
}

/* The times are those of election_is_hopeless(). */
bool lines_are_hopeless(const struct gateway *g, struct moment now, uint64_t waits_mono_ms)
{
    if (g->carrier != NULL)
        return now.mono_ms >= waits_mono_ms + g->election_ms;
    return now.mono_ms >= g->leaderless_mono_ms + g->election_ms ||
           now.mono_ms >= waits_mono_ms + 2 * g->election_ms ||
           (now.mono_ms >= g->leaderless_mono_ms + g->leader_timeout_ms / 2 &&
            lines_are_hindered(g));
}

void lines_describe(const struct gateway *g, struct moment now, bool names,
                    char text[NOTICE_TEXT_BYTES])
{
    const struct gateway_line *l = g->carrier != NULL ? g->carrier : lines_worst(g);
    char address[ADDRESS_TEXT_BYTES] = "a node";
    if (l != NULL && names)
        address_text(l->host, l->port, address);
    if (l == NULL)
        snprintf(text, NOTICE_TEXT_BYTES, "no node has answered the gateway yet");
    else if (l == g->carrier)
        snprintf(text, NOTICE_TEXT_BYTES, "%.80s has led, but has been silent for %" PRIu64 " ms",
                 address, now.mono_ms - g->heard_mono_ms);
    else if (l->trouble == GATEWAY_TOLD)
        snprintf(text, NOTICE_TEXT_BYTES, "%s", l->problem);
    else
        snprintf(text, NOTICE_TEXT_BYTES, "the gateway cannot %s %.80s: %s",
                 l->trouble == GATEWAY_UNREACHED ? "reach" : "use", address, l->problem);
}
