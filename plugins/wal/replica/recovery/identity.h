/* identity.h - whose folder this is: the file `node`. */
#ifndef PLUGINS_WAL_REPLICA_RECOVERY_IDENTITY_H
#define PLUGINS_WAL_REPLICA_RECOVERY_IDENTITY_H

#include "plugins/wal/replica/state/node.h"

int identity_open(struct replica *r, struct error *error);
/* identity_write - an empty folder is made for so many groups: at the next start. */
int identity_write(struct replica *r, uint32_t n_groups, struct error *error);

#endif
