/* This header is the API for exporters, which convert a consistent sample of the node's metrics to
 * the format of a monitoring system.
 *
 * A pull exporter serves a page with the HTTP extension (http.h) and renders it for each request. A
 * push exporter sends the metrics from a timer of the loop extension (loop.h). Both call collect()
 * when they need the metrics. The host collects metrics only during that call.
 *
 * Thread: a node has one instance, and all functions run on the control thread (see plugin.h). */
#ifndef LOOMCACHE_EXPORTER_H
#define LOOMCACHE_EXPORTER_H

#include <loomcache/http.h>
#include <loomcache/loop.h>

/* LOOM_KIND_EXPORTER is the kind id of exporters. */
#define LOOM_KIND_EXPORTER "loom.exporter/1"

/* These are the types of metrics. They have the same meaning as in Prometheus. */
enum loom_metric_kind { LOOM_METRIC_COUNTER = 1, LOOM_METRIC_GAUGE, LOOM_METRIC_HISTOGRAM };

/* This struct holds one time series. Series with the same name are adjacent in a sample, and have
 * the same help text and kind. */
struct loom_metric {
    uint32_t struct_size;
    uint32_t kind; /* A value of enum loom_metric_kind. */

    /* The name, such as "loomcache_commands_total". It consists of [a-z0-9_], and the name of a
     * counter ends in "_total". */
    const char *name;
    const char *help; /* A one-sentence description. */

    /* The labels in Prometheus syntax without braces, such as policy="sieve",partition="3". The
     * string is empty if the series has no labels. */
    const char *labels;
    double value;   /* The value of a counter or gauge, or the sum of a histogram's observations. */
    uint64_t count; /* For a histogram: the number of observations. */
    const double *bounds; /* For a histogram: n_buckets upper bounds in ascending order. */
    /* For a histogram: the cumulative number of observations up to each bound. */
    const uint64_t *buckets;
    size_t n_buckets;
    /* --- 1.0 --- */
};

/* An exporter reads the node's metrics through this struct.
 * Ownership: the host owns the struct, which is valid until fini() returns. */
struct loom_metrics {
    uint32_t struct_size;

    /* [control] collect() reads the current values of all metrics. It returns an array of
     * pointers to the series, and stores their number in *ret_n.
     * Ownership: the array and all data that it points to are borrowed. They are valid until the
     * next call of collect(), or until fini(). Copy any data that are needed after the current
     * callback.
     * Cost: every call collects all metrics, so call it once per request or push. */
    const struct loom_metric *const *(*collect)(void *ctx, size_t *ret_n);
    /* The exporter passes this pointer as the first argument of collect(). */
    void *ctx;
    /* --- 1.0 --- */
};

/* This is the function table of an exporter. `self` is the instance (see LOOM_OPS_HEAD). */
struct loom_exporter_ops {
    LOOM_OPS_HEAD;

    /* [init] init() starts the exporter, typically by registering an HTTP page or a timer. `host`
     * and `source` are valid until fini() returns.
     * Health probes wait for init() and fini(), so each must return within 3 s.
     * Returns: 0, or a negative LOOM_E_* code (see host->set_error()). fini() is not called after a
     * failure, so init() must undo its own work. */
    int (*init)(void *self, const struct loom_host *host, const struct loom_metrics *source);

    /* [init] fini() is optional. It releases the resources of the instance. The host removes the
     * remaining HTTP pages, timers and watches. */
    void (*fini)(void *self);
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_EXPORTER() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_exporter_ops. */
#define LOOM_PROVIDES_EXPORTER(name, description, ops)                                             \
    LOOM_PROVIDES(LOOM_KIND_EXPORTER, name, description, ops)

#endif
