/* Counts refusals, and keeps the last ones. */
#include "kv/client/denials.h"

#include "kv/base/check.h"

void denials_init(struct denials *log, struct allocator *allocator)
{
    *log = (struct denials){.allocator = allocator};
    list_init(&log->entries);
}

static void denials_drop(struct denials *log, struct denial_entry *entry)
{
    list_remove(&entry->all);
    log->length--;
    allocator_free(log->allocator, entry);
}

void denials_shorten(struct denials *log, uint64_t length)
{
    while (log->length > length)
        denials_drop(log, container_of(log->entries.prev, struct denial_entry, all));
}

static struct bytes denials_cut(struct bytes text)
{
    return bytes_of(text.data,
                    text.size < DENIALS_TEXT_BYTES_MAX ? text.size : DENIALS_TEXT_BYTES_MAX);
}

/* Returns NULL if out of memory. */
static struct denial_entry *denials_new_entry(struct denials *log, const struct denial *d,
                                              struct bytes client)
{
    struct bytes texts[] = {denials_cut(d->object), denials_cut(d->user_name), denials_cut(client)};
    struct denial_entry *entry = allocator_zalloc(
        log->allocator, sizeof *entry + texts[0].size + texts[1].size + texts[2].size);
    if (entry == nullptr)
        return nullptr;
    uint8_t *at = entry->texts;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        bytes_copy(texts[i], at);
        texts[i].data = at;
        at += texts[i].size;
    }
    entry->object = texts[0];
    entry->user_name = texts[1];
    entry->client = texts[2];
    entry->reason = d->reason;
    entry->context = d->context;
    entry->count = 1;
    entry->created_ms = entry->updated_ms = d->now.wall_ms;
    entry->updated_mono_ms = d->now.mono_ms;
    return entry;
}

static struct denial_entry *denials_find_equal(const struct denials *log,
                                               const struct denial_entry *entry)
{
    unsigned left = DENIALS_FOLD_ENTRIES;
    list_for_each (item, &log->entries) {
        struct denial_entry *old = container_of(item, struct denial_entry, all);
        if (left-- == 0 || entry->updated_mono_ms - old->updated_mono_ms > DENIALS_FOLD_MS)
            break;
        if (old->reason == entry->reason && old->context == entry->context &&
            bytes_equal(old->object, entry->object) &&
            bytes_equal(old->user_name, entry->user_name))
            return old;
    }
    return nullptr;
}

static void denials_insert(struct denials *log, struct denial_entry *entry)
{
    struct denial_entry *equal = denials_find_equal(log, entry);
    if (equal != nullptr) {
        entry->id = equal->id;
        entry->count += equal->count;
        entry->created_ms = equal->created_ms;
        denials_drop(log, equal);
    } else {
        entry->id = log->next_id++;
    }
    list_push_back(log->entries.next, &entry->all);
    log->length++;
}

void denials_add(struct denials *log, const struct denial *d, uint64_t length_max)
{
    struct buffer client;
    log->counts[d->reason]++;
    buffer_init(&client, log->allocator);
    if (d->session != nullptr && log->describe != nullptr)
        log->describe(d, &client);
    struct denial_entry *entry =
        buffer_failed(&client) ? nullptr : denials_new_entry(log, d, buffer_bytes(&client));
    buffer_close(&client);
    if (entry != nullptr)
        denials_insert(log, entry);
    denials_shorten(log, length_max);
}
