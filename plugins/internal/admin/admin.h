/* This header holds the declarations that the files of the admin plugin share. */
#ifndef PLUGINS_INTERNAL_ADMIN_ADMIN_H
#define PLUGINS_INTERNAL_ADMIN_ADMIN_H

#include "core/server/conn.h"
#include "core/server/module.h"
#include "core/store/pool.h"
#include "plugins/internal/admin/apply.h"
#include "plugins/internal/admin/control.h"
#include "plugins/internal/admin/launcher.h"
#include "plugins/internal/admin/reload.h"
#include "plugins/internal/admin/socket.h"
#include "plugins/internal/cluster/settings/api.h"
#include "plugins/internal/common/protection.h"

extern const struct command connection_commands[], server_commands[];
extern const struct command client_subcommands[], config_subcommands[], debug_subcommands[],
    plugin_subcommands[];

/* admin_report_modules() writes the section of INFO that corresponds to MODULE LIST. */
void admin_report_modules(struct statistics_reader *reader);

extern const struct module admin_module;

struct pause { /* The module's state for CLIENT PAUSE. The deadline is server->paused_until_ms. */
    pthread_mutex_t lock;
    bool all; /* True if reads are paused too. LOAD_RELAXED() needs no lock. */
};

struct admin {
    struct pause pause;
    struct unix_listener socket;
    struct control_queue control;
    struct apply_jobs jobs;
    uv_signal_t hangup;            /* hangup.data points to the server while SIGHUP is handled. */
    struct control_job hangup_job; /* Its run() is NULL unless it is queued. */
    FILE *pid_file;                /* It stays open, so that no other file gets its inode. */
    /* The first error of the last reload, or "". A lock in reload.c protects it. */
    char reload_error[FINDING_TEXT_BYTES / 2];
};

static inline struct admin *admin_of(const struct server *server)
{
    return module_state(server, &admin_module);
}

void client_pause(struct call *call);
void client_unpause(struct call *call);
/* The filter holds commands during a pause, and pause_tick() ends a pause after its deadline. */
extern const struct command_filter pause_filter;
void pause_tick(struct server *server, uint64_t every_ms);

/* admin_settings() returns a service that exists on every member of a cluster. */
static inline const struct settings_service *admin_settings(void)
{
    return service_find(SERVICE_SETTINGS);
}

/* These functions implement LOOM.CONFIG, and answer its survey on each node. */
void origins_run(struct call *call);
void origins_surveyed(struct server *server, struct loom_slice question, struct text *answer);
/* origins_edited_value() returns the value that the file on disk has for a key, in its canonical
 * form. It returns NULL if the file does not decide the value. */
const char *origins_edited_value(const struct config *config, const struct ini *file,
                                 const struct config_key *key, char ret[OPTION_TEXT_MAX]);

/* config_pair_translate() replaces a pair that has the Redis name of a limit or policy with the
 * setting of the client's database, if that has a limit of its own. own[] holds the texts. */
struct own_setting {
    char name[32], value[POOL_POLICY_BYTES];
};
void config_pair_translate(const struct call *call, struct config_pair *pair,
                           struct own_setting own[2]);

/* config_rewrite() implements CONFIG REWRITE. It writes the values changed by CONFIG SET to the
 * configuration file, and preserves comments and order. The file is replaced atomically by a
 * rename. If the environment or the command line overrides a written value, it returns an error
 * that names the key, although the file has been written. */
int config_rewrite(struct config *config, struct error *error);
/* These functions warn about the settings that other settings leave without effect, at startup and
 * after SIGHUP (config_unused.c). */
void unused_settings_warn(struct config *config);
int unused_settings_log(struct server *server, struct error *error);
/* command_line_run() implements command_line_service.run() of core/server/service.h. */
int command_line_run(const struct config_args *args, struct config *config, FILE *out,
                     struct error *error);

/* ---- shared by CLIENT and HELLO -------------------------------------------------------------- */

#define CLIENT_TEXT_MAX 1024u /* Maximum length of a client's name or its library's name. */
#define CLIENT_LINE_BYTES (3 * CLIENT_TEXT_MAX + 1024) /* One line of CLIENT LIST. */

/* client_text_check() returns true if text may appear in a line of CLIENT LIST. Otherwise it
 * replies with an error that begins with label, such as "Client names". */
bool client_text_check(struct call *call, const char *label, struct loom_slice text);
/* client_text_set() copies a checked text into a field of the session, such as session->name. An
 * empty text clears the field. It takes the lock under which CLIENT LIST reads. If memory is
 * exhausted, it replies with an error and returns false. */
bool client_text_set(struct call *call, char **field, struct loom_slice text);

/* machine_limits_check() fails if the memory limits need more addresses than the node has. It runs
 * at startup, before each change, and on each member when a cluster-wide change is tried. */
int machine_limits_check(const struct config *config, struct error *error);
/* machine_limits_log() logs the limits that the node runs under, and the settings that follow. */
void machine_limits_log(const struct config *config);

void client_list(struct call *call);
void client_kill(struct call *call);
void client_unblock(struct call *call, uint64_t id, bool with_error);
/* clients_surveyed() answers the survey of these three commands on each node. */
void clients_surveyed(struct server *server, struct loom_slice question, struct text *answer);

/* kill_wait_begin() postpones a CLIENT KILL that has killed other connections, until their event
 * loops have freed them or a second has passed. It returns false if the command must reply now, for
 * example inside a transaction. Whenever the command runs, it first calls kill_wait_continue(),
 * which stores the number of killed connections unless it returns KILL_WAIT_NONE. */
enum kill_wait_state { KILL_WAIT_NONE, KILL_WAIT_POSTPONED, KILL_WAIT_OVER };
bool kill_wait_begin(struct call *call, uint64_t n_killed);
enum kill_wait_state kill_wait_continue(struct call *call, uint64_t *ret_n_killed);
/* kill_wait_forget() ends the wait of a client that has disconnected. */
void kill_wait_forget(uint64_t client_id);

#endif
