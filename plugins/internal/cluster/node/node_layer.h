/* This header defines the state of the node layer, and the struct that holds all layers. */
#ifndef PLUGINS_INTERNAL_CLUSTER_NODE_NODE_LAYER_H
#define PLUGINS_INTERNAL_CLUSTER_NODE_NODE_LAYER_H

#include "plugins/internal/cluster/membership/membership_layer.h"
#include "plugins/internal/cluster/node/cluster.h"

struct node_layer {
    char *host; /* The storage of cluster->settings.host. */
    struct broadcast_listener {
        /* NULL if the topic's module is not loaded. */
        int (*receive)(void *arg, struct loom_slice payload);
        void *arg;
    } listeners[BROADCAST_TOPICS];
    /* WAL position at which the WAL stopped accepting writes, or 0 while it accepts them. */
    uint64_t full_at;
    uint64_t timers_ran_ms; /* Time at which cluster_run_once() last ran the timers. */
    /* A node rests while nothing but heartbeats arrive. See may_rest() in cluster.c. */
    struct {
        bool was_disturbed; /* The value of cluster->is_disturbed at the last review. */
        uint64_t review_ms, due_ms, wal_position;
    } rest;
};

/* One allocation holds the layers. It is freed through the address of its first member. */
struct cluster_layers {
    struct cluster cluster;
    struct transport_layer transport;
    struct group_layer groups;
    struct snapshot_layer snapshots;
    struct forwarding_layer forwarding;
    struct membership_layer membership;
    struct node_layer node;
};

/* cluster_connect_layers() sets the pointers of a zeroed struct, and returns its cluster. */
struct cluster *cluster_connect_layers(struct cluster_layers *all);

#endif
