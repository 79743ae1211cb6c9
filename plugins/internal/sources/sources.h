/* This header declares the sections and the process-wide state of the sources plugin. README.md
 * describes the design. */
#ifndef PLUGINS_INTERNAL_SOURCES_SOURCES_H
#define PLUGINS_INTERNAL_SOURCES_SOURCES_H

#include <loomcache/source.h>

#include "core/server/module.h"
#include "plugins/internal/common/plugin_sections.h"
#include "plugins/internal/doctor/api.h"
#include "plugins/internal/sources/failed_stores.h"
#include "plugins/internal/sources/pattern.h"

#define SOURCES_MAX 16u
#define SOURCE_KEY_MAX 2048u
#define SOURCE_ERROR_BYTES 208u
#define SOURCE_BREAKER_FAILURES 5u /* This many unanswered loads in a row open the breaker. */
/* A claim outlasts the timeout of its load by this much, to allow for the commit. */
#define SOURCE_CLAIM_SLACK_MS 1000u

#define SOURCE_SECTION "source."
#define LAYOUT_ID_BYTES 15u

enum source_write { SOURCE_WRITE_NONE, SOURCE_WRITE_BEHIND, SOURCE_WRITE_THROUGH };
enum source_type { SOURCE_STRING, SOURCE_HASH };

/* These are the host's keys of one section. settings.c describes them. */
struct source_settings {
    const char *plugin, *prefix;
    uint32_t db, type, n_threads, batch_max, write;
    uint32_t ttl_ms, refresh_after_ms, absent_ttl_ms, stale_for_ms, max_staleness_ms, timeout_ms;
    uint64_t value_max_bytes, backlog_max_bytes;
    bool deletes_rows, listens;
};

/* A layout contains the settings that name keys. It never changes and stays valid until shutdown,
 * so any thread can use it without a lock. */
struct source_layout {
    struct source_layout *previous;
    struct key_pattern pattern; /* If its prefix is empty, the source is off. */
    uint8_t db, type;
    /* In hexadecimal: a checksum of the source's name, the lengths of the prefix and of the suffix,
     * and the database. With a key, this identifies a row. */
    char id[LAYOUT_ID_BYTES + 1];
    char text[PATTERN_BYTES_MAX + 1];
};

/* These counters are atomic. Use SOURCE_COUNT(). */
struct source_stats {
    uint64_t load_calls, load_ns, loaded_rows, absent_rows, load_errors, refreshes, stale_reads;
    uint64_t store_calls, stored_rows, store_errors, unapplied_writes, dead_letters, refused_writes;
    uint64_t invalidations, dropped_rows;
};
#define SOURCE_COUNT(source, counter, n)                                                           \
    __atomic_fetch_add(&(source)->stats.counter, n, __ATOMIC_RELAXED)

/* This is the state of one kind of call of the plugin. The time is 0 if the last call has
 * worked. */
struct source_failure {
    uint64_t at_ms;
    char error[SOURCE_ERROR_BYTES];
};

/* This is what this node knows about the cached rows of a source in one partition (freshness.h).
 * The times are those of clock_boot_ms(). */
struct freshness {
    uint64_t fresh_until_ms; /* It is atomic, and 0 while the rows are unverified. */
    uint64_t synced_ms;      /* The rows reflect every change of the database before this time. */
    uint64_t missed_ms;      /* This node has passed on every change after this time. */
    struct {
        uint64_t started_ms, role, cursor; /* started_ms is 0 if no sweep is running. */
        bool is_at_keys;
    } sweep;
};

LIST_HEAD(idle_workers, worker_thread);
TAILQ_HEAD(job_queue, job);
TAILQ_HEAD(backlog_queue, backlog_item);
enum backlog_list { BACKLOG_NEW, BACKLOG_FAILED, BACKLOG_LISTS };

