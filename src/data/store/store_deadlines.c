/* Keeps the index of deadlines, and looks into it. */
#include "store_deadlines.h"

/* The first word of a name. Its highest bit makes it greater than the hash by which the expiry is ordered. It ends with
 * bits of the field's hash, so that a search tells fields with one deadline apart without reading their pages. */
#define FIRST_LIST     UINT64_C(2)
#define LIST_SHIFT     62
#define INDEXED_SHIFT  16
#define INDEXED_MS_MAX ((UINT64_C(1) << (LIST_SHIFT - INDEXED_SHIFT)) - 2)

enum { NAME_AT_FIELD = 6, NAME_AT_HASH = 10, CELL_AT_MARK = 3 };

static uint64_t deadline_number(unsigned list, uint64_t ms)
{
    ms = ms < INDEXED_MS_MAX ? ms : INDEXED_MS_MAX;
    return (FIRST_LIST + list) << LIST_SHIFT | ms << INDEXED_SHIFT;
}

/* Returns the first order after the cells of a list that have this deadline. */
static uint64_t order_after_deadline(unsigned list, uint64_t ms)
{
    return part_order_of(CELL_INDEX, deadline_number(list, ms) + (UINT64_C(1) << INDEXED_SHIFT));
}

static uint64_t deadline_in(struct bytes name)
{
    return __builtin_bswap64(get_u64(name.data)) % (UINT64_C(1) << LIST_SHIFT) >> INDEXED_SHIFT;
}

static unsigned deadline_list_in(struct bytes name)
{
    return (unsigned)((__builtin_bswap64(get_u64(name.data)) >> LIST_SHIFT) - FIRST_LIST);
}

static struct bytes deadline_name(const struct deadline_cells *d, unsigned list)
{
    return bytes_of(d->names[list].data, d->names[list].size);
}

static bool deadline_cells_have(const struct deadline_cells *d, struct bytes name)
{
    unsigned list = deadline_list_in(name);
    return list < d->count && bytes_equal(deadline_name(d, list), name);
}

static void cells_for_deadline(const struct store *s, const struct cell *field,
                               struct cell_deadline deadline, struct deadline_cells *d)
{
    d->count = 0;
    d->ms = deadline.ms;
    d->since = deadline.since;
    if (d->ms == 0 || d->ms == RECORD_FIELD_NEVER)
        return;
    uint64_t end = expiry_end(d->ms, deadline.stamp);
    uint64_t hash =
        hash_mix(hash_seeded(field->name, s->hash_seed), hash_mix(deadline.stamp, d->since));
    d->count = cell_outlives(field, end) ? DEADLINE_LISTS : 1;
    d->bytes = deadline_field_bytes(field);
    for (unsigned list = 0; list < d->count; list++) {
        uint8_t *name = d->names[list].data;
        put_u64(name, __builtin_bswap64(deadline_number(list, d->ms)));
        put_u32(name + NAME_AT_FIELD, __builtin_bswap32((uint32_t)(hash_key(field->name) >> 32)));
        put_u32(name + NAME_AT_HASH, (uint32_t)hash);
        put_u16(name + NAME_AT_HASH + 4, (uint16_t)(hash >> 32));
        d->names[list].size = DEADLINE_NAME_BYTES;
        if (list == DEADLINES_OUTLIVED)
            d->names[list].size +=
                tally_shown_since(field->value, RECORD_FIELD, end, name + DEADLINE_NAME_BYTES).size;
    }
}

void deadline_cells_of(const struct store *s, const struct cell *field, struct deadline_cells *d)
{
    cells_for_deadline(s, field, cell_deadline(field), d);
}

/* --- scanning ------------------------------------------------------------------------------ */

static uint64_t count_fields(const struct tree *t)
{
    return tree_count_kind(t, RECORD_FIELD, DEADLINES_SCANNED_MAX + 1);
}

static bool is_scanned(const struct tree *t)
{
    return count_fields(t) <= DEADLINES_SCANNED_MAX;
}

/* Returns the deadline of a field; 0 = it has none. */
static inline uint64_t deadline_of(struct packed cell)
{
    struct cell field;
    uint64_t ms = 0;
    if (cell_layout(cell.data[0])->counted) {
        cell_read(cell, &field);
        ms = cell_deadline(&field).ms;
    } else if (cell_has_deadline(cell.data[0])) {
        ms = cell_expires_ms(cell.data);
    }
    return ms == RECORD_FIELD_NEVER ? 0 : ms;
}

