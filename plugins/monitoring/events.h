/* events.h - what took long: the memory of SLOWLOG and of LATENCY.
 *
 * Both keep their newest events in rings of one kind.  The slow log has one, whose events carry the
 * command, cut so that 128 of them take about 700 KiB whatever was sent.  The latency monitor has
 * one per kind of spike ("command", "expire-cycle"), with one event a second: that second's worst.
 * Without memory an event is not kept.
 *
 * Thread: [any-thread]; below the threshold one relaxed load.  Readers of the rings take the lock.
 */
#ifndef PLUGINS_MONITORING_EVENTS_H
#define PLUGINS_MONITORING_EVENTS_H

#include <pthread.h>

#include "core/command/command.h"

#define SLOWLOG_ARGS 32       /* kept of one command; the last then says how many more there were */
#define SLOWLOG_ARG_BYTES 128 /* kept of one argument; then how many more */
#define LATENCY_SAMPLES 160
#define LATENCY_KINDS 8

struct event {
    struct event *newer, *older;
    int64_t id; /* counts up from 0, also over a reset */
    int64_t unix_s, took_us;
    size_t detail_bytes;
    char detail[]; /* of a slow command, as RESP: its arguments, its client's address and name */
};

struct event_ring {
    const char *name; /* of a kind of spike; NULL: not used yet */
    struct event *newest, *oldest;
    uint32_t n;
    int64_t next_id;
    int64_t worst_us; /* since it was last empty */
};

struct events {
    pthread_mutex_t lock;
    uint64_t slow_ns, spike_ns; /* thresholds, atomic; UINT64_MAX: off */
    uint32_t slow_max;
    struct event_ring slow, spikes[LATENCY_KINDS];
};
#define EVENTS_OFF                                                                                 \
    {.lock = PTHREAD_MUTEX_INITIALIZER, .slow_ns = UINT64_MAX, .spike_ns = UINT64_MAX}

/* events_configure - slow_us -1, spike_ms 0: off.  Returns the lower threshold, in ns. */
uint64_t events_configure(struct events *events, int64_t slow_us, uint32_t slow_max,
                          uint32_t spike_ms);
void events_free(struct events *events);
/* events_add_command - unless it was fast enough or may carry secrets.  name may be NULL. */
void events_add_command(struct events *events, const struct call *call, uint64_t ns,
                        const char *peer, const char *name);
/* events_add_spike - kind: a literal; at most LATENCY_KINDS different ones are kept. */
void events_add_spike(struct events *events, const char *kind, uint64_t ns, uint64_t unix_ms);
/* event_ring_trim - forget all but the newest n.  Lock held. */
void event_ring_trim(struct event_ring *ring, uint32_t n);

#endif
