/* This header stores the slow events that SLOWLOG and LATENCY report.
 *
 * Both keep their newest events in bounded lists of the same type, struct event_ring. The slow log
 * has one ring. Its events contain the command, truncated so that 128 events never use more than
 * about 700 KiB. The latency monitor has one ring per kind of spike ("command", "expire-cycle"),
 * and keeps only the worst spike of each second. An event is dropped if memory runs out, and the
 * oldest events are dropped if a long ring exceeds its part of the process's memory.
 *
 * Thread: [any-thread]. Code that reads the rings must hold the lock.
 * Cost: one relaxed load for an event below the threshold. */
#ifndef PLUGINS_INTERNAL_MONITORING_EVENTS_H
#define PLUGINS_INTERNAL_MONITORING_EVENTS_H

#include <pthread.h>

#include "core/command/command.h"

/* The maximum number of arguments stored per command. If there are more, the last one is replaced
 * with the number omitted. */
#define SLOWLOG_ARGS 32
/* The maximum number of bytes stored per argument. The number of omitted bytes is appended. */
#define SLOWLOG_ARG_BYTES 128
#define LATENCY_SAMPLES 160
#define LATENCY_KINDS 8

struct event {
    struct event *newer, *older;
    int64_t id; /* Ids count up from 0, and continue after a reset. */
    int64_t unix_s, took_us;
    size_t detail_bytes;
    /* For a slow command: its arguments and the client's address and name, encoded as RESP. */
    char detail[];
};

struct event_ring {
    const char *name; /* The kind of latency spike, or NULL while the ring is unused. */
    struct event *newest, *oldest;
    uint32_t n;
    uint64_t bytes;
    int64_t next_id;
    int64_t worst_us; /* The longest duration since the ring was last empty. */
};

struct events {
    pthread_mutex_t lock;
    /* The atomic thresholds of the slow log and the latency monitor. UINT64_MAX disables
     * recording. */
    uint64_t slow_ns, spike_ns;
    uint32_t slow_max;
    struct event_ring slow, spikes[LATENCY_KINDS];
};
#define EVENTS_OFF                                                                                 \
    {.lock = PTHREAD_MUTEX_INITIALIZER, .slow_ns = UINT64_MAX, .spike_ns = UINT64_MAX}

/* events_configure() sets the thresholds and the length of the slow log. A slow_us of -1 disables
 * the slow log, and a spike_ms of 0 disables the latency monitor. It returns the lower threshold in
 * nanoseconds. */
uint64_t events_configure(struct events *events, int64_t slow_us, uint32_t slow_max,
                          uint32_t spike_ms);
void events_free(struct events *events);
/* events_add_command() adds a command to the slow log, unless it was faster than the threshold or
 * may contain secrets. name is the client's name, and may be NULL. */
void events_add_command(struct events *events, const struct call *call, uint64_t ns,
                        const char *peer, const char *name);
/* events_add_spike() records a latency spike if ns reaches the threshold. kind must be a static
 * string. At most LATENCY_KINDS different kinds are recorded. */
void events_add_spike(struct events *events, const char *kind, uint64_t ns, uint64_t unix_ms);
/* event_ring_trim() frees all events except the newest n. The lock must be held. */
void event_ring_trim(struct event_ring *ring, uint32_t n);

#endif
