/* Finds the gateway of this machine that a gateway token is for. The token of another cluster must not repoint one. */
#include "setup.h"

#include "kv/client/token_names.h"
#include "kv/server/gateway.h"

/* The configuration may be older than all members, and lists only one shard. The members file has the rest. */
static bool gateway_uses(const struct options *o, const struct options_address *a)
{
    for (size_t i = 0; i < o->gateway.node_count; i++) {
        const struct options_address *n = &o->gateway.nodes[i];
        if ((a->port == 0 || a->port == n->port) &&
            (address_leads_to(n->host, a->host) || address_leads_to(a->host, n->host)))
            return true;
    }
    return gateway_has_learnt(o, a);
}

static bool gateway_uses_one_of(const struct options *o, const char *list, uint16_t usual_port)
{
    for (struct bytes rest = bytes_text(list); rest.size > 0;) {
        struct options_address a = {.port = usual_port};
        if (address_read(address_take(&rest), &a) && gateway_uses(o, &a))
            return true;
    }
    return false;
}

static enum setup_kinship find_kinship(struct setup *s, const struct options *o)
{
    const char **fields = s->token.fields;
    if (!options_are_for_gateway(o))
        return SETUP_NO_GATEWAY;
    if (s->request.replaced != nullptr && gateway_uses_one_of(o, s->request.replaced, 0))
        return SETUP_NAMED_GATEWAY;
    if (strcmp(o->gateway.user, setup_text(s, "%s" TOKEN_GATEWAY_SUFFIX, fields[JOIN_LOGIN])) == 0)
        return SETUP_SAME_LOGIN;
    bool shares_address = gateway_uses_one_of(o, fields[JOIN_PEERS], 0);
    for (char **word = s->tool->words; *word != nullptr; word++)
        shares_address = shares_address || gateway_uses_one_of(o, *word, setup_token_port(s));
    return shares_address ? SETUP_SAME_ADDRESS : SETUP_OTHER_CLUSTER;
}

/* Returns a line for the operator; "" if the options are not those of a gateway. */
static const char *advise_on_replacing(struct setup *s, const struct options *o)
{
    const struct options_address *n = o->gateway.nodes;
    if (!options_are_for_gateway(o))
        return "";
    return setup_text(s,
                      "\nTo lead the gateway at port %u to this token's cluster instead, add: "
                      "--replace %s",
                      o->port, setup_address_text(s, n->host, n->port));
}

int setup_find_gateway(struct setup *s)
{
    struct options *second = (void *)setup_allocate(s, sizeof *second);
    if (s->request.dir != nullptr || setup_parse_config(s, SETUP_SECOND_CONFIG, second) != nullptr)
        second->gateway.node_count = 0;
    const enum setup_kinship of_first = find_kinship(s, &s->old),
                             of_second = find_kinship(s, second);
    const enum setup_refusal refusal =
        setup_choose_gateway(&s->task, &s->request, of_first, of_second);
    if (refusal == REFUSE_NO_FREE_SERVICE)
        return tool_fail(
            s->tool, STATUS_FAILED,
            "this token is of another cluster, and %s; nothing was changed.\nFor a further "
            "gateway, give --dir a new directory, and start that gateway yourself.%s%s",
            s->request.dir != nullptr ? setup_text(s, "%s already has a gateway", s->home)
                                      : "both services of this machine are in use",
            advise_on_replacing(s, &s->old), advise_on_replacing(s, second));
    if (refusal != SETUP_ALLOWED)
        return setup_refuse(s, refusal);
    if (of_first == SETUP_OTHER_CLUSTER && of_second == SETUP_NO_GATEWAY)
        tool_say("This token is of another cluster, so it gets a second gateway.%s",
                 advise_on_replacing(s, &s->old));
    return s->task == SETUP_ADD_GATEWAY ? setup_load_second_service(s) : 0;
}
