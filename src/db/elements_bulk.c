/* Counts the records of a command that changes many elements, and asks whether they fit: client/bulk.h. */
#include "elements_inside.h"

#include "kv/db/fields.h"

/* About the head of a cell. Most have a short one. */
#define CELL_HEAD_BYTES 6U

bool elements_admit_bulk(struct db_elements *e, const struct bulk *b, const char *advice)
{
    if (bulk_fits(e->call, b))
        return true;
    reply_take_back(e->call->reply, &e->begin);
    bulk_refuse(e->call, b, advice);
    return false;
}

/* Parts that come in order fill their pages. The others leave up to a quarter free. */
void elements_count_new(struct bulk *b, struct bytes key, enum record_kind kind, uint64_t bytes)
{
    uint64_t cell = CELL_HEAD_BYTES + bytes - (kind == RECORD_ITEM ? POSITION_BYTES : 0);
    bool has_index = kind == RECORD_SCORE || kind == RECORD_XPENDING;
    b->records++;
    b->record_bytes += key.size + bytes;
    b->added_bytes += has_index ? 2 * cell + cell / 4 : cell + cell / 16;
}

void elements_count_removals(struct bulk *b, const struct db_elements *e, uint64_t count,
                             const struct db_element *like)
{
    uint64_t cells = e->type == DB_ZSET ? 2 : 1;
    uint64_t stored_name_bytes = e->type == DB_LIST ? 0 : like->name.size;
    b->records += count;
    b->tombstones += count;
    b->cells += count * (cells - 1);
    b->record_bytes += count * (e->key.size + like->name.size);
    b->removed_bytes += count * cells * (CELL_HEAD_BYTES + stored_name_bytes + like->value.size);
}

bool db_elements_admit_removal(struct db_elements *e, struct db_walk w)
{
    struct bulk b = {};
    struct db_element element;
    while (db_elements_next(&w, &element))
        elements_count_removals(&b, e, 1, &element);
    return elements_admit_bulk(e, &b, BULK_USE_A_COUNT);
}

bool db_list_admits_removal(struct db_elements *e, uint64_t count, struct bytes value)
{
    struct bulk b = {};
    struct db_element item = {.name = bytes_of(nullptr, POSITION_BYTES), .value = value};
    elements_count_removals(&b, e, count, &item);
    return elements_admit_bulk(e, &b, BULK_USE_A_COUNT);
}

/* To find each field twice is slow, so the first one stands for all unless they are large together. */
bool db_fields_admit_deadlines(struct db_elements *e, struct db_range words, bool replies_values)
{
    struct bulk b = {};
    struct db_element field;
    uint64_t count = words.end - words.first;
    for (uint64_t i = words.first; count > 1 && i < words.end; i++) {
        if (!db_elements_get(e, e->call->words[i], &field))
            continue;
        uint64_t bytes = PARTS_HEAD_BYTES + field.name.size + field.value.size;
        if (b.records == 0 && count * bytes < BULK_SMALL_BYTES / 8)
            return true;
        b.records++;
        b.cells += 3; /* the field, and its old and new place in the index of deadlines */
        b.record_bytes += e->key.size + bytes;
        b.removed_bytes += bytes;
        b.added_bytes += 2 * (PARTS_HEAD_BYTES + field.name.size) + (replies_values ? bytes : 0);
    }
    return elements_admit_bulk(e, &b, "name fewer fields at a time");
}
