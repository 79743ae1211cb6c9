/* This header declares the helpers that the geospatial commands share. A geospatial index is a
 * sorted set in which each score is the geohash of a point. */
#ifndef PLUGINS_COMMAND_SORTED_SETS_GEO_H
#define PLUGINS_COMMAND_SORTED_SETS_GEO_H

#include "plugins/command/sorted_sets/geohash.h"
#include "plugins/command/sorted_sets/sorted_set.h"

extern const struct loom_command geo_point_commands[], geo_search_commands[];

/* These functions parse a longitude and latitude, or a unit (*ret_m receives its length in meters).
 * They return 0, or LOOM_E_INVALID after an error reply. */
int geo_argument_point(struct loom_call *call, uint32_t arg, struct geo_point *ret);
int geo_argument_unit(struct loom_call *call, uint32_t arg, double *ret_m);

void geo_reply_point(struct loom_call *call, struct geo_point point);
void geo_reply_distance(struct loom_call *call, double distance);

#endif
