/* `failover`. The node decides whether a member can lead, and which one is the fittest. */
#include "failover.h"

int failover_await(struct tool *t, struct node_view *v)
{
    char former[TOOL_NAME_BYTES];
    struct waiting waiting = {};
    uint64_t end_ms = upstream_clock_ms() + SURVEY_WAIT_MS;
    memcpy(former, v->leader, sizeof former);
    while (!node_view_renew(t, v) || v->leader[0] == '\0' || strcmp(v->leader, former) == 0) {
        if (upstream_clock_ms() >= end_ms)
            return tool_fail(t, STATUS_FAILED,
                             "no other node leads after %u s (%s status shows the leader)",
                             SURVEY_WAIT_MS / 1000, t->cli);
        waiting_sleep(&waiting, SURVEY_POLL_MS, former, "it hands over the lead");
    }
    return 0;
}

/* FAILOVER TO takes a name with any port of that member. Empty if the view has none. */
static struct bytes port_of_member(const struct node_view *v, const char *name)
{
    if (strcmp(v->name, name) == 0)
        return remote_field(&v->remote, "leader_port");
    struct bytes port = info_text_word(node_view_peer(v, "name", name), "address");
    while (memchr(port.data, ':', port.size) != nullptr)
        bytes_take_until(&port, ':');
    return port;
}

static int move_lead(struct survey *s)
{
    struct tool *t = s->tool;
    struct node_view *v = survey_view_of(s, s->member);
    bool is_chosen = s->member[0] != '\0';
    if (v != nullptr && remote_field_is(&v->remote, "leader_port", "0"))
        return tool_fail(t, STATUS_FAILED, "%s cannot lead, because it has no --leader-port",
                         s->member);
    v = v != nullptr ? v : survey_led_view(s);
    if (v == nullptr || v->leader[0] == '\0')
        return tool_fail(t, STATUS_FAILED, "%s has no leader (%s status shows why)",
                         v != nullptr ? v->name : "the cluster", t->cli);
    if (strcmp(v->leader, s->member) == 0) {
        printf("%s leads already\n", s->member);
        return 0;
    }
    struct bytes to[] = {bytes_text("TO"), bytes_text(s->member), port_of_member(v, s->member)};
    if (is_chosen && to[2].size == 0)
        return tool_fail(t, STATUS_FAILED, "%s does not list %s, or this user may not run PEERS",
                         v->name, s->member);
    remote_ask(&v->remote, "FAILOVER", is_chosen ? 3 : 0, to);
    remote_read(&v->remote, '+');
    int status = v->remote.status != 0 ? node_view_complain(t, v) : failover_await(t, v);
    if (status != 0)
        return status;
    if (is_chosen && strcmp(v->leader, s->member) != 0)
        return tool_fail(t, STATUS_FAILED, "%s leads instead of %s", v->leader, s->member);
    printf("%s leads\n", v->leader);
    return 0;
}

static int run_failover(struct tool *t)
{
    struct survey s = {};
    int status = survey_check_words(t, 1, "the node that is to lead, or no argument");
    status = status != 0 ? status : survey_take(&s, t);
    if (status == 0)
        status = t->words[0] != nullptr ? survey_find_member(&s, t->words[0])
                                        : survey_keep_first_shard(&s);
    status = status != 0 ? status : move_lead(&s);
    survey_close(&s);
    return status;
}

const struct subcommand failover_subcommand = {
    .name = "failover",
    .reads_no_keys = true,
    .summary = "make another node the leader",
    .usage = "Usage: simple-kv failover [NODE]\n"
             "\n"
             "Makes NODE the leader, and waits until it leads. NODE is a name or address from\n"
             "`simple-kv status`; without it, the cluster chooses another healthy node.\n",
    .run = run_failover};
