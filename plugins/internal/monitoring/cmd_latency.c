/* This file implements LATENCY. It reports the latency spikes recorded by events.h, and the latency
 * histogram of each command. */
#include <inttypes.h>
#include <string.h>

#include "core/base/text.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/monitoring/info.h"
#include "plugins/internal/monitoring/monitoring.h"

/* ---- spikes ---------------------------------------------------------------------------------- */

static void run_latest(struct call *call)
{
    struct events *events = monitoring_lock_events(call);
    size_t offset = reply_later(call->reply), n = 0;

    for (const struct event_ring *r = events->spikes; r < events->spikes + LATENCY_KINDS; r++) {
        if (r->n == 0) continue;
        reply_array(call->reply, 4);
        reply_text(call->reply, r->name);
        reply_int(call->reply, r->newest->unix_s);
        reply_int(call->reply, r->newest->took_us / 1000);
        reply_int(call->reply, r->worst_us / 1000);
        n++;
    }
    pthread_mutex_unlock(&events->lock);
    reply_array_at(call->reply, offset, n);
}

static void run_history(struct call *call)
{
    struct events *events = monitoring_lock_events(call);
    struct event_ring found = {0};

    for (const struct event_ring *r = events->spikes; r < events->spikes + LATENCY_KINDS; r++)
        if (r->n > 0 && slice_is(call->argv[2], r->name)) found = *r;
    reply_array(call->reply, found.n);
    for (const struct event *event = found.oldest; event != NULL; event = event->newer) {
        reply_array(call->reply, 2);
        reply_int(call->reply, event->unix_s);
        reply_int(call->reply, event->took_us / 1000);
    }
    pthread_mutex_unlock(&events->lock);
}

static void run_reset(struct call *call)
{
    struct events *events = monitoring_lock_events(call);
    int64_t n = 0;

    for (struct event_ring *r = events->spikes; r < events->spikes + LATENCY_KINDS; r++) {
        bool named = call->argc == 2;
        if (r->n == 0) continue;
        for (uint32_t i = 2; i < call->argc; i++) named |= slice_is(call->argv[i], r->name);
        if (named) event_ring_trim(r, 0);
        n += named;
    }
    pthread_mutex_unlock(&events->lock);
    reply_int(call->reply, n);
}

/* ---- DOCTOR ---------------------------------------------------------------------------------- */

static const char *advice(const char *event)
{
    if (strcmp(event, "command") == 0)
        return "Use SLOWLOG GET to find the slow commands. Prefer SCAN to KEYS on a large "
               "keyspace.";
    if (strcmp(event, "expire-cycle") == 0)
        return "Many keys expire at the same moment. Spread their TTLs over a longer period.";
    return "";
}

static void doctor_ring(struct text *text, size_t number, const struct event_ring *ring)
{
    double span_s = (double)(ring->newest->unix_s - ring->oldest->unix_s);
    int64_t sum_ms = 0, deviation_ms = 0;

    for (const struct event *e = ring->oldest; e != NULL; e = e->newer) sum_ms += e->took_us / 1000;
    for (const struct event *e = ring->oldest; e != NULL; e = e->newer)
        deviation_ms += imaxabs(e->took_us / 1000 - sum_ms / ring->n);
    text_add(text,
             "%zu. %s: %u latency spikes (average %" PRId64 "ms, mean deviation %" PRId64
             "ms, period %.2f sec). Worst all time event %" PRId64 "ms.\n   %s\n",
             number, ring->name, ring->n, sum_ms / ring->n, deviation_ms / ring->n,
             ring->n > 1 ? span_s / (ring->n - 1) : 0.0, ring->worst_us / 1000, advice(ring->name));
}

static void run_doctor(struct call *call)
{
    struct events *events = monitoring_lock_events(call);
    struct text text = {0};
    size_t n = 0;

    for (const struct event_ring *r = events->spikes; r < events->spikes + LATENCY_KINDS; r++)
        if (r->n > 0) doctor_ring(&text, ++n, r);
    if (n == 0 && events->spike_ns == UINT64_MAX)
        text_add(&text, "Latency monitoring is disabled. Enable it with CONFIG SET "
                        "latency-monitor-threshold <milliseconds>.\n");
    else if (n == 0)
        text_add(&text, "No latency spike of %u ms or more was recorded since the last reset.\n",
                 (unsigned)(events->spike_ns / 1000000));
    pthread_mutex_unlock(&events->lock);
    text_reply(call, &text);
}

