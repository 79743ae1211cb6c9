/* geohash.h - places on the earth as scores: 26 bits of longitude and of latitude, interleaved.
 *
 * The grid, the earth's radius and the order of arithmetic are Redis', as scores and distances must
 * come out the same.  Sines and cosines are the C library's.
 */
#ifndef PLUGINS_COMMAND_SORTED_SETS_GEOHASH_H
#define PLUGINS_COMMAND_SORTED_SETS_GEOHASH_H

#include <stdbool.h>
#include <stddef.h>

#define GEOHASH_TEXT_BYTES 11
#define AREA_CELLS 9

struct place {
    double longitude, latitude; /* degrees */
};

/* A circle, or a box; lengths are in units. */
struct area {
    struct place center;
    bool is_box;
    double radius, width, height, unit_m;
};

struct score_range {
    double min, end; /* end is not included */
};

bool place_is_valid(struct place place);
double place_to_score(struct place place); /* of a valid one */
struct place place_of_score(double score); /* the middle of its cell; any score gives one */
void place_to_text(struct place place, char ret[GEOHASH_TEXT_BYTES]); /* the standard geohash */
double place_distance_m(struct place a, struct place b);

bool area_contains(const struct area *area, struct place place, double *ret_distance_m);
/* area_cover - disjoint ranges of scores among which all of the area lies; returns how many. */
size_t area_cover(const struct area *area, struct score_range ret[AREA_CELLS]);

#endif
