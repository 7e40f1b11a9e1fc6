/* Notices that the machines at the given addresses have been replaced. Without its file, a restarted gateway knows no others.
 *
 * A given address can also be an alias of a member, such as a DNS name or a forwarded port. So it is outdated only if the
 * leader names addresses like it, but not this one, and if no member answers there. */
#include "gateway_internal.h"

static bool host_is_ip(struct bytes host)
{
    bool has_letter = false;
    for (size_t i = 0; i < host.size; i++) {
        if (host.data[i] == ':')
            return true;
        has_letter = has_letter || host.data[i] > '9';
    }
    return !has_letter;
}

/* The leader may not know the port of a member that is down. */
static bool is_among_places(const struct gateway_carrier *c, const struct greeting *news)
{
    for (size_t i = 0; i < news->place_count; i++) {
        if (bytes_equal(bytes_text(c->host), news->places[i].host) &&
            (news->places[i].port == c->port || news->places[i].port == 0))
            return true;
    }
    return false;
}

/* The first place is the leader's, which is not down. A full list may omit members. */
static bool may_be_alias(const struct gateway_carrier *c, const struct greeting *news)
{
    for (size_t i = 1; i < news->place_count; i++) {
        if (host_is_ip(news->places[i].host) != host_is_ip(bytes_text(c->host)))
            return true;
    }
    return !c->gateway->shares_addresses || news->place_count == GREETING_PLACES_MAX;
}

void outdated_check(struct gateway *g, const struct greeting *news)
{
    char example[ADDRESS_TEXT_BYTES] = "";
    uint32_t given = 0, outdated = 0;
    for (struct gateway_carrier *c = g->carriers; c < g->carriers + g->carrier_count; c++) {
        if (!c->is_given)
            continue;
        const bool was_member = c->is_member;
        c->is_member = is_among_places(c, news);
        g->shares_addresses = g->shares_addresses || c->is_member;
        if (was_member && !c->is_member)
            c->presence = GATEWAY_UNTRIED;
        given++;
        if (!c->is_member && c->presence == GATEWAY_ABSENT && !may_be_alias(c, news)) {
            address_text(c->host, c->port, example);
            outdated++;
        }
    }
    if (2 * outdated > given && outdated > g->outdated_count && !g->config.keeps_members &&
        g->config.shard == nullptr)
        notice_add(&g->notices, NOTICE_WARN,
                   "%u of %u addresses in --gateway are no longer members, such as %.80s. After a "
                   "restart, the gateway may not find the cluster; %s",
                   (unsigned)outdated, (unsigned)given, example,
                   g->config.has_token ? "give it a new token: " GATEWAY_NEW_TOKEN
                                       : "correct --gateway");
    g->outdated_count = outdated;
}
