/* This header declares the doctor's findings about zones, machines and read replicas. */
#ifndef PLUGINS_INTERNAL_CLUSTER_COMMANDS_DOCTOR_ZONES_H
#define PLUGINS_INTERNAL_CLUSTER_COMMANDS_DOCTOR_ZONES_H

#include "plugins/internal/cluster/commands/topology.h"

/* These functions add one line to the reply for each finding, and return their number. Any thread
 * may call them. */
uint32_t doctor_zones(const struct topology *t, struct reply *reply);
uint32_t doctor_readers(const struct topology *t, struct reply *reply);

#endif
