/* The candidates are the policies that the advisor simulates. They are loaded into a registry of
 * their own, so that the node's plugin list, settings and plugin metrics do not include them.
 *
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_ADVISOR_CANDIDATES_H
#define PLUGINS_INTERNAL_ADVISOR_CANDIDATES_H

#include "core/store/store.h"

#define CANDIDATES_BUNDLED 15u
#define CANDIDATES_LISTED_MAX 5u
#define CANDIDATES_MAX (CANDIDATES_BUNDLED + CANDIDATES_LISTED_MAX)

/* These are the bundled policies that evict. */
extern const char *const candidates_bundled[CANDIDATES_BUNDLED];

struct candidates { /* A zeroed struct is an empty list. */
    struct registry *registry;
    uint32_t n;
    struct store_policy of[CANDIDATES_MAX]; /* The list owns the settings. */
};

/* candidates_open() prepares an empty list that searches `path` for plugins. */
int candidates_open(struct candidates *list, const char *path, struct error *error);
/* candidates_close() must follow the end of the simulations that use the list. */
void candidates_close(struct candidates *list);
/* candidates_add() loads a policy from the search path, and copies the settings. It does nothing if
 * the list has the name already. */
int candidates_add(struct candidates *list, const char *name, const struct option_setting *settings,
                   size_t n_settings, struct error *error);
/* candidates_find() returns the index of a policy, or -1. */
int candidates_find(const struct candidates *list, const char *name);

#endif
