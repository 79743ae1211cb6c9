/* This header provides a store with real plugins from the build tree. */
#ifndef TESTS_KIT_STORE_KIT_H
#define TESTS_KIT_STORE_KIT_H

#include "core/store/store.h"

#define STORE_KIT_SETTINGS {.n_partitions = 4, .inline_max = 16384}

/* The stores of this kit have checkpoints and digests attached. */

/* store_kit_open() opens a store with the given eviction policy. On failure, it returns NULL and writes the message to
 * standard error and to error, which may be NULL. The plugin registry lasts until the process exits. */
struct store *store_kit_open(const char *policy, const struct store_settings *settings, struct error *error);
/* store_kit_open_expiring() is like store_kit_open(), but the policy evicts only keys with a TTL. */
struct store *store_kit_open_expiring(const char *policy, const struct store_settings *settings, struct error *error);
/* store_kit_policy() loads a policy, whose name may begin with "volatile-". It ends the process on failure. */
struct store_policy store_kit_policy(const char *name);

/* This NULL-terminated array names the bundled eviction policies. */
extern const char *const store_kit_policies[];

/* store_kit_verify() checks the index, policy and arena of each partition against the counters. On a mismatch, it
 * prints the details to standard error and returns false. */
bool store_kit_verify(struct store *store);

#endif
