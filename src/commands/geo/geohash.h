/* Places on the earth as scores of sorted sets, which are the same as in Redis.
 *
 * A score has 52 bits: those of the longitude and the latitude by turns. So places that have the first bits in common
 * are in the same cell of a grid, and a search looks only at the scores of a few cells. */
#ifndef KV_COMMANDS_GEO_GEOHASH_H
#define KV_COMMANDS_GEO_GEOHASH_H

#include <stddef.h>
#include <stdint.h>

/* Degrees. The poles have no place on the map. */
#define GEOHASH_LONGITUDE_MAX 180.0
#define GEOHASH_LATITUDE_MAX  85.05112878

struct place {
    double longitude, latitude;
};

double geohash_score(struct place at);

/* Returns the middle of the cell that the score names. */
struct place geohash_place(double score);

/* Writes the standard geohash, as on geohash.org, without a NUL. */
#define GEOHASH_TEXT_BYTES 11u
void geohash_print(struct place at, char text[GEOHASH_TEXT_BYTES]);

/* Returns the distance in metres. */
double geohash_distance(struct place a, struct place b);

/* Where to search. */
struct geohash_area {
    struct place center;
    double unit; /* of the lengths, in metres */
    bool is_box;
    double radius; /* of a circle */
    double width, height; /* of a box */
};

/* Returns whether the place is in the area. *distance: from the center, in metres; only set if it is. */
bool geohash_contains(const struct geohash_area *area, struct place at, double *distance);

/* Scores from `first` on, and less than `end`. */
struct geohash_cell {
    double first, end;
};

/* Finds the cells that cover the area. Returns how many there are. */
#define GEOHASH_CELLS_MAX 9u
size_t geohash_cover(const struct geohash_area *area, struct geohash_cell cells[GEOHASH_CELLS_MAX]);

#endif
