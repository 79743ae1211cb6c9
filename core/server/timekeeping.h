/* This header keeps the node's steady clock in step with the system clock, which may be set at any
 * moment.
 *
 * WAL timestamps and key expiry use the steady clock (base/clock.h), so a TTL of one minute lasts
 * one minute. When the system clock is set, the two clocks differ. The whole seconds of that
 * difference are called the skew, and they are kept. The remainder, under half a second, is
 * corrected gradually. Unix times in commands (command/normalize.h) and in replies are adjusted by
 * the skew. The skew is in whole seconds so that a client reads back exactly the time that it set,
 * in any unit and on any node.
 *
 * A node with persistence saves each new skew, so that the times in its WAL keep their meaning
 * after a restart. */
#ifndef CORE_SERVER_TIMEKEEPING_H
#define CORE_SERVER_TIMEKEEPING_H

#include "core/server/server.h"

/* timekeeping_skew_s() returns the steady clock minus the system clock, in seconds. It reads three
 * clocks. [any-thread] */
int64_t timekeeping_skew_s(const struct executor *x);
/* timekeeping_resume() restarts the steady clock after recovery, with the saved skew. It ensures
 * that the time is not earlier than timestamp_ms, the newest timestamp in the data. From then on,
 * timekeeping_tick() passes each new skew to save_skew(), and repeats the call at the next tick if
 * it returns false. [control] */
void timekeeping_resume(struct server *server, int64_t skew_s, uint64_t timestamp_ms,
                        bool (*save_skew)(struct server *server, int64_t skew_s));
/* timekeeping_tick() gradually corrects the steady clock. If the skew has changed, it saves the new
 * value, waits for the disk and logs the change.
 * Thread: the first I/O thread. */
void timekeeping_tick(struct server *server);
/* timekeeping_agree() aligns the steady clock with the other nodes. It passes simultaneous readings
 * of the steady clock and the boot clock to get_shift_ms(), which returns the correction in
 * milliseconds. The correction is rounded to whole seconds.
 * Thread: the cluster bus thread. */
void timekeeping_agree(struct server *server, struct cluster *cluster,
                       int64_t (*get_shift_ms)(struct cluster *cluster, uint64_t steady_ms,
                                               uint64_t boot_ms));

#endif
