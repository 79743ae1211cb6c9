/* These functions compare the data that a node has loaded with its limits.
 *
 * Thread: any that holds no partition's lock. */
#ifndef PLUGINS_INTERNAL_WAL_RECOVERY_FIT_H
#define PLUGINS_INTERNAL_WAL_RECOVERY_FIT_H

#include "core/store/restore.h"

/* fit_check() returns LOOM_E_CONFIG if keys will be evicted. The message names the limit and the
 * value that it needs. The limits have the grace of the given phase. */
int fit_check(const struct store *store, enum restore_phase grace, struct error *error);

/* fit_settle() frees the memory that only the load has needed. It may wait for a storage tier. */
void fit_settle(struct store *store);

#endif
