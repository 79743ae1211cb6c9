/* The recorder writes audit events to disk. It has a bounded queue for each hash chain (chain.h)
 * and one writer thread.
 *
 * The reporting thread copies the event under a lock that is never held during I/O. An event is
 * dropped if its queue is full. Denials are also dropped beyond RECORDER_REFUSALS_MAX per second in
 * total, or RECORDER_REFUSALS_EACH per second from one address. Dropped events are counted, and
 * their number is written to the audit log. While writes fail, events stay in their queue and are
 * retried every second.
 *
 * Thread: recorder_open() and recorder_close() run on the control thread. Any thread may call the
 * other functions. */
#ifndef PLUGINS_INTERNAL_AUDIT_RECORDER_H
#define PLUGINS_INTERNAL_AUDIT_RECORDER_H

#include "core/server/audit.h"
#include "plugins/internal/audit/chain_writer.h"

#define RECORDER_QUEUE 2048u /* Capacity of each chain's queue, in events. */
#define RECORDER_REFUSALS_MAX 200u
#define RECORDER_REFUSALS_EACH 20u
#define RECORDER_WAIT_MS 5000u
#define RECORDER_STALL_MS                                                                          \
    3000u /* A write that takes this long counts as a failure until it ends. */

struct recorder;

struct recorder_status {
    /* Numbers of events that were written, dropped because a queue was full, and dropped by the
     * rate limit, and number of events for which recorder_add() with `wait` failed. */
    uint64_t n_written, n_overflowed, n_rate_limited, n_refused;
    struct chain_head heads[CHAINS];
    /* The first current write error. Its code is 0 if the last write to every chain succeeded. */
    struct error failure;
};

/* recorder_open() creates and locks the audit directory. Before it returns, it writes start_message
 * to each chain. A failure of that write is an error only if is_required is true. The recorder
 * borrows node_id and the strings in `settings`.
 * Errors: LOOM_E_IO, LOOM_E_BUSY if another node uses the directory, or LOOM_E_NOMEM. */
int recorder_open(const struct chain_writer_settings *settings, const char *node_id,
                  bool is_required, const char *start_message, struct recorder **ret,
                  struct error *error);
/* recorder_close() tries to write the queued events, logs the final anchors (chain.h) and frees the
 * recorder. It accepts NULL. */
void recorder_close(struct recorder *recorder);

/* recorder_watch() detects and logs a stalled write. Call it several times per second. */
void recorder_watch(struct recorder *recorder);
/* recorder_add() queues an event and returns false if the event was dropped. If `wait` is true, it
 * blocks for up to RECORDER_WAIT_MS and returns true only when the line is synced to disk. If that
 * write fails, the event stays queued with the outcome AUDIT_DENIED. */
bool recorder_add(struct recorder *recorder, enum chain chain, const struct audit_event *event,
                  bool wait);
void recorder_status(struct recorder *recorder, struct recorder_status *ret);
/* recorder_anchor() formats the anchors of all non-empty chains, separated by commas, and returns
 * `ret`. */
char *recorder_anchor(const struct recorder_status *status, char ret[CHAINS * CHAIN_ANCHOR_BYTES]);

#endif