/* This struct is one [source.NAME] section. sources.lock protects the members after `stats`. */
struct source {
    const char *section, *name;
    uint32_t name_crc;
    const struct source_settings *configured; /* These values need the configuration's lock. */
    /* The values in use, without those of the layout. Both change only while all partitions and
     * sources.lock are locked. A thread with none of these locks may use source_layout(), and
     * LOAD_RELAXED() for `write` and deletes_rows. backlog_max_bytes always needs that. */
    struct source_settings settings;
    struct source_layout *layout;
    struct plugin_instance *instance;
    const struct loom_source_ops *ops;
    struct loom_source_env env; /* What the instance can do, which may be more than is in use. */
    /* The atomic limits for the rows of load() and of store(), or 0 until a call is too slow. */
    uint32_t n_rows_in_time[2];
    uint64_t cut_off_ms[2]; /* The atomic times at which these limits were last lowered. */
    struct source_stats stats;

    struct index loads; /* The unfinished load jobs by key (job.h). */
    /* The loads that wait for a thread, and those that wait until claimed_due_ms because another
     * node has claimed them. */
    struct job_queue queued, claimed;
    uint64_t claimed_due_ms;
    struct job_queue confirmations;
    bool has_outcomes; /* True if this node has ended a write since the last poll for outcomes. */
    struct idle_workers idle_loaders, idle_writers;
    uint32_t n_loading;    /* The number of threads that are in load() for clients. */
    uint32_t n_unanswered; /* The number of consecutive calls of load() without any answer. */
    uint64_t row_bytes;    /* The mean size of the rows of the last load, which limits the next. */
    struct source_failure load_failure, store_failure, listen_failure;
    pthread_cond_t has_confirmations, has_news;
    struct {
        struct index by_name;
        struct backlog_queue by_age, of[STORE_PARTITIONS_MAX][BACKLOG_LISTS];
        uint64_t bytes;       /* LOAD_RELAXED() needs no lock. */
        uint64_t progress_ms; /* The time at which a write was last seen to be stored. */
        uint64_t due_ms[BACKLOG_LISTS];
        uint32_t next_partition, n_retrying, n_failed_retries;
        bool is_quick; /* True if the last batch was so quick that a much larger one would fit. */
        uint32_t retry_batch; /* Retries may form batches of this size, as they keep working. */
        /* The writes of former layouts, and the dead letters that do not fit in the stream.
         * LOAD_RELAXED() needs no lock. */
        uint32_t n_former, n_stuck;
    } backlog;
    struct freshness freshness[STORE_PARTITIONS_MAX];
    uint64_t n_resets; /* The number of changes of the settings that made all rows unverified. */
    struct {
        bool is_subscribed;
        uint64_t heartbeat_ms; /* The start of the last successful heartbeat. */
    } listener;
    struct {                /* See prober.c. */
        uint64_t silent_ms; /* The end of the first unanswered call since the last answer, or 0. */
        bool fails_loads;   /* True if one of those calls was a load for a client. */
        struct probed_row {
            bool exists;
            uint32_t bytes;
            char id[SOURCE_KEY_MAX];
        } rows[2];
        struct failed_stores stores;
        struct idle_workers idle;
    } probe;
    /* The keys that this node's file would write, while the cluster's settings do not. */
    struct {
        bool exists; /* LOAD_RELAXED() needs no lock. */
        uint8_t db;
        char text[PATTERN_BYTES_MAX + 1];
    } unadopted;
};

/* The state is global, because commands that run for the log have no server. The members before
 * `lock` do not change after startup. */
extern struct sources {
    struct server *server;
    const struct config_key *exec_by_group; /* The setting of a cluster, or NULL. */
    struct source *all[SOURCES_MAX];
    uint32_t n;
    uint8_t state_db;
    uint64_t seed; /* A random number that is unique to this process. */
    pthread_mutex_t lock;
    /* The remaining members are atomic. */
    uint64_t letters_max_bytes;
    uint64_t drain_began_ms; /* This is 0 until the shutdown waits for the backlogs. */
    bool is_serving, is_stopping;
    bool has_refusals; /* See refusals.c. */
} sources;

