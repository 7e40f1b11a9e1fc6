/* Settings that hold for the whole cluster. The newest CONFIG SET wins, whichever node has run it.
 *
 * A setting overrides the option that a node has when it first gets the setting. If the node later starts with another
 * option, that option wins, on this node, until the next CONFIG SET. So each node makes a *note* of its option. Its peers
 * keep the note, too, because the node may have no disk.
 *
 * A node sends the settings that were ever set, and all notes, on each new link, and on all links when one changes. It
 * keeps the settings and its own notes in the file `members`, after the members:
 *
 *     =maxmemory/option 117853094215680000 815 4711 0       name, stamp, struct option_note
 *     =maxmemory 117853094215680000 104857600               name, stamp, text
 *
 * data/settings_table.h lists the settings. Nodes ignore names that they do not know. */
#ifndef KV_PEER_SETTINGS_H
#define KV_PEER_SETTINGS_H

#include "kv/base/buffer.h"
#include "kv/base/notice.h"
#include "kv/data/settings_table.h"

/* Returns the name in Redis. */
static inline const char *settings_name(enum setting_id id)
{
    return SETTING_ROWS[id].name;
}

/* Maximum bytes of a name, and of a text. A text is printable ASCII. */
#define SETTING_TEXT_BYTES 255u

/* Notes for one setting. If a node without a disk finds no room, the setting wins against each of its options. */
#define SETTING_NOTES_MAX 128u

struct option_note {
    uint32_t node, option; /* hash_checksum() of the node's name, and of its option as text */
    bool wins; /* the option is newer than the setting */
};

struct shared_setting {
    uint64_t stamp; /* 0 = it was never set */
    char text[SETTING_TEXT_BYTES + 1];
    bool has_arrived; /* settings_choose() has news that tuning_follow() has not seen yet */
    bool overrides_option; /* this node was started later, with another value */
    bool has_option;
    char option[SETTING_TEXT_BYTES + 1]; /* the value with which this node has started */
    const char *noted_option; /* stands for `option` in the notes; static; NULL = none */
    struct option_note own; /* valid if own_stamp is `stamp` */
    uint64_t own_stamp;
    struct option_note notes[SETTING_NOTES_MAX]; /* only grows, until notes_stamp rises */
    uint32_t note_count;
    uint64_t notes_stamp; /* of the setting that the notes are about; they arrive before it */
};

/* Begins zeroed, except for `node`. */
struct settings {
    struct shared_setting all[SETTING_IDS];
    uint64_t generation; /* rises with every change */
    uint32_t node; /* this one, as in its notes */
    bool limit_is_trusted; /* the node may evict all that exceeds its maxmemory: client/evict.h */
    uint64_t limit_bytes; /* its maxmemory; UINT64_MAX = none; 0 = no CONFIG SET has concerned it */
    uint64_t option_limit_bytes; /* its --max-memory; 0 = none */
    uint64_t process_bytes; /* the memory that its process may have; 0 = unknown */
    uint64_t users_digest; /* of the users in its files; 0 = none */
    const char *policy; /* the name of its eviction policy; NULL = peers are not told */
    bool has_had_users; /* the digest was not always 0 */
};

/* Tells the peers which users this node's files have. */
void settings_tell_users(struct settings *s, uint64_t digest);

/* Tells the peers this node's eviction policy. name: from eviction_policy_name(). */
void settings_tell_policy(struct settings *s, const char *name);

/* Tells the peers this node's maxmemory. bytes: 0 = it has none. */
void settings_tell_limit(struct settings *s, uint64_t bytes);

/* Tells the peers this node's --max-memory, which holds until settings_tell_limit(). */
void settings_tell_option_limit(struct settings *s, uint64_t bytes);

/* Tells the peers how much memory this node's process may have: client/large.h. */
void settings_tell_process_limit(struct settings *s, uint64_t bytes);

/* Keeps the node's option. Call it before each change of the value. value: the present one; only the first call counts. */
void settings_keep_option(struct settings *s, enum setting_id id, const char *value);

/* Notes that the node's next start has another option. From now on, the node behaves as it would after that start. */
void settings_replace_option(struct settings *s, enum setting_id id, const char *value);

/* Returns the value that holds on this node: that of the cluster, or the option. Only for a setting that was set, and
 * after settings_keep_option(). */
const char *settings_choose(struct settings *s, enum setting_id id, struct notices *notices);

/* True if settings_choose() has last returned the value of the cluster. */
static inline bool setting_holds(const struct shared_setting *one)
{
    return one->stamp != 0 && !one->own.wins;
}

/* Sets what a client of this node has asked for. It beats what the node knows, even if `stamp` is older. */
void settings_set(struct settings *s, enum setting_id id, uint64_t stamp, const char *text);

/* Appends the lines for the file. */
void settings_print(const struct settings *s, struct buffer *out);

/* Merges the settings at the end of the file, and removes their lines from *text. False if a line is malformed. */
bool settings_parse(struct settings *s, struct bytes *text);

#endif
