/* Derives the keys of peers and shards from the passwords, and closes the links whose key is gone. */
#include "credentials_internal.h"

#include "../net/bus_links.h"
#include "../net/conn.h"

/* True if the link may stay: its key, or having none, is still valid. Early in a handshake, the key is not
 * chosen yet. */
static bool link_is_valid(const struct loop *l, const struct conn *c)
{
    const struct tls *t = c->socket.tls;
    if (t == nullptr)
        return !l->peers_need_password;
    return tls_key_is_valid(t) || bytes_are_zero(bytes_of(t->identity, TLS_IDENTITY_BYTES));
}

static void close_invalid_links(struct loop *l)
{
    list_for_each (item, &l->conns) {
        struct conn *c = container_of(item, struct conn, all);
        bool shakes_hands = c->socket.tls != nullptr && c->socket.tls->side == TLS_PEER;
        if ((c->kind != CONN_PEER && !shakes_hands) || link_is_valid(l, c))
            continue;
        if (c->link != nullptr)
            link_fail(c->link, "the password has changed (--password-file)");
        conn_close(c);
    }
}

/* The bus always uses TLS. Without a password, and for the line "none", its key is zeros. */
static bool derive_for_bus(struct credentials *c)
{
    const struct passwords *p = &c->passwords;
    memset(c->bus_keys, 0, sizeof c->bus_keys);
    for (uint32_t i = 0; i < p->count; i++) {
        if (!tls_derive(&c->loop->bus_tls, p->list[i], BUS_KEY_NAME,
                        &c->bus_keys[i + p->none_first]))
            return false;
    }
    return true;
}

void credentials_apply_bus_keys(const struct credentials *c)
{
    struct tls_shared *tls = &c->loop->bus_tls;
    memcpy(tls->keys, c->bus_keys, sizeof tls->keys);
    tls->key_count = c->passwords.count + (c->passwords.none || c->passwords.count == 0);
    tls->waits = false;
}

/* Runs in a thread. Meanwhile, the event loop only reads the old keys. */
static void derive(uv_work_t *work)
{
    struct credentials *c = container_of(work, struct credentials, work);
    c->derived = c->loop->options->shards_file[0] == '\0' || derive_for_bus(c);
    for (uint32_t i = 0; i < c->passwords.count; i++)
        c->derived = c->derived && tls_derive(&c->loop->tls, c->passwords.list[i],
                                              c->loop->options->cluster, &c->keys[i]);
}

static void on_derived(uv_work_t *work, int status)
{
    struct credentials *c = container_of(work, struct credentials, work);
    struct loop *l = c->loop;
    c->deriving = false;
    if (status != 0 || !c->derived) {
        log_write(&l->log, LOG_LEVEL_ERROR,
                  "out of memory: the peers' new password does not take effect");
        l->tls.waits = l->tls.key_count == 0;
        memset(c->seen, 0, sizeof c->seen); /* try again */
        return;
    }
    memcpy(l->tls.keys, c->keys, sizeof c->keys);
    l->tls.key_count = c->passwords.count;
    l->tls.waits = false;
    credentials_apply_bus_keys(c);
    if (l->node != nullptr)
        close_invalid_links(l);
}

void credentials_start_deriving(struct credentials *c)
{
    c->deriving = uv_queue_work(&c->loop->uv, &c->work, derive, on_derived) == 0;
    if (!c->deriving)
        memset(c->seen, 0, sizeof c->seen); /* try again */
    else if (c->loop->tls.key_count == 0)
        c->loop->tls.waits = true; /* otherwise handshakes go on with the old keys */
}
