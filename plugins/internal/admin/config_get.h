/* This header finds the settings that CONFIG GET reports.
 * Thread: any. The function takes the lock of the configuration. */
#ifndef PLUGINS_INTERNAL_ADMIN_CONFIG_GET_H
#define PLUGINS_INTERNAL_ADMIN_CONFIG_GET_H

#include "core/config/config.h"

/* config_get() implements CONFIG GET. It calls each() once for every LoomCache or Redis name that
 * matches the glob. It returns 0 or LOOM_E_NOMEM. */
int config_get(struct config *config, struct loom_slice glob,
               void (*each)(void *arg, const char *name, const char *value), void *arg);

#endif