struct scanned_deadlines {
    uint64_t due; /* how many have passed */
    uint64_t last_ms; /* of these; 0 = there is none */
    struct packed last; /* its field */
    uint64_t next_ms; /* the first of the others; UINT64_MAX = there is none */
};

static struct scanned_deadlines scan_deadlines(const struct tree *t, uint64_t wall_ms)
{
    struct scanned_deadlines found = {.next_ms = UINT64_MAX};
    struct tree_place at;
    for (bool more = tree_from(t, part_order_of(RECORD_FIELD, 0), &at);
         more && cell_kind(tree_cell(&at).data) == RECORD_FIELD; more = tree_next(&at)) {
        uint64_t ms = deadline_of(tree_cell(&at));
        if (ms > wall_ms) {
            found.next_ms = ms < found.next_ms ? ms : found.next_ms;
        } else if (ms != 0) {
            found.due++;
            found.last = ms >= found.last_ms ? tree_cell(&at) : found.last;
            found.last_ms = stamp_greater(found.last_ms, ms);
        }
    }
    return found;
}

/* --- reading ------------------------------------------------------------------------------- */

static uint64_t cells_before_index(const struct tree *t)
{
    return t->root != nullptr && tree_least_kind(t->root) == RECORD_EXPIRY;
}

bool deadlines_exist(const struct tree *t)
{
    struct tree_place at;
    if (t->root == nullptr)
        return false;
    /* A look at both ends mostly saves the search and the scan. */
    if (tree_least_kind(t->root) == CELL_INDEX ||
        (tree_holds_fields(t) && deadline_of(tree_last_cell(t->root)) != 0))
        return true;
    if (tree_at(t, cells_before_index(t), &at) && cell_kind(tree_cell(&at).data) == CELL_INDEX)
        return true;
    return deadline_after(t, 0) != UINT64_MAX;
}

static uint64_t cells_due(const struct tree *t, enum deadline_list list, uint64_t wall_ms)
{
    uint64_t first = list == DEADLINES_ALL
                         ? cells_before_index(t)
                         : tree_rank_from(t, order_after_deadline(DEADLINES_ALL, UINT64_MAX));
    return tree_rank_from(t, order_after_deadline(list, wall_ms)) - first;
}

uint64_t deadlines_due(const struct tree *t, enum deadline_list list, uint64_t wall_ms)
{
    return list == DEADLINES_ALL && is_scanned(t) ? scan_deadlines(t, wall_ms).due
                                                  : cells_due(t, list, wall_ms);
}

uint64_t deadlines_cell_count(const struct tree *t)
{
    return tree_rank_from(t, part_order_after(CELL_INDEX)) - cells_before_index(t);
}

uint64_t deadlines_hidden(const struct tree *t, uint64_t wall_ms)
{
    uint64_t due = deadlines_due(t, DEADLINES_ALL, wall_ms);
    return due == 0 ? 0 : due - deadlines_due(t, DEADLINES_OUTLIVED, wall_ms);
}

static bool is_in_first_list(struct packed cell)
{
    return cell_kind(cell.data) == CELL_INDEX && deadline_list_in(cell_name(cell)) == DEADLINES_ALL;
}

uint64_t deadline_at(const struct tree *t, uint64_t rank, struct tree_place *at)
{
    bool found = tree_at(t, rank + cells_before_index(t), at) && is_in_first_list(tree_cell(at));
    return found ? deadline_in(cell_name(tree_cell(at))) : UINT64_MAX;
}

bool deadline_field(const struct store *s, const struct tree *t, struct packed cell,
                    struct cell *field)
{
    struct tree_place at;
    struct deadline_cells d;
    uint64_t hash = (uint64_t)__builtin_bswap32(get_u32(cell_name(cell).data + NAME_AT_FIELD))
                    << 32;
    uint64_t last = part_order_of(RECORD_FIELD, hash | UINT32_MAX);
    for (bool more = tree_from(t, part_order_of(RECORD_FIELD, hash), &at);
         more && cell_order(tree_cell(&at)) <= last; more = tree_next(&at)) {
        cell_read(tree_cell(&at), field);
        deadline_cells_of(s, field, &d);
        if (deadline_cells_have(&d, cell_name(cell)))
            return true;
    }
    return false;
}

