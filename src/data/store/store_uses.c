/* When a key was used last, and how often it is used.
 *
 * A frequency is the counter of Redis with its default settings (Morris 1978): the greater it is, the less probably a
 * use raises it. It falls by one in each minute. */
#include "store_internal.h"

#define LOG_FACTOR 10u
#define DECAY_S    60u

/* A use can seem to be so far in the future, because the clock was set back. */
#define FUTURE_S (1u << 20)

#define RISEN_HEAD_BYTES 4u

static_assert(STORE_FREQUENCY_MAX == ENTRY_COUNT_MAX, "the counter of the entry has it");

/* The entry has only the low bits of the time, which repeat after two years. written: a stamp; 0 = unknown. */
static uint64_t idle_s(const struct entry *e, uint64_t written, uint64_t now_s)
{
    uint64_t written_s = stamp_wall_ms(written) / 1000;
    uint64_t unwritten_s = written_s < now_s ? now_s - written_s : 0;
    if ((e->used & ENTRY_TIME_MASK) == 0)
        return unwritten_s;
    uint64_t unused_s = (now_s - e->used) & ENTRY_TIME_MASK;
    if (unused_s > ENTRY_TIME_MASK - FUTURE_S)
        return 0;
    return unused_s < unwritten_s ? unused_s : unwritten_s;
}

static uint64_t newest_write(struct store *s, struct entry *e)
{
    bool hidden;
    uint64_t newest = tree_sum(&(struct tree){&s->forest, entry_root(e, &hidden)}).newest;
    return newest > e->stamp ? newest : e->stamp;
}

void store_set_use_offset(struct store *s, uint64_t offset_ms)
{
    s->use_offset_ms = offset_ms;
}

uint64_t store_idle_s(struct store *s, const struct record *rec, uint64_t wall_ms)
{
    struct entry *e = store_find_entry(s, rec->database, rec->key);
    CHECK(e != nullptr);
    return idle_s(e, newest_write(s, e), (wall_ms + s->use_offset_ms) / 1000);
}

/* --- frequencies --------------------------------------------------------------------------- */

void store_count_frequency(struct store *s, bool on)
{
    s->counts_frequency = on;
}

/* written: the stamp of the key's own record. Only a key that has no other time needs those of its parts. */
static unsigned decayed(struct store *s, struct entry *e, uint64_t written, uint64_t use_ms)
{
    uint64_t now_s = use_ms / 1000;
    if ((e->used & ENTRY_TIME_MASK) == 0 && (e->size_and_flags & ENTRY_PARTS) != 0)
        written = newest_write(s, e);
    uint64_t minutes = now_s / DECAY_S - (now_s - idle_s(e, written, now_s)) / DECAY_S;
    return minutes < entry_count(e) ? entry_count(e) - (unsigned)minutes : 0;
}

unsigned store_entry_frequency(struct store *s, struct entry *e, uint64_t wall_ms)
{
    return decayed(s, e, e->stamp, wall_ms + s->use_offset_ms);
}

unsigned store_frequency(struct store *s, const struct record *rec, uint64_t wall_ms)
{
    struct entry *e = store_find_entry(s, rec->database, rec->key);
    CHECK(e != nullptr);
    return store_entry_frequency(s, e, wall_ms);
}

bool store_raise_frequency(struct store *s, struct entry *e, uint64_t written, uint64_t use_ms)
{
    unsigned count = decayed(s, e, written, use_ms);
    bool rises = count <= ENTRY_COUNT_NEW ||
                 (count < ENTRY_COUNT_MAX &&
                  random_below(&s->random, (count - ENTRY_COUNT_NEW) * LOG_FACTOR + 1) == 0);
    entry_set_count(e, count + rises);
    entry_set_time(e, use_ms);
    return rises;
}

/* --- the frequencies of other nodes -------------------------------------------------------- */

/* A key that is left out is noted again when its frequency rises next. */
void store_note_risen(struct store *s, const struct entry *e, unsigned frequency)
{
    size_t size = entry_key_bytes(e);
    if (buffer_size(&s->risen) >= STORE_RISEN_BYTES)
        return;
    uint8_t *at = buffer_reserve(&s->risen, RISEN_HEAD_BYTES + size);
    s->risen.failed = false;
    if (at == nullptr)
        return;
    at[0] = entry_database(e);
    at[1] = (uint8_t)frequency;
    put_u16(at + 2, (uint16_t)size);
    memcpy(at + RISEN_HEAD_BYTES, entry_key(e), size);
    buffer_added(&s->risen, RISEN_HEAD_BYTES + size);
}

struct buffer *store_risen(struct store *s)
{
    return &s->risen;
}

/* A key without an element uses the counter's bits for something else: see entry_emptied(). */
static bool has_counter(struct store *s, struct entry *e)
{
    struct record rec;
    if (e == nullptr || entry_trim(e) != nullptr)
        return false;
    entry_record(e, s->forest.origins, &rec);
    if ((e->size_and_flags & ENTRY_PARTS) != 0)
        store_show_parts(s, e, &rec);
    return !rec.tombstone;
}

/* The pass goes on from where it is, so that frequent calls do not starve the last partitions. */
void store_recall_frequencies(struct store *s)
{
    s->recall_left = s->counts_frequency ? STORE_PARTITIONS + 1 : 0;
}

bool store_recall_some(struct store *s, uint64_t wall_ms, uint32_t budget)
{
    for (; s->recall_left > 0 && budget > 0; budget--) {
        if (!s->recall.open)
            store_cursor_open(&s->recall, s, (s->recall.partition + 1) % STORE_PARTITIONS);
        struct entry *e = store_cursor_next_entry(&s->recall);
        if (e == nullptr) {
            store_cursor_close(&s->recall);
            s->recall_left--;
        } else if ((e->used & ENTRY_TIME_MASK) != 0 && has_counter(s, e)) {
            store_note_risen(s, e, store_entry_frequency(s, e, wall_ms));
        }
    }
    return s->recall_left > 0;
}

static void adopt(struct store *s, uint8_t database, struct bytes key, unsigned frequency,
                  uint64_t wall_ms)
{
    struct entry *e = store_find_entry(s, database, key);
    if (!has_counter(s, e) || store_entry_frequency(s, e, wall_ms) >= frequency)
        return;
    entry_set_count(e, frequency < ENTRY_COUNT_MAX ? frequency : ENTRY_COUNT_MAX);
    entry_set_time(e, wall_ms + s->use_offset_ms);
}

bool store_adopt_risen(struct store *s, struct bytes risen, uint64_t wall_ms)
{
    while (risen.size >= RISEN_HEAD_BYTES) {
        const uint8_t *at = risen.data;
        size_t size = get_u16(at + 2);
        if (risen.size - RISEN_HEAD_BYTES < size)
            return false;
        if (s->counts_frequency)
            adopt(s, at[0], bytes_of(at + RISEN_HEAD_BYTES, size), at[1], wall_ms);
        risen = bytes_after(risen, RISEN_HEAD_BYTES + size);
    }
    return risen.size == 0;
}
