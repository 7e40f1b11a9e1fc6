/* `init --update` restarts nothing, so only the file shows whether it has run. */
#include "listed_members.h"

#include "kv/leader/health.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#define LISTED_FILE        "/simple-kv.conf"
#define LISTED_SERVICE_DIR "/etc/simple-kv"
#define LISTED_FILE_BYTES  (32u << 10)

/* Counts an address as `init` writes it, outside of comments. */
static unsigned listed_count(const char *text, const char *host, uint16_t port)
{
    char address[ADDRESS_TEXT_BYTES];
    unsigned count = 0;
    address_text(host, port, address);
    while (*text != '\0') {
        const size_t size = strcspn(text, *text == '#' || *text == ';' ? "\n" : " \t\r\n,=\"'");
        count += bytes_equal(bytes_of(text, size), bytes_text(address));
        text += size > 0 ? size : 1;
    }
    return count;
}

static bool listed_is_at(const struct member *m, const char *host, uint16_t port)
{
    return m->port == port && strcmp(m->host, host) == 0;
}

/* text: the file; NULL = the options with which the node has started. */
static bool listed_has(const struct options *o, const char *text, const struct member *m)
{
    if (text != nullptr)
        return listed_count(text, m->host, m->port) > 0;
    for (size_t i = 0; i < o->peer_count; i++) {
        if (listed_is_at(m, o->peers[i].host, o->peers[i].port))
            return true;
    }
    return false;
}

/* True if neither a member nor a forgotten node that still runs has this address. */
static bool listed_is_vacant(const struct loop *l, const char *host, uint16_t port)
{
    const struct members *members = &l->node->mesh.members;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if ((member_counts(m) || mesh_hears(m)) && listed_is_at(m, host, port))
            return false;
    }
    return port != l->options->advertise.port || strcmp(host, l->options->advertise.host) != 0;
}

/* After a restart, the node knows only that the cluster has shrunk. Returns a listed address without a node, or NULL. */
static const struct address *listed_find_surplus(const struct loop *l, const char *text)
{
    const struct members *members = &l->node->mesh.members;
    if (expect_outdated(&l->node->mesh) == 0)
        return nullptr;
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if (a->configured && !a->own && a->member == nullptr &&
            listed_is_vacant(l, a->host, a->port) &&
            (text == nullptr || listed_count(text, a->host, a->port) > 0))
            return a;
    }
    return nullptr;
}

static bool listed_differ(const struct loop *l, const char *text)
{
    const struct mesh *mesh = &l->node->mesh;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        const bool is_listed = listed_has(l->options, text, m);
        /* An update since the start may have added a node that has now left. */
        if ((is_listed || text == nullptr) && listed_is_vacant(l, m->host, m->port))
            return true;
        if (!is_listed && mesh_is_linked(m) && health_is_voter(mesh, m))
            return true;
    }
    return listed_find_surplus(l, text) != nullptr;
}

static bool listed_read(const char *path, char text[LISTED_FILE_BYTES])
{
    const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return false;
    const ssize_t size = read(fd, text, LISTED_FILE_BYTES);
    close(fd);
    if (size < 0 || size == LISTED_FILE_BYTES)
        return false;
    text[size] = '\0';
    return true;
}

bool listed_members_are_outdated(const struct loop *l, char *command, size_t size)
{
    const struct options *o = l->options;
    const char *name = strrchr(o->config_path, '/');
    char text[LISTED_FILE_BYTES];
    if (l->members_file_works || name == nullptr || strcmp(name, LISTED_FILE) != 0 ||
        o->password_file[0] == '\0' || options_are_open(o) || !listed_differ(l, nullptr) ||
        !listed_read(o->config_path, text))
        return false;
    /* `init` writes the node's own address into both `peers` and `advertise`. */
    if (listed_count(text, o->advertise.host, o->advertise.port) < 2 || !listed_differ(l, text))
        return false;
    const struct address *surplus = listed_find_surplus(l, text);
    char address[ADDRESS_TEXT_BYTES], first[ADDRESS_TEXT_BYTES + 32] = "";
    if (surplus != nullptr &&
        !address_is_forgotten(surplus)) { /* the update would wait for it to join */
        address_text(surplus->host, surplus->port, address);
        snprintf(first, sizeof first, "simple-kv forget %s, and then ", address);
    }
    if (strcmp(o->config_path, LISTED_SERVICE_DIR LISTED_FILE) == 0)
        snprintf(command, size, "%ssudo simple-kv init --update", first);
    else
        snprintf(command, size, "%ssimple-kv init --update --dir %.*s", first,
                 (int)(name - o->config_path), o->config_path);
    return true;
}
