/* This header lets other plugins change and inspect the cluster-wide settings, without naming the
 * cluster plugin in NEEDS. Use the service only on a member of a cluster. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_API_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_API_H

#include "core/server/module.h"

enum settings_change_flag {
    /* End the overrides of the names, or all of them if there is no pair. A name with an empty
     * value is unknown to this node, and must be in the record. */
    SETTINGS_RESET = 1,
    SETTINGS_FORCED = 2,  /* Do not wait for the members that are unreachable. */
    SETTINGS_REPEATED = 4 /* Apply a policy even if it is in use, which loads a new build. */
};

#define SERVICE_SETTINGS "settings"
struct settings_service {
    /* change() completes a config_set() that has returned CONFIG_E_AGREEMENT, or performs a reset.
     * It copies the pairs, and writes the reply of the call, usually later. The local settings
     * among them change only on this node. [the client's thread] */
    void (*change)(struct call *call, const struct config_pair *pairs, size_t n_pairs,
                   unsigned flags);
    /* origin() describes where the value of a cluster-wide setting comes from, and returns one
     * of the ORIGIN_* texts of reply_texts.h. For a default, it leaves `ret` as it is and returns
     * NULL. [any-thread] */
    const char *(*origin)(const struct server *server, const char *name, char *ret,
                          size_t capacity);
};

/* Another plugin provides this service, to learn what the cluster expects and this node lacks. */
#define SERVICE_SETTINGS_OBSERVER "settings_observer"
struct settings_observer {
    /* applied() receives the cluster's values, except for defaults, after each attempt to apply
     * them and after each edit of this node's files. Each text is followed by a NUL.
     * [any-thread] */
    void (*applied)(struct server *server, bool is_incomplete, const struct config_pair *pairs,
                    size_t n_pairs);
};

#endif
