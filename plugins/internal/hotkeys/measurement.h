/* A measurement is the measurement between HOTKEYS START and HOTKEYS STOP on one node. It divides
 * the run time and the network bytes of each command among the command's keys. A command is counted
 * on the node of its client, so the measurements of a cluster can be added up.
 *
 * Thread: any. measurer.lock is a leaf lock. Cost: none while no measurement is active. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_MEASUREMENT_H
#define PLUGINS_INTERNAL_HOTKEYS_MEASUREMENT_H

#include "core/base/text.h"
#include "core/server/server.h"

#define MEASUREMENT_NAME_BYTES 1024u /* HOTKEYS keeps this much of a key's name. */

enum measurement_metric { METRIC_CPU, METRIC_NET, MEASUREMENT_METRICS };

/* The arguments of HOTKEYS START. */
struct measurement_plan {
    /* The Unix time of the command and a random number. Together they identify the measurement. */
    uint64_t started_ms, nonce;
    uint32_t duration_s, sample_ratio; /* A duration of 0 means no limit. */
    uint8_t metrics;                   /* A bit for each enum measurement_metric. */
    uint8_t count;
    uint8_t has_slots;
    uint8_t slots[HASH_SLOTS / 8];
};

enum measurement_total { TOTAL_ALL, TOTAL_SELECTED, TOTAL_SAMPLED, MEASUREMENT_TOTALS };

struct measurement_figures {
    uint8_t exists, is_active;
    uint64_t duration_ms, user_us, system_us;
    uint64_t totals[MEASUREMENT_TOTALS][MEASUREMENT_METRICS]; /* In nanoseconds and bytes. */
};

struct measurement;
struct measurer {
    struct server *server;
    pthread_mutex_t lock;
    struct measurement *measurement; /* NULL before START and after RESET. */
    bool is_active;                  /* Atomic. */
};

void measurer_init(struct measurer *measurer, struct server *server);
void measurer_free(struct measurer *measurer);

/* measurement_plan_is_later() orders measurements in the same way on every node. */
bool measurement_plan_is_later(const struct measurement_plan *a, const struct measurement_plan *b);
/* measurer_start() replaces the measurement, unless a later one is active. It returns false if
 * memory is exhausted. */
bool measurer_start(struct measurer *measurer, const struct measurement_plan *plan);
/* measurer_stop() ends the measurement, and returns false if none was active. */
bool measurer_stop(struct measurer *measurer);
/* measurer_reset() discards a measurement that has ended. */
void measurer_reset(struct measurer *measurer);
/* measurer_tick() ends the measurement if its duration has passed. */
void measurer_tick(struct measurer *measurer);
/* measurer_add() counts a command of a client. */
void measurer_add(struct measurer *measurer, const struct call *call, uint8_t db, uint64_t took_ns,
                  uint64_t reply_bytes);
/* measurer_read() describes the measurement, and appends its rows (rows.h) to `rows`. */
void measurer_read(struct measurer *measurer, struct measurement_plan *ret_plan,
                   struct measurement_figures *ret_figures, struct text *rows);

/* This filter calls measurer_add(). It is enabled while a measurement runs. */
extern const struct command_filter measurer_filter;

#endif
