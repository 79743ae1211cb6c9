/* This header defines the state of the snapshot transfers that higher layers may use. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_SNAPSHOT_LAYER_H
#define PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_SNAPSHOT_LAYER_H

#include "plugins/internal/cluster/group/group_layer.h"

/* A node defers a snapshot that does not fit (snapshot/install_receive.c). Meanwhile it reports the
 * keys as present, so that the leaders evict (membership/awaited_keys.c). The wait is bounded,
 * because the keys may be protected. Only the cluster thread uses this. */
#define DEFERRAL_MS 120000u
struct deferral {
    uint64_t until_ms;  /* The end of the wait, or 0. After it, the node accepts any snapshot. */
    uint64_t applied;   /* The group's applied index when the wait began. */
    uint64_t key_bytes; /* The memory per key in the other members' copies, or 0. */
};

struct snapshot_layer {
    struct installs *installs; /* The transfers in progress (install_private.h). */
    struct deferral deferrals[CLUSTER_GROUPS_MAX];
    uint64_t n_transfers; /* A statistics counter (atomic). */
};

#endif
