/* geo.h - what the commands on places share.  A place is a member whose score is a geohash. */
#ifndef PLUGINS_COMMAND_SORTED_SETS_GEO_H
#define PLUGINS_COMMAND_SORTED_SETS_GEO_H

#include "plugins/command_sorted_sets/geohash.h"
#include "plugins/command_sorted_sets/sorted_set.h"

extern const struct loom_command geo_place_commands[], geo_search_commands[];

/* These read arguments; 0, or LOOM_E_INVALID after an error reply. */
int geo_argument_place(struct loom_call *call, uint32_t arg, struct place *ret);
int geo_argument_unit(struct loom_call *call, uint32_t arg, double *ret_m);

void geo_reply_place(struct loom_call *call, struct place place);
void geo_reply_distance(struct loom_call *call, double distance);

#endif
