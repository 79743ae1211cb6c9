/* This header manages plugin instances, and implements the struct loom_host that each instance
 * calls.
 *
 * The code is the same for all kinds of plugins. It allocates `self`, stores the option values in
 * it, and provides the host functions. The creator of an instance calls init() and the other
 * functions of the kind:
 *
 *     struct plugin_env env = {.partition = 3, .now_ms = &now, .arg = partition};
 *     rc = plugin_instance_create(plugin, settings, n, &env, &instance, error);
 *     rc = ops->init(instance->self, &instance->host, &eviction_env);
 *     if (rc != 0) return plugin_instance_failed(instance, rc, error);   (destroys the instance)
 *     ...
 *     plugin_instance_stop(instance);
 *     plugin_instance_destroy(instance);
 *
 * Thread: create and destroy instances on the control thread, or before other threads start.
 * loomcache/plugin.h specifies the threads of the host functions. Memory accounting uses one atomic
 * addition per call, so metrics can read it at any time.
 *
 * Ownership (see base/buffer_poison.h): data that a plugin passes to the host are valid until that
 * call returns, and the host copies any that it keeps. The headers in include/loomcache/ specify
 * which of the host's pointers a plugin may keep longer. */
#ifndef CORE_PLUGIN_HOST_H
#define CORE_PLUGIN_HOST_H

#include <loomcache/plugin.h>
#include <sys/queue.h>

#include "core/base/error.h"
#include "core/base/log.h"
#include "core/plugin/options.h"
#include "core/plugin/registry.h"

#define PLUGIN_COPIES_BYTES_MAX (64u << 20)
#define PLUGIN_COUNTERS_MAX 32
#define PLUGIN_COUNTER_NAME_MAX 48

/* The creator of an instance supplies this environment. The struct is copied, but the data that it
 * points to must outlive the instance. */
struct plugin_env {
    uint32_t partition;     /* The index of the partition, or LOOM_NODE_WIDE. */
    const uint64_t *now_ms; /* The current Unix time. This pointer must not be NULL. */
    /* charge() is notified when the instance allocates (positive `bytes`) or releases (negative
     * `bytes`) memory through the host's alloc(), free() or account_memory(). Allocations are
     * reported with the size that the allocator really uses. The pointer may be NULL. */
    void (*charge)(void *arg, int64_t bytes);
    /* extension() looks up a host extension, and returns NULL for an unknown id. If the pointer
     * itself is NULL, the instance has no extensions. */
    const void *(*extension)(void *arg, const char *id);
    void *arg;
    const char *section; /* The INI section for messages, or NULL for that of the plugin. */
    bool quiet;          /* If true, the plugin's log lines are discarded (for --describe). */
};

struct plugin_counter {
    uint64_t value; /* Read this value with LOAD_RELAXED(). */
    /* The name, such as "ghost_hits". It is exported as loomcache_plugin_<plugin>_<name>_total. */
    const char *name;
    const char *help;
    bool is_gauge; /* If true, the exported name has no suffix _total. */
};

/* This struct is a copy of an instance's `self` with other options. Their strings follow it. */
struct plugin_copy {
    struct plugin_copy *previous;
    size_t total_bytes; /* The size of this copy and of all previous ones. */
    max_align_t self[];
};

struct plugin_instance {
    /* This member must be first: plugin_host_instance() casts its address. */
    struct loom_host host;
    const struct plugin *plugin;
    void *self; /* The plugin's own state, initially zeroed except for the options. */
    /* The newest result of plugin_instance_copy(), or NULL. Read it with an acquiring load. */
    struct plugin_copy *copy;
    struct plugin_env env;
    struct error last_error;             /* The error from the last call of host->set_error(). */
    char last_error_key[OPTION_KEY_MAX]; /* The option that this error is about, or "". */
    uint64_t n_faults;                   /* The number of API violations by the plugin (atomic). */
    /* The size of `self` plus all memory that the plugin has allocated or charged. Read it with
     * LOAD_RELAXED(). */
    int64_t used_bytes;
    struct log_site log_sites[4]; /* The state of the log's rate limit for each level. */
    /* Owned copies of the values of string options, by option index. */
    char *strings[OPTIONS_MAX];
    /* The source location of each option's value, or NULL if the option has its default. */
    char *option_locations[OPTIONS_MAX];
    struct plugin_counter *counters[PLUGIN_COUNTERS_MAX];
    uint32_t n_counters;              /* Read this count with plugin_instance_counters(). */
    LIST_ENTRY(plugin_instance) link; /* The link in the registry's list of instances. */
};

