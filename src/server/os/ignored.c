/* Collects the settings that have no effect. */
#include "ignored.h"

#include "kv/base/notice.h"
#include "kv/client/events.h"
#include "kv/options/variables.h"
#include "kv/server/loop.h"

#include <stdio.h>

extern char **environ;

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
        notice_join(text, size, sentence);
    }
    if ((o->events & ~events) != 0) {
        snprintf(
            sentence, sizeof sentence,
            "--notify-keyspace-events has no effect: CONFIG SET notify-keyspace-events has set "
            "\"%s\" for the whole cluster",
            event_classes_print(events, letters));
        notice_join(text, size, sentence);
    }
}

void ignored_settings(const struct loop *l, char *text, size_t size)
{
    char sentence[VARIABLES_TEXT_BYTES];
    text[0] = '\0';
    notice_join(text, size, l->options->ignored);
    add_overridden(l, text, size);
    if (l->options->leader_port != 0 && l->node->replica.config.leader_port == 0)
        notice_join(text, size,
                    "--leader-port auto has no effect: the node cannot listen on that port");
    for (char **entry = environ; *entry != NULL; entry++) {
        if (variables_check(*entry, sentence) == VARIABLES_IGNORED)
            notice_join(text, size, sentence);
    }
}
