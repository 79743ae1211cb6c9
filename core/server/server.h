/* server.h - the running node: what main() puts together, in order, and takes apart in reverse.
 *
 *   control thread (main): signals, listening and accepting, health, metrics, discovery, timers
 *   I/O threads (loop.h):  connections, commands, housekeeping of their share of the partitions
 *
 * The control thread accepts and hands each connection to the I/O thread with the fewest.  From
 * then on the connection never leaves that thread, and no request is ever handed from thread to
 * thread.
 */
#ifndef CORE_SERVER_SERVER_H
#define CORE_SERVER_SERVER_H

#include <pthread.h>
#include <uv.h>

#include "core/base/clock.h"
#include "core/command/broadcast.h"
#include "core/command/execute.h"
#include "core/config/config.h"
#include "core/store/store.h"

#define SERVER_LOOPS_MAX 64
#define SERVER_LISTENERS_MAX 16
#define SERVER_MODULES_MAX 32
#define SERVER_REDIS_VERSION "7.2.4" /* what clients compare before they use a command */

struct loop;
struct listeners;

/* What hot code needs of the live configuration: relaxed atomics, written by the setters. */
struct server_limits {
    uint32_t max_clients;
    uint64_t query_buffer_max, bulk_max, inline_max, output_buffer_max;
    uint32_t args_max;
    uint32_t idle_timeout_ms, login_timeout_ms, tcp_keepalive_ms, turn_max_ms;
};

struct server_stats { /* control thread's, and the loops' summed: see loop_stats in loop.h */
    uint64_t connections_received, connections_rejected;
    uint64_t audit_events; /* of audit.h */
};

struct server {
    struct config *config;
    struct store *store;
    uv_loop_t uv; /* the control thread's */
    struct loop *loops[SERVER_LOOPS_MAX];
    uint32_t n_loops; /* atomic while the threads start: how many have */
    struct server_limits limits;
    struct server_stats stats;     /* audit_events: atomic add, any thread */
    uint64_t started_ms;           /* unix */
    struct clock_steady clocks[2]; /* the second one once the log has said how late it was */
    int64_t known_skew_s[2];       /* of each, at the last look: timekeeping.h */
    const char *clock_dir;         /* where the second one's skew is kept */
    uint32_t clock;                /* atomic: which one */
    uint64_t next_client_id;       /* atomic */
    uint32_t n_clients;            /* atomic: connections alive */
    char run_id[41];
    struct listeners *listeners;          /* listen.h; NULL once the node stops */
    const struct conn_filter_ops *filter; /* conn_filter.h; NULL: all connections are plain */
    const struct tls_api *tls;            /* for plugins, opaque here; NULL: TLS is disabled */
    struct certificates *certificates;    /* the state behind that table */
    const struct request_log *log; /* request_log.h; NULL: volatile, nothing is kept on disk */
    const struct broadcast_ops *broadcast; /* in a cluster */
    struct replica *replica;               /* what is behind the first of them; opaque here */
    struct cluster *cluster;               /* likewise, the second; NULL: a standalone node */
    bool routes_reads;                     /* they go to the submit queue too; set in MODULE_OPEN */
    void *module_states[SERVER_MODULES_MAX]; /* module.h */
    uint32_t n_modules;
    uint32_t n_loading;     /* modules that will call server_loaded(); counted in MODULE_OPEN */
    uint64_t plugin_now_ms; /* what node-wide plugins see as the time */
    struct plugin_instance *command_plugins[CONFIG_COMMANDS_MAX]; /* plugins.h, as the next four */
    uint32_t n_command_plugins, next_to_swap;
    bool plugins_changed; /* atomic */
    uv_timer_t plugins_timer;
    uv_timer_t rss_guard;           /* process.h */
    const struct login_ops *logins; /* login.h; set in MODULE_PREPARE */
    bool password_wanted;           /* atomic; likewise */
    uint32_t expire_paused;         /* atomic: DEBUG SET-ACTIVE-EXPIRE 0 */
    uint64_t paused_until_ms;       /* atomic: CLIENT PAUSE, by clock_boot_ms(); no key expires */
    uint32_t stopping;              /* atomic: a shutdown is under way */
    uint32_t stop_save;             /* atomic: it was asked to take a snapshot */
    bool is_attached;               /* atomic: every module is; they get ticks from then on */
    uint32_t serving;               /* atomic: clients may come; what /readyz says */
};

/* server_of - the node that runs a call.  Not for commands that a log may hold: what they do
 * depends on the store and their arguments only. */
static inline struct server *server_of(const struct call *call) { return call->executor->owner; }

/* server_clock - the node's time for stamps and expiry, by the event loop's clock. */
static inline const struct clock_steady *server_clock(const struct server *server)
{
    return &server->clocks[__atomic_load_n(&server->clock, __ATOMIC_ACQUIRE)];
}

/* server_uptime_ms - 0 if the wall clock was set back before the start. */
uint64_t server_uptime_ms(const struct server *server);
/* server_loaded - a module has its data, or (failure is not NULL) cannot get them.  Until the last
 * one has, commands that need data are answered -LOADING.  [control] */
void server_loaded(struct server *server, const struct error *failure);
/* server_attend - whether modules are shown every command (module.h), for this reason.  While there
 * is none it costs a command one branch.  [any-thread] */
enum attention { ATTEND_PAUSE = 1, ATTEND_MONITOR = 2, ATTEND_TRACKING = 4, ATTEND_TIER = 8 };
void server_attend(struct server *server, enum attention reason, bool on);
/* server_stop - ask for an orderly shutdown; [any-thread], returns at once. */
void server_stop(struct server *server, const char *why);
/* server_password_wanted - must a new connection log in?  [any-thread] */
bool server_password_wanted(const struct server *server);
/* Setters of live keys: config_table.h. */
int server_apply_limits(struct server *server, struct error *error);
int server_apply_max_clients(struct server *server, struct error *error);
int server_apply_log(struct server *server, struct error *error);

#endif
