/* This header defines how modules publish statistics. A module reports each statistic once, with
 * both its INFO field and its metric name:
 *
 *     STATISTIC(reader, "keyspace_hits", stats.hits,
 *               COUNTER("loomcache_cache_hits_total", "Number of reads that found their key."));
 *
 * A source is a function of a module that reports statistics. INFO, the exporters, /health and
 * --describe are readers. Each reader calls the same sources on demand, and uses only the part that
 * it needs.
 *
 * --describe runs the sources on a blank server, which has settings and zeroed module states, but
 * no store and no threads. It must still see every metric. A source therefore writes its conditions
 * with statistics_if() and its loops with STATISTICS_EACH.
 *
 * Thread: [any-thread]. A source can run inside EXEC, so it must not lock a partition or the
 * configuration. Metrics are read on the control thread. */
#ifndef CORE_SERVER_STATISTICS_H
#define CORE_SERVER_STATISTICS_H

#include <loomcache/exporter.h>

#include "core/base/metric.h"
#include "core/base/text.h"
#include "core/server/server.h"

#define STATISTIC_LABELS_MAX 4
#define STATISTIC_BOUNDS 12

enum statistics_section { /* The sections of INFO, in their output order. */
                          STATISTICS_SERVER,
                          STATISTICS_CLIENTS,
                          STATISTICS_MEMORY,
                          STATISTICS_PERSISTENCE,
                          STATISTICS_STATS,
                          STATISTICS_REPLICATION,
                          STATISTICS_SENTINEL,
                          STATISTICS_CPU,
                          STATISTICS_MODULES,
                          STATISTICS_COMMANDSTATS,
                          STATISTICS_ERRORSTATS,
                          STATISTICS_LATENCYSTATS,
                          STATISTICS_CLUSTER,
                          STATISTICS_KEYSPACE,
                          STATISTICS_HOTKEYS,
                          STATISTICS_LOOMCACHE,
                          STATISTICS_SECTIONS
};

enum statistic_unit {
    STATISTIC_INTEGER = 0,
    STATISTIC_SIZE,  /* A size in bytes. INFO adds a field such as name_human:1.50M. */
    STATISTIC_RATIO, /* A ratio. INFO shows three decimals. */
    STATISTIC_MS,    /* Milliseconds. The metric is in seconds. */
    STATISTIC_NS     /* Nanoseconds. The metric is in seconds, and INFO shows microseconds. */
};

struct statistic {
    const char *field; /* The name of the INFO field, or NULL to omit it from INFO. */
    long double value; /* A long double represents every uint64_t exactly. */
    enum statistic_unit unit;
    /* The metric's name and description, or NULL if it is not a metric. The name follows the
     * Prometheus conventions, so a counter ends in _total. */
    const char *metric, *help;
    enum loom_metric_kind kind;
    /* True if there is no value yet. INFO then shows 0, and the metric is omitted. */
    bool no_sample;
    /* Label names separated by commas ("kind,plugin"), and one value for each name. */
    const char *labels, *label_values[STATISTIC_LABELS_MAX];
    /* If not NULL, the histogram is reported instead of value. */
    const struct histogram *histogram;
    /* The STATISTIC_BOUNDS upper bounds of the histogram's buckets, in the statistic's unit. */
    const uint64_t *bounds;
};

enum health_problem {
    /* The problem is listed, but the status is unchanged, because a restart would not help. */
    PROBLEM_WARNING,
    PROBLEM_WAITING, /* The node is healthy, but clients must not be sent to it. */
    /* The disk of the data directory is full or stalled, or the WAL is lost. Clients must not be
     * sent to the node, but a restart would not help. */
    PROBLEM_DISK_FULL,
    PROBLEM_DISK_STALLED,
    PROBLEM_WAL_LOST,
    PROBLEM_REMOVED /* The node will never serve again. */
};

/* A reader of statistics. It leaves an output NULL if it does not need that output. */
struct statistics_reader {
    struct server *server;
    struct text *info;
    const struct call *call; /* The call of INFO, or NULL for another reader. */
    void (*metric)(struct statistics_reader *reader, const struct statistic *statistic);
    void (*problem)(struct statistics_reader *reader, enum health_problem problem,
                    const char *message);
    /* The progress shown by /health. A module that loads data at startup sets it. */
    int loaded_percent;
    bool describing;
};

struct statistics_source {
    enum statistics_section section;
    void (*report)(struct statistics_reader *reader);
    /* True if the source may report a problem. Every health probe calls it, so it must be fast. */
    bool health;
    /* True if the source precedes the others of its section, whatever the load order of the
     * modules. Tools such as redis-cli find an INFO field by its first occurrence as a substring,
     * so used_memory must come before used_memory_lua. */
    bool is_first;
};

/* ---- for sources ----------------------------------------------------------------------------- */

#define STATISTIC(reader, field_, value_, ...)                                                     \
    statistics_add(reader, &(struct statistic){.field = field_, .value = value_, __VA_ARGS__})
#define COUNTER(name, help_) .kind = LOOM_METRIC_COUNTER, .metric = name, .help = help_
#define GAUGE(name, help_) .kind = LOOM_METRIC_GAUGE, .metric = name, .help = help_
#define HISTOGRAM(name, help_) .kind = LOOM_METRIC_HISTOGRAM, .metric = name, .help = help_
#define LABELS(names, ...) .labels = names, .label_values = {__VA_ARGS__}
#define STATISTICS_EACH(reader, i, n)                                                              \
    for (uint32_t i = 0; i < ((reader)->describing ? 1 : (n)); i++)

static inline bool statistics_if(const struct statistics_reader *reader, bool is)
{
    return is || reader->describing;
}

/* statistics_add() reports one statistic, which is borrowed for the call. Values with the same
 * metric name and labels are summed. */
void statistics_add(struct statistics_reader *reader, const struct statistic *statistic);
/* statistics_line() adds a "name:value" line to INFO. Use it for a field that is not a plain
 * number. */
void statistics_line(struct statistics_reader *reader, const char *format, ...) LOOM_PRINTF(2, 3);
/* statistics_zeros() adds INFO fields with the value 0. Use it for fields that Redis' tools expect,
 * of features that LoomCache lacks. The names are separated by spaces. */
void statistics_zeros(struct statistics_reader *reader, const char *fields);
/* statistics_problem() reports a state that keeps the node from serving, to /health and the doctor.
 * Any other fault needs a check of the doctor plugin. */
void statistics_problem(struct statistics_reader *reader, enum health_problem problem,
                        const char *format, ...) LOOM_PRINTF(3, 4);

/* ---- for readers ----------------------------------------------------------------------------- */

/* statistics_read() calls all sources of one section, in module order. */
void statistics_read(struct statistics_reader *reader, enum statistics_section section);

#endif
