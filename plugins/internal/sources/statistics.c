/* This file reports the INFO fields, the metrics and the health of the sources. It also compares
 * the sections of the nodes of a cluster. */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/pack.h"
#include "plugins/internal/sources/backlog.h"

#define BACKLOG_OLD_MS 10000u
#define ANNOUNCE_MS 1000u
#define MISMATCH_LASTS_MS (5 * ANNOUNCE_MS)
#define MISMATCH                                                                                   \
    "source sections differ: another node has other [source.NAME] sections. A leader without a "   \
    "key's section neither loads nor stores that key. Give all nodes the same sections"

static uint64_t mismatch_until_ms; /* This time is atomic. */

/* sections_fingerprint() covers the settings that decide which keys are loaded and stored. */
static uint64_t sections_fingerprint(void)
{
    uint64_t sum = 0;

    SOURCES_EACH (s)
        sum += hash_key(s->prefix.data, s->prefix.len, (uint8_t)s->settings.db,
                        s->settings.write << 16 | (uint32_t)s->env.deletes << 8 | sources.state_db);
    return sum;
}

static bool has_mismatch(void) { return clock_boot_ms() < LOAD_RELAXED(mismatch_until_ms); }

/* A node without sections announces that only after it has heard of any. */
void sources_announce(struct server *server, uint64_t every_ms)
{
    static uint64_t waited_ms;
    char fingerprint[8];

    if (server->cluster == NULL || (waited_ms += every_ms) < ANNOUNCE_MS) return;
    waited_ms = 0;
    le_put(fingerprint, sections_fingerprint(), sizeof fingerprint);
    if (sources.n != 0 || has_mismatch())
        server->broadcast->to_all(server->cluster, BROADCAST_SOURCES,
                                  &(struct loom_slice){fingerprint, sizeof fingerprint}, 1);
}

int sources_compare(void *arg, struct loom_slice payload)
{
    (void)arg;
    if (payload.len < 8 || le_get(payload.data, 8) == sections_fingerprint()) return 0;
    if (!has_mismatch()) LOG_WARN("source", MISMATCH);
    STORE_RELAXED(mismatch_until_ms, clock_boot_ms() + MISMATCH_LASTS_MS);
    return 0;
}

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
    REPORT("backlog_max_bytes", source->settings.backlog_max_bytes,
           GAUGE("loomcache_source_backlog_max_bytes",
                 "The size at which the backlog refuses writes, or 0 for a read-only source."));
    REPORT("backlog_age_ms", age_ms, .unit = STATISTIC_MS,
           GAUGE("loomcache_source_backlog_age_seconds",
                 "Time for which this node has held the oldest write that it must store."));
}

void sources_statistics(struct statistics_reader *f)
{
    static struct source example;

    if (f->describing) {
        example.name = "NAME";
        report_source(f, &example);
    }
    SOURCES_EACH (source) report_source(f, source);
    if (statistics_if(f, sources.n != 0 || has_mismatch()))
        STATISTIC(f, "source_sections_differ", has_mismatch(),
                  GAUGE("loomcache_source_sections_differ",
                        "1 while another node has other [source.NAME] sections."));
}

static void check_source(struct diagnosis *d, const struct source *source)
{
    pthread_mutex_lock(&sources.lock);
    bool is_open = source->breaker.n_failures >= SOURCE_BREAKER_FAILURES;
    bool has_writes = source->backlog.by_name.n != 0;
    uint64_t age_ms = has_writes ? backlog_age_ms(source) : 0;

    pthread_mutex_unlock(&sources.lock);
    if (has_writes && !source->env.stores)
        d->report(d, FINDING_BAD, NULL, SOURCE_STRANDED, source->section);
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
    if (has_mismatch()) d->report(d, FINDING_BAD, NULL, MISMATCH);
}

const struct doctor_check sources_checks[] = {
    {"source_failing", check_sources, .is_probed = true},
    {"source_sections_differ", check_source_sections, .is_probed = true},
    {0},
};
