/* identity.h - whose folder this is: the file `node`. */
#ifndef CORE_REPLICA_RECOVERY_IDENTITY_H
#define CORE_REPLICA_RECOVERY_IDENTITY_H

#include "core/replica/state/node.h"

int identity_open(struct replica *r, struct error *error);
/* identity_write - an empty folder is made for so many groups: at the next start. */
int identity_write(struct replica *r, uint32_t n_groups, struct error *error);

#endif
