/* `loomcache --healthcheck` checks from a separate process that a node is alive. It lets a
 * container image without a shell or curl define a health check. */
#ifndef PLUGINS_INTERNAL_ADMIN_HEALTHCHECK_H
#define PLUGINS_INTERNAL_ADMIN_HEALTHCHECK_H

#include "core/config/config.h"

#define HEALTHCHECK_MS 2000 /* Total timeout, from connect to reply. */

/* healthcheck_run() sends GET /livez to each address of health.bind (to loopback for a wildcard),
 * and returns 0 as soon as one replies with status 200. Otherwise it returns LOOM_E_IO, or
 * LOOM_E_CONFIG if health.port is 0. If the monitoring plugin is disabled, it sends PING to the
 * client port instead, and accepts any reply. It blocks for at most HEALTHCHECK_MS. */
int healthcheck_run(const struct config *config, struct error *error);

#endif
