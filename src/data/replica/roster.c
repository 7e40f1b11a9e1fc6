/* Searches, changes and encodes rosters and identities. */
#include "kv/data/roster.h"

#include <stdio.h>

#define EXIT_SHIFT 2u

bool roster_name_is_valid(struct bytes name)
{
    if (name.size < 1 || name.size > ROSTER_NAME_BYTES)
        return false;
    for (size_t i = 0; i < name.size; i++) {
        if (name.data[i] <= ' ' || name.data[i] > '~' || name.data[i] == '=')
            return false;
    }
    return true;
}

/* --- questions ------------------------------------------------------------------------------- */

const struct roster_row *roster_find(const struct roster *roster, const char *name)
{
    for (uint32_t i = 0; i < roster->count; i++) {
        if (strcmp(roster->rows[i].name, name) == 0)
            return &roster->rows[i];
    }
    return nullptr;
}

const struct roster_row *roster_seat_of(const struct roster *roster, enum roster_set set,
                                        const struct identity *who)
{
    for (uint32_t i = 0; i < who->name_count; i++) {
        const struct roster_row *row = roster_find(roster, who->names[i]);
        if (row != nullptr && row->votes[set])
            return row;
    }
    return nullptr;
}

bool roster_has_voter(const struct roster *roster, const struct identity *who)
{
    const struct roster_row *row = roster_find(roster, who->names[0]);
    return row != nullptr && row->ids[ROSTER_OLD] == who->id && row->ids[ROSTER_NEW] == who->id;
}

uint32_t roster_size(const struct roster *roster, enum roster_set set)
{
    uint32_t size = 0;
    for (uint32_t i = 0; i < roster->count; i++)
        size += roster->rows[i].votes[set];
    return size;
}

bool roster_is_joint(const struct roster *roster)
{
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct roster_row *row = &roster->rows[i];
        if (row->votes[ROSTER_OLD] != row->votes[ROSTER_NEW] ||
            row->ids[ROSTER_OLD] != row->ids[ROSTER_NEW])
            return true;
    }
    return false;
}

static uint8_t row_flags(const struct roster_row *row)
{
    return (uint8_t)((unsigned)row->votes[ROSTER_OLD] | (unsigned)row->votes[ROSTER_NEW] << 1 |
                     (unsigned)row->exit << EXIT_SHIFT);
}

bool roster_is_equal(const struct roster *a, const struct roster *b)
{
    for (uint32_t i = 0; i < a->count && i < b->count; i++) {
        const struct roster_row *x = &a->rows[i], *y = &b->rows[i];
        if (row_flags(x) != row_flags(y) || memcmp(x->ids, y->ids, sizeof x->ids) != 0 ||
            x->run != y->run || strcmp(x->name, y->name) != 0)
            return false;
    }
    return a->count == b->count;
}

/* --- changes --------------------------------------------------------------------------------- */

static void delete_row(struct roster *roster, uint32_t at)
{
    roster->count--;
    memmove(&roster->rows[at], &roster->rows[at + 1], (roster->count - at) * sizeof *roster->rows);
}

static struct roster_row *find_or_add_row(struct roster *roster, const char *name)
{
    const struct roster_row *found = roster_find(roster, name);
    if (found != nullptr)
        return &roster->rows[found - roster->rows];
    for (uint32_t i = 0; roster->count == ROSTER_ROWS_MAX; i++) {
        if (i == ROSTER_ROWS_MAX)
            return nullptr;
        if (!roster->rows[i].votes[ROSTER_OLD] && !roster->rows[i].votes[ROSTER_NEW])
            delete_row(roster, i);
    }
    struct roster_row *row = &roster->rows[roster->count++];
    *row = (struct roster_row){};
    snprintf(row->name, sizeof row->name, "%s", name);
    return row;
}

void roster_admit(struct roster *roster, const char *name, uint64_t id)
{
    struct roster_row *row = find_or_add_row(roster, name);
    if (row == nullptr)
        return;
    row->votes[ROSTER_NEW] = true;
    row->ids[ROSTER_NEW] = id;
    row->exit = ROSTER_STAYS;
    row->run = 0;
}

