/* facts.h - what a node says of itself.  A module states each fact once, with all of its names:
 *
 *     FACT(facts, "keyspace_hits", stats.hits,
 *          COUNTER("loomcache_cache_hits_total", "Keys that a read has found."));
 *
 * INFO, the exporters, /health and --describe are readers: each calls the same functions of the
 * modules, when it is asked and only then, and takes the part that it has a use for.
 *
 * --describe reads a blank server: settings, but no store or threads; zeroed module states.  So
 * that it meets every metric there, conditions are written with facts_if(), loops with FACTS_EACH.
 *
 * Thread: [any-thread], also inside EXEC: a source must not lock a partition or the
 * configuration.  Metrics are read on the control thread.
 */
#ifndef CORE_SERVER_FACTS_H
#define CORE_SERVER_FACTS_H

#include <loomcache/exporter.h>

#include "core/base/metric.h"
#include "core/base/text.h"
#include "core/server/server.h"

#define FACT_LABELS_MAX 4
#define FACT_BOUNDS 12

enum fact_section { /* of INFO, in its order */
                    FACTS_SERVER,
                    FACTS_CLIENTS,
                    FACTS_MEMORY,
                    FACTS_PERSISTENCE,
                    FACTS_STATS,
                    FACTS_REPLICATION,
                    FACTS_CPU,
                    FACTS_COMMANDSTATS,
                    FACTS_ERRORSTATS,
                    FACTS_LATENCYSTATS,
                    FACTS_CLUSTER,
                    FACTS_KEYSPACE,
                    FACTS_LOOMCACHE,
                    FACTS_SECTIONS
};

enum fact_unit {
    FACT_WHOLE = 0,
    FACT_SIZE,  /* bytes; INFO adds name_human:1.50M */
    FACT_RATIO, /* INFO shows three decimals */
    FACT_MS,    /* the metric is in seconds */
    FACT_NS     /* likewise; INFO shows microseconds */
};

struct fact {
    const char *field; /* in INFO; NULL: not there */
    long double value; /* holds every uint64_t */
    enum fact_unit unit;
    const char *metric, *help; /* NULL: none.  As Prometheus wants it: counters end in _total */
    enum loom_metric_kind kind;
    bool no_sample; /* there is no value yet: INFO shows 0, the metric is left out */
    const char *labels, *label_values[FACT_LABELS_MAX]; /* "kind,plugin", and a value for each */
    const struct histogram *histogram;                  /* in place of the value */
    const uint64_t *bounds;                             /* FACT_BOUNDS of them, in the unit */
};

enum fact_problem {
    PROBLEM_WARNING, /* it is said, and changes no status: a restart would not help */
    PROBLEM_WAITING, /* the node is well, but must not be sent clients */
    PROBLEM_REMOVED  /* it will not serve again */
};

struct facts { /* a reader; what it leaves NULL it does not want */
    struct server *server;
    struct text *info;
    void (*metric)(struct facts *facts, const struct fact *fact);
    void (*problem)(struct facts *facts, enum fact_problem problem, const char *sentence);
    int loaded_percent; /* for /health: set by a module that loads data at the start */
    bool describing;
};

struct fact_source {
    enum fact_section section;
    void (*state)(struct facts *facts);
    bool health; /* it may report a problem: every probe calls it, so it must be quick */
};

/* ---- for sources ----------------------------------------------------------------------------- */

#define FACT(facts, field_, value_, ...)                                                           \
    facts_add(facts, &(struct fact){.field = field_, .value = value_, __VA_ARGS__})
#define COUNTER(name, help_) .kind = LOOM_COUNTER, .metric = name, .help = help_
#define GAUGE(name, help_) .kind = LOOM_GAUGE, .metric = name, .help = help_
#define HISTOGRAM(name, help_) .kind = LOOM_HISTOGRAM, .metric = name, .help = help_
#define LABELS(names, ...) .labels = names, .label_values = {__VA_ARGS__}
#define FACTS_EACH(facts, i, n) for (uint32_t i = 0; i < ((facts)->describing ? 1 : (n)); i++)

static inline bool facts_if(const struct facts *facts, bool is) { return is || facts->describing; }

/* facts_add - the fact is borrowed.  Values of the same metric and labels add up. */
void facts_add(struct facts *facts, const struct fact *fact);
/* facts_line - "name:value", for a field of INFO that is no plain number. */
void facts_line(struct facts *facts, const char *format, ...) LOOM_PRINTF(2, 3);
/* facts_zeros - fields that Redis' tools expect, of features that are not here: "name name ...". */
void facts_zeros(struct facts *facts, const char *fields);
/* facts_problem - a sentence for /health. */
void facts_problem(struct facts *facts, enum fact_problem problem, const char *format, ...)
    LOOM_PRINTF(3, 4);

/* ---- for readers ----------------------------------------------------------------------------- */

/* facts_read - call the section's sources, in the order of the modules. */
void facts_read(struct facts *facts, enum fact_section section);
/* facts_describe - every metric but those of plugins; static.  NULL: no memory.  [init] */
const struct describe_metric *facts_describe(struct config *config, size_t *ret_n);

#endif