bool deadline_rest(const struct store *s, const struct tree *t, const struct cell *field,
                   struct bytes *value)
{
    struct tree_place at;
    struct deadline_cells d;
    if (!field->counted)
        return false;
    deadline_cells_of(s, field, &d);
    if (d.count < DEADLINE_LISTS)
        return false;
    struct target target = target_of(CELL_INDEX, deadline_name(&d, DEADLINES_OUTLIVED));
    CHECK(tree_get(t, &target, &at));
    *value = bytes_after(cell_name(tree_cell(&at)), DEADLINE_NAME_BYTES);
    return true;
}

bool deadline_is_marked(const struct tree_place *at)
{
    return tree_cell(at).data[CELL_AT_MARK] != 0;
}

bool deadline_is_reported(const struct tree *t, const struct deadline_cells *d)
{
    struct tree_place at;
    if (d->count == 0)
        return false;
    struct target target = target_of(CELL_INDEX, deadline_name(d, DEADLINES_ALL));
    return tree_get(t, &target, &at) && deadline_is_marked(&at);
}

static bool is_marked_rank(const struct tree *t, uint64_t rank)
{
    struct tree_place at;
    return deadline_at(t, rank, &at) != UINT64_MAX && deadline_is_marked(&at);
}

/* Like is_marked_rank() for rank 0. Each merge asks this twice, so it mostly needs no search. */
static bool has_marks(const struct tree *t)
{
    if (t->root == nullptr)
        return false;
    struct packed first = tree_first_cell(t->root);
    if (cell_kind(first.data) == RECORD_EXPIRY)
        return is_marked_rank(t, 0);
    return is_in_first_list(first) && first.data[CELL_AT_MARK] != 0;
}

