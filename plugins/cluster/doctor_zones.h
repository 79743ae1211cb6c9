/* This header declares the doctor's findings about zones and machines. */
#ifndef PLUGINS_CLUSTER_DOCTOR_ZONES_H
#define PLUGINS_CLUSTER_DOCTOR_ZONES_H

#include "plugins/cluster/topology.h"

/* doctor_zones() adds one line to the reply for each finding, and returns their number. Any thread
 * may call it. */
uint32_t doctor_zones(const struct topology *t, struct reply *reply);

#endif
