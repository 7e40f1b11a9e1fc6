/* Reads, compares and lists the addresses of the machines. */
#include "setup.h"

#include "kv/peer/members.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdlib.h>
#include <strings.h>

#define SETUP_HOST_BYTES_MAX 160u /* fits into a line of the configuration */
#define HOST_IPS_MAX         16u

struct host_ips {
    char texts[HOST_IPS_MAX][INET6_ADDRSTRLEN];
    size_t count;
};

const char *setup_address_text(struct setup *s, const char *host, unsigned port)
{
    char *text = setup_allocate(s, ADDRESS_TEXT_BYTES);
    address_text(host, (uint16_t)port, text);
    return text;
}

static bool is_machine_name(const char *host)
{
    struct in6_addr ip;
    if (host[strspn(host, "0.:")] == '\0')
        return false;
    if (strchr(host, ':') != nullptr)
        return inet_pton(AF_INET6, host, &ip) == 1;
    if (host[strspn(host, "0123456789.")] == '\0')
        return inet_pton(AF_INET, host, &ip) == 1;
    return host[strspn(host, "abcdefghijklmnopqrstuvwxyz0123456789.-_")] == '\0';
}

bool address_read(struct bytes text, struct options_address *a)
{
    char word[OPTIONS_TEXT_MAX] = "";
    uint64_t port = a->port;
    if (text.size <= SETUP_HOST_BYTES_MAX)
        bytes_lower(text, word);
    char *colon = strrchr(word, ':');
    if (colon != nullptr && (colon == strchr(word, ':') || colon[-1] == ']')) {
        *colon = '\0';
        if (!bytes_parse_u64(bytes_text(colon + 1), &port) || port == 0)
            port = UINT64_MAX;
    }
    const bool has_brackets = word[0] == '[' && word[strlen(word) - 1] == ']';
    snprintf(a->host, sizeof a->host, "%.*s", (int)strlen(word) - (has_brackets ? 2 : 0),
             word + has_brackets);
    a->port = (uint16_t)port;
    return port <= UINT16_MAX && is_machine_name(a->host);
}

int setup_read_address(struct setup *s, struct bytes text, struct options_address *a)
{
    if (address_read(text, a))
        return 0;
    return tool_misused(s->tool,
                        "\"%.*s\" is not a machine's address; expected one like 10.0.0.1, "
                        "kv1.example.com or 10.0.0.1:8080",
                        (int)text.size, (const char *)text.data);
}

struct bytes address_take(struct bytes *list)
{
    const uint8_t *comma = memchr(list->data, ',', list->size);
    const struct bytes first =
        bytes_of(list->data, comma != nullptr ? (size_t)(comma - list->data) : list->size);
    *list = bytes_after(*list, first.size + (comma != nullptr));
    return first;
}

