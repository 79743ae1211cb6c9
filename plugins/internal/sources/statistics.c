/* This file reports the INFO fields, the metrics and the health of the sources. */
#include <inttypes.h>

#include "plugins/internal/sources/backlog.h"

#define BACKLOG_OLD_MS 10000u

/* report_value() reports the INFO field source_NAME_FIELD together with its metric. */
static void report_value(struct statistics_reader *f, const struct source *source,
                         struct statistic statistic)
{
    char field[2 * INI_NAME_MAX];

    snprintf(field, sizeof field, "source_%s_%s", source->name, statistic.field);
    statistic.field = field;
    statistic.labels = "source";
    statistic.label_values[0] = source->name;
    statistics_add(f, &statistic);
}

#define REPORT(field_, value_, ...)                                                                \
    report_value(f, source, (struct statistic){.field = field_, .value = value_, __VA_ARGS__})
#define REPORT_COUNT(name, help)                                                                   \
    REPORT(#name, LOAD_RELAXED(source->stats.name),                                                \
           COUNTER("loomcache_source_" #name "_total", help))

static void report_counters(struct statistics_reader *f, const struct source *source)
{
    REPORT_COUNT(load_calls, "Batches of keys that this node has requested from a source.");
    REPORT("load_usec", LOAD_RELAXED(source->stats.load_ns), .unit = STATISTIC_NS,
           COUNTER("loomcache_source_load_seconds_total", "Time that these batches have taken."));
    REPORT_COUNT(loaded_rows, "Rows that a source has returned.");
    REPORT_COUNT(absent_rows, "Requested rows that a source does not have.");
    REPORT_COUNT(load_errors, "Keys that could not be loaded.");
    REPORT_COUNT(refreshes, "Keys that were loaded in the background.");
    REPORT_COUNT(stale_reads, "Reads that returned an expired value because its load had failed.");
    REPORT_COUNT(store_calls, "Batches of writes that this node has passed to a source.");
    REPORT_COUNT(stored_rows, "Writes that a source has accepted.");
    REPORT_COUNT(store_errors, "Writes that a source could not store, and that are retried.");
    REPORT_COUNT(dead_letters, "Writes that a source has rejected permanently.");
    REPORT_COUNT(refused_writes, "Writes of clients that were refused by a full backlog.");
}

static void report_source(struct statistics_reader *f, const struct source *source)
{
    pthread_mutex_lock(&sources.lock);
    bool is_open = source->breaker.n_failures >= SOURCE_BREAKER_FAILURES;
    uint64_t n_loads = source->loads.n, n_writes = source->backlog.by_name.n;
    uint64_t age_ms = n_writes != 0 ? backlog_age_ms(source) : 0;

    pthread_mutex_unlock(&sources.lock);
    report_counters(f, source);
    REPORT("loading_keys", n_loads,
           GAUGE("loomcache_source_loading_keys", "Keys whose load is queued or running."));
    REPORT("breaker_open", is_open,
           GAUGE("loomcache_source_breaker_open", "1 while misses fail without a query."));
    REPORT("backlog_keys", n_writes,
           GAUGE("loomcache_source_backlog_keys",
                 "Keys on this node whose latest write has not reached the source."));
    REPORT("backlog_bytes", LOAD_RELAXED(source->backlog.bytes),
           GAUGE("loomcache_source_backlog_bytes", "Memory of these writes."));
    REPORT("backlog_max_bytes", LOAD_RELAXED(source->settings.backlog_max_bytes),
           GAUGE("loomcache_source_backlog_max_bytes",
                 "The size at which the backlog refuses writes, or 0 for a read-only source."));
    REPORT("backlog_age_ms", age_ms, .unit = STATISTIC_MS,
           GAUGE("loomcache_source_backlog_age_seconds",
                 "Time for which this node has held the oldest write that it must store."));
}

void sources_statistics(struct statistics_reader *f)
{
    static struct source example;
    bool has_refusals = LOAD_RELAXED(sources.has_refusals);

    if (f->describing) {
        example.name = "NAME";
        report_source(f, &example);
    }
    SOURCES_EACH (source) report_source(f, source);
    if (statistics_if(f, sources.n != 0 || has_refusals))
        STATISTIC(f, "source_sections_differ", has_refusals,
                  GAUGE("loomcache_source_sections_differ",
                        "1 while this node refuses the keys of a source, because it cannot apply "
                        "the cluster's settings."));
}

static void check_source(struct diagnosis *d, const struct source *source)
{
    pthread_mutex_lock(&sources.lock);
    bool is_open = source->breaker.n_failures >= SOURCE_BREAKER_FAILURES;
    bool has_writes = source->backlog.by_name.n != 0;
    uint64_t age_ms = has_writes ? backlog_age_ms(source) : 0;
    /* The leader of such a write may no longer have the section. */
    bool is_stranded =
        has_writes && (!source->env.stores || (source->layout->prefix.len == 0 && age_ms == 0 &&
                                               backlog_is_stalled(source)));

    pthread_mutex_unlock(&sources.lock);
    if (is_stranded) d->report(d, FINDING_BAD, NULL, SOURCE_STRANDED, source->section);
    else if (age_ms > BACKLOG_OLD_MS)
        d->report(d, FINDING_BAD, NULL,
                  "source %s has not stored a write for %" PRIu64
                  " s: check its database, and see the log",
                  source->name, age_ms / 1000);
    if (is_open)
        d->report(d, FINDING_BAD, NULL,
                  "the last loads of source %s have failed: check its database, and see the log",
                  source->name);
}

static void check_sources(struct diagnosis *d)
{
    SOURCES_EACH (source) check_source(d, source);
}

static void check_source_sections(struct diagnosis *d)
{
    if (LOAD_RELAXED(sources.has_refusals))
        d->report(d, FINDING_BAD, NULL,
                  "this node refuses the keys of a source, because it cannot apply the cluster's "
                  "settings: give all nodes the same [source.NAME] sections");
}

const struct doctor_check sources_checks[] = {
    {"source_failing", check_sources, .is_probed = true},
    {"source_sections_differ", check_source_sections, .is_probed = true},
    {0},
};
