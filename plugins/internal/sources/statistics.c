/* This file reports the INFO fields, the metrics and the health of the sources. */
#include <inttypes.h>

#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/freshness.h"
#include "plugins/internal/sources/reserve.h"

#define BACKLOG_OLD_MS 10000u
#define FAILURE_RECENT_MS 30000u /* A failure counts this long if no other call follows. */
#define HUNG_SLACK_MS 1000u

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
    REPORT_COUNT(unapplied_writes, "Writes that a source has ignored because of their version.");
    REPORT_COUNT(dead_letters, "Writes that this node has added to the dead-letter stream.");
    REPORT_COUNT(refused_writes,
                 "Writes of clients that were refused by a full backlog or stream.");
    REPORT_COUNT(invalidations, "Changes of rows for which this node has invalidated the key.");
    REPORT_COUNT(dropped_rows, "Cached rows that were removed because they may have been old.");
}

static uint64_t backlog_age_ms(const struct source *source)
{
    uint64_t oldest_ms = source->backlog.by_name.n != 0 ? backlog_oldest_ms(source) : 0;

    return oldest_ms != 0 ? clock_boot_ms() - oldest_ms : 0;
}

static void report_source(struct statistics_reader *f, const struct source *source)
{
    pthread_mutex_lock(&sources.lock);
    bool is_open = source->n_unanswered >= SOURCE_BREAKER_FAILURES;
    bool is_listening = source->settings.listens && source->listener.is_subscribed;
    uint64_t n_loads = source->loads.n, n_writes = source->backlog.by_name.n;
    uint64_t age_ms = backlog_age_ms(source);
    bool is_unverified = !f->describing && freshness_has_unverified(source);

    pthread_mutex_unlock(&sources.lock);
    report_counters(f, source);
    REPORT("loading_keys", n_loads,
           GAUGE("loomcache_source_loading_keys", "Keys whose load is queued or running."));
    REPORT("breaker_open", is_open,
           GAUGE("loomcache_source_breaker_open", "1 while the database does not answer loads."));
    REPORT("listening", is_listening,
           GAUGE("loomcache_source_listening", "1 while this node receives the changes of rows."));
    REPORT("rows_unverified", is_unverified,
           GAUGE("loomcache_source_rows_unverified",
                 "1 after a start or a change of the source, until the cached rows are verified."));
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
    if (!statistics_if(f, sources.n != 0 || has_refusals || reserve_has_writes())) return;
    STATISTIC(f, "source_sections_differ", has_refusals,
              GAUGE("loomcache_source_sections_differ",
                    "1 while this node refuses the keys of a source, because it cannot apply "
                    "the cluster's settings."));
    STATISTIC(f, "source_state_database_reserved", reserve_applies(),
              GAUGE("loomcache_source_state_database_reserved",
                    "1 while clients cannot use the state database."));
    STATISTIC(f, "source_stranded_writes", (uint64_t)LOAD_RELAXED(reserve.n_stranded),
              GAUGE("loomcache_source_stranded_writes",
                    "Pending writes on this node whose section is missing or cannot write."));
    STATISTIC(
        f, "source_dead_letters_exist", (uint64_t)LOAD_RELAXED(reserve.n_letters),
        GAUGE("loomcache_source_dead_letters_exist", "1 while this node holds dead letters."));
}

static void report_failure(struct diagnosis *d, const struct source *source, const char *calls,
                           const struct source_failure *failure)
{
    if (failure->at_ms != 0 && clock_boot_ms() < failure->at_ms + FAILURE_RECENT_MS)
        d->report(d, FINDING_BAD, NULL,
                  "source %s fails to %s: %s. Check its database and its section", source->name,
                  calls, failure->error);
}

static void check_source(struct diagnosis *d, const struct source *source)
{
    uint64_t call_ms = workers_longest_call_ms(source);

    pthread_mutex_lock(&sources.lock);
    const struct source_failure loads = source->load_failure, stores = source->store_failure,
                                changes = source->listen_failure;
    uint64_t age_ms = source->env.stores ? backlog_age_ms(source) : 0;
    /* The leader of such a write may no longer have the section. */
    bool is_waiting =
        source->env.stores && !source_is_on(source) && age_ms == 0 && backlog_is_stalled(source);
    int64_t n_writes = (int64_t)source->backlog.by_name.n;

    pthread_mutex_unlock(&sources.lock);
    if (is_waiting) d->report(d, FINDING_BAD, NULL, RESERVE_STRANDED, n_writes);
    if (age_ms > BACKLOG_OLD_MS)
        d->report(d, FINDING_BAD, NULL,
                  "source %s has not stored a write for %" PRIu64
                  " s: check its database, and see the log",
                  source->name, age_ms / 1000);
    if (call_ms > source->settings.timeout_ms + HUNG_SLACK_MS)
        d->report(d, FINDING_BAD, NULL,
                  "source %s hangs: a call of its plugin has run for %" PRIu64
                  " s, beyond its timeout. Check its database, or restart the node",
                  source->name, call_ms / 1000);
    report_failure(d, source, "load", &loads);
    report_failure(d, source, "store", &stores);
    report_failure(d, source, "listen", &changes);
}

static void check_sources(struct diagnosis *d)
{
    uint32_t former_dbs = LOAD_RELAXED(reserve.former_dbs);
    bool is_any_on = false;

    SOURCES_EACH (source) {
        check_source(d, source);
        is_any_on |= source_is_on(source);
    }
    if (LOAD_RELAXED(reserve.n_stranded) != 0)
        d->report(d, FINDING_BAD, NULL, RESERVE_STRANDED, LOAD_RELAXED(reserve.n_stranded));
    if (former_dbs != 0)
        d->report(d, FINDING_BAD, NULL, RESERVE_MISPLACED, __builtin_ctz(former_dbs),
                  sources.state_db);
    if (is_any_on && LOAD_RELAXED(reserve.is_occupied))
        d->report(d, FINDING_BAD, NULL, RESERVE_OCCUPIED, sources.state_db);
}

static void check_dead_letters(struct diagnosis *d)
{
    if (LOAD_RELAXED(reserve.n_letters) != 0)
        d->report(d, FINDING_WARN, "",
                  "acknowledged writes have not reached the database of a source: run loomctl "
                  "source list, and retry or discard them");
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
    {"source_dead_letters", check_dead_letters, .is_probed = true},
    {"source_sections_differ", check_source_sections, .is_probed = true},
    {0},
};
