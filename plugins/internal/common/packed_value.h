/* This header checks the packed values that RESTORE, snapshots and the log bring into a node. */
#ifndef PLUGINS_INTERNAL_COMMON_PACKED_VALUE_H
#define PLUGINS_INTERNAL_COMMON_PACKED_VALUE_H

#include <loomcache/type.h>

/* types_accept_packed() validates a packed value that comes from outside the process. */
static inline bool types_accept_packed(const struct loom_type *type, struct loom_slice packed)
{
    return !type->never_packed && (type->validate == NULL || type->validate(packed));
}

#endif
