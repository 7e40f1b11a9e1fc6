/* Collects the settings that have no effect. */
#include "ignored.h"

#include "kv/client/events.h"
#include "kv/options/variables.h"
#include "kv/server/loop.h"

#include <stdio.h>
#include <string.h>

extern char **environ;

static void ignored_add(char *text, size_t size, const char *sentence)
{
    size_t used = strlen(text);
    if (sentence[0] != '\0')
        snprintf(text + used, size - used, "%s%s", used == 0 ? "" : ". ", sentence);
}

/* CONFIG SET changes these two for the whole cluster, and for good. Libraries add the events that they need. */
static void add_overridden(const struct loop *l, char *text, size_t size)
{
    const struct options *o = l->options;
    const char *policy = eviction_policy_name(l->node->replica.config.eviction_policy);
    enum eviction_policy wanted = eviction_policy_named(o->max_memory_policy);
    unsigned events = events_setting(&l->node->clients);
    char sentence[VARIABLES_TEXT_BYTES], letters[EVENT_LETTERS_BYTES];
    if (o->policy_is_given && wanted != l->node->replica.config.eviction_policy) {
        snprintf(sentence, sizeof sentence,
                 "--max-memory-policy %s has no effect: CONFIG SET maxmemory-policy has set %s for "
                 "the whole cluster",
                 eviction_policy_name(wanted), policy);
        ignored_add(text, size, sentence);
    }
    if ((o->events & ~events) != 0) {
        snprintf(
            sentence, sizeof sentence,
            "--notify-keyspace-events has no effect: CONFIG SET notify-keyspace-events has set "
            "\"%s\" for the whole cluster",
            event_classes_print(events, letters));
        ignored_add(text, size, sentence);
    }
}

void ignored_settings(const struct loop *l, char *text, size_t size)
{
    char sentence[VARIABLES_TEXT_BYTES];
    text[0] = '\0';
    ignored_add(text, size, l->options->ignored);
    add_overridden(l, text, size);
    if (l->options->leader_port != 0 && l->node->replica.config.leader_port == 0)
        ignored_add(text, size,
                    "--leader-port auto has no effect: the node cannot listen on that port");
    for (char **entry = environ; *entry != NULL; entry++) {
        if (variables_check(*entry, sentence) == VARIABLES_IGNORED)
            ignored_add(text, size, sentence);
    }
}
