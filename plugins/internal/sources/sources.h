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

#define SOURCE_PREFIX_MAX 256u
#define SOURCE_SECTION "source."
#define LAYOUT_ID_BYTES 11u

enum source_write { SOURCE_WRITE_NONE, SOURCE_WRITE_BEHIND, SOURCE_WRITE_THROUGH };

/* These are the host's keys of one section. settings.c describes them. */
struct source_settings {
    const char *plugin, *prefix, *dead_letter;
    uint32_t db, n_threads, batch_max, write;
    uint32_t ttl_ms, refresh_after_ms, absent_ttl_ms, stale_for_ms, timeout_ms;
    uint64_t value_max_bytes, backlog_max_bytes;
    bool deletes_rows;
};

/* A layout contains the settings that name keys. It never changes and stays valid until shutdown,
 * so any thread can use it without a lock. */
struct source_layout {
    struct source_layout *previous;
    struct loom_slice prefix; /* If this is empty, the source is off. */
    uint8_t db;
    /* In hexadecimal: a checksum of the source's name, and the length of the prefix. With a key,
     * this identifies a row. */
    char id[LAYOUT_ID_BYTES + 1];
    char prefix_text[SOURCE_PREFIX_MAX + 1], dead_letter[SOURCE_PREFIX_MAX + 1];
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
    uint32_t name_crc;
    const struct source_settings *configured; /* These values need the configuration's lock. */
    /* The values in use, without those of the layout. Both change only while all partitions and
     * sources.lock are locked. A thread with none of these locks may use source_layout(), and
     * LOAD_RELAXED() for `write`, deletes_rows and backlog_max_bytes. */
    struct source_settings settings;
    struct source_layout *layout;
    struct plugin_instance *instance;
    const struct loom_source_ops *ops;
    struct loom_source_env env; /* What the instance can do, which may be more than is in use. */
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
        uint64_t bytes;       /* LOAD_RELAXED() needs no lock. */
        uint64_t progress_ms; /* The time at which a write was last seen to be stored. */
        uint32_t next_partition;
        uint32_t n_former; /* The writes of former layouts. LOAD_RELAXED() needs no lock. */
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
    bool is_stopping;  /* This flag is atomic. */
    bool has_refusals; /* This flag is atomic. See refusals.c. */
} sources;

#define SOURCES_EACH(s)                                                                            \
    for (struct source **s##_at = sources.all, *s;                                                 \
         s##_at < sources.all + sources.n && (s = *s##_at); s##_at++)

static inline uint64_t sources_hash(struct loom_slice key)
{
    return hash_key(key.data, key.len, 0, sources.seed);
}

static inline const struct source_layout *source_layout(const struct source *source)
{
    return __atomic_load_n(&source->layout, __ATOMIC_ACQUIRE);
}

static inline bool layout_has_key(const struct source_layout *layout, struct loom_slice key,
                                  uint8_t db)
{
    return layout->db == db && layout->prefix.len != 0 && key.len >= layout->prefix.len &&
           memcmp(key.data, layout->prefix.data, layout->prefix.len) == 0;
}

/* source_of() returns the source of a key in a logical database, or NULL. [any-thread] */
static inline struct source *source_of(struct loom_slice key, uint8_t db)
{
    SOURCES_EACH (source)
        if (layout_has_key(source_layout(source), key, db)) return source;
    return NULL;
}

/* ---- options.c and settings.c [init] --------------------------------------------------------- */

extern const struct config_table sources_options;
/* sources_configure() creates a source for each section, and sets the limit of the state database.
 * Call sources_free() even if it fails. */
int sources_configure(struct config *config, const uint64_t *now_ms, struct error *error);
void sources_free(void);
/* These two functions are hooks of sources_options. */
int sources_check_entries(struct config *config, struct ini_errors *errors, struct error *error);
int sources_reloaded(struct server *server, const struct ini *ini, struct error *error);
/* sources_next_section() returns the key `plugin` of the next section, or NULL. *at begins at 0. */
const struct config_key *sources_next_section(const struct config *config, size_t *at);
/* sources_adopt_settings() makes the new sources use their configured values. */
int sources_adopt_settings(struct config *config, struct error *error);
static inline bool sources_have_wal(const struct config *config)
{
    return config->node.mode == NODE_DURABLE || config->node.mode == NODE_REPLICATED;
}

/* ---- refusals.c [any-thread] ----------------------------------------------------------------- */

/* refusals_update() implements struct settings_observer. */
void refusals_update(struct server *server, bool has_failed, const struct config_pair *pairs,
                     size_t n_pairs);
/* refusals_admit() writes an error and returns false if this node must not serve a key of the call.
 * It is needed only while sources.has_refusals is true. */
bool refusals_admit(struct call *call);
extern const struct command_filter refusals_filter;

/* ---- guard.c and cmd_internal.c [init] ------------------------------------------------------- */

/* guard_wrap_commands() wraps all commands that are registered so far, if the node has a source. */
void guard_wrap_commands(void);
/* guard_set_refusing() lets a node without a source call refusals_admit(). All partitions must be
 * locked. [any-thread] */
void guard_set_refusing(bool is_refusing);
extern const struct command sources_commands[];

/* ---- waiting.c and statistics.c: the hooks of struct module ---------------------------------- */

extern const struct command_filter sources_filter;
void sources_client_closed(struct server *server, uint64_t client_id);
void sources_statistics(struct statistics_reader *f);
extern const struct doctor_check sources_checks[];

#endif
