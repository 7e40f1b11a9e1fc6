/* Sends this node's version, and refuses peers whose versions do not work with it. */
#include "kv/peer/versions.h"

#include "kv/peer/wire.h"

#include <stdio.h>

static uint64_t versions_pack(const uint16_t version[3])
{
    return (uint64_t)version[0] << 32 | (uint64_t)version[1] << 16 | version[2];
}

/* Returns a number that sorts like the version, or 0 if the text is no version. */
static uint64_t versions_parse(struct bytes text)
{
    uint16_t version[3];
    for (size_t i = 0; i < 3; i++) {
        uint64_t number;
        if (!bytes_parse_u64(i < 2 ? bytes_take_until(&text, '.') : text, &number) ||
            number > UINT16_MAX)
            return 0;
        version[i] = (uint16_t)number;
    }
    return versions_pack(version);
}

static uint64_t versions_own(const struct replica *r)
{
    return versions_parse(bytes_text(r->config.version));
}

static uint64_t versions_minimum(const struct replica *r)
{
    return versions_own(r) == 0 ? 0 : versions_parse(bytes_text(VERSIONS_MINIMUM));
}

bool versions_is_outdated(const struct replica *r, const uint16_t version[3])
{
    return versions_pack(version) < versions_minimum(r);
}

void versions_describe(struct bytes name, char *reason)
{
    (void)snprintf(reason, LINK_REASON_BYTES,
                   "%.*s runs simple-kv before " VERSIONS_MINIMUM
                   ": upgrade all nodes to " VERSIONS_MINIMUM
                   " first, or stop all nodes and upgrade them together",
                   (int)name.size, (const char *)name.data);
}

void versions_send(struct link *l)
{
    char text[SETTING_TEXT_BYTES];
    (void)snprintf(text, sizeof text, "%s " VERSIONS_MINIMUM, l->replica->config.version);
    if (versions_own(l->replica) != 0)
        link_send_setting(l, VERSIONS_SETTING, 1, text);
}

/* From now on, the handshake refuses this run of the peer. */
static void versions_refuse(struct link *l, struct moment now)
{
    char reason[LINK_REASON_BYTES];
    struct member *m = l->member;
    struct link *other = l->role == LINK_SENDER ? m->receiver : m->sender;
    m->outdated_run = l->origin;
    versions_describe(bytes_text(m->name), reason);
    link_refuse(l, now, REFUSED_VERSION, bytes_text(m->name), reason);
    if (other != nullptr)
        link_fail(other, "%s", "");
}

void versions_hear_setting(struct link *l, struct moment now, struct bytes text)
{
    char reason[LINK_REASON_BYTES];
    const uint64_t own = versions_own(l->replica);
    const uint64_t version = versions_parse(bytes_take_word(&text));
    const struct bytes minimum = bytes_take_word(&text);
    l->has_told_version = true;
    if (version < versions_minimum(l->replica)) {
        versions_refuse(l, now);
    } else if (own != 0 && own < versions_parse(minimum)) {
        (void)snprintf(reason, sizeof reason,
                       "%s needs peers of %.*s or later: upgrade all nodes to that version first, "
                       "or stop all nodes and upgrade them together",
                       l->member->name, (int)minimum.size, (const char *)minimum.data);
        link_refuse(l, now, REFUSED_VERSION, bytes_text(l->member->name), reason);
    }
}

bool versions_demand(struct link *l, struct moment now)
{
    if (l->has_told_version || versions_own(l->replica) == 0)
        return true;
    versions_refuse(l, now);
    return false;
}
