/* Publishes keyspace events. */
#include "kv/client/events.h"

#include "kv/client/clients.h"
#include "kv/client/pubsub.h"
#include "kv/client/shard_keys.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

/* --- the setting ----------------------------------------------------------------------------- */

unsigned events_setting(const struct clients *clients)
{
    const struct shared_setting *set = &clients->mesh->settings.all[SETTING_EVENTS];
    unsigned classes = clients->replica->config.events;
    if (setting_holds(set)) /* a later version may know more letters: the others count */
        (void)event_classes_parse(bytes_text(set->text), &classes);
    return classes;
}

void events_set(struct clients *clients, struct moment now, unsigned classes)
{
    char letters[EVENT_LETTERS_BYTES];
    settings_set(&clients->mesh->settings, SETTING_EVENTS,
                 clock_stamp(&clients->replica->clock, now), event_classes_print(classes, letters));
    events_configure(clients);
}

void events_configure(struct clients *clients)
{
    struct replica *r = clients->replica;
    struct settings *settings = &clients->mesh->settings;
    char letters[EVENT_LETTERS_BYTES];
    if (settings->all[SETTING_EVENTS].stamp != 0) {
        settings_keep_option(settings, SETTING_EVENTS,
                             event_classes_print(r->config.events, letters));
        settings_choose(settings, SETTING_EVENTS, &r->notices);
    }
    unsigned classes = events_setting(clients);
    clients->events = (classes & (EVENT_KEYSPACE | EVENT_KEYEVENT)) != 0 ? classes : 0;
    r->changes.listeners -= r->notes_expired;
    r->notes_expired = (clients->events & (EVENT_EXPIRED | EVENT_HASH | EVENT_GENERIC)) != 0;
    r->changes.listeners += r->notes_expired;
}

/* --- sending --------------------------------------------------------------------------------- */

struct event {
    struct clients *clients;
    struct moment now;
    struct session *running;
    struct bytes name, key;
    uint8_t database;
    bool travels; /* to the peers */
};

/* Publishes `text` on the channel that ends with `subject`. */
static void publish_event(const struct event *e, const char *prefix, struct bytes subject,
                          struct bytes text)
{
    char *channel = e->clients->event_channel;
    size_t size = (size_t)snprintf(channel, TOPIC_NAME_BYTES_MAX, "%s%u__:", prefix, e->database);
    if (subject.size > TOPIC_NAME_BYTES_MAX - size)
        return;
    if (subject.size > 0)
        memcpy(channel + size, subject.data, subject.size);
    struct message m = {
        .kind = TOPIC_CHANNEL, .channel = bytes_of(channel, size + subject.size), .text = text};
    pubsub_publish_event(e->clients, e->now, e->running, &m, e->travels);
}

static void send_event(const struct event *e)
{
    if (shards_hide(e->clients, e->database, e->key))
        return;
    if ((e->clients->events & EVENT_KEYSPACE) != 0)
        publish_event(e, PUBSUB_KEYSPACE, e->key, e->name);
    if ((e->clients->events & EVENT_KEYEVENT) != 0)
        publish_event(e, PUBSUB_KEYEVENT, e->name, e->key);
}

/* In clients.expired, each key is: database (1), enum noted_event (1), size (4), bytes. */
#define NOTE_HEAD_BYTES 6u

enum noted_event { NOTED_EXPIRED, NOTED_HEXPIRED, NOTED_DEL };

static const struct {
    const char *name;
    enum event_class class;
} NOTED_EVENTS[] = {{"expired", EVENT_EXPIRED}, {"hexpired", EVENT_HASH}, {"del", EVENT_GENERIC}};

static void note_event(struct clients *clients, enum noted_event event, const struct record *key)
{
    /* The journal does not say which keys an earlier run has announced. */
    if ((clients->events & NOTED_EVENTS[event].class) == 0 ||
        key->expires_ms <= clock_started_ms(&clients->replica->clock))
        return;
    uint8_t head[NOTE_HEAD_BYTES] = {key->database, (uint8_t)event};
    put_u32(head + 2, (uint32_t)key->key.size);
    if (buffer_reserve(&clients->expired, sizeof head + key->key.size) != nullptr) {
        buffer_append(&clients->expired, bytes_of(head, sizeof head));
        buffer_append(&clients->expired, key->key);
    }
    clients->expired.failed = false; /* out of memory, only this key is not announced */
}

void events_note_expired(struct clients *clients, const struct record *key)
{
    note_event(clients, NOTED_EXPIRED, key);
}

void events_note_fields_expired(struct clients *clients, const struct record *key)
{
    if (clients->replica->log.repeats)
        return;
    note_event(clients, NOTED_HEXPIRED, key);
    if (key->tombstone)
        note_event(clients, NOTED_DEL, key);
}

void events_send_expired(struct clients *clients, struct moment now, struct session *running)
{
    struct event e = {.clients = clients, .now = now, .running = running};
    for (struct bytes rest = buffer_bytes(&clients->expired); rest.size > 0;
         rest = bytes_after(rest, NOTE_HEAD_BYTES + e.key.size)) {
        e.database = rest.data[0];
        e.name = bytes_text(NOTED_EVENTS[rest.data[1]].name);
        e.key = bytes_of(rest.data + NOTE_HEAD_BYTES, get_u32(rest.data + 2));
        clients->logged.expired_mono_ms = now.mono_ms;
        send_event(&e);
    }
    buffer_close(&clients->expired);
}

void events_send_evicted(struct clients *clients, struct moment now, struct session *running,
                         const struct record *key)
{
    send_event(&(struct event){.clients = clients,
                               .now = now,
                               .running = running,
                               .name = bytes_text("evicted"),
                               .key = key->key,
                               .database = key->database,
                               .travels = true});
}

/* Not inlined, so that command_notify() is a few instructions while events are off. */
[[gnu::noinline]] static void send_of_call(const struct command_call *call, const char *event,
                                           struct bytes key)
{
    struct session *caller = call->session->caller; /* of a script */
    struct event e = {.clients = call->clients,
                      .now = call->now,
                      .running = caller != nullptr ? caller : call->session,
                      .name = bytes_text(event),
                      .key = key,
                      .database = call->database,
                      .travels = true};
    events_send_expired(e.clients, e.now, e.running); /* the call may have overwritten such a key */
    send_event(&e);
}

void command_notify(const struct command_call *call, enum event_class class, const char *event,
                    struct bytes key)
{
    if ((call->clients->events & class) != 0)
        send_of_call(call, event, key);
}

void command_notify_removal(const struct command_call *call, enum event_class class,
                            const char *event, struct bytes key)
{
    struct record rec;
    command_notify(call, class, event, key);
    if ((call->clients->events & EVENT_GENERIC) != 0 && !command_look(call, key, &rec))
        send_of_call(call, "del", key);
}