void roster_remove(struct roster *roster, const char *name, enum roster_exit exit, uint64_t run)
{
    struct roster_row *row = find_or_add_row(roster, name);
    if (row == nullptr)
        return;
    row->votes[ROSTER_NEW] = false;
    row->ids[ROSTER_NEW] = 0;
    row->exit = exit;
    row->run = run;
}

void roster_settle(struct roster *roster)
{
    for (uint32_t i = roster->count; i-- > 0;) {
        struct roster_row *row = &roster->rows[i];
        row->votes[ROSTER_OLD] = row->votes[ROSTER_NEW];
        row->ids[ROSTER_OLD] = row->ids[ROSTER_NEW];
        if (row_flags(row) == 0)
            delete_row(roster, i);
    }
}

/* If there is no room, the oldest name stays: the voters have it most likely. */
void identity_rename(struct identity *who, const char *name)
{
    bool has_room = who->name_count < IDENTITY_NAMES_MAX;
    uint32_t moved = has_room ? who->name_count++ : IDENTITY_NAMES_MAX - 2;
    memmove(who->names + 1, who->names, moved * sizeof *who->names);
    snprintf(who->names[0], sizeof *who->names, "%s", name);
}

/* --- as bytes -------------------------------------------------------------------------------- */

static size_t encode_name(const char *name, uint8_t *to)
{
    to[0] = (uint8_t)strlen(name);
    bytes_copy(bytes_text(name), to + 1);
    return 1u + to[0];
}

static bool decode_name(struct bytes *from, char *name)
{
    size_t size = from->size == 0 ? 0 : from->data[0];
    if (size >= from->size || !roster_name_is_valid(bytes_of(from->data + 1, size)))
        return false;
    memcpy(name, from->data + 1, size);
    name[size] = 0;
    *from = bytes_after(*from, 1 + size);
    return true;
}

size_t roster_encode(const struct roster *roster, uint8_t *to)
{
    size_t size = 0;
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct roster_row *row = &roster->rows[i];
        to[size] = row_flags(row);
        put_u64(to + size + 1, row->ids[ROSTER_OLD]);
        put_u64(to + size + 9, row->ids[ROSTER_NEW]);
        put_u64(to + size + 17, row->run);
        size += ROSTER_ROW_BYTES + encode_name(row->name, to + size + ROSTER_ROW_BYTES);
    }
    return size;
}

bool roster_decode(struct roster *roster, struct bytes from)
{
    for (roster->count = 0; from.size > 0; roster->count++) {
        if (roster->count == ROSTER_ROWS_MAX || from.size < ROSTER_ROW_BYTES ||
            from.data[0] >> EXIT_SHIFT > ROSTER_RENAMED)
            return false;
        struct roster_row *row = &roster->rows[roster->count];
        *row = (struct roster_row){.votes = {(from.data[0] & 1) != 0, (from.data[0] & 2) != 0},
                                   .exit = (enum roster_exit)(from.data[0] >> EXIT_SHIFT),
                                   .ids = {get_u64(from.data + 1), get_u64(from.data + 9)},
                                   .run = get_u64(from.data + 17)};
        from = bytes_after(from, ROSTER_ROW_BYTES);
        if (!decode_name(&from, row->name))
            return false;
    }
    return roster->count == 0 ||
           (roster_size(roster, ROSTER_OLD) > 0 && roster_size(roster, ROSTER_NEW) > 0);
}

bool roster_is_valid(struct bytes encoded)
{
    struct roster roster;
    return roster_decode(&roster, encoded);
}

size_t identity_encode(const struct identity *who, uint8_t *to)
{
    size_t size = sizeof who->id;
    put_u64(to, who->id);
    for (uint32_t i = 0; i < who->name_count; i++)
        size += encode_name(who->names[i], to + size);
    return size;
}

bool identity_decode(struct identity *who, struct bytes from)
{
    if (from.size <= sizeof who->id)
        return false;
    who->id = get_u64(from.data);
    from = bytes_after(from, sizeof who->id);
    for (who->name_count = 0; from.size > 0; who->name_count++) {
        if (who->name_count == IDENTITY_NAMES_MAX ||
            !decode_name(&from, who->names[who->name_count]))
            return false;
    }
    return who->id != 0;
}