static struct host_ips look_up_host(const char *host)
{
    struct host_ips ips = {};
    struct addrinfo *found;
    if (getaddrinfo(host, nullptr, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0)
        return ips;
    for (const struct addrinfo *a = found; a != nullptr && ips.count < HOST_IPS_MAX; a = a->ai_next)
        ips.count += uv_ip_name(a->ai_addr, ips.texts[ips.count], INET6_ADDRSTRLEN) == 0;
    freeaddrinfo(found);
    return ips;
}

static bool has_ip(const struct host_ips *ips, const char *ip)
{
    for (size_t i = 0; i < ips->count; i++) {
        if (strcmp(ips->texts[i], ip) == 0)
            return true;
    }
    return false;
}

bool address_is_local(const char *host)
{
    const struct host_ips ips = look_up_host(host);
    char own[INET6_ADDRSTRLEN];
    uv_interface_address_t *all;
    int count;
    bool is_own = false;
    for (size_t i = 0; i < ips.count; i++)
        is_own |= options_is_loopback(ips.texts[i]); /* Debian gives the host's name 127.0.1.1 */
    if (uv_interface_addresses(&all, &count) != 0)
        return is_own;
    for (int i = 0; i < count && !is_own; i++)
        is_own = uv_ip_name((const struct sockaddr *)&all[i].address, own, sizeof own) == 0 &&
                 has_ip(&ips, own);
    uv_free_interface_addresses(all, count);
    return is_own;
}

bool address_leads_to(const char *listed, const char *host)
{
    if (strcasecmp(listed, host) == 0)
        return true;
    const struct host_ips ips = look_up_host(listed);
    return has_ip(&ips, host);
}

bool address_has_only_ipv6(const char *host)
{
    const struct host_ips ips = look_up_host(host);
    bool is_only = ips.count > 0;
    for (size_t i = 0; i < ips.count; i++)
        is_only &= strchr(ips.texts[i], ':') != nullptr;
    return is_only;
}

static bool is_same_address(const struct options_address *listed, const struct options_address *a)
{
    return strcasecmp(listed->host, a->host) == 0 && (a->port == 0 || a->port == listed->port);
}

static struct machine *find_as_written(struct setup *s, const struct options_address *a)
{
    for (size_t i = 0; i < s->machine_count; i++) {
        if (is_same_address(&s->machines[i].address, a))
            return &s->machines[i];
    }
    return nullptr;
}

struct machine *setup_find_machine(struct setup *s, const struct options_address *a)
{
    struct machine *found = find_as_written(s, a);
    for (size_t i = 0; i < s->machine_count && found == nullptr && a->host[0] != '\0'; i++) {
        const struct options_address *listed = &s->machines[i].address;
        const struct host_ips ips = look_up_host(listed->host);
        if (has_ip(&ips, a->host) && (a->port == 0 || a->port == listed->port))
            found = &s->machines[i];
    }
    return found;
}

static int add_machines(struct setup *s, const char *list, uint16_t usual_port)
{
    const char *first = s->machines[0].address.host;
    do {
        const struct bytes word = bytes_of(list, strcspn(list, ","));
        list += word.size + (list[word.size] == ',');
        struct options_address a = {.port = usual_port};
        if (setup_read_address(s, word, &a) != 0)
            return STATUS_USAGE;
        if (find_as_written(s, &a) != nullptr)
            return tool_misused(s->tool, "%s is listed twice; list each machine once", a.host);
        if (s->machine_count > 0 && options_is_loopback(a.host) != options_is_loopback(first))
            return tool_misused(s->tool,
                                "%s and %s cannot reach each other; list addresses of your network",
                                first, a.host);
        if (s->machine_count == OPTIONS_PEERS_MAX)
            return tool_misused(s->tool, "a cluster has at most %d nodes", OPTIONS_PEERS_MAX);
        s->machines[s->machine_count++].address = a;
    } while (*list != '\0');
    return 0;
}

int setup_add_machines(struct setup *s, const char *list)
{
    return add_machines(s, list, s->old.port);
}

int setup_add_token_machines(struct setup *s)
{
    int status = setup_add_machines(s, s->token.fields[JOIN_PEERS]);
    const uint16_t usual_port = s->machines->address.port;
    if (!s->request.has_hosts)
        return status;
    s->machine_count = 0;
    for (char **word = s->tool->words; *word != nullptr && status == 0; word++)
        status = add_machines(s, *word, usual_port);
    return status;
}

const char *setup_list(struct setup *s, const char *separator)
{
    const char *list = "";
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        if (!m->is_gone)
            list = setup_text(s, "%s%s%s", list, list[0] != '\0' ? separator : "",
                              setup_address_text(s, m->address.host, m->address.port));
    }
    return list;
}

struct listed_peer {
    const char *name, *address;
};

static int compare_names(const void *one, const void *other)
{
    return present_compare_names(((const struct listed_peer *)one)->name,
                                 ((const struct listed_peer *)other)->name);
}

/* If no member answers, `join` names a machine by its place in the token's list. So a node keeps its place when it moves. */
const char *setup_list_by_name(struct setup *s, const char *separator)
{
    struct listed_peer members[OPTIONS_PEERS_MAX];
    const char *list = "";
    size_t count = 0;
    bool all_have_names = true;
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        if (m->is_gone)
            continue;
        members[count++] =
            (struct listed_peer){m->name, setup_address_text(s, m->address.host, m->address.port)};
        all_have_names &= m->name != nullptr;
    }
    if (all_have_names)
        qsort(members, count, sizeof members[0], compare_names);
    for (size_t i = 0; i < count; i++)
        list = setup_text(s, "%s%s%s", list, i > 0 ? separator : "", members[i].address);
    return list;
}

size_t setup_member_count(const struct setup *s)
{
    size_t count = 0;
    for (size_t i = 0; i < s->machine_count; i++)
        count += !s->machines[i].is_gone;
    return count;
}

size_t setup_present_peers(const struct setup *s, const struct options_address **peers)
{
    *peers = s->choice.file_wins ? s->present.peers : s->old.peers;
    return s->choice.file_wins ? s->present.peer_count : s->old.peer_count;
}

static size_t count_listed_in(const struct setup *s, const struct options_address *peers,
                              size_t size)
{
    size_t count = 0;
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        for (size_t i = 0; i < size; i++)
            count += !m->is_gone && is_same_address(&m->address, &peers[i]);
    }
    return count;
}

size_t setup_known_count(const struct setup *s)
{
    const struct options_address *peers;
    const size_t size = setup_present_peers(s, &peers), present = count_listed_in(s, peers, size);
    const size_t configured = count_listed_in(s, s->old.peers, s->old.peer_count);
    return present > configured ? present : configured;
}

static bool is_same_list(const struct setup *s, const struct options_address *peers, size_t size)
{
    return setup_member_count(s) == size && count_listed_in(s, peers, size) == size;
}

bool setup_has_same_peers(const struct setup *s)
{
    return is_same_list(s, s->old.peers, s->old.peer_count);
}

bool setup_has_same_list(const struct setup *s)
{
    const struct options_address *peers;
    const size_t size = setup_present_peers(s, &peers);
    return setup_has_same_peers(s) || is_same_list(s, peers, size);
}
