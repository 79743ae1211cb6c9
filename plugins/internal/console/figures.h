/* This header declares LOOM.FIGURES, which collects the figures of every node for the overview.
 *
 * The command asks the nodes with a survey, and replies with their answers unchanged. The control
 * thread combines them (endpoint_overview.c), so that no client waits for the formatting.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CONSOLE_FIGURES_H
#define PLUGINS_INTERNAL_CONSOLE_FIGURES_H

#include "core/server/survey.h"
#include "core/store/pool.h"
#include "plugins/common/pack.h"
#include "plugins/internal/console/history.h"

#define FIGURES_FORMAT 1 /* The version of the question and the answer. */

/* These are the current values and the totals of a node that other nodes do not count again. */
enum figure {
    FIGURE_CLIENTS,
    FIGURE_MEMORY,
    FIGURE_MAX_MEMORY,
    FIGURE_RSS,
    FIGURE_REQUESTS,
    FIGURE_ERRORS,
    FIGURE_HITS,
    FIGURE_MISSES,
    FIGURES
};

struct figures_partition {
    bool is_led;
    uint64_t keys, evictions, expirations;
};

struct figures_pool {
    uint8_t index; /* The index of the pool (pool.h). */
    bool evicts;
    uint64_t used_bytes, max_bytes, rejected_writes;
    char policy[POOL_POLICY_BYTES];
};

/* The answer of one node. The slices point into the reply of the command. */
struct node_figures {
    struct loom_slice name;
    struct loom_slice failure; /* If it is not empty, the remaining members are meaningless. */
    uint64_t time_ms;          /* The Unix time of the answer, by the clock of that node. */
    uint64_t uptime_seconds, backup_ms, values[FIGURES];
    uint32_t interval_ms, n_partitions, n_pools, n_points;
    bool has_wal;
    char policy[POOL_POLICY_BYTES];
    struct unpack partitions, pools; /* The input of the functions below. */
    struct loom_slice points;
};

extern const struct command figures_commands[];
/* figures_surveyed() is the module's surveyed() hook. */
void figures_surveyed(struct server *server, struct loom_slice question, struct text *answer);

/* figures_read_node() removes one node from the array that the command has replied with. The first
 * node is the one that ran the command. */
void figures_read_node(struct loom_slice *replies, struct node_figures *ret);
/* These functions remove the next of n_partitions partitions, or of n_pools pools. */
struct figures_partition figures_next_partition(struct unpack *partitions);
struct figures_pool figures_next_pool(struct unpack *pools);
/* figures_age_ms() and figures_values() read point i of n_points. The oldest point is first. */
uint32_t figures_age_ms(const struct node_figures *node, uint32_t i);
void figures_values(const struct node_figures *node, uint32_t i, double ret[COLUMNS]);

#endif
