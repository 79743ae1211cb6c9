/* The core calls the internal plugin plugin_safety through these hooks, which protect a running
 * node from third-party plugins. That plugin's README has the design. A program that loads no
 * internal plugins leaves the hooks NULL.
 *
 * Thread: any, with the lock of the configuration, unless marked otherwise. */
#ifndef CORE_PLUGIN_SAFETY_H
#define CORE_PLUGIN_SAFETY_H

#include "core/plugin/registry.h"

struct config;
struct config_key;

extern struct safety_hooks {
    /* check_file() may refuse a file before any of its code runs. The hash is 0 for one of ours. */
    int (*check_file)(const char *path, uint64_t content_hash, struct error *error);
    /* finish_copy() receives the copy in memory of such a file. It returns true if it has replaced
     * name[], which has PATH_MAX bytes, with another file of that build. */
    bool (*finish_copy)(int fd, const char *path, uint64_t content_hash, char *name);
    /* foresee() receives each key that a change is about to apply, and then NULL. The last call
     * returns LOOM_E_BUSY if the change must be repeated after a pre-flight check. */
    int (*foresee)(struct config *config, const struct config_key *key, struct error *error);
    /* check_plugin() returns the result of the pre-flight check with the configured options. */
    int (*check_plugin)(const struct config *config, const struct plugin *, struct error *error);
    /* check_marker() fails for the build of a policy that has crashed the node before. */
    int (*check_marker)(const struct plugin *plugin, struct error *error);
    /* substitute() replaces the policies that have crashed, before any of them runs. [init] */
    int (*substitute)(struct config *config, struct error *error);
    /* blame() receives the plugin for which the watchdog ends the process, or NULL. [any-thread] */
    void (*blame)(const struct plugin *plugin);
    /* create_thread() starts every thread of the process, by calling create(). [any-thread] */
    int (*create_thread)(typeof(pthread_create) *create, pthread_t *ret,
                         const pthread_attr_t *attributes, void *(*run)(void *), void *arg);
} safety_hooks;

/* SAFETY_CALL() calls a hook that returns a value, or is 0 if the hook is NULL. */
#define SAFETY_CALL(hook, ...) (safety_hooks.hook != NULL ? safety_hooks.hook(__VA_ARGS__) : 0)

#endif
