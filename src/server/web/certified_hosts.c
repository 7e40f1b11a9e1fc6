/* Looks for the announced hosts in the certificate. commands/server/places.c decides which one a client gets. */
#include "certified_hosts.h"

#include "kv/base/fields.h"
#include "kv/peer/link.h"

#define LIFE_OF_INIT_DAYS 3651

enum host_kind { HOST_ADVERTISED, HOST_PUBLISHED, HOST_KINDS };

static const char *const CERTIFIED_FIELDS[HOST_KINDS] = {"certifies_host",
                                                         "certifies_published_host"};

/* Returns "" if there is none. */
static const char *announced_host(const struct mesh *mesh, enum host_kind kind)
{
    if (kind == HOST_PUBLISHED)
        return mesh->election.self.published_host;
    const char *host = mesh->replica->config.advertise_host;
    for (uint32_t i = 0; i < mesh->members.count && host[0] == '\0'; i++) {
        if (mesh->members.list[i]->receiver != nullptr)
            host = mesh->members.list[i]->receiver->own_host;
    }
    return host;
}

/* Almost any certificate names localhost, so that says nothing about how clients connect. */
static bool identifies_machine(const char *host)
{
    return host[0] != '\0' && strcmp(host, "localhost") != 0 && strcmp(host, "127.0.0.1") != 0 &&
           strcmp(host, "::1") != 0;
}

/* The `init` of 0.8.0 made one certificate for the first machines. Once all of them are replaced, no peer is named in it,
 * and only its name and its odd lifetime tell where it came from. */
static bool is_made_by_init(const X509 *certificate)
{
    int days = 0, seconds = 0;
    return tls_has_common_name(X509_get_issuer_name(certificate), "simple-kv") &&
           ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(certificate),
                          X509_get0_notAfter(certificate)) == 1 &&
           days == LIFE_OF_INIT_DAYS;
}

static bool is_any_peer_certified(const struct members *members, enum host_kind kind)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (fields_is(report_of(members->list[i]), CERTIFIED_FIELDS[kind], "1"))
            return true;
    }
    return false;
}

static X509 *own_certificate(const struct loop *l)
{
    return l->tls.clients != nullptr ? SSL_CTX_get0_certificate(l->tls.clients) : nullptr;
}

void certified_hosts_print(const struct loop *l, struct buffer *report)
{
    X509 *certificate = own_certificate(l);
    for (enum host_kind kind = 0; kind < HOST_KINDS && certificate != nullptr; kind++) {
        const char *host = announced_host(&l->node->mesh, kind);
        if (identifies_machine(host) && tls_certificate_names(certificate, host))
            buffer_printf(report, "%s:1\n", CERTIFIED_FIELDS[kind]);
    }
}

const char *certified_hosts_find_missing(const struct loop *l)
{
    const struct mesh *mesh = &l->node->mesh;
    X509 *certificate = own_certificate(l);
    for (enum host_kind kind = 0; kind < HOST_KINDS && certificate != nullptr; kind++) {
        const char *host = announced_host(mesh, kind);
        if (identifies_machine(host) && !tls_certificate_names(certificate, host) &&
            (is_any_peer_certified(&mesh->members, kind) || is_made_by_init(certificate)))
            return host;
    }
    return nullptr;
}
