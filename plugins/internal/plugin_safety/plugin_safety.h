/* This header holds the declarations that the files of the plugin plugin_safety share. */
#ifndef PLUGINS_INTERNAL_PLUGIN_SAFETY_PLUGIN_SAFETY_H
#define PLUGINS_INTERNAL_PLUGIN_SAFETY_PLUGIN_SAFETY_H

#include "core/plugin/safety.h"
#include "plugins/internal/doctor/api.h"

#define SIGNAL_STACK_BYTES (64u << 10)

static inline bool plugin_is_third_party(const struct plugin *plugin)
{
    return plugin != NULL && plugin->content_hash != 0;
}

static inline bool plugin_is_simulated(const struct config *config, const struct plugin *plugin)
{
    const struct config_key *listed = config_find(config, "advisor.policies");

    return plugin->kind == PLUGIN_EVICTION && listed != NULL &&
           option_lists_word(listed->text, plugin->name);
}

/* These functions implement the hooks of core/plugin/safety.h. */
int preflight_check_file(const char *path, uint64_t content_hash, struct error *error);
int preflight_foresee(struct config *config, const struct config_key *key, struct error *error);
int preflight_check_plugin(const struct config *config, const struct plugin *plugin,
                           struct error *error);
bool copy_finish(int fd, const char *path, uint64_t content_hash, char *name);
int crash_marker_substitute(struct config *config, struct error *error);
/* A signal handler may call this hook. README.md lists the builds that it marks. */
void crash_marker_blame(const struct plugin *plugin);
int threads_create(typeof(pthread_create) *create, pthread_t *ret, const pthread_attr_t *attributes,
                   void *(*run)(void *), void *arg);

/* child_spawn() runs argv[0], and connects its stdout and stderr to *ret_fd, which does not block.
 * It returns 0 or an errno value. The caller closes the descriptor, and waits for the process. */
int child_spawn(const char *const *argv, char *const *environment, pid_t *ret_pid, int *ret_fd);

/* crash_report_install() installs the handler of fatal signals, once for the process. [init] */
void crash_report_install(void);

/* These hooks of the module find the data directory, and count the starts that do not finish. */
void crash_marker_open(struct config *config);
int crash_marker_begin_start(struct server *server, struct error *error);
int crash_marker_end_start(struct server *server, struct error *error);
void crash_marker_close(struct server *server);
/* crash_marker_suspect() names the build that a change is about to load or start, or 0 after the
 * change. A crash without a plugin on the stack is then blamed on it too. */
void crash_marker_suspect(uint64_t content_hash);
/* crash_marker_check_build() is crash_marker_check() for a file that has not been loaded. */
int crash_marker_check_build(uint64_t content_hash, const char *name, struct error *error);
/* crash_marker_check_name() refuses a third-party policy that has the name of a substitute. */
int crash_marker_check_name(const struct plugin *plugin, struct error *error);
/* crash_marker_diagnose() is the doctor's check of the policies that are replaced or left out. */
void crash_marker_diagnose(struct diagnosis *d);

#endif
