/* This header is the API for discovery plugins, which find the other nodes (peers) of a cluster.
 * The plugin only reports candidates. The cluster decides on membership.
 *
 * The plugin may report at any time. It always reports the complete set of peers, never a
 * difference. A peer is identified by its name, which is a node id or a stable DNS name. The host
 * resolves addresses again for each connection, and never uses an address as an identity.
 *
 * A standalone node starts no instance, and a cluster node never runs two at once. A swap, or a
 * change of an option without LOOM_OPTION_LIVE, stops the old instance before it starts the new
 * one, and keeps the last set of peers meanwhile. If the new instance fails, the host starts the
 * old plugin again. It also restarts the running plugin after a trial (struct loom_node). A plugin
 * may therefore register its node in init(), and deregister it in fini().
 *
 * Thread: all functions run on the control thread (see plugin.h). */
#ifndef LOOMCACHE_DISCOVERY_H
#define LOOMCACHE_DISCOVERY_H

#include <loomcache/loop.h>

/* LOOM_KIND_DISCOVERY is the kind id of discovery plugins. */
#define LOOM_KIND_DISCOVERY "loom.discovery/1"

/* This struct describes one peer. Several peers in a set may have the same name, for example when
 * one DNS name has several addresses. Such a name then only specifies where to connect, and each
 * node reports its own identity in the handshake. */
struct loom_peer {
    uint32_t struct_size;
    uint16_t port;         /* The peer's client port. 0 means the default, 7654. */
    uint16_t cluster_port; /* The peer's cluster bus port. 0 means the client port + 10000. */

    /* The peer's identity: a node id or a stable DNS name. Never use an address that a DNS lookup
     * returned. */
    const char *name;
    const char *host; /* The host name or IP address to connect to. */

    /* The availability zone and the machine of the peer. Each is NULL or empty if unknown. They
     * apply to the node whose node.id is `name`, which may be this node, unless that node sets
     * node.zone or node.machine. The host replaces characters other than [A-Za-z0-9._-], and
     * shortens a value of more than 63 bytes. See also LOOM_HINT_LOCATIONS. */
    const char *zone, *machine;
    /* --- 1.0 --- */
};

/* LOOM_PEER() initializes a struct loom_peer with the client port port_ and the default cluster bus
 * port. It does not copy the strings. */
#define LOOM_PEER(name_, host_, port_)                                                             \
    {(uint32_t)sizeof(struct loom_peer), port_, 0, name_, host_, NULL, NULL}

/* Pass LOOM_EXT_NODE to host->extension() to obtain the struct loom_node. Discovery plugins and
 * exporters have this extension, unless the bundled plugin `cluster` is disabled. */
#define LOOM_EXT_NODE "loom.node/1"

/* This struct describes the node that runs the plugin, so that the plugin can register it. Pass the
 * `host` of init() to each function. The functions cannot fail, and make no request. */
struct loom_node {
    uint32_t struct_size;

    /* is_trial is true if the instance only runs as a test, as in loomcache-check and in the
     * pre-flight check of a swap. The options may be those of a real node, so the plugin must
     * change nothing outside the process. It should still look up its peers. */
    bool is_trial;

    /* [init] [control] self() describes this node as its peers reach it. `name` is node.id,
     * cluster_port is 0 on a standalone node, and no string is NULL. A trial gets a made-up node.
     * The result can change, for example once discovery has listed the node.
     * Ownership: the host owns the result, which is valid until the calling callback returns. */
    const struct loom_peer *(*self)(const struct loom_host *host);

    /* [init] [control] is_stopping() returns true once the node is shutting down. In fini(), false
     * means that another instance follows, so the plugin can leave its registration in place. */
    bool (*is_stopping)(const struct loom_host *host);
    /* --- 1.0 --- */
};

