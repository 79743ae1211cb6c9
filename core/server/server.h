/* A struct server is the running node. main() opens its components in order and closes them in
 * reverse order. There are two kinds of threads.
 *
 * - The control thread (main) handles signals, listeners, health checks, metrics, discovery and
 *   timers.
 * - The I/O threads (loop.h) handle connections, commands, and the housekeeping of their share of
 *   the partitions.
 *
 * The control thread passes each accepted connection to the I/O thread with the fewest connections.
 * The connection stays on that thread, and no request is ever passed from one thread to another. */
#ifndef CORE_SERVER_SERVER_H
#define CORE_SERVER_SERVER_H

#include <uv.h>

#include "core/base/clock.h"
#include "core/command/broadcast.h"
#include "core/command/execute.h"
#include "core/config/config.h"

#define SERVER_LOOPS_MAX 64
#define SERVER_LISTENERS_MAX 16
#define SERVER_MODULES_MAX 32
/* The Redis version that the node reports. Clients check it before they use a command. */
#define SERVER_REDIS_VERSION "7.2.4"

struct loop;
struct listeners;

/* Copies of the settings that hot paths need and that can change at run time. The setters write
 * them, and all accesses are relaxed atomics. */
struct server_limits {
    uint32_t max_clients;
    uint64_t query_buffer_max, bulk_max, inline_max, output_buffer_max;
    uint64_t process_memory_max, client_memory_max;
    /* The soft limits for output. Index 0 is for ordinary clients, and index 1 for subscribers. */
    uint64_t output_soft_max[2];
    uint32_t output_soft_ms[2];
    uint32_t args_max;
    uint32_t idle_timeout_ms, login_timeout_ms, tcp_keepalive_ms, blocked_priority_max_ms;
};

/* Node-wide counters. The counters of each I/O thread are in struct loop_stats (loop.h). */
struct server_stats {
    uint64_t connections_received, connections_rejected;
    uint64_t audit_events; /* The number of events reported through audit.h. */
};

/* These are the clients that wait for memory, oldest first (conn_memory.h). */
struct memory_queue {
    pthread_mutex_t lock; /* No other lock is taken under it. */
    TAILQ_HEAD(conn_wait_list, conn_wait) all;
    struct conn_wait *first; /* A copy that is compared without the lock. */
};

