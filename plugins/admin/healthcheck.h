/* healthcheck.h - asks a running node from outside whether it lives: `loomcache --healthcheck`.
 *
 * An image without a shell or curl can so probe itself. */
#ifndef PLUGINS_ADMIN_HEALTHCHECK_H
#define PLUGINS_ADMIN_HEALTHCHECK_H

#include "core/config/config.h"

#define HEALTHCHECK_MS 2000 /* for everything: connect, ask, answer */

/* healthcheck_run - sends GET /livez to each address of health.bind (to loopback for a wildcard),
 * and returns 0 as soon as one answers 200.  Otherwise it returns LOOM_E_IO, or LOOM_E_CONFIG if
 * health.port is 0.  If the monitoring plugin is disabled, it sends PING to the client port
 * instead, and accepts any reply.  It blocks for at most HEALTHCHECK_MS. */
int healthcheck_run(const struct config *config, struct error *error);

#endif
