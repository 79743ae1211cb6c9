/* timekeeping.h - the node's steady clock beside the system's, which may be set at any moment.
 *
 * Entries are stamped and keys end by the steady clock (base/clock.h), so a key that was given a
 * minute has a minute.  When the system's clock is set the two part, by the skew: whole seconds,
 * which stay; the rest, under half a second, is slewed away.  Unix times of clients are moved by
 * the skew on their way in (command/normalize.h) and out.  Whole seconds, so that a time comes back
 * exactly as it was given, in any unit and at any node.
 *
 * A node that keeps its data writes a new skew into the file `clock`: after a restart the times in
 * its log mean what they meant.  The file is one line: "loomcache clock 1 skew_s -3600".
 */
#ifndef CORE_SERVER_TIMEKEEPING_H
#define CORE_SERVER_TIMEKEEPING_H

#include "core/server/server.h"

/* timekeeping_skew_s - steady less system, now.  Three readings of a clock.  [any-thread] */
int64_t timekeeping_skew_s(const struct executor *x);
/* timekeeping_resume - the data are there: go on from their newest stamp.  [control] */
void timekeeping_resume(struct server *server, const char *dir, uint64_t stamp_ms);
/* timekeeping_tick - slew; when the skew has changed, say it and wait for the disk to have it.
 * [the first I/O thread] */
void timekeeping_tick(struct server *server);
/* timekeeping_agree - with the other nodes: turn() is told both clocks at one moment, and says by
 * how many milliseconds ours is to be moved.  [the mesh's thread] */
void timekeeping_agree(struct server *server, struct cluster *cluster,
                       int64_t (*turn)(struct cluster *cluster, uint64_t steady_ms,
                                       uint64_t boot_ms));

#endif
