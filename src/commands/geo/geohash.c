/* The arithmetic of places. It rounds like that of Redis, so that scores and distances are the same to the last
 * digit. */
#include "geohash.h"

#include "kv/base/bytes.h"

#include <math.h>

/* Bits of a coordinate. */
#define STEPS_MAX 26u

#define RADIAN         (3.14159265358979323846 / 180.0)
#define EARTH_RADIUS_M 6372797.560856

/* Half of the equator on the map: a cell with one bit for each coordinate has this size. */
#define MAP_HALF_M 20037726.37

struct limits {
    double least, greatest;
};

static const struct limits LONGITUDES = {-GEOHASH_LONGITUDE_MAX, GEOHASH_LONGITUDE_MAX},
                           LATITUDES = {-GEOHASH_LATITUDE_MAX, GEOHASH_LATITUDE_MAX};

/* --- bits ---------------------------------------------------------------------------------- */

/* Puts a zero before each bit. */
static uint64_t spread(uint32_t number)
{
    uint64_t bits = number;
    bits = (bits | bits << 16) & UINT64_C(0x0000ffff0000ffff);
    bits = (bits | bits << 8) & UINT64_C(0x00ff00ff00ff00ff);
    bits = (bits | bits << 4) & UINT64_C(0x0f0f0f0f0f0f0f0f);
    bits = (bits | bits << 2) & UINT64_C(0x3333333333333333);
    return (bits | bits << 1) & UINT64_C(0x5555555555555555);
}

/* Takes every other bit, beginning with the last one. */
static uint32_t gather(uint64_t bits)
{
    bits &= UINT64_C(0x5555555555555555);
    bits = (bits | bits >> 1) & UINT64_C(0x3333333333333333);
    bits = (bits | bits >> 2) & UINT64_C(0x0f0f0f0f0f0f0f0f);
    bits = (bits | bits >> 4) & UINT64_C(0x00ff00ff00ff00ff);
    bits = (bits | bits >> 8) & UINT64_C(0x0000ffff0000ffff);
    return (uint32_t)(bits | bits >> 16);
}

/* --- cells --------------------------------------------------------------------------------- */

/* Both coordinates are numbers of as many bits: 0 = the west or the south. */
struct cell {
    uint32_t x, y;
    unsigned steps;
};

/* The greatest coordinate gets a number that has one bit more. */
static uint32_t cell_number(double coordinate, const struct limits *limits, unsigned steps)
{
    double part = (coordinate - limits->least) / (limits->greatest - limits->least);
    return (uint32_t)(part * (double)(1u << steps));
}

static struct cell cell_at(struct place at, unsigned steps)
{
    return (struct cell){.x = cell_number(at.longitude, &LONGITUDES, steps),
                         .y = cell_number(at.latitude, &LATITUDES, steps),
                         .steps = steps};
}

static uint64_t cell_bits(const struct cell *c)
{
    return spread(c->x) << 1 | spread(c->y);
}

/* Returns the coordinate at which a cell begins; that of the next number is its end. */
static double cell_edge(uint32_t number, const struct limits *limits, unsigned steps)
{
    return limits->least +
           number * 1.0 / (double)(1u << steps) * (limits->greatest - limits->least);
}

static double cell_middle(uint32_t number, const struct limits *limits, unsigned steps)
{
    double middle = (cell_edge(number, limits, steps) + cell_edge(number + 1, limits, steps)) / 2;
    return fmin(fmax(middle, limits->least), limits->greatest);
}

/* The grid has no edge: after the last cell comes the first one. */
static struct cell cell_beside(const struct cell *c, int x, int y)
{
    uint32_t mask = (1u << c->steps) - 1;
    return (struct cell){.x = x == 0 ? c->x : (c->x + (uint32_t)x) & mask,
                         .y = y == 0 ? c->y : (c->y + (uint32_t)y) & mask,
                         .steps = c->steps};
}

/* --- scores -------------------------------------------------------------------------------- */

double geohash_score(struct place at)
{
    struct cell c = cell_at(at, STEPS_MAX);
    return (double)cell_bits(&c);
}

/* Any member of a sorted set has a place, also if its score was not made here. */
static uint64_t bits_of_score(double score)
{
    if (score >= 0x1p63)
        return score < 0x1p64 ? (uint64_t)score : 0;
    return score < -0x1p63 ? UINT64_C(1) << 63 : (uint64_t)(int64_t)score;
}

struct place geohash_place(double score)
{
    uint64_t bits = bits_of_score(score);
    return (struct place){.longitude = cell_middle(gather(bits >> 1), &LONGITUDES, STEPS_MAX),
                          .latitude = cell_middle(gather(bits), &LATITUDES, STEPS_MAX)};
}

/* The standard has other limits for the latitude. The last character would need 3 more bits; like Redis, leaves them 0. */
void geohash_print(struct place at, char text[GEOHASH_TEXT_BYTES])
{
    static const struct limits latitudes = {-90, 90};
    struct cell c = {.x = cell_number(at.longitude, &LONGITUDES, STEPS_MAX),
                     .y = cell_number(at.latitude, &latitudes, STEPS_MAX)};
    uint64_t bits = cell_bits(&c);
    for (unsigned i = 0; i + 1 < GEOHASH_TEXT_BYTES; i++)
        text[i] = "0123456789bcdefghjkmnpqrstuvwxyz"[bits >> (47 - 5 * i) & 31];
    text[GEOHASH_TEXT_BYTES - 1] = '0';
}