#define SOURCES_EACH(s)                                                                            \
    for (struct source **s##_at = sources.all, *s;                                                 \
         s##_at < sources.all + sources.n && (s = *s##_at); s##_at++)

static inline uint64_t sources_hash(struct loom_slice key)
{
    return hash_key(key.data, key.len, 0, sources.seed);
}

/* sources_unique() returns a number that no other call returns, on any node. [any-thread] */
uint64_t sources_unique(void);

static inline const struct source_layout *source_layout(const struct source *source)
{
    return __atomic_load_n(&source->layout, __ATOMIC_ACQUIRE);
}

static inline bool source_is_on(const struct source *source)
{
    return source_layout(source)->pattern.prefix.len != 0;
}

static inline bool source_writes(const struct source *source)
{
    return LOAD_RELAXED(source->settings.write) != SOURCE_WRITE_NONE;
}

static inline bool source_writes_through(const struct source *source)
{
    return LOAD_RELAXED(source->settings.write) == SOURCE_WRITE_THROUGH;
}

/* source_queue_limit_ms() bounds a client's wait behind others while the database keeps
 * answering. */
static inline uint64_t source_queue_limit_ms(const struct source *source)
{
    return 16 * (uint64_t)source->settings.timeout_ms;
}

static inline bool layout_has_key(const struct source_layout *layout, struct loom_slice key,
                                  uint8_t db)
{
    return layout->db == db && pattern_matches(&layout->pattern, key);
}

/* source_of() returns the source of a key in a logical database, or NULL. [any-thread] */
static inline struct source *source_of(struct loom_slice key, uint8_t db)
{
    SOURCES_EACH (source)
        if (layout_has_key(source_layout(source), key, db)) return source;
    return NULL;
}

/* ---- options.c and settings.c [init] --------------------------------------------------------- */

/* These are the keys of the section [source]. */
struct sources_config {
    uint32_t state_db, drain_ms;
};
extern const struct config_table sources_options;
/* sources_configure() creates a source for each section. Call sources_free() even if it fails. */
int sources_configure(struct config *config, const uint64_t *now_ms, struct error *error);
void sources_free(void);
extern const struct section_kind source_sections;
/* sources_adopt_settings() makes the new sources use their configured values. */
int sources_adopt_settings(struct config *config, struct error *error);
static inline bool sources_have_wal(const struct config *config)
{
    return config->node.mode == NODE_DURABLE || config->node.mode == NODE_REPLICATED;
}

/* ---- state_limit.c --------------------------------------------------------------------------- */

/* These checks need the configuration's lock. The second is for the sources that exist. */
int state_limit_check_database(const struct config *config, uint32_t db, struct error *error);
int state_limit_check_memory(const struct config *config, struct error *error);
/* state_limit_divide() sets the limits of the backlogs and of the dead letters. It needs that lock
 * too. */
void state_limit_divide(const struct config *config);
/* state_limit_update() gives the state database the memory limit that it needs now. The caller
 * holds no lock, and is not applying settings. */
void state_limit_update(struct server *server);

/* ---- refusals.c [any-thread] ----------------------------------------------------------------- */

/* refusals_update() implements struct settings_observer. */
void refusals_update(struct server *server, bool is_incomplete, const struct config_pair *pairs,
                     size_t n_pairs);
/* refusals_count() returns the number of refused prefixes. The caller holds no lock. */
uint32_t refusals_count(void);
/* refusals_admit() writes an error and returns false if this node must not serve a key of the call.
 * It is needed only while sources.has_refusals is true. */
bool refusals_admit(struct call *call);
/* This filter also protects the state database. reserve_update() switches it on and off. */
extern const struct command_filter refusals_filter;

/* ---- waiting.c and statistics.c: the hooks of struct module ---------------------------------- */

extern const struct command_filter sources_filter;
void sources_client_closed(struct server *server, uint64_t client_id);
void sources_statistics(struct statistics_reader *f);
extern const struct doctor_check sources_checks[];

#endif
