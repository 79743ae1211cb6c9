/* This header renders the health endpoints, which report whether the process is alive and ready for
 * clients. All three paths return JSON such as:
 *
 *   {"status":"ok","node":"n1","version":"1.0.0","uptime_seconds":12,"reasons":[]}
 *
 * - /health returns 503 with the status "starting" or "stopping", if recovery is stuck, or if the
 *   node was removed from its cluster. It returns 200 with "recovering" and a "percent" field while
 *   data is loaded from disk, and with "disk_full", "disk_stalled" or "wal_lost", because a restart
 *   would not help. It returns 200 with the status "waiting" if the cluster has not formed, or if
 *   no data group has a reachable leader. That case is not an error, because an orchestrator may
 *   start or publish the other nodes only once this one is healthy.
 * - /livez returns 200 unless a plugin call is stuck. A failure means that the node should be
 *   restarted. It takes no lock, so its body lists no other problem.
 * - /readyz returns 503 while the node is starting, recovering, waiting or stopping, and while
 *   it cannot write its WAL. A member also waits while others can serve more keys. A failure
 *   means that clients should not be sent to the node.
 *
 * "reasons" lists the current problems as messages. It can be non-empty while the status is "ok",
 * for problems that a restart would not fix, such as writes refused for lack of memory. */
#ifndef PLUGINS_INTERNAL_MONITORING_HEALTH_H
#define PLUGINS_INTERNAL_MONITORING_HEALTH_H

#include "core/server/conn.h"

#define HEALTH_CONTENT_TYPE "application/json"
#define HEALTH_BODY_BYTES 2048 /* The maximum size of a response body. */

/* health_render() writes the response body for a path, which must not include a query string. It
 * returns the HTTP status. An unknown path gets 404 and a body that lists the valid paths.
 * Thread: [any-thread]. The function does not allocate memory. */
int health_render(struct server *server, struct loom_slice path, struct loom_writer *out);
/* health_respond() implements http_service.respond() of core/server/service.h. */
void health_respond(struct conn *conn, struct loom_slice line);

#endif