uint64_t deadlines_marked(const struct tree *t)
{
    uint64_t low = 0, high = has_marks(t) ? cells_due(t, DEADLINES_ALL, UINT64_MAX) : 0;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (is_marked_rank(t, middle))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint64_t deadlines_marked_bytes(const struct tree *t)
{
    if (!has_marks(t))
        return 0;
    uint64_t bytes = tree_bytes_before(t, order_after_deadline(DEADLINES_ALL, UINT64_MAX));
    if (cells_before_index(t) != 0)
        bytes -= cell_sum(tree_first_cell(t->root), t->forest->origins).bytes;
    return bytes;
}

bool deadlines_hide_all(const struct tree *t, uint64_t wall_ms)
{
    struct cell last;
    if (!tree_holds_fields(t))
        return false;
    cell_read(tree_last_cell(t->root), &last); /* mostly saves the counting */
    return cell_is_due(&last, wall_ms) &&
           deadlines_hidden(t, wall_ms) ==
               tree_count(t->root) - tree_rank_from(t, part_order_of(RECORD_FIELD, 0));
}

uint64_t deadline_after(const struct tree *t, uint64_t wall_ms)
{
    struct tree_place at;
    if (is_scanned(t))
        return scan_deadlines(t, wall_ms).next_ms;
    return deadline_at(t, wall_ms == 0 ? 0 : cells_due(t, DEADLINES_ALL, wall_ms), &at);
}

struct due_deadline deadline_last_due(const struct tree *t, uint64_t wall_ms)
{
    struct tree_place at;
    struct cell field;
    if (is_scanned(t)) {
        struct scanned_deadlines found = scan_deadlines(t, wall_ms);
        if (found.due == 0)
            return (struct due_deadline){};
        cell_read(found.last, &field);
        return (struct due_deadline){found.last_ms, cell_deadline(&field).since,
                                     is_marked_rank(t, found.due - 1)};
    }
    uint64_t due = cells_due(t, DEADLINES_ALL, wall_ms);
    if (due == 0)
        return (struct due_deadline){};
    uint64_t ms = deadline_at(t, due - 1, &at);
    return (struct due_deadline){ms, cell_stamp(tree_cell(&at)), deadline_is_marked(&at)};
}

bool deadlines_have_emptied(const struct merge *m)
{
    return m->trim == nullptr && deadlines_hide_all(&m->tree, m->store->due.marked_ms) &&
           deadline_last_due(&m->tree, UINT64_MAX).is_marked;
}

/* --- changing ------------------------------------------------------------------------------ */

/* Changes a cell of DEADLINES_ALL in place. */
static void rewrite_deadline(struct merge *m, struct tree_place *at, bool marked, uint32_t bytes)
{
    struct sum before = cell_sum(tree_cell(at), nullptr);
    uint8_t *cell = at->page->cells + at->offset;
    undo_cell_at(&m->store->undo, at);
    cell[CELL_AT_MARK] = marked;
    put_u32(cell + tree_cell(at).size - sizeof bytes, bytes);
    tree_written(&m->tree, at, cell_order(tree_cell(at)), &before);
}

static uint32_t deadline_bytes(const struct tree_place *at)
{
    return get_u32(cell_value_at(tree_cell(at).data).data);
}

void deadline_mark(struct merge *m, struct tree_place *at)
{
    struct due_search *due = &m->store->due;
    rewrite_deadline(m, at, true, deadline_bytes(at));
    due->marked_ms = stamp_greater(due->marked_ms, deadline_in(cell_name(tree_cell(at))));
    due->swept++;
}

/* at: where a cell is missing. */
static bool precedes_mark(struct tree_place at)
{
    return tree_settle(&at) && is_in_first_list(tree_cell(&at)) && deadline_is_marked(&at);
}

static void note_deadline(struct merge *m, uint64_t ms)
{
    store_note_expiry(m->store, m->at.partition, ms);
    store_note_deadline(m->store, (uint32_t)(m->at.partition - m->store->partitions), ms);
}

/* Adds the cell of a field to a list, or corrects it. lazy: adds it only if it must be marked. Returns 1 if the cell was
 * missing, 0, or -ENOMEM. */
static int add_to_list(struct merge *m, const struct deadline_cells *d, unsigned list, bool lazy)
{
    uint8_t bytes[sizeof d->bytes];
    struct tree_place at;
    put_u32(bytes, d->bytes);
    struct cell c = {.name = deadline_name(d, list),
                     .value = bytes_of(bytes, list == DEADLINES_ALL ? sizeof bytes : 0),
                     .stamp = d->since,
                     .since = d->since,
                     .kind = CELL_INDEX};
    struct target target = target_of(CELL_INDEX, c.name);
    tree_find(&m->tree, &target, &at);
    if (at.found && list == DEADLINES_ALL && deadline_bytes(&at) != d->bytes)
        rewrite_deadline(m, &at, deadline_is_marked(&at), d->bytes);
    if (at.found)
        return 0;
    bool marked = list == DEADLINES_ALL && precedes_mark(at);
    if (lazy && !marked)
        return 1;
    uint8_t *cell = tree_put(&m->tree, &target, &at, cell_bytes(&c));
    if (cell == nullptr)
        return -ENOMEM;
    cell_write(&c, cell);
    undo_new_cell_at(&m->store->undo, &at);
    tree_written(&m->tree, &at, target.order, &SUM_EMPTY);
    if (marked)
        deadline_mark(m, &at);
    return 1;
}

int deadlines_add(struct merge *m, const struct deadline_cells *d)
{
    for (unsigned list = 0; list < d->count; list++) {
        /* The field itself can still be missing. */
        bool lazy = list == DEADLINES_ALL && count_fields(&m->tree) < DEADLINES_SCANNED_MAX;
        int missing = add_to_list(m, d, list, lazy);
        if (missing < 0)
            return missing;
        if (missing > 0) {
            m->has_deadlines = true;
            note_deadline(m, d->ms);
        }
    }
    return 0;
}

/* Adds the missing cells of the fields whose deadlines are not after until_ms. Counts from the end of the tree, because
 * the index grows at its beginning. */
static int index_fields(struct merge *m, uint64_t until_ms)
{
    struct tree *t = &m->tree;
    struct tree_place at;
    struct deadline_cells d;
    struct cell field;
    bool more = tree_from(t, part_order_of(RECORD_FIELD, 0), &at);
    while (more && cell_kind(tree_cell(&at).data) == RECORD_FIELD) {
        uint64_t ms = deadline_of(tree_cell(&at));
        if (ms != 0 && ms <= until_ms) {
            uint64_t left = tree_count(t->root) - tree_place_rank(&at);
            cell_read(tree_cell(&at), &field);
            deadline_cells_of(m->store, &field, &d);
            if (add_to_list(m, &d, DEADLINES_ALL, false) < 0)
                return -ENOMEM;
            CHECK(tree_at(t, tree_count(t->root) - left, &at));
        }
        more = tree_next(&at);
    }
    return 0;
}

int deadlines_prepare(struct merge *m)
{
    const struct tree *t = &m->tree;
    if (count_fields(t) != DEADLINES_SCANNED_MAX)
        return 0;
    /* During a trim, the index can have cells of fields that are gone. */
    bool is_complete = m->trim == nullptr &&
                       cells_due(t, DEADLINES_ALL, UINT64_MAX) == scan_deadlines(t, UINT64_MAX).due;
    return is_complete ? 0 : index_fields(m, UINT64_MAX);
}

int deadlines_prepare_marks(struct merge *m, uint64_t wall_ms)
{
    return is_scanned(&m->tree) ? index_fields(m, wall_ms) : 0;
}

void deadlines_remove(struct merge *m, const struct deadline_cells *gone,
                      const struct deadline_cells *kept)
{
    for (unsigned list = 0; list < gone->count; list++) {
        struct tree_place at;
        struct target target = target_of(CELL_INDEX, deadline_name(gone, list));
        if (deadline_cells_have(kept, target.name) || !tree_get(&m->tree, &target, &at))
            continue;
        undo_cell_at(&m->store->undo, &at);
        tree_remove(&m->tree, &at);
    }
}

int deadlines_reserve_trim(struct merge *m, struct packed cell)
{
    struct deadline_cells d;
    struct cell field;
    /* Only a field with shares can have two deadlines. The last can be "never", which has_deadlines leaves out. */
    if (cell_kind(cell.data) != RECORD_FIELD || !cell_layout(cell.data[0])->counted)
        return 0;
    cell_read(cell, &field);
    if (cell_deadline(&field).since >= m->trim->since)
        return 0;
    uint64_t count = tree_count(m->tree.root);
    cells_for_deadline(m->store, &field, cell_deadline_since(&field, m->trim->since), &d);
    int error = deadlines_add(m, &d);
    return error != 0 ? error : tree_count(m->tree.root) != count;
}

/* --- shifts -------------------------------------------------------------------------------- */

/* cell: with a deadline, so its head needs no anchor. */
static int add_shifted(struct merge *m, struct packed cell, const struct stamp_shift *shift)
{
    struct buffer *room = &m->store->tally;
    struct deadline_cells d;
    struct cell field;
    buffer_truncate(room, 0);
    uint8_t *copy = buffer_reserve(room, cell.size);
    if (copy == nullptr) {
        buffer_close(room);
        return -ENOMEM;
    }
    cell.data = memcpy(copy, cell.data, cell.size);
    cell_shift(copy, cell, shift, 0);
    cell_read(cell, &field);
    deadline_cells_of(m->store, &field, &d);
    return deadlines_add(m, &d);
}

/* Counts from the end of the tree, because the index grows at its beginning. */
int deadlines_reserve_shift(struct merge *m, const struct stamp_shift *shift)
{
    struct tree_place at;
    struct cell field;
    int error = 0;
    for (uint64_t left = tree_count(m->tree.root); left > 0 && error == 0; left--) {
        CHECK(tree_at(&m->tree, tree_count(m->tree.root) - left, &at));
        cell_read(tree_cell(&at), &field);
        if (cell_deadline(&field).ms != 0)
            error = add_shifted(m, tree_cell(&at), shift);
    }
    return error;
}

void deadlines_prune(struct merge *m, uint64_t sure_ms)
{
    struct tree_place at;
    struct cell field;
    uint64_t rank = cells_before_index(&m->tree);
    while (tree_at(&m->tree, rank, &at) && cell_kind(tree_cell(&at).data) == CELL_INDEX) {
        if (!deadline_field(m->store, &m->tree, tree_cell(&at), &field)) {
            tree_remove(&m->tree, &at);
            continue;
        }
        struct cell_deadline deadline = cell_deadline(&field);
        struct sum before = cell_sum(tree_cell(&at), nullptr);
        uint8_t *cell = at.page->cells + at.offset;
        put_u64(cell + cell_stamp_at(cell[0]), deadline.since);
        if (deadline.ms > sure_ms)
            cell[CELL_AT_MARK] = 0;
        tree_written(&m->tree, &at, cell_order(tree_cell(&at)), &before);
        rank++;
    }
    uint64_t first_ms = deadline_after(&m->tree, 0);
    if (first_ms != UINT64_MAX)
        note_deadline(m, first_ms);
}
