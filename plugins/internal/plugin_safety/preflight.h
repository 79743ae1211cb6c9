/* The pre-flight check tries a third-party plugin in a separate process, `loomcache-check --quick`,
 * before a running node uses it. If the plugin crashes or hangs there, the node is unharmed.
 *
 * Whoever changes the configuration waits for the checks without its lock, like this:
 *
 *     struct preflight checks = {0};
 *     do {
 *         preflight_enter(&checks);
 *         rc = config_set(...);
 *     } while (preflight_await(&checks));
 *     preflight_free(&checks);
 *
 * Thread: any, but only one for each struct preflight. */
#ifndef PLUGINS_INTERNAL_PLUGIN_SAFETY_PREFLIGHT_H
#define PLUGINS_INTERNAL_PLUGIN_SAFETY_PREFLIGHT_H

#include <stddef.h>

#define PREFLIGHT_POLL_MS 2u
#define PREFLIGHT_CHECKS_MAX 32u /* Any further check runs with the lock held. */

/* This struct holds the checks that the attempts of one change have asked for. It starts zeroed. */
struct preflight {
    struct preflight_check *all[PREFLIGHT_CHECKS_MAX];
    size_t n, n_done;
};

/* preflight_enter() begins an attempt on this thread, or ends it if `checks` is NULL. */
void preflight_enter(struct preflight *checks);
/* preflight_is_waiting() returns true if this thread's attempt lacks the result of a check. The
 * attempt has then changed nothing, and its errors are meaningless. */
bool preflight_is_waiting(void);
/* preflight_poll() advances the checks without waiting. It returns true once all have ended. */
bool preflight_poll(struct preflight *checks);
/* preflight_await() ends the attempt, and waits for its checks. It returns true if there were any,
 * so that the attempt must be repeated. loomcache-check limits its own run time. */
bool preflight_await(struct preflight *checks);
/* preflight_free() ends this thread's attempt, kills a running check, and zeroes the struct. */
void preflight_free(struct preflight *checks);

#endif
