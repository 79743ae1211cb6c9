/* This header lets other plugins change and inspect the cluster-wide settings, without naming the
 * cluster plugin in NEEDS. Use the service only for keys for which config_needs_agreement() is
 * true. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_API_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_API_H

#include "core/server/module.h"

struct setting_status {
    bool is_agreed; /* False while this node has not applied the cluster's value. */
    /* True if this node's file has a value that the cluster has not adopted. */
    bool is_pending;
    char author[128]; /* The node that received CONFIG SET, or "" for a value of the files. */
};

#define SERVICE_SETTINGS "settings"
struct settings_service {
    /* set() completes a config_set() that has returned CONFIG_E_AGREEMENT. It copies the pairs, and
     * writes the reply of the call, usually later. The local settings among them change only on
     * this node. [the client's thread] */
    void (*set)(struct call *call, const struct config_pair *pairs, size_t n_pairs);
    /* status() describes a setting by its full name. [any-thread] */
    void (*status)(const struct server *server, const char *name, struct setting_status *ret);
};

/* Another plugin provides this service, to learn what the cluster expects and this node lacks. */
#define SERVICE_SETTINGS_OBSERVER "settings_observer"
struct settings_observer {
    /* applied() receives the agreed values, except for defaults, after each failure to apply them,
     * and when the node has caught up. Each text is followed by a NUL. [any-thread] */
    void (*applied)(struct server *server, bool has_failed, const struct config_pair *pairs,
                    size_t n_pairs);
};

#endif
