/* The control thread runs the changes of the configuration that may take long, one after another:
 * reloads, changes of discovery plugins and exporters, which live on it, and every change that
 * needs a pre-flight check. No thread waits for them. The client's command is postponed, and the
 * control thread continues its other work while a check runs. */
#ifndef PLUGINS_INTERNAL_ADMIN_CONTROL_H
#define PLUGINS_INTERNAL_ADMIN_CONTROL_H

#include "core/command/filter.h"
#include "core/server/server.h"
#include "plugins/internal/cluster/discovery_api.h"
#include "plugins/internal/plugin_safety/preflight.h"

struct control_job {
    /* run() is one attempt (preflight.h). It is called again if preflight_is_waiting() is then
     * true. done() follows the last attempt, or replaces it if the node stops. [control] */
    void (*run)(struct server *server, struct control_job *job);
    void (*done)(struct server *server, struct control_job *job);
    bool is_repeated; /* True from the second attempt on. */
    STAILQ_ENTRY(control_job) link;
};

struct control_queue {
    uv_async_t wake;
    uv_timer_t timer;
    struct preflight checks; /* The checks of the first job. */
    /* A lock in control.c protects the next members. */
    STAILQ_HEAD(control_jobs, control_job) jobs;
    LIST_HEAD(client_changes, client_change) changes;
    uint32_t n_changes;
    bool is_open, is_running;
};

/* These are hooks of the module. The filter holds the commands that need the lock of the
 * configuration while a job has it, because a plugin's init() or fini() may take seconds.
 * control_tick() accepts the new clients during that time. */
int control_open(struct server *server, struct error *error);
void control_close(struct server *server);
void control_client_closed(struct server *server, uint64_t client_id);
void control_tick(struct server *server);
extern const struct command_filter control_filter, control_new_commands;

/* control_submit() queues a job, which the caller owns. It returns false if the node is stopping.
 * [any-thread] */
bool control_submit(struct server *server, struct control_job *job);

/* A command's change is a function like config_set(), and its pairs. */
struct control_change {
    int (*apply)(struct config *config, const struct config_pair *pairs, size_t n_pairs,
                 size_t *ret_at, struct error *error);
    const struct config_pair *pairs;
    size_t n_pairs;
    bool is_node_wide; /* True if it may start or stop a discovery plugin or an exporter. */
};

struct control_result {
    int rc;
    size_t at;
    struct error error;
    uint64_t n_earlier_swaps; /* The result of control_swaps() before the change. */
};

/* control_run() makes a change and sets *ret, or returns false after postponing the command. The
 * command must then write no reply. It runs again, and gets the result from the same call.
 * Afterwards, the running plugins match the settings. The caller must hold no lock.
 * Errors: those of apply(); LOOM_E_STATE in a transaction or during shutdown; LOOM_E_LIMIT;
 * LOOM_E_NOMEM. [the client's thread] */
bool control_run(struct call *call, const struct control_change *change,
                 struct control_result *ret);
/* control_set() is control_run() for config_set(). */
bool control_set(struct call *call, const struct config_pair *pairs, size_t n_pairs,
                 struct control_result *ret);

/* A swap of the discovery plugin is complete only with the first list of peers. control_swaps()
 * returns the number of swaps so far. After a successful change of discovery settings,
 * control_reply() replies once any swap since that number has ended. [the client's thread] */
uint64_t control_swaps(const struct server *server);
void control_reply(struct call *call, uint64_t n_earlier_swaps);
/* control_last_swap() returns the state of the latest swap. [any-thread] */
struct discovery_swap_status control_last_swap(const struct server *server);
/* control_sets_discovery() returns true if one of the pairs is a setting of discovery. */
bool control_sets_discovery(const struct config_pair *pairs, size_t n_pairs);

#endif
