/* health.h - is this process alive, does it serve?  Three paths, JSON for people and for probes.
 *
 *   /health  200 {"status":"ok","node":"n1","version":"1.0.0","uptime_seconds":12,"reasons":[]}
 *            503 with "status":"stopping", or "starting"; or "recovering" and "percent":42, while
 *            the data are brought back from disk
 *            200 with "status":"waiting" on a node of a cluster that has not formed, or of which
 *            some group has no leader that can be reached: the reason says so.  An orchestrator
 *            may start or publish the other nodes only once this one is healthy.  503 if the node
 *            was removed from its cluster
 *   /livez   200 as long as the process answers: failing it means "restart me"
 *   /readyz  503 while starting, recovering, waiting or stopping: "send no clients"
 *
 * reasons says in sentences what is not as it should be, also while the status is ok (writes are
 * refused because of memory or disk space: a restart would not help).
 */
#ifndef PLUGINS_MONITORING_HEALTH_H
#define PLUGINS_MONITORING_HEALTH_H

#include <loomcache/http.h>

#include "core/base/bytes.h"
#include "core/server/server.h"

#define HEALTH_CONTENT_TYPE "application/json"
#define HEALTH_BODY_BYTES 2048 /* a body is never longer */

/* health_render - the body for a path (without query), and its HTTP status; 404, and a body that
 * says so, for a path that is none of the three.  Negative: what the sink refused with.
 * Thread: [any-thread]; allocates nothing. */
int health_render(struct server *server, struct slice path, const struct loom_sink *out);

#endif
