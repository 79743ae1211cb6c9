/* A collection is the measurement between HOTKEYS START and HOTKEYS STOP on one node. It divides
 * the run time and the network bytes of each command among the command's keys. A command is counted
 * on the node of its client, so the collections of a cluster can be added up.
 *
 * Thread: any. collector.lock is a leaf lock. Cost: none while no collection is active. */
#ifndef PLUGINS_HOTKEYS_COLLECTION_H
#define PLUGINS_HOTKEYS_COLLECTION_H

#include "core/base/text.h"
#include "core/server/server.h"

#define COLLECTION_NAME_BYTES 1024u /* HOTKEYS keeps this much of a key's name. */

enum collection_metric { METRIC_CPU, METRIC_NET, COLLECTION_METRICS };

/* The arguments of HOTKEYS START. */
struct collection_plan {
    /* The Unix time of the command and a random number. Together they identify the collection. */
    uint64_t started_ms, nonce;
    uint32_t duration_s, sample_ratio; /* A duration of 0 means no limit. */
    uint8_t metrics;                   /* A bit for each enum collection_metric. */
    uint8_t count;
    uint8_t has_slots;
    uint8_t slots[HASH_SLOTS / 8];
};

enum collection_total { TOTAL_ALL, TOTAL_SELECTED, TOTAL_SAMPLED, COLLECTION_TOTALS };

struct collection_figures {
    uint8_t exists, is_active;
    uint64_t duration_ms, user_us, system_us;
    uint64_t totals[COLLECTION_TOTALS][COLLECTION_METRICS]; /* In nanoseconds and bytes. */
};

struct collection;
struct collector {
    struct server *server;
    pthread_mutex_t lock;
    struct collection *collection; /* NULL before START and after RESET. */
    bool is_active;                /* Atomic. */
};

void collector_init(struct collector *collector, struct server *server);
void collector_free(struct collector *collector);

/* collection_plan_is_later() orders collections in the same way on every node. */
bool collection_plan_is_later(const struct collection_plan *a, const struct collection_plan *b);
/* collector_start() replaces the collection, unless a later one is active. It returns false if
 * memory is exhausted. */
bool collector_start(struct collector *collector, const struct collection_plan *plan);
/* collector_stop() ends the collection, and returns false if none was active. */
bool collector_stop(struct collector *collector);
/* collector_reset() discards a collection that has ended. */
void collector_reset(struct collector *collector);
/* collector_tick() ends the collection if its duration has passed. */
void collector_tick(struct collector *collector);
/* collector_add() counts a command of a client. */
void collector_add(struct collector *collector, const struct call *call, uint8_t db,
                   uint64_t took_ns, uint64_t reply_bytes);
/* collector_read() describes the collection, and appends its rows (rows.h) to `rows`. */
void collector_read(struct collector *collector, struct collection_plan *ret_plan,
                    struct collection_figures *ret_figures, struct text *rows);

#endif
