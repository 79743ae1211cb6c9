/* The file `node` in the data directory records the identity of the node that owns the
 * directory. */
#ifndef PLUGINS_INTERNAL_WAL_RECOVERY_IDENTITY_H
#define PLUGINS_INTERNAL_WAL_RECOVERY_IDENTITY_H

#include "plugins/internal/wal/state/node.h"

/* identity_open() reads the file, or creates it in a new data directory. It sets r->uuid, r->self
 * and r->map.n_initial. */
int identity_open(struct wal_node *w, struct error *error);
/* identity_write() writes the file for an empty data directory with `n_groups` groups. A changed
 * number takes effect at the next start. */
int identity_write(struct wal_node *w, uint32_t n_groups, struct error *error);

#endif