/* --- distances ----------------------------------------------------------------------------- */

static double distance_of_latitudes(double a, double b)
{
    return EARTH_RADIUS_M * fabs(b * RADIAN - a * RADIAN);
}

/* The haversine formula. */
double geohash_distance(struct place a, struct place b)
{
    double v = sin((b.longitude * RADIAN - a.longitude * RADIAN) / 2);
    if (v == 0)
        return distance_of_latitudes(a.latitude, b.latitude);
    double u = sin((b.latitude * RADIAN - a.latitude * RADIAN) / 2);
    double sum = u * u + cos(a.latitude * RADIAN) * cos(b.latitude * RADIAN) * v * v;
    return 2.0 * EARTH_RADIUS_M * asin(sqrt(sum));
}

bool geohash_contains(const struct geohash_area *area, struct place at, double *distance)
{
    struct place beside = {.longitude = area->center.longitude, .latitude = at.latitude};
    if (area->is_box && (distance_of_latitudes(at.latitude, area->center.latitude) >
                             area->height * area->unit / 2 ||
                         geohash_distance(at, beside) > area->width * area->unit / 2))
        return false;
    double found = geohash_distance(area->center, at);
    if (!area->is_box && found > area->radius * area->unit)
        return false;
    *distance = found;
    return true;
}

/* --- covering an area ---------------------------------------------------------------------- */

/* Degrees between which the area is. */
struct frame {
    double west, east, south, north;
};

static struct frame frame_of(const struct geohash_area *area)
{
    struct place center = area->center;
    double height = area->unit * (area->is_box ? area->height / 2 : area->radius),
           width = area->unit * (area->is_box ? area->width / 2 : area->radius);
    double up = height / EARTH_RADIUS_M / RADIAN;
    /* Degrees of longitude are shorter near the poles. */
    double wide = center.latitude < 0 ? center.latitude - up : center.latitude + up;
    double aside = width / EARTH_RADIUS_M / cos(wide * RADIAN) / RADIAN;
    return (struct frame){.west = center.longitude - aside,
                          .east = center.longitude + aside,
                          .south = center.latitude - up,
                          .north = center.latitude + up};
}

/* Returns for how many bits a cell is about as large as the area. */
static unsigned steps_for(const struct geohash_area *area)
{
    double half =
        area->is_box
            ? sqrt(area->width / 2 * (area->width / 2) + area->height / 2 * (area->height / 2))
            : area->radius;
    double latitude = fabs(area->center.latitude);
    int steps = -1;
    half *= area->unit;
    if (half == 0)
        return STEPS_MAX;
    while (half < MAP_HALF_M) {
        half *= 2;
        steps++;
    }
    steps -= (latitude > 66) + (latitude > 80);
    return steps < 1 ? 1 : steps > (int)STEPS_MAX ? STEPS_MAX : (unsigned)steps;
}

/* Returns whether the cell and those around it are too small for the frame. */
static bool is_too_small(const struct cell *c, const struct frame *f)
{
    struct cell after = cell_beside(c, 1, 1), before = cell_beside(c, -1, -1);
    return cell_edge(after.y + 1, &LATITUDES, c->steps) < f->north ||
           cell_edge(before.y, &LATITUDES, c->steps) > f->south ||
           cell_edge(after.x + 1, &LONGITUDES, c->steps) < f->east ||
           cell_edge(before.x, &LONGITUDES, c->steps) > f->west;
}

/* Returns whether the area reaches the neighbour in this direction. */
static bool reaches(const struct cell *c, const struct frame *f, int x, int y)
{
    if (c->steps < 2)
        return true;
    return !(x < 0 && cell_edge(c->x, &LONGITUDES, c->steps) < f->west) &&
           !(x > 0 && cell_edge(c->x + 1, &LONGITUDES, c->steps) > f->east) &&
           !(y < 0 && cell_edge(c->y, &LATITUDES, c->steps) < f->south) &&
           !(y > 0 && cell_edge(c->y + 1, &LATITUDES, c->steps) > f->north);
}

size_t geohash_cover(const struct geohash_area *area, struct geohash_cell cells[GEOHASH_CELLS_MAX])
{
    /* In the order of Redis, because replies can have the order of the cells. */
    static const int directions[GEOHASH_CELLS_MAX][2] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                                                         {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct frame f = frame_of(area);
    struct cell center = cell_at(area->center, steps_for(area));
    size_t count = 0;
    if (center.steps > 1 && is_too_small(&center, &f))
        center = cell_at(area->center, center.steps - 1);
    unsigned shift = 2 * (STEPS_MAX - center.steps);
    for (size_t i = 0; i < GEOHASH_CELLS_MAX; i++) {
        struct cell c = cell_beside(&center, directions[i][0], directions[i][1]);
        uint64_t bits = cell_bits(&c);
        struct geohash_cell found = {(double)(bits << shift), (double)((bits + 1) << shift)};
        /* With large cells, several neighbours can be the same. */
        if (reaches(&center, &f, directions[i][0], directions[i][1]) &&
            (count < 2 || cells[count - 1].first != found.first))
            cells[count++] = found;
    }
    return count;
}