/* plugin_instance_create() allocates an instance and stores it in *ret. It applies the default
 * values and then `settings`, which all belong to the plugin's section and are copied. Finally, it
 * calls the plugin's validate_options(), but not init(). On failure, it returns a negative code,
 * and *error includes the source location of the invalid setting. */
int plugin_instance_create(const struct plugin *plugin, const struct option_setting *settings,
                           size_t n_settings, const struct plugin_env *env,
                           struct plugin_instance **ret, struct error *error);
/* plugin_check() validates settings for a plugin without starting it. It returns 0 if
 * plugin_instance_create() would accept them. */
int plugin_check(const struct plugin *plugin, const struct option_setting *settings,
                 size_t n_settings, struct error *error);
/* plugin_instance_change() stores a validated value in a LOOM_OPTION_LIVE option, and calls the
 * plugin's option_changed(). `option` must be an element of plugin->options. The caller must hold
 * the instance's lock or run on its thread. The function returns 0 or LOOM_E_NOMEM. */
int plugin_instance_change(struct plugin_instance *instance, const struct loom_option *option,
                           const struct option_value *value);
/* plugin_instance_copy() changes the LOOM_OPTION_CLUSTER_WIDE options of an instance that other
 * threads are reading. `values` has an element for each option. The function publishes a copy, and
 * keeps the earlier ones until the instance ends. It returns 0 or LOOM_E_NOMEM. */
int plugin_instance_copy(struct plugin_instance *instance, const struct option_value *values);
/* plugin_instance_newest() returns the newest copy of `self`, or `self`. [any-thread] */
static inline void *plugin_instance_newest(const struct plugin_instance *instance)
{
    struct plugin_copy *copy = __atomic_load_n(&instance->copy, __ATOMIC_ACQUIRE);

    return copy != NULL ? (void *)copy->self : instance->self;
}
/* plugin_instance_stop() calls the plugin's fini(), if it has one. */
static inline void plugin_instance_stop(const struct plugin_instance *instance)
{
    if (instance->plugin->fini != NULL) instance->plugin->fini(instance->self);
}

/* plugin_instance_destroy() frees an instance after fini() or after a failed init(). `instance` may
 * be NULL. */
void plugin_instance_destroy(struct plugin_instance *instance);
/* plugin_instance_failed() handles the error `code` from a plugin's init(). It stores the plugin's
 * message in *error and destroys the instance. It returns `code`, or LOOM_E_CONFIG if `code` is not
 * negative. */
int plugin_instance_failed(struct plugin_instance *instance, int code, struct error *error);

/* plugin_host_arg() returns env.arg of the instance that `host` belongs to. Functions that the
 * creator provides to a plugin, such as sample() or timer(), use it to find their context. */
static inline void *plugin_host_arg(const struct loom_host *host)
{
    return ((const struct plugin_instance *)(const void *)host)->env.arg;
}
static inline struct plugin_instance *plugin_host_instance(const struct loom_host *host)
{
    return (struct plugin_instance *)(uintptr_t)host;
}

/* plugin_instance_counters() returns the number of elements of instance->counters that are safe to
 * read. It may be called on any thread. */
static inline uint32_t plugin_instance_counters(const struct plugin_instance *instance)
{
    return __atomic_load_n(&instance->n_counters, __ATOMIC_ACQUIRE);
}

/* plugin_instances_each() calls each() for every existing instance of the registry's plugins, for
 * metrics and PLUGIN INFO. It may be called on any thread. each() must be short, because the
 * iteration blocks the creation and destruction of instances. */
void plugin_instances_each(struct registry *registry,
                           void (*each)(void *arg, const struct plugin_instance *instance),
                           void *arg);

#endif
