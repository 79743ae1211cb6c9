/* A conformance check tests that a plugin follows the rules of its kind, using the node's real
 * store and executor. Each check runs in its own process, so that a crash or an endless loop is
 * reported as a failure. */
#ifndef TOOLS_CHECK_CONFORMANCE_H
#define TOOLS_CHECK_CONFORMANCE_H

#include "core/plugin/host.h"
#include "core/store/store.h"

#define CONFORMANCE_NOW_MS 1700000000000ull
#define CONFORMANCE_STEPS 2000000u /* The default of --steps. */
/* This begins the message of a check that could not test anything. It is a directive of TAP. */
#define CONFORMANCE_SKIP "# SKIP not checked: "
/* This begins the message of a failure that a slow server may have caused. The check then runs once
 * more, in a new process. */
#define CONFORMANCE_SLOW "too slow"

/* The plugin under test, with its options. */
struct subject {
    const struct plugin *plugin;
    const struct option_setting *settings;
    size_t n_settings;
    uint64_t n_steps;    /* Number of operations in a randomized check. */
    const char *samples; /* The file with valid requests of a protocol, or NULL. */
    bool has_options;    /* True if the user has set any option of the plugin. */
};

struct conformance_check {
    const char *title;
    /* run() returns 0 if the check passes, and may then put a measurement into error. Otherwise
     * error describes the failure. */
    int (*run)(const struct subject *subject, struct error *error);
    bool is_quick; /* True if a node runs this check before a plugin swap. */
};

/* Each array ends with a zeroed element. */
extern const struct conformance_check eviction_checks[], command_checks[], instance_checks[];
extern const struct conformance_check storage_checks[], node_wide_checks[];
extern const struct conformance_check discovery_checks[];
extern const struct conformance_check source_checks[], source_write_checks[], protocol_checks[];

/* conformance_replay_commands() is the second half of the check of commands in another process. */
int conformance_replay_commands(const struct subject *subject, struct error *error);

/* conformance_check_options() fails if an option has a key of the comma-separated list. */
int conformance_check_options(const struct subject *subject, const char *host_keys,
                              struct error *error);

/* conformance_progress() shows that the plugin does not hang. Any thread may call it. */
void conformance_progress(void);
/* conformance_activity() sets a static text, such as "in a timer", for the report of a crash or a
 * hang. NULL removes it. */
void conformance_activity(const char *text);

/* conformance_fault() records a failure of the check, unless it has one. Any thread may call it. */
void conformance_fault(const char *format, ...) LOOM_PRINTF(1, 2);
/* conformance_stop() stops and destroys an instance, whose used_bytes was bytes_before before
 * init(). It returns the recorded failure, which may be a memory leak, or 0. */
int conformance_stop(struct plugin_instance *instance, int64_t bytes_before, struct error *error);

struct conformance_resources {
    int n_files, n_threads;
};
struct conformance_resources conformance_count_resources(void);
/* conformance_check_resources() fails if the process has more files or threads than before. */
int conformance_check_resources(struct conformance_resources before, struct error *error);
/* conformance_malloc_bytes() returns the size of all allocations, or 0 without jemalloc. */
size_t conformance_malloc_bytes(void);
/* conformance_runnable_ns() returns how long this thread has used or awaited a processor. */
uint64_t conformance_runnable_ns(void);

/* conformance_store_open() opens a store with one partition. The eviction policy is the bundled one
 * named by policy. If policy is NULL, it is the plugin under test, or lru if that plugin is of
 * another kind. The function returns NULL and sets error on failure. */
struct store *conformance_store_open(const struct subject *subject, const char *policy,
                                     uint64_t max_items, uint64_t seed, struct error *error);
/* conformance_compact() moves entries and objects, as background compaction does. It does this only
 * for one in 256 consecutive values of now_ms. The caller holds no lock. */
void conformance_compact(struct store *store, uint64_t now_ms);

#endif
