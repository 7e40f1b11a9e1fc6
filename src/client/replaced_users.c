/* Decides which users of the files yield to a stored line, and keeps the node's notes. */
#include "kv/client/replaced_users.h"

#include "kv/base/hash.h"
#include "kv/client/clients.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <inttypes.h>
#include <stdio.h>

#define NOTES_PREFIX     "acl-notes:"
#define NOTES_NAME_BYTES (sizeof NOTES_PREFIX + MEMBER_NAME_BYTES)

struct user_note {
    uint64_t change; /* 0 = there is no note */
    uint64_t lines; /* 0 = the files have lacked the user */
    bool holds;
};

/* --- notes ------------------------------------------------------------------------------------ */

static const char *name_own_notes(const struct replica *r, char name[NOTES_NAME_BYTES])
{
    snprintf(name, NOTES_NAME_BYTES, NOTES_PREFIX "%s", r->config.name);
    return name;
}

/* Removes the notes of earlier names from *notes. */
static struct user_note seek_note(struct bytes *notes, struct bytes name)
{
    struct stored_line line = stored_lines_seek(notes, name);
    struct user_note note = {};
    if (!bytes_parse_u64(line.birth, &note.change) ||
        !bytes_parse_u64(bytes_take_until(&line.rules, ' '), &note.lines))
        return (struct user_note){};
    note.holds = bytes_equal(line.rules, bytes_text("1"));
    return note;
}

/* Walks over the notes of all nodes about a user. *index: begins with 0. Returns false after the last one. */
static bool next_note(const struct store *store, size_t *index, struct bytes name,
                      struct user_note *note)
{
    const struct bytes prefix = bytes_text(NOTES_PREFIX);
    for (struct record rec; cluster_records_at(store, (*index)++, &rec);) {
        if (rec.part.size < prefix.size ||
            !bytes_equal(bytes_of(rec.part.data, prefix.size), prefix))
            continue;
        *note = seek_note(&rec.value, name);
        if (note->change != 0)
            return true;
    }
    return false;
}

bool replaced_users_has_any_node(const struct clients *clients, struct bytes name)
{
    uint64_t change = hash_key(stored_lines_find(buffer_bytes(&clients->stored.table), name).whole);
    struct user_note note;
    for (size_t i = 0; next_note(clients->replica->store, &i, name, &note);) {
        if (note.change == change && note.holds && note.lines != 0)
            return true;
    }
    return false;
}

void replaced_users_write_notes(struct clients *clients, struct moment now)
{
    struct replaced_users *own = &clients->stored.replaced;
    struct replica *r = clients->replica;
    char name[NOTES_NAME_BYTES];
    if (r->outbox.blocked || clients->mesh->clock_disagrees || !replica_take_store(r))
        return;
    replica_begin(r);
    own->notes_are_due =
        cluster_records_write(r, now, name_own_notes(r, name), buffer_bytes(&own->notes)) != 0;
    (void)replica_commit(r);
}

/* --- the decision ----------------------------------------------------------------------------- */

/* For a node that was away, or is new. Once the files are being changed, it follows the change only if a node with the same
 * lines does. A lone node has made the change itself, perhaps under another name. */
static bool holds_for_newcomer(const struct replica *r, const struct stored_line *line,
                               struct user_note own)
{
    bool is_followed = own.lines == line->replaces, has_ended_elsewhere = false;
    struct user_note other;
    for (size_t i = 0; next_note(r->store, &i, line->name, &other);) {
        if (other.change != own.change)
            continue;
        is_followed = is_followed || (r->has_peers && other.holds && other.lines == own.lines);
        has_ended_elsewhere = has_ended_elsewhere || !other.holds;
    }
    return r->has_peers ? is_followed || !has_ended_elsewhere : is_followed && !has_ended_elsewhere;
}

/* The node had these lines before the change, and another one has got them after it. So new files were being rolled out,
 * and the change was made from the old ones. */
static bool is_overtaken(const struct store *store, const struct stored_line *line, uint64_t lines)
{
    struct user_note other;
    if (line->replaces == 0 || lines == line->replaces)
        return false;
    for (size_t i = 0; next_note(store, &i, line->name, &other);) {
        if (!other.holds && other.lines == lines && other.change == hash_key(line->whole))
            return true;
    }
    return false;
}

bool replaced_users_are_outdated(const struct clients *clients)
{
    for (struct bytes table = buffer_bytes(&clients->stored.table); table.size > 0;) {
        struct stored_line line = stored_lines_take(&table);
        const struct user *u = user_table_find(&clients->users.of_files, line.name);
        if (u != nullptr && u->yields && is_overtaken(clients->replica->store, &line, u->lines))
            return true;
    }
    return false;
}