struct server {
    struct config *config;
    struct store *store;
    uv_loop_t uv; /* The event loop of the control thread. */
    struct loop *loops[SERVER_LOOPS_MAX];
    /* The number of I/O threads that have started. It is accessed atomically during startup. */
    uint32_t n_loops;
    struct server_limits limits;
    struct server_stats stats; /* Any thread may add to stats.audit_events atomically. */
    uint64_t started_ms;       /* The Unix time of the start. */
    /* clocks[0] is used from the start. clocks[1] replaces it once recovery has found the newest
     * timestamp in the WAL. */
    struct clock_steady clocks[2];
    /* The offset of each clock from the system clock at the last check (timekeeping.h). */
    int64_t known_skew_s[2];
    /* This function saves the offset of clocks[1] (see timekeeping_resume()). */
    bool (*save_skew)(struct server *server, int64_t skew_s);
    uint32_t clock;             /* The atomic index of the active element of clocks. */
    uint64_t next_client_id;    /* An atomic counter for client ids. */
    uint32_t n_clients;         /* The atomic number of open connections. */
    uint64_t client_memory_kib; /* The atomic sum of the charges of all clients (conn_memory.h). */
    char run_id[41];
    /* The client listeners (listen.h), or NULL once shutdown has begun. */
    struct listeners *listeners;
    /* The connection filter (conn_filter.h), or NULL if all connections are plaintext. */
    const struct conn_filter_ops *filter;
    /* The translation of other protocols (conn_protocol.h), or NULL if all ports speak RESP. */
    const struct conn_protocol_ops *protocols;
    struct certificates *certificates; /* The TLS plugin's opaque state. */
    /* The interface to the WAL or to cache mode, or NULL on an in-memory node. */
    const struct request_ops *request_ops;
    /* The interface for messages to other nodes. It is set only in a cluster. */
    const struct broadcast_ops *broadcast;
    struct wal_node *wal_node; /* The WAL plugin's state, which is opaque to the core. */
    /* The cluster plugin's opaque state, or NULL on a standalone node. */
    struct cluster *cluster;
    /* True if reads go through the submit queue too. It is set in MODULE_OPEN. */
    bool routes_reads;
    void *module_states[SERVER_MODULES_MAX]; /* The state of each module (module.h). */
    uint32_t n_modules;
    /* The number of modules that have yet to call server_loaded(). They increment it in
     * MODULE_OPEN. Other threads read it as a relaxed atomic. */
    uint32_t n_loading;
    /* The Unix time that plugins see. Those on the control thread have their own copy. */
    uint64_t now_ms, plugin_now_ms;
    /* This member and the next four belong to plugins.c. */
    struct plugin_instance *command_plugins[CONFIG_COMMANDS_MAX];
    uint32_t n_command_plugins, next_to_swap;
    bool plugins_changed; /* An atomic flag that is set when node-wide plugins must be updated. */
    uv_timer_t plugins_timer;
    /* The timer of process_watch_memory(), and what it last saw. */
    uv_timer_t memory_timer;
    uint64_t socket_bytes;
    bool was_full;
    struct memory_queue memory_queue;
    uint64_t client_transit_kib, client_requests_kib, client_coming_kib; /* See struct conn. */
    uint64_t memory_available_ms;   /* The last tick at which some memory was available. */
    uint64_t shortage_ms;           /* The time since then, which other threads read atomically. */
    uint64_t memory_searched_bytes; /* The clients' memory at the last search for the largest. */
    /* The ACL module's functions (login.h). They are set in MODULE_PREPARE. */
    const struct login_ops *logins;
    /* An atomic flag that is true if new connections must log in. It is first set in
     * MODULE_PREPARE. */
    bool password_required;
    uint32_t expire_paused; /* An atomic flag that DEBUG SET-ACTIVE-EXPIRE 0 sets. */
    /* The atomic end time of CLIENT PAUSE, on the clock of clock_boot_ms(). No key expires before
     * then. */
    uint64_t paused_until_ms;
    uint32_t stopping; /* An atomic flag that is set when shutdown begins. */
    int32_t stop_save; /* It is 1 after SHUTDOWN SAVE and -1 after NOSAVE, and it is atomic. */
    /* An atomic flag that is set when MODULE_ATTACH is complete. The modules get ticks from then
     * on. */
    bool is_attached;
    /* An atomic flag that is set while the node is ready for clients. /readyz reports it. */
    uint32_t serving;
};

/* server_of() returns the node that runs a call. Commands that can be written to the WAL must not
 * use it, because their effect may depend only on the store and their arguments. */
static inline struct server *server_of(const struct call *call) { return call->executor->owner; }

/* server_clock() returns the clock for timestamps and expiry. It converts the event loop's
 * monotonic time to the node's time. */
static inline const struct clock_steady *server_clock(const struct server *server)
{
    return &server->clocks[__atomic_load_n(&server->clock, __ATOMIC_ACQUIRE)];
}

/* server_uptime_ms() returns the time since the start, or 0 if the wall clock has been set back to
 * before the start. */
uint64_t server_uptime_ms(const struct server *server);
/* server_loaded() is called by a module when it has loaded its data, or with the error in failure
 * if it cannot. Commands that need data get -LOADING until every such module has succeeded.
 * [control] */
void server_loaded(struct server *server, const struct error *failure);
/* server_enable_filter() switches a module's filter with FILTER_ALL (filter.h) on or off in every
 * I/O thread. While all of them are off, they cost one branch per command. [any-thread] */
void server_enable_filter(struct server *server, const struct command_filter *filter, bool on);
/* server_stop() requests an orderly shutdown and returns immediately. The reason is logged.
 * [any-thread] */
void server_stop(struct server *server, const char *reason);
/* server_password_required() returns true if a new connection must log in. [any-thread] */
static inline bool server_password_required(const struct server *server)
{
    return __atomic_load_n(&server->password_required, __ATOMIC_ACQUIRE);
}
/* These functions are the setters of keys that can change at run time (see config_table.h). */
int server_apply_limits(struct server *server, struct error *error);
int server_apply_max_clients(struct server *server, struct error *error);
int server_apply_log(struct server *server, struct error *error);

#endif
