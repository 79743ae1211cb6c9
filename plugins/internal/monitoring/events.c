/* This file records slow commands and latency spikes (see events.h). */
#include "plugins/internal/monitoring/events.h"

#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/metric.h"
#include "core/command/execute.h"
#include "plugins/internal/common/mem_limit_part.h"

#define LIMIT_PARTS 32u /* A ring may use one of this many parts of the process's memory. */

void event_ring_trim(struct event_ring *ring, uint32_t n)
{
    for (; ring->n > n; ring->n--) {
        struct event *oldest = ring->oldest;
        ring->oldest = oldest->newer;
        ring->bytes -= mem_charge_of(sizeof *oldest + oldest->detail_bytes);
        mem_free(MEM_OTHER, oldest);
    }
    if (ring->n > 0) ring->oldest->older = NULL;
    else *ring = (struct event_ring){.name = ring->name, .next_id = ring->next_id};
}

static void event_ring_push(struct event_ring *ring, uint32_t max, int64_t unix_s, int64_t took_us,
                            struct loom_slice detail)
{
    struct event *event = mem_alloc(MEM_OTHER, sizeof *event + detail.len);

    if (event == NULL) return;
    *event = (struct event){NULL, ring->newest, ring->next_id++, unix_s, took_us, detail.len};
    memcpy(event->detail, detail.data, detail.len);
    if (ring->n++ > 0) ring->newest->newer = event;
    else ring->oldest = event;
    ring->newest = event;
    ring->bytes += mem_charge_of(sizeof *event + detail.len);
    event_ring_trim(ring, max);
    while (ring->bytes > mem_limit_part(LIMIT_PARTS)) event_ring_trim(ring, ring->n - 1);
}

uint64_t events_configure(struct events *events, int64_t slow_us, uint32_t slow_max,
                          uint32_t spike_ms)
{
    bool slow_off = slow_us < 0 || slow_us > INT64_MAX / 1000;
    uint64_t slow_ns = slow_off ? UINT64_MAX : (uint64_t)slow_us * 1000;
    uint64_t spike_ns = spike_ms == 0 ? UINT64_MAX : (uint64_t)spike_ms * 1000000;

    pthread_mutex_lock(&events->lock);
    STORE_RELAXED(events->slow_ns, slow_ns);
    STORE_RELAXED(events->spike_ns, spike_ns);
    events->slow_max = slow_max;
    event_ring_trim(&events->slow, slow_max);
    pthread_mutex_unlock(&events->lock);
    return slow_ns < spike_ns ? slow_ns : spike_ns;
}

void events_free(struct events *events)
{
    event_ring_trim(&events->slow, 0);
    for (size_t i = 0; i < LATENCY_KINDS; i++) event_ring_trim(&events->spikes[i], 0);
}

static void events_quote_arguments(struct reply *to, const struct call *call)
{
    uint32_t n = call->argc > SLOWLOG_ARGS ? SLOWLOG_ARGS - 1 : call->argc;
    char text[SLOWLOG_ARG_BYTES + 48], *more = text + SLOWLOG_ARG_BYTES;

    reply_array(to, n + (n < call->argc));
    for (uint32_t i = 0; i < n; i++) {
        struct loom_slice arg = call->argv[i];
        if (arg.len > SLOWLOG_ARG_BYTES) {
            memcpy(text, arg.data, SLOWLOG_ARG_BYTES);
            snprintf(more, 48, "... (%zu more bytes)", arg.len - SLOWLOG_ARG_BYTES);
            arg = slice_of(text, SLOWLOG_ARG_BYTES + strlen(more));
        }
        reply_bulk(to, arg.data, arg.len);
    }
    if (n == call->argc) return;
    snprintf(text, sizeof text, "... (%u more arguments)", call->argc - n);
    reply_text(to, text);
}

void events_add_command(struct events *events, const struct call *call, uint64_t ns,
                        const char *peer, const char *name)
{
    if (ns < LOAD_RELAXED(events->slow_ns) || (call->command->flags & COMMAND_NO_SLOWLOG)) return;
    int64_t unix_s = (int64_t)(call->now_ms / 1000) - executor_clock_skew_s(call->executor);
    struct reply detail = {0};

    events_quote_arguments(&detail, call);
    reply_text(&detail, peer);
    reply_text(&detail, name != NULL ? name : "");
    pthread_mutex_lock(&events->lock);
    if (!detail.failed)
        event_ring_push(&events->slow, events->slow_max, unix_s, (int64_t)(ns / 1000),
                        slice_of(detail.at, detail.bytes));
    pthread_mutex_unlock(&events->lock);
    reply_free(&detail);
}

void events_add_spike(struct events *events, const char *kind, uint64_t ns, uint64_t unix_ms)
{
    int64_t us = (int64_t)(ns / 1000), unix_s = (int64_t)(unix_ms / 1000);

    if (ns < LOAD_RELAXED(events->spike_ns)) return;
    pthread_mutex_lock(&events->lock);
    for (struct event_ring *ring = events->spikes; ring < events->spikes + LATENCY_KINDS; ring++) {
        if (ring->name == NULL) ring->name = kind;
        if (strcmp(ring->name, kind) != 0) continue;
        if (ring->n == 0 || ring->newest->unix_s != unix_s)
            event_ring_push(ring, LATENCY_SAMPLES, unix_s, us, slice_of("", 0));
        else if (us > ring->newest->took_us) ring->newest->took_us = us;
        if (us > ring->worst_us) ring->worst_us = us;
        break;
    }
    pthread_mutex_unlock(&events->lock);
}