/* Returns the new note about a line. lines: of the files' user; 0 = there is none. is_news: the line has just arrived. */
static struct user_note renew_note(const struct replica *r, const struct stored_line *line,
                                   uint64_t lines, struct user_note old, bool is_news)
{
    struct user_note note = {.change = hash_key(line->whole), .lines = lines};
    bool are_the_replaced = lines == line->replaces;
    if (lines == 0) /* if the same lines return, so does the change */
        return old.change == note.change ? old : (struct user_note){note.change, old.lines, true};
    if (old.change == note.change)
        note.holds = old.holds && (lines == old.lines || are_the_replaced);
    else if (line->birth.size > 0 && line->birth.data[0] == '0')
        note.holds = are_the_replaced; /* where the copy is from, the files may have ended it */
    else if (line->replaces == 0) /* the leader's files have lacked the user */
        note.holds = is_news || (old.holds && lines == old.lines);
    else
        note.holds = is_news || lines == old.lines || holds_for_newcomer(r, line, note);
    note.holds = note.holds && !is_overtaken(r->store, line, lines);
    return note;
}

/* Sets user.yields, and appends the new notes. */
static void decide_by_table(struct clients *clients, struct bytes before, struct bytes old_notes,
                            struct buffer *notes)
{
    for (struct bytes table = buffer_bytes(&clients->stored.table); table.size > 0;) {
        struct stored_line line = stored_lines_take(&table);
        struct user *u = user_table_find(&clients->users.of_files, line.name);
        if (u == nullptr && line.replaces == 0)
            continue;
        bool is_news = !bytes_equal(stored_lines_seek(&before, line.name).whole, line.whole);
        struct user_note old = seek_note(&old_notes, line.name);
        struct user_note note =
            renew_note(clients->replica, &line, u == nullptr ? 0 : u->lines, old, is_news);
        if (u != nullptr)
            u->yields = note.holds;
        if (old.holds && !note.holds)
            notice_add(&clients->replica->notices, NOTICE_WARN,
                       "the user '%.*s' has changed in the configuration, whose passwords and "
                       "rights now replace those that a command has set",
                       (int)line.name.size, (const char *)line.name.data);
        if (!note.holds && line.replaces == 0)
            continue;
        buffer_append(notes, line.name);
        buffer_printf(notes, " %" PRIu64 " %" PRIu64 " %d\n", note.change, note.lines, note.holds);
    }
}

static bool renew_notes(struct clients *clients, struct bytes before)
{
    struct replaced_users *own = &clients->stored.replaced;
    char name[NOTES_NAME_BYTES];
    struct bytes written =
        cluster_records_get(clients->replica->store, name_own_notes(clients->replica, name));
    struct buffer notes;
    buffer_init(&notes, clients->replica->allocator);
    decide_by_table(clients, before, own->notes_are_due ? buffer_bytes(&own->notes) : written,
                    &notes);
    bool is_renewed = !buffer_failed(&notes);
    if (is_renewed) {
        own->notes_are_due = !bytes_equal(buffer_bytes(&notes), written);
        buffer_move(&own->notes, &notes);
    }
    buffer_close(&notes);
    return is_renewed;
}

/* An open "default" is left out: its clients would get NOAUTH instead of LOADING. */
static bool renew_names(struct clients *clients)
{
    const struct users *users = &clients->users;
    struct buffer names, *kept = &clients->stored.replaced.names;
    buffer_init(&names, clients->replica->allocator);
    for (const struct user *u = users->of_files.oldest; u != nullptr; u = u->newer) {
        if (u->yields && (users->closed || !bytes_equal(u->name, users->standard->name))) {
            buffer_append(&names, u->name);
            buffer_append_text(&names, "\n");
        }
    }
    bool is_renewed = !buffer_failed(&names);
    if (is_renewed && !bytes_equal(buffer_bytes(&names), buffer_bytes(kept))) {
        buffer_move(kept, &names);
        if (clients->acl_file.keep_replaced != nullptr)
            clients->acl_file.keep_replaced(clients->acl_file.owner, buffer_bytes(kept));
    }
    buffer_close(&names);
    return is_renewed;
}

/* Equal on nodes that let the same users in. 0 = no file names a user or a password of clients. */
static uint64_t digest_of_files(const struct users *users)
{
    uint64_t digest = 0;
    for (const struct user *u = users->of_files.oldest; u != nullptr; u = u->newer) {
        const struct user *stored = u->yields ? user_table_find(&users->stored, u->name) : nullptr;
        /* A node with the same lines may have got them later, and use them. */
        bool is_unusual = stored != nullptr && stored->replaces != u->lines;
        if (u->lines != USER_NO_LINES)
            digest += hash_mix(hash_key(u->name), u->lines + is_unusual);
    }
    return digest;
}

bool replaced_users_decide(struct clients *clients, struct bytes before)
{
    struct users *users = &clients->users;
    bool has_table = clients->stored.has_table, is_noted = true;
    if (has_table) {
        for (struct user *u = users->of_files.oldest; u != nullptr; u = u->newer)
            u->yields = false;
        is_noted = renew_notes(clients, before);
    }
    for (struct bytes names = buffer_bytes(&clients->stored.replaced.names);
         !has_table && names.size > 0;) {
        struct user *u = user_table_find(&users->of_files, bytes_take_until(&names, '\n'));
        if (u != nullptr)
            u->yields = true;
    }
    users_settle(users);
    settings_tell_users(&clients->mesh->settings, digest_of_files(users));
    return (!has_table || renew_names(clients)) && is_noted;
}
