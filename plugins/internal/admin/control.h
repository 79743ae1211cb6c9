/* Discovery plugins and exporters live on the control thread, so a command that changes them runs
 * its change on that thread and waits for the outcome. The wait blocks the I/O thread, as the
 * pre-flight check of any other plugin does. */
#ifndef PLUGINS_INTERNAL_ADMIN_CONTROL_H
#define PLUGINS_INTERNAL_ADMIN_CONTROL_H

#include "core/server/server.h"
#include "plugins/internal/cluster/discovery_api.h"

struct control_queue {
    uv_async_t wake;
    struct control_job *waiting; /* The job that the control thread runs next, or NULL. */
    bool is_open;
};

/* These two functions are hooks of the module. Closing fails the jobs that still wait. [control] */
int control_open(struct server *server, struct error *error);
void control_close(struct server *server);

/* control_run() calls change() on the control thread, and returns its result. Afterwards, the
 * running plugins match the settings. The caller must hold no lock. [any I/O thread]
 * Errors: LOOM_E_TIMEOUT if the change has not begun after 10 s; LOOM_E_STATE during shutdown. */
int control_run(struct server *server,
                int (*change)(struct config *config, void *arg, struct error *error), void *arg,
                struct error *error);
/* control_set() is config_set(), on the control thread if one of the settings needs that. */
int control_set(struct server *server, const struct config_pair *pairs, size_t n_pairs,
                size_t *ret_at, struct error *error);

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
