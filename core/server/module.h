/* A module is an internal plugin. The server calls a module only through its struct module, in
 * which every hook is optional. A module calls the server's functions directly.
 * docs/development/internal-plugins.md is the guide.
 *
 * Thread: [control], unless marked otherwise. */
#ifndef CORE_SERVER_MODULE_H
#define CORE_SERVER_MODULE_H

#include "core/config/config_table.h"
#include "core/server/server.h"
#include "core/server/service.h"
#include "core/server/shutdown.h"
#include "core/server/statistics.h"

struct client_ops;

/* The steps of startup. All modules complete one step, in module order, before the next step
 * begins. A failure aborts the startup. */
enum module_start {
    MODULE_PREPARE, /* All commands are registered, and no port is open yet. Load the users. */
    /* The store exists, but the I/O threads do not. Acquire ports, directories and memory. */
    MODULE_OPEN,
    MODULE_ATTACH, /* The I/O threads run, but clients are not accepted yet. Start plugins. */
    /* Signals are handled. Begin long work, such as loading data (see server->n_loading). */
    MODULE_LOAD,
    MODULE_SERVE, /* The data is loaded, and commands are about to get access to it. */
    MODULE_STARTS
};

/* The steps of shutdown. They run in reverse module order, also after a startup that failed at any
 * step. */
enum module_stop {
    MODULE_CANCEL, /* This step runs before the first shutdown phase. Abort loading. */
    /* This step runs after the shutdown phases, while the I/O threads still run. Stop plugins. */
    MODULE_DETACH,
    /* The I/O threads have ended and are about to be freed. Stop the threads that wake them. */
    MODULE_HALT,
    /* Free everything else. The module's state remains valid until its libuv handles have
     * closed. */
    MODULE_CLOSE,
    MODULE_STOPS
};

#define MODULE_FILTERS_MAX 4

struct module {
    const char *name;
    /* The size of the state that module_state() returns. The state starts zeroed. */
    size_t state_bytes;

    const struct config_table *options; /* The module's settings. */
    /* A NULL-terminated array of tables of command definitions. */
    const struct command *const *commands;
    /* The sources of statistics, terminated by a zeroed entry. */
    const struct statistics_source *statistics;
    const struct shutdown_phase *phases; /* The shutdown phases, terminated by a zeroed entry. */
    const struct command_filter *filters[MODULE_FILTERS_MAX]; /* See core/command/filter.h. */
    struct client_ops *client;                                /* See client_ops.h. */
    const struct service *services; /* The services, terminated by a zeroed entry. */

    int (*start[MODULE_STARTS])(struct server *server, struct error *error);
    void (*stop[MODULE_STOPS])(struct server *server);
    /* reload() runs after each reload, even a refused one. It logs and returns its failure. */
    int (*reload)(struct server *server, struct error *error);
    /* check_config() makes the checks for --check-config that a startup would make, such as reading
     * files. It runs without a server. */
    int (*check_config)(const struct config *config, struct error *error);
    /* plugins_changed() starts and stops the module's node-wide plugins to match the settings. If
     * it fails, the settings are rolled back and it runs again (plugins.h). */
    int (*plugins_changed)(struct server *server, struct error *error);

    /* The following hooks run on the I/O threads. An ordinary command calls none of them. */
    /* tick() runs with the periodic housekeeping of the first I/O thread. */
    void (*tick)(struct server *server, uint64_t every_ms);
    /* script_busy() runs periodically while this thread executes a long script or waits for one
     * (stall.h). */
    void (*script_busy)(struct loop *loop);
    void (*client_closed)(struct server *server, uint64_t client_id);
    /* This hook runs when requested with loop_before_sleep(). */
    void (*before_sleep)(struct loop *loop);
    /* surveyed() appends this node's answer to a question of survey_run() (survey.h). It can run
     * from the end of MODULE_LOAD until MODULE_HALT. */
    void (*surveyed)(struct server *server, struct loom_slice question, struct text *answer);
    /* audited() receives each event of audit_report(), on any thread, and must not block. */
    void (*audited)(struct server *server, const struct audit_event *event);
    /* reset_stats() runs for CONFIG RESETSTAT. own is the calling thread's loop. */
    int (*reset_stats)(struct server *server, struct loop *own);
};

/* This NULL-terminated array lists the loaded internal plugins, in the order of the manifest. */
extern const struct module *modules[];
/* modules_collect() fills the array `modules`. Call it after bundled_load(). */
void modules_collect(void);

#define MODULES_EACH(m) for (const struct module *const *at_ = modules, *m; (m = *at_); at_++)
#define MODULES_NOTIFY(event, ...)                                                                 \
    MODULES_EACH (notified_) notified_->event != NULL ? notified_->event(__VA_ARGS__) : (void)0

/* modules_create() allocates the state of every module. It returns 0 or LOOM_E_NOMEM. Call
 * modules_free() in both cases. */
int modules_create(struct server *server, struct error *error);
void modules_free(struct server *server);
/* module_state() returns the module's state. [any-thread] */
void *module_state(const struct server *server, const struct module *module);

/* modules_start() runs one startup step of every module, and stops at the first error. */
int modules_start(struct server *server, enum module_start step, struct error *error);
void modules_stop(struct server *server, enum module_stop step);

#endif
