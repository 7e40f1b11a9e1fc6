#define _GNU_SOURCE /* setgroups */
#include "local_node.h"

#include "kv/base/fields.h"
#include "kv/options/options.h"
#include "kv/peer/members.h"
#include "kv/server/contact.h"

#include <dirent.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#define SERVICE_ACCOUNT     "simple-kv" /* of the Debian package */
#define ACCOUNT_GROUPS_MAX  256
#define PROCESS_FILE_BYTES  32768u
#define CONTACT_DESCRIPTORS 512 /* a node opens its contact file before it has clients */

/* --- a process -------------------------------------------------------------------------------- */

/* The text also ends with a NUL. It is empty after an error. */
static struct bytes read_process_file(int directory, const char *name,
                                      char text[PROCESS_FILE_BYTES])
{
    int file = openat(directory, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    ssize_t got = file < 0 ? 0 : read(file, text, PROCESS_FILE_BYTES - 1);
    size_t size = got > 0 ? (size_t)got : 0;
    if (file >= 0)
        close(file);
    text[size] = '\0';
    return bytes_of(text, size);
}

/* With another network or root directory, the node's ports and paths would mean something else here. */
static bool process_shares(int process, const char *theirs, const char *ours)
{
    struct stat a, b;
    return fstatat(process, theirs, &a, 0) == 0 && stat(ours, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

static struct bytes read_contact(int process, char text[PROCESS_FILE_BYTES])
{
    struct bytes contact = {0};
    if (!process_shares(process, "ns/net", "/proc/self/ns/net") ||
        !process_shares(process, "root", "/"))
        return contact;
    int folder = openat(process, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *files = folder < 0 ? NULL : fdopendir(folder);
    if (files == NULL)
        return contact;
    const struct dirent *file;
    for (int i = 0; i < CONTACT_DESCRIPTORS && contact.size == 0 && (file = readdir(files)) != NULL;
         i++) {
        char link[sizeof CONTACT_LINK + 1] = "";
        if (readlinkat(folder, file->d_name, link, sizeof link - 1) > 0 &&
            strcmp(link, CONTACT_LINK) == 0)
            contact = read_process_file(folder, file->d_name, text);
    }
    closedir(files);
    return contact;
}

static void copy_contact_field(struct bytes contact, const char *field, char *out, size_t out_bytes)
{
    struct bytes value = fields_text(contact, field);
    snprintf(out, out_bytes, "%.*s", (int)value.size,
             value.size > 0 ? (const char *)value.data : "");
}

static void take_contact_address(struct local_node *n, struct bytes contact)
{
    n->port = (uint16_t)fields_number(contact, "port");
    n->leader_port = (uint16_t)fields_number(contact, "leader_port");
    n->plain_port = (uint16_t)fields_number(contact, "plain_port");
    copy_contact_field(contact, "bind", n->ip, sizeof n->ip);
    if (n->ip[strspn(n->ip, "0.:")] == '\0') /* all addresses */
        snprintf(n->ip, sizeof n->ip, "%s", strchr(n->ip, ':') != NULL ? "::1" : "127.0.0.1");
    memcpy(n->host, n->ip, sizeof n->host);
    if (strcmp(n->ip, "127.0.0.1") == 0 || strcmp(n->ip, "::1") == 0)
        strcpy(n->host, "localhost");
    address_text(n->host, n->port, n->address);
}

static void read_node_of_process(struct local_node *n, int process)
{
    char text[PROCESS_FILE_BYTES], path[PATH_MAX];
    struct stat file;
    struct bytes contact = read_contact(process, text);
    n->is_found = fields_number(contact, "port") != 0;
    if (!n->is_found)
        return;
    take_contact_address(n, contact);
    n->needs_certificate = fields_is(contact, "needs_certificate", "1");
    copy_contact_field(contact, "name", n->name, sizeof n->name);
    copy_contact_field(contact, "socket", n->socket, sizeof n->socket);
    copy_contact_field(contact, "data_dir", n->data_dir, sizeof n->data_dir);
    copy_contact_field(contact, "tls_cert", n->certificate, sizeof n->certificate);
    copy_contact_field(contact, "tls_key", n->key, sizeof n->key);
    copy_contact_field(contact, "tls_ca", n->ca, sizeof n->ca);
    copy_contact_field(contact, "token", n->password, sizeof n->password);
    copy_contact_field(contact, "password_file", path, sizeof path);
    /* A pipe has been read already, and /dev/stdin would be this tool's own input. */
    if (strcmp(path, "/dev/stdin") != 0 && stat(path, &file) == 0 && S_ISREG(file.st_mode))
        upstream_read_password_file(path, n->password);
}

static size_t read_process_groups(int process, gid_t groups[ACCOUNT_GROUPS_MAX])
{
    char text[PROCESS_FILE_BYTES];
    struct bytes line = fields_text(read_process_file(process, "status", text), "Groups");
    size_t count = 0;
    uint64_t group;
    bytes_take_until(&line, '\t');
    while (count < ACCOUNT_GROUPS_MAX && bytes_parse_u64(bytes_take_word(&line), &group))
        groups[count++] = (gid_t)group;
    return count;
}

/* Root reads with the rights of the node. In a container, it could not look into the process otherwise. And so no node
 * can make root send it a file that the node may not read. */
static void read_node_as_owner(struct local_node *n, int process, const struct stat *owner)
{
    gid_t ours[ACCOUNT_GROUPS_MAX], theirs[ACCOUNT_GROUPS_MAX];
    const int count = getgroups(ACCOUNT_GROUPS_MAX, ours);
    if (count < 0 || setgroups(read_process_groups(process, theirs), theirs) != 0)
        return;
    setfsgid(owner->st_gid);
    setfsuid(owner->st_uid);
    if ((uid_t)setfsuid((uid_t)-1) == owner->st_uid) /* the only way to learn of a failure */
        read_node_of_process(n, process);
    setfsuid(geteuid());
    setfsgid(getegid());
    setgroups((size_t)count, ours);
}

/* --- the choice ------------------------------------------------------------------------------- */

static bool variable_is(const char *name, const char *value)
{
    const char *given = getenv(name);
    return strcmp(given != NULL ? given : "", value) == 0;
}

/* Returns true if the process belongs to the container or the package. Root trusts no other account.
 * service: the package's account; NULL = none. */
static bool look_at_process(struct local_node *n, DIR *all, const char *id,
                            const struct passwd *service)
{
    struct stat owner;
    bool is_installed = false;
    int process = openat(dirfd(all), id, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    n->is_found = false;
    if (process < 0)
        return false;
    if (fstat(process, &owner) == 0) {
        is_installed = strcmp(id, "1") == 0 || !variable_is("SIMPLE_KV_REDIS_IMAGE", "") ||
                       !variable_is("SIMPLE_KV_IMAGE", "") ||
                       (service != NULL && service->pw_uid == owner.st_uid);
        if (owner.st_uid == geteuid())
            read_node_of_process(n, process);
        else if (is_installed && geteuid() == 0)
            read_node_as_owner(n, process, &owner);
    }
    close(process);
    return is_installed;
}

void local_node_find(struct local_node *n)
{
    const struct passwd *service = getpwnam(SERVICE_ACCOUNT);
    struct local_node seen;
    size_t count = 0;
    bool is_usual = false;
    DIR *all = opendir("/proc");
    for (const struct dirent *e; all != NULL && !is_usual && (e = readdir(all)) != NULL;) {
        if (e->d_name[0] < '1' || e->d_name[0] > '9')
            continue;
        bool is_installed = look_at_process(&seen, all, e->d_name, service);
        /* A node's child has the same file for a moment. */
        if (!seen.is_found || (count > 0 && strcmp(seen.address, n->address) == 0 &&
                               strcmp(seen.socket, n->socket) == 0))
            continue;
        is_usual = strcmp(seen.address, LOCAL_NODE_USUAL) == 0 && seen.socket[0] == '\0';
        if (is_usual || is_installed) {
            *n = seen;
            count++;
        }
    }
    if (all != NULL)
        closedir(all);
    if (!is_usual && count != 1)
        memset(n, 0, sizeof *n);
}

/* --- addresses -------------------------------------------------------------------------------- */

bool local_node_has(const struct local_node *n, const struct upstream_address *a)
{
    const long port = strtol(a->port, NULL, 10);
    return n->is_found && (strcmp(a->host, n->host) == 0 || strcmp(a->host, n->ip) == 0) &&
           (port == n->port || port == n->leader_port);
}

/* The other nodes are taken to have the settings of this one. A connection to 127.0.0.2 comes from 127.0.0.1, so the
 * node takes it for one from another machine. */
static bool address_needs_tls(const struct local_node *n, const struct upstream_address *a)
{
    if (local_node_has(n, a) && (n->needs_certificate || !options_is_loopback(n->ip)))
        return n->needs_certificate;
    return strtol(a->port, NULL, 10) != n->plain_port && strcmp(a->host, "localhost") != 0 &&
           strcmp(a->host, "127.0.0.1") != 0 && strcmp(a->host, "::1") != 0;
}

void local_node_complete(const struct local_node *n, struct upstream_address *a)
{
    if (n == NULL || !n->is_found)
        return;
    if (local_node_has(n, a)) {
        a->ip = n->ip; /* another program could listen on the other address of "localhost" */
        a->socket = n->socket[0] != '\0' ? n->socket : NULL;
    }
    /* docker-compose.yml sets KV_PASSWORD_FILE to a file without a password. */
    if (a->password[0] == '\0' && !variable_is("KV_PASSWORD_FILE", "none") &&
        (variable_is("KV_USER", "") || variable_is("KV_USER", "default")))
        a->password = n->password;
    if (a->ca == NULL && n->certificate[0] != '\0' && address_needs_tls(n, a)) {
        a->ca = n->ca[0] != '\0' ? n->ca : n->certificate;
        a->known_certificate = n->certificate;
    }
    if (a->ca != NULL && a->certificate[0] == '\0' && (n->ca[0] != '\0' || n->needs_certificate)) {
        a->certificate = n->certificate;
        a->key = n->key;
    }
}