/* ---- HISTOGRAM ------------------------------------------------------------------------------- */

/* reply_histogram() writes the histogram of one command, and returns false if the command has no
 * samples. The bucket bounds are 1.024 us times a power of two, as in Redis, because clients expect
 * these bounds. */
static bool reply_histogram(struct call *call, const struct command *command)
{
    struct reply *reply = call->reply;
    struct command_stats sum;
    struct histogram latency = {0};
    uint64_t before = 0, n = 0;
    size_t offset;

    info_command(server_of(call), command_stats_index(command), &sum, &latency);
    if (latency.count == 0) return false;
    reply_text(reply, command->name);
    reply_map(reply, 2);
    reply_text(reply, "calls");
    reply_int(reply, (int64_t)latency.count);
    reply_text(reply, "histogram_usec");
    offset = reply_later(reply);
    for (uint64_t edge_ns = 1024; before < latency.count; edge_ns *= 2) {
        /* The last bucket also counts all slower calls. */
        bool last = edge_ns >= UINT64_C(1) << 34;
        uint64_t up_to = last ? latency.count : histogram_up_to(&latency, edge_ns - 1);

        if (up_to == before) continue;
        reply_int(reply, (int64_t)(edge_ns / 1000));
        reply_int(reply, (int64_t)up_to);
        before = up_to;
        n++;
    }
    reply_map_at(reply, offset, n);
    return true;
}

/* histogram_command() returns the command or subcommand ("config|get") with this name, or NULL. */
static const struct command *histogram_command(struct loom_slice name)
{
    const char *bar = memchr(name.data, '|', name.len);
    size_t parent_bytes = bar != NULL ? (size_t)(bar - name.data) : name.len;
    const struct command *parent = command_find(slice_of(name.data, parent_bytes));

    if (parent == NULL || bar == NULL) return parent;
    return command_child(parent, slice_of(bar + 1, name.len - parent_bytes - 1));
}

/* reply_histograms() writes the histograms of a command and of its subcommands, unless is_listed
 * shows that they have been written. It returns their number. */
static uint64_t reply_histograms(struct call *call, const struct command *command, bool *is_listed)
{
    size_t index = command_stats_index(command);

    if (is_listed[index]) return 0;
    is_listed[index] = true;
    uint64_t n = reply_histogram(call, command);

    for (const struct command *c = command->children; c != NULL && c->name != NULL; c++)
        n += reply_histograms(call, c, is_listed);
    return n;
}

static void run_histogram(struct call *call)
{
    bool is_listed[2 * COMMANDS_MAX] = {false}; /* The index is command_stats_index(). */
    size_t offset = reply_later(call->reply);
    uint64_t n = 0;

    for (size_t i = 0; call->argc == 2 && i < command_count(); i++)
        n += reply_histograms(call, command_at(i), is_listed);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *command = histogram_command(call->argv[i]);

        if (command != NULL) n += reply_histograms(call, command, is_listed);
    }
    reply_map_at(call->reply, offset, n);
}

#define SUBCOMMAND(name, run, arity, since, syntax, ...)                                           \
    CMD_DEF("latency|" name, run, arity, COMMAND_ADMIN | COMMAND_LOADING, "server", since, syntax, \
            __VA_ARGS__)

const struct command cmd_defs_latency[] = {
    SUBCOMMAND("doctor", run_doctor, 2, "2.8.13", "",
               "Returns a human-readable report of the latency spikes."),
    SUBCOMMAND("help", cmd_help, 2, "2.8.13", "", "Lists the subcommands.",
               .excluded_categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    SUBCOMMAND("histogram", run_histogram, -2, "7.0.0", "[command [command ...]]",
               "Returns the cumulative latency distribution of each command, in microseconds."),
    SUBCOMMAND("history", run_history, 3, "2.8.13", "event",
               "Returns the time and duration of the latency spikes of one event."),
    SUBCOMMAND("latest", run_latest, 2, "2.8.13", "",
               "Returns the time and duration of the latest spike, and the longest duration, for "
               "each event."),
    SUBCOMMAND("reset", run_reset, -2, "2.8.13", "[event [event ...]]",
               "Deletes the recorded latency spikes of the given events, or of all events."),
    CMD_END,
};

#undef SUBCOMMAND
