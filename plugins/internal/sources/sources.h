/* This header declares the sections and the process-wide state of the sources plugin. README.md
 * describes the design. */
#ifndef PLUGINS_INTERNAL_SOURCES_SOURCES_H
#define PLUGINS_INTERNAL_SOURCES_SOURCES_H

#include <loomcache/source.h>

#include "core/server/module.h"
#include "plugins/internal/doctor/api.h"

#define SOURCES_MAX 16u
#define SOURCE_KEY_MAX 2048u
#define SOURCE_ERROR_BYTES 208u
#define SOURCE_BREAKER_FAILURES 5u /* This many failed loads in a row open the circuit breaker. */
/* A claim outlasts the timeout of its load by this much, to allow for the two commits. */
#define SOURCE_CLAIM_SLACK_MS 1000u

#define SOURCE_STRANDED                                                                            \
    "pending writes are not stored: [%s] has write = none, but the database lacks earlier "        \
    "writes. Set write = behind until the backlog is empty"

enum source_write { SOURCE_WRITE_NONE, SOURCE_WRITE_BEHIND, SOURCE_WRITE_THROUGH };

/* These are the host's keys of one section. options.c describes them. */
struct source_settings {
    const char *plugin, *prefix, *dead_letter;
    uint32_t db, n_threads, batch_max, write;
    uint32_t ttl_ms, refresh_after_ms, absent_ttl_ms, stale_for_ms, timeout_ms;
    uint64_t value_max_bytes, backlog_max_bytes;
    bool deletes_rows;
};

/* These counters are atomic. Use SOURCE_COUNT(). */
struct source_stats {
    uint64_t load_calls, load_ns, loaded_rows, absent_rows, load_errors, refreshes, stale_reads;
    uint64_t store_calls, stored_rows, store_errors, dead_letters, refused_writes;
};
#define SOURCE_COUNT(source, counter, n)                                                           \
    __atomic_fetch_add(&(source)->stats.counter, n, __ATOMIC_RELAXED)

TAILQ_HEAD(job_queue, job);
TAILQ_HEAD(backlog_queue, backlog_item);

/* This struct is one [source.NAME] section. sources.lock protects the members after `stats`. */
struct source {
    const char *section, *name;
    struct source_settings settings;
    struct loom_slice prefix;
    struct plugin_instance *instance;
    const struct loom_source_ops *ops;
    struct loom_source_env env;
    struct source_stats stats;

    struct index loads; /* The unfinished load jobs by key (job.h). */
    /* The loads that wait for a thread, and those that wait until claimed_due_ms because another
     * node has claimed them. */
    struct job_queue queued, claimed;
    uint64_t claimed_due_ms;
    struct job_queue confirmations;
    uint32_t n_idle_loaders;
    uint64_t row_bytes; /* The mean size of the rows of the last load, which limits the next. */
    pthread_cond_t has_loads, has_writes, has_confirmations;
    struct {
        uint32_t n_failures; /* The number of consecutive calls of load() that have failed. */
        uint64_t only_key;   /* The hash of the key, if all of them were for one key, or else 0. */
        uint64_t probe_ms;   /* An open breaker lets the next call through at this time. */
        char error[SOURCE_ERROR_BYTES];
    } breaker;
    struct {
        struct index by_name;
        struct backlog_queue by_age, of[STORE_PARTITIONS_MAX];
        uint64_t bytes; /* LOAD_RELAXED() needs no lock. */
        uint32_t next_partition;
    } backlog;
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
    bool is_stopping; /* This flag is atomic. */
} sources;

#define SOURCES_EACH(s)                                                                            \
    for (struct source **s##_at = sources.all, *s;                                                 \
         s##_at < sources.all + sources.n && (s = *s##_at); s##_at++)

static inline uint64_t sources_hash(struct loom_slice key)
{
    return hash_key(key.data, key.len, 0, sources.seed);
}

/* source_of() returns the source of a key in a logical database, or NULL. [any-thread] */
static inline struct source *source_of(struct loom_slice key, uint8_t db)
{
    SOURCES_EACH (source)
        if (source->settings.db == db && key.len >= source->prefix.len &&
            memcmp(key.data, source->prefix.data, source->prefix.len) == 0)
            return source;
    return NULL;
}

/* ---- options.c [init] ------------------------------------------------------------------------ */

extern const struct config_table sources_options;
/* sources_configure() creates a source for each section, and sets the limit of the state database.
 * Call sources_free() even if it fails. */
int sources_configure(struct config *config, const uint64_t *now_ms, struct error *error);
void sources_free(void);

/* ---- guard.c and cmd_internal.c [init] ------------------------------------------------------- */

/* guard_wrap_commands() wraps all commands that are registered so far. */
void guard_wrap_commands(void);
extern const struct command sources_commands[];

/* ---- waiting.c and statistics.c: the hooks of struct module ---------------------------------- */

extern const struct command_filter sources_filter;
void sources_client_closed(struct server *server, uint64_t client_id);
void sources_statistics(struct statistics_reader *f);
extern const struct doctor_check sources_checks[];
/* sources_announce() sends a fingerprint of the sections to the other nodes once per second, and
 * sources_compare() receives it. */
void sources_announce(struct server *server, uint64_t every_ms);
int sources_compare(void *arg, struct loom_slice payload);

#endif
