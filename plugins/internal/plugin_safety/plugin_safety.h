/* This header holds the declarations that the files of the plugin plugin_safety share. */
#ifndef PLUGINS_INTERNAL_PLUGIN_SAFETY_PLUGIN_SAFETY_H
#define PLUGINS_INTERNAL_PLUGIN_SAFETY_PLUGIN_SAFETY_H

#include "core/plugin/safety.h"
#include "plugins/internal/doctor/api.h"

static inline bool plugin_is_third_party(const struct plugin *plugin)
{
    return plugin != NULL && plugin->content_hash != 0;
}

/* These functions implement the hooks of core/plugin/safety.h. */
int preflight_check_file(const char *path, uint64_t content_hash, struct error *error);
int preflight_foresee(struct config *config, const struct config_key *key, struct error *error);
int preflight_check_plugin(const struct config *config, const struct plugin *plugin,
                           struct error *error);
bool copy_finish(int fd, const char *path, uint64_t content_hash, char *name);

/* crash_report_install() installs the handler of fatal signals, once for the process. [init] */
void crash_report_install(void);

/* crash_marker_open() finds the data directory, and replaces each configured policy that has a
 * marker. crash_marker_close() must be called before the configuration is freed. [init] */
int crash_marker_open(struct config *config, struct ini_errors *errors, struct error *error);
void crash_marker_close(struct server *server);
/* crash_marker_check_name() refuses a third-party policy that has the name of a substitute. */
int crash_marker_check_name(const struct plugin *plugin, struct error *error);
/* crash_marker_blame() marks the builds that README.md lists. `plugin` is the innermost plugin on
 * the stack, or NULL. A signal handler may call it. */
void crash_marker_blame(const struct plugin *plugin);
/* crash_marker_diagnose() is the doctor's check of the replaced policies. */
void crash_marker_diagnose(struct diagnosis *d);

#endif
