/* Collects the settings that have no effect. */
#include "ignored.h"

#include "kv/base/notice.h"
#include "kv/client/events.h"
#include "kv/options/value.h"
#include "kv/options/variables.h"
#include "kv/server/loop.h"

#include <stdio.h>

extern char **environ;

/* CONFIG SET changes these three for the whole cluster, on either port. Libraries add the events that they need. */
static void add_overridden(const struct loop *l, char *text, size_t size)
{
    const struct options *o = l->options;
    const char *policy = eviction_policy_name(l->node->replica.config.eviction_policy);
    enum eviction_policy wanted = eviction_policy_named(o->max_memory_policy);
    unsigned events = events_setting(&l->node->clients);
    char sentence[VARIABLES_TEXT_BYTES], letters[EVENT_LETTERS_BYTES];
    const struct shared_setting *shared = l->node->mesh.settings.all;
    if (o->policy_is_given && setting_holds(&shared[SETTING_EVICTION]) &&
        wanted != l->node->replica.config.eviction_policy) {
        snprintf(sentence, sizeof sentence,
                 "--max-memory-policy %s has no effect: CONFIG SET maxmemory-policy has set %s for "
                 "the whole cluster",
                 eviction_policy_name(wanted), policy);
        notice_join(text, size, sentence);
    }
    if (o->cache_keys[0] != '\0' && setting_holds(&shared[SETTING_CACHE_KEYS]) &&
        strcmp(o->cache_keys, l->node->replica.config.cache_keys.text) != 0)
        notice_join(text, size,
                    "--cache-keys has no effect: CONFIG SET cache-keys has set another value for "
                    "the whole cluster");
    if (setting_holds(&shared[SETTING_EVENTS]) && (o->events & ~events) != 0) {
        snprintf(
            sentence, sizeof sentence,
            "--notify-keyspace-events has no effect: CONFIG SET notify-keyspace-events has set "
            "\"%s\" for the whole cluster",
            event_classes_print(events, letters));
        notice_join(text, size, sentence);
    }
}

/* `init` and `join` write this line by themselves, so the operator may not know of it. */
static void add_memory_line(const struct loop *l, char *text, size_t size)
{
    const struct options *o = l->options;
    const size_t used = strlen(text);
    char limit[VALUE_TEXT_BYTES_MAX];
    if (o->config_path[0] == '\0' || o->has_redis_conf)
        return;
    value_format_size(limit, l->node->replica.config.max_memory_bytes);
    (void)snprintf(text + used, size - used,
                   "; change max-memory to %s in %s, or wherever else it is set", limit,
                   o->config_path);
}

static void add_tuned(const struct loop *l, char *text, size_t size)
{
    const struct settings *settings = &l->node->mesh.settings;
    char sentence[VARIABLES_TEXT_BYTES];
    for (enum setting_id id = 0; id < SETTING_IDS; id++) {
        if (!settings->all[id].overrides_option)
            continue;
        snprintf(sentence, sizeof sentence,
                 "the option for %s has no effect: CONFIG SET on the leader port has set %.20s for "
                 "the whole cluster",
                 settings_name(id), settings->all[id].text);
        notice_join(text, size, sentence);
        if (id == SETTING_MAX_MEMORY)
            add_memory_line(l, text, size);
    }
}

void ignored_settings(const struct loop *l, char *text, size_t size)
{
    char sentence[VARIABLES_TEXT_BYTES];
    text[0] = '\0';
    notice_join(text, size, l->options->ignored);
    add_overridden(l, text, size);
    add_tuned(l, text, size);
    if (l->options->leader_port != 0 && l->node->replica.config.leader_port == 0)
        notice_join(text, size,
                    "--leader-port auto has no effect: the node cannot listen on that port");
    for (char **entry = environ; *entry != nullptr; entry++) {
        if (variables_check(*entry, sentence) == VARIABLES_IGNORED)
            notice_join(text, size, sentence);
    }
}
