/* Commands that find the places in an area. */
#include "../shared/collections.h"
#include "../shared/internal.h"
#include "geo.h"
#include "kv/client/bulk.h"
#include "kv/commands/table.h"

#include <stdlib.h>

/* What a command accepts. */
enum grammar {
    BY_PLACE = 1, /* GEORADIUS: longitude latitude radius unit */
    BY_MEMBER = 2, /* GEORADIUSBYMEMBER: member radius unit */
    MAY_STORE = 4, /* … with STORE */
    SEARCHES = 8, /* GEOSEARCH */
    STORES = 16 /* GEOSEARCHSTORE */
};

enum shown { SHOWN_DISTANCE = 1, SHOWN_HASH = 2, SHOWN_PLACE = 4 };

struct search {
    unsigned grammar;
    struct db_elements set;
    struct geohash_area area;
    bool from_member, from_place, by_radius, by_box; /* which options GEOSEARCH has had */
    unsigned shown;
    int order; /* 1 = the nearest places first, -1 = last; 0 = any order */
    int64_t count; /* 0 = all */
    bool any; /* not the nearest ones */
    size_t target; /* the word with the key to write; 0 = none */
    bool stores_distance; /* as the score */
};

/* --- reading the words --------------------------------------------------------------------- */

static bool read_length(struct command_call *call, size_t index, const char *error, double *length)
{
    if (command_parse_double(call->words[index], length))
        return true;
    reply_error(call->reply, "%s", error);
    return false;
}

static bool read_radius(struct command_call *call, size_t index, struct geohash_area *area)
{
    area->is_box = false;
    if (!read_length(call, index, "need numeric radius", &area->radius))
        return false;
    if (area->radius >= 0)
        return geo_read_unit(call, index + 1, &area->unit);
    reply_error(call->reply, "radius cannot be negative");
    return false;
}

static bool read_box(struct command_call *call, size_t index, struct geohash_area *area)
{
    area->is_box = true;
    if (!read_length(call, index, "need numeric width", &area->width) ||
        !read_length(call, index + 1, "need numeric height", &area->height))
        return false;
    if (area->width >= 0 && area->height >= 0)
        return geo_read_unit(call, index + 2, &area->unit);
    reply_error(call->reply, "height or width cannot be negative");
    return false;
}

/* Without the key, there is no member, and nothing to find. */
static bool read_member(struct command_call *call, size_t index, struct search *s)
{
    struct db_element member;
    if (!db_elements_exist(&s->set))
        return true;
    if (db_elements_get(&s->set, call->words[index], &member)) {
        s->area.center = geohash_place(member.score);
        return true;
    }
    reply_error(call->reply, "could not decode requested zset member");
    return false;
}

static bool read_count(struct command_call *call, size_t index, int64_t *count)
{
    if (!command_integer(call, index, count))
        return false;
    if (*count <= 0)
        reply_error(call->reply, "COUNT must be > 0");
    return *count > 0;
}

/* Reads an option that is a single word. */
static bool read_flag(const struct command_call *call, size_t index, struct search *s)
{
    if (command_word_is(call, index, "WITHDIST"))
        s->shown |= SHOWN_DISTANCE;
    else if (command_word_is(call, index, "WITHHASH"))
        s->shown |= SHOWN_HASH;
    else if (command_word_is(call, index, "WITHCOORD"))
        s->shown |= SHOWN_PLACE;
    else if (command_word_is(call, index, "ANY"))
        s->any = true;
    else if (command_word_is(call, index, "ASC"))
        s->order = 1;
    else if (command_word_is(call, index, "DESC"))
        s->order = -1;
    else if ((s->grammar & STORES) != 0 && command_word_is(call, index, "STOREDIST"))
        s->stores_distance = true;
    else
        return false;
    return true;
}

/* Reads an option of GEOSEARCH that says where to search. Returns how many words it has; 0 = it is none, or -1 after
 * replying with an error. */
