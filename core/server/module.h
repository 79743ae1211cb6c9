/* module.h - all that the server knows of a module: one table, of which every slot may be empty.
 * What a module needs of the server it calls by name.  plugins/README.md is the guide.
 *
 * Thread: [control], but for what is marked.
 */
#ifndef CORE_SERVER_MODULE_H
#define CORE_SERVER_MODULE_H

#include <stdio.h>

#include "core/config/config_table.h"
#include "core/server/facts.h"
#include "core/server/server.h"
#include "core/server/shutdown.h"

struct audit_event;
struct conn;

/* Each step is taken by all modules, in their order, before the next.  A failure ends the start. */
enum module_start {
    MODULE_PREPARE, /* all commands are known, no port is open: read who may come in */
    MODULE_OPEN,    /* the store is there, threads are not: take ports, folders, memory */
    MODULE_ATTACH,  /* the I/O threads run, clients are not accepted yet: start plugins */
    MODULE_LOAD,    /* signals are heard: begin what takes long (server->n_loading) */
    MODULE_SERVE,   /* the data are there, commands get them next */
    MODULE_STARTS
};

/* In the reverse order of the modules; also after a start that has failed anywhere. */
enum module_stop {
    MODULE_CANCEL, /* before the first phase of a shutdown: give up loading */
    MODULE_DETACH, /* after its phases, while the I/O threads run: end plugins */
    MODULE_HALT,   /* the I/O threads have ended and are freed next: end threads that wake them */
    MODULE_CLOSE,  /* free the rest; the state lives until its libuv handles have closed */
    MODULE_STOPS
};

struct module {
    const char *name;
    size_t state_bytes; /* of module_state(), which begins zeroed */

    const struct config_table *options;    /* its settings */
    const struct command *const *commands; /* tables of rows, up to NULL */
    const struct fact_source *facts;       /* up to a zeroed one */
    const struct shutdown_phase *phases;   /* likewise */
    const void *api; /* Its table of functions, for other plugins that run without a server. */

    /* Installs function tables in the core, once per process, before commands are registered. */
    void (*install)(void);
    int (*start[MODULE_STARTS])(struct server *server, struct error *error);
    void (*stop[MODULE_STOPS])(struct server *server);
    void (*reload)(struct server *server); /* SIGHUP, even if the configuration was refused. */

    /* These run without a server.  check_config makes the checks of --check-config that a start
     * would make, such as reading files.  healthcheck returns 0 if the configured node is alive. */
    int (*check_config)(const struct config *config, struct error *error);
    int (*healthcheck)(const struct config *config, struct error *error);
    /* Writes the LOGIN_HASH_BYTES digits of login.h.  false: no memory.  [any-thread] */
    bool (*hash_password)(struct slice password, char *ret);

    /* Events of the I/O threads, on those; none is on the path of an ordinary command. */
    void (*tick)(struct server *server, uint64_t every_ms); /* housekeeping of the first thread */
    void (*stalled)(struct loop *loop); /* from within a long script, or a wait for one: stall.h */
    void (*keys_expired)(struct server *server, uint64_t took_ns);
    void (*slow_command)(const struct call *call, uint64_t took_ns); /* executor.slow_ns or more */
    void (*client_closed)(struct server *server, uint64_t client_id);
    /* Of a connection whose session has a subscriber: its commands run next, and what is written to
     * the loop's reply goes before their replies; it is reset, or closed. */
    void (*subscriber_served)(struct conn *conn);
    void (*subscriber_ended)(struct conn *conn);
    void (*subscriber_addressed)(struct conn *conn); /* as tracker_addressed, and before it */
    /* Its user's rights have changed; false: it listens to something that they do not allow. */
    bool (*subscriber_is_allowed)(struct conn *conn);
    void (*before_sleep)(struct loop *loop); /* loop_before_sleep() */
    /* Of a connection that has a tracker: something is about to be sent to it, and what is written
     * to the loop's reply goes first; it is reset, or closed. */
    void (*tracker_addressed)(struct conn *conn);
    void (*tracker_ended)(struct conn *conn);
    /* While server_attend() asks for them.  A command that has been checked, before anything else
     * is done with it; false: it waits, and comes again after requests_wake() and at every tick.
     * again: it has been let through before.  It may be refused, with false and an error, where
     * its session waits for nothing.  One that is kept, unchecked, behind one that waits.  One that
     * EXEC or a script runs. */
    bool (*command_arrived)(struct call *call, bool again);
    void (*command_held)(const struct call *call);
    void (*command_nested)(const struct call *call);
    /* On a node without a log, after commands that were shown, or have changed what an observer was
     * told of: what is written to the loop's reply goes behind their replies. */
    void (*client_served)(struct conn *conn);
    /* A module has a message for this node's subscribers. */
    void (*announced)(struct server *server, const char *channel, const char *text);
    int (*reset_stats)(struct server *server, struct loop *own); /* CONFIG RESETSTAT */
    /* An HTTP request on the clients' port: write JSON.  Returns a status, or the sink's error. */
    int (*http_page)(struct server *server, struct slice path, const struct loom_sink *out);

    /* Writes the reference of all commands for `loomcache --commands`; no server runs. */
    void (*document_commands)(FILE *to);

    /* Called on the client's thread for administrative commands and those about all keys, as the
     * hooks admit and failed of execute.h.  On false, the hook has written an error reply. */
    bool (*command_admit)(struct call *call, bool again);
    void (*command_failed)(const struct call *call, struct slice error);
    /* An event of audit.h, on any thread, with every field filled in; returns as audit_report(). */
    bool (*audited)(struct server *server, const struct audit_event *event);

    /* For node-wide plugins (host_services.h): the extension of this id, or NULL; and their end. */
    const void *(*extension)(const char *id);
    void (*plugins_changed)(struct server *server); /* the choice, or an option: plugins.h */
    void (*plugin_closed)(struct server *server, const void *services);
};

/* The modules of this program, up to NULL: plugins/modules.c. */
extern const struct module *const modules[];

#define MODULES_EACH(m) for (const struct module *const *at_ = modules, *m; (m = *at_); at_++)
#define MODULES_TELL(event, ...)                                                                   \
    MODULES_EACH (told_) told_->event != NULL ? told_->event(__VA_ARGS__) : (void)0

/* modules_create, modules_free - the states.  LOOM_E_NOMEM: free them all the same. */
int modules_create(struct server *server, struct error *error);
void modules_free(struct server *server);
void *module_state(const struct server *server, const struct module *module); /* [any-thread] */

int modules_start(struct server *server, enum module_start step, struct error *error);
void modules_stop(struct server *server, enum module_stop step);

#endif