/* A plugin that reports zones or machines sets LOOM_HINT_LOCATIONS in `hints`. A member that the
 * plugin does not list, for example before its first lookup, then keeps its zone and machine. An
 * empty node does not bootstrap a replicated cluster until such a plugin has listed a node. */
#define LOOM_HINT_LOCATIONS 1u

/* This struct describes the nodes that an orchestrator is meant to run, whether or not they are
 * running now. Their node ids are `prefix` followed by a decimal number from `first` to
 * first + count - 1. A StatefulSet named "cache" with three replicas is {"cache-", 0, 3}.
 *
 * A node with this prefix and another number has been scaled away, and the cluster removes it once
 * it stops. Nodes with other names are never affected. A count of 0 means that the whole cluster is
 * stopped, and removes no node. */
struct loom_scale {
    uint32_t struct_size;
    uint32_t first, count;
    const char *prefix;
    /* --- 1.0 --- */
};

/* LOOM_SCALE() initializes a struct loom_scale. It does not copy the prefix. */
#define LOOM_SCALE(prefix_, first_, count_)                                                        \
    {(uint32_t)sizeof(struct loom_scale), first_, count_, prefix_}

/* The plugin reports its results through this struct. The host copies all arguments before a
 * function returns.
 * Ownership: the host owns the struct, which is valid until fini() returns. */
struct loom_discovery_sink {
    uint32_t struct_size;

    /* [control] set_peers() replaces the set of peers with the n elements of `peers`. An empty set
     * is a valid result, and means that there are no peers. The host uses at most 1024 peers. */
    void (*set_peers)(void *ctx, const struct loom_peer *peers, size_t n);

    /* [control] failed() reports that a lookup failed. The host logs a warning and keeps the last
     * set of peers. `code` is a LOOM_E_* code. `message` is the error message; if it is NULL or
     * empty, the host logs the standard text of the code. */
    void (*failed)(void *ctx, int code, const char *message);
    /* The plugin passes this pointer as the first argument of every function. */
    void *ctx;

    /* [control] set_scale() reports which nodes are meant to run. Calling it is optional. A plugin
     * that calls it must do so soon after init(), and again after each refresh(), even if nothing
     * has changed. Report only what the orchestrator has just answered, never a cached value, and
     * report nothing if it does not answer. One report may answer all calls of refresh() that
     * arrived while its lookup was in progress. */
    void (*set_scale)(void *ctx, const struct loom_scale *scale);
    /* --- 1.0 --- */
};

/* A swap fails unless the new plugin reports its peers within this time after init(). */
#define LOOM_DISCOVERY_FIRST_REPORT_MS 5000u

/* This is the function table of a discovery plugin. `self` is the instance (see LOOM_OPS_HEAD). */
struct loom_discovery_ops {
    LOOM_OPS_HEAD;

    /* [init] init() starts the discovery. It may call the sink before it returns, or later from a
     * callback of the event loop (loop.h). `host` and `sink` are valid until fini() returns.
     * Health probes wait for init() and fini(), so each must return within 3 s.
     * Returns: 0, or a negative LOOM_E_* code (see host->set_error()). fini() is not called after a
     * failure, so init() must undo its own work. */
    int (*init)(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink);

    /* [init] fini() is optional. It releases the resources of the instance, and stops any threads
     * that the plugin has started. The host cancels the remaining timers and watches. */
    void (*fini)(void *self);

    /* [control] refresh() is optional. It asks the plugin to repeat its lookup now, and must not
     * block. The host calls it only after the plugin has called set_scale(): when this node begins
     * to stop, every 2 s while a member is unreachable or stopping, and otherwise every 30 s. A
     * plugin must therefore also repeat its lookup from a timer. */
    void (*refresh)(void *self);
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_DISCOVERY() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_discovery_ops. */
#define LOOM_PROVIDES_DISCOVERY(name, description, ops)                                            \
    LOOM_PROVIDES(LOOM_KIND_DISCOVERY, name, description, ops)

#endif