static int read_area(struct command_call *call, size_t index, struct search *s)
{
    size_t left = call->word_count - index - 1;
    if (left >= 1 && !s->from_place && command_word_is(call, index, "FROMMEMBER")) {
        s->from_member = true;
        return read_member(call, index + 1, s) ? 2 : -1;
    }
    if (left >= 2 && !s->from_member && command_word_is(call, index, "FROMLONLAT")) {
        s->from_place = true;
        return geo_read_place(call, index + 1, &s->area.center) ? 3 : -1;
    }
    if (left >= 2 && !s->by_box && command_word_is(call, index, "BYRADIUS")) {
        s->by_radius = true;
        return read_radius(call, index + 1, &s->area) ? 3 : -1;
    }
    if (left >= 3 && !s->by_radius && command_word_is(call, index, "BYBOX")) {
        s->by_box = true;
        return read_box(call, index + 1, &s->area) ? 4 : -1;
    }
    return 0;
}

/* Reads the option at words[index]. Returns like read_area(). */
static int read_option(struct command_call *call, size_t index, struct search *s)
{
    bool more = index + 1 < call->word_count;
    if (read_flag(call, index, s))
        return 1;
    if (more && command_word_is(call, index, "COUNT"))
        return read_count(call, index + 1, &s->count) ? 2 : -1;
    if ((s->grammar & SEARCHES) != 0)
        return read_area(call, index, s);
    bool distance = command_word_is(call, index, "STOREDIST");
    if (!more || (s->grammar & MAY_STORE) == 0 ||
        (!distance && !command_word_is(call, index, "STORE")))
        return 0;
    s->stores_distance = distance;
    s->target = index + 1;
    return 2;
}

static bool read_options(struct command_call *call, size_t index, struct search *s)
{
    while (index < call->word_count) {
        int words = read_option(call, index, s);
        if (words == 0)
            reply_error_syntax(call->reply);
        if (words <= 0)
            return false;
        index += (size_t)words;
    }
    return true;
}

static bool options_fit(struct command_call *call, const struct search *s)
{
    bool searches = (s->grammar & SEARCHES) != 0;
    int size = (int)call->words[0].size;
    const char *name = (const char *)call->words[0].data;
    if (s->target != 0 && s->shown != 0)
        reply_error(call->reply,
                    "%s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                    searches ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    else if (searches && !s->from_member && !s->from_place)
        reply_error(call->reply,
                    "exactly one of FROMMEMBER or FROMLONLAT can be specified for %.*s", size,
                    name);
    else if (searches && !s->by_radius && !s->by_box)
        reply_error(call->reply, "exactly one of BYRADIUS and BYBOX can be specified for %.*s",
                    size, name);
    else if (s->any && s->count == 0)
        reply_error(call->reply, "the ANY argument requires COUNT argument");
    else
        return true;
    return false;
}

/* GEORADIUS reads first only with STORE. */
static bool may_write(struct command_call *call, const struct search *s)
{
    return s->target == 0 || !command_refuse_rmw(call);
}

/* Reads all words, or replies with an error. */
static bool read_search(struct command_call *call, struct search *s)
{
    size_t index = (s->grammar & STORES) != 0 ? 2 : 1;
    if (!db_elements_read(call, call->words[index], DB_ZSET, &s->set))
        return false;
    s->target = (s->grammar & STORES) != 0 ? 1 : 0;
    index++;
    if ((s->grammar & BY_PLACE) != 0) {
        if (!geo_read_place(call, index, &s->area.center) ||
            !read_radius(call, index + 2, &s->area))
            return false;
        index += 4;
    } else if ((s->grammar & BY_MEMBER) != 0) {
        if (db_elements_exist(&s->set) &&
            (!read_member(call, index, s) || !read_radius(call, index + 1, &s->area)))
            return false;
        index += 3;
    }
    return read_options(call, index, s) && options_fit(call, s) && may_write(call, s);
}

/* --- searching ----------------------------------------------------------------------------- */

struct found {
    struct scored member;
    struct place at;
    double distance; /* in metres */
    size_t number; /* in the order in which they were found */
};

static struct found *found_list(const struct buffer *found)
{
    return (void *)(found->data + found->start);
}

static size_t found_count(const struct buffer *found)
{
    return buffer_size(found) / sizeof(struct found);
}

/* Adds the places of a cell that are in the area. Returns false if there are enough. */
static bool search_cell(struct search *s, const struct geohash_cell *cell, struct buffer *found)
{
    struct db_element member;
    struct db_range range = {db_zset_before(&s->set, cell->first, bytes_of(nullptr, 0)),
                             db_zset_before(&s->set, cell->end, bytes_of(nullptr, 0))};
    struct db_walk w = db_elements_walk(&s->set, range, DB_FORWARD);
    while (db_elements_next(&w, &member) && !buffer_failed(found)) {
        struct found f = {.member = {member.name, member.score}, .number = found_count(found)};
        f.at = geohash_place(f.member.score);
        if (geohash_contains(&s->area, f.at, &f.distance))
            buffer_append(found, bytes_of(&f, sizeof f));
        if (s->any && found_count(found) == (uint64_t)s->count)
            return false;
    }
    return true;
}

static int compare_distances(const void *one, const void *other)
{
    const struct found *a = one, *b = other;
    return a->distance != b->distance ? (a->distance > b->distance) - (a->distance < b->distance)
                                      : (a->number > b->number) - (a->number < b->number);
}

static int compare_backwards(const void *one, const void *other)
{
    const struct found *a = one, *b = other;
    return a->distance != b->distance ? compare_distances(other, one)
                                      : compare_distances(one, other);
}

/* Finds the places, in their order. */
static void search(struct search *s, struct buffer *found)
{
    struct geohash_cell cells[GEOHASH_CELLS_MAX];
    size_t count = geohash_cover(&s->area, cells);
    size_t searched = 0;
    while (searched < count && search_cell(s, &cells[searched], found))
        searched++;
    bool nearest = s->order == 1 || (s->order == 0 && s->count > 0 && !s->any);
    count = found_count(found);
    bool sorts = count > 1 && (nearest || s->order == -1);
    if (sorts && !bulk_fits_scratch(s->set.call->clients, count * BULK_QSORT_BYTES))
        found->failed = true;
    else if (sorts)
        qsort(found_list(found), count, sizeof(struct found),
              nearest ? compare_distances : compare_backwards);
    if (s->count > 0 && (uint64_t)s->count < count)
        buffer_truncate(found, (size_t)s->count * sizeof(struct found));
}

/* --- replies ------------------------------------------------------------------------------- */

static void reply_found(struct command_call *call, const struct search *s,
                        const struct buffer *found)
{
    struct reply *r = call->reply;
    struct reply_mark begin = reply_mark(r);
    unsigned parts = 1 + (s->shown & 1) + (s->shown >> 1 & 1) + (s->shown >> 2);
    reply_list(r, found_count(found));
    for (size_t i = 0; i < found_count(found); i++) {
        const struct found *f = found_list(found) + i;
        if (parts > 1)
            reply_list(r, parts);
        reply_key(r, f->member.name);
        if ((s->shown & SHOWN_DISTANCE) != 0)
            geo_reply_distance(r, f->distance / s->area.unit);
        if ((s->shown & SHOWN_HASH) != 0)
            reply_number(r, (int64_t)f->member.score);
        if ((s->shown & SHOWN_PLACE) != 0)
            geo_reply_place(r, f->at);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void store_found(struct command_call *call, const struct search *s, struct buffer *found)
{
    struct buffer copies;
    buffer_init(&copies, db_allocator(call));
    for (size_t i = 0; i < found_count(found); i++) {
        const struct found *f = found_list(found) + i;
        db_copies_add(&copies, f->member.name,
                      s->stores_distance ? f->distance / s->area.unit : f->member.score);
    }
    buffer_close(found); /* makes room for the write */
    command_store(call, call->words[s->target], DB_ZSET, &copies,
                  (s->grammar & SEARCHES) != 0 ? "geosearchstore" : "georadiusstore");
}

static void run(struct command_call *call, unsigned grammar)
{
    struct search s = {.grammar = grammar};
    struct buffer found;
    if (!read_search(call, &s))
        return;
    buffer_init(&found, db_allocator(call));
    if (db_elements_exist(&s.set))
        search(&s, &found);
    if (buffer_failed(&found))
        bulk_refuse_scratch(call);
    else if (s.target != 0)
        store_found(call, &s, &found);
    else
        reply_found(call, &s, &found);
    buffer_close(&found);
}

/* --- commands ------------------------------------------------------------------------------ */

static void cmd_geosearch(struct command_call *call)
{
    run(call, SEARCHES);
}

static void cmd_geosearchstore(struct command_call *call)
{
    run(call, SEARCHES | STORES);
}

static void cmd_georadius(struct command_call *call)
{
    run(call, BY_PLACE | MAY_STORE);
}

static void cmd_georadiusbymember(struct command_call *call)
{
    run(call, BY_MEMBER | MAY_STORE);
}

static void cmd_georadius_ro(struct command_call *call)
{
    run(call, BY_PLACE);
}

static void cmd_georadiusbymember_ro(struct command_call *call)
{
    run(call, BY_MEMBER);
}

#define ORDER "[COUNT number [ANY]] [ASC|DESC]"
#define SHOW  ORDER " [WITHCOORD] [WITHDIST] [WITHHASH]"
#define AREA                                                                                       \
    "FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX width height "     \
    "unit "

const struct command commands_geo_search[] = {
    {"GEOSEARCH", cmd_geosearch, "geo", ACCESS_READ, .arity = -7, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key " AREA SHOW,
     .summary = "Returns the locations in a circle or a box. Units are M, KM, FT and MI."},
    {"GEOSEARCHSTORE", cmd_geosearchstore, "geo", ACCESS_WRITE, .arity = -8,
     .keys = {KEY(1, "OW update"), KEY(2, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW | LONG,
     .usage = "new-key key " AREA ORDER " [STOREDIST]",
     .summary = "Stores the locations in a circle or a box as a sorted set.",
     .claims = claims_of_store},
    {"GEORADIUS", cmd_georadius, "geo", ACCESS_WRITE, .arity = -6,
     .keys = {KEY(1, "RO access"), KEY_AFTER("STORE", 6, "OW update"),
              KEY_AFTER("STOREDIST", 6, "OW update")},
     .flags = WRITE | GROWS | SLOW | LONG,
     .usage = "key longitude latitude radius unit " SHOW " [STORE|STOREDIST new-key]",
     .summary = "Returns or stores the locations within a radius of a point.",
     .claims = claims_of_store},
    {"GEORADIUSBYMEMBER", cmd_georadiusbymember, "geo", ACCESS_WRITE, .arity = -5,
     .keys = {KEY(1, "RO access"), KEY_AFTER("STORE", 5, "OW update"),
              KEY_AFTER("STOREDIST", 5, "OW update")},
     .flags = WRITE | GROWS | SLOW | LONG,
     .usage = "key member radius unit " SHOW " [STORE|STOREDIST new-key]",
     .summary = "Returns or stores the locations within a radius of a member.",
     .claims = claims_of_store},
    {"GEORADIUS_RO", cmd_georadius_ro, "geo", ACCESS_READ, .arity = -6,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key longitude latitude radius unit " SHOW,
     .summary = "Returns the locations within a radius of a point."},
    {"GEORADIUSBYMEMBER_RO", cmd_georadiusbymember_ro, "geo", ACCESS_READ, .arity = -5,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key member radius unit " SHOW,
     .summary = "Returns the locations within a radius of a member."},
    {},
};
