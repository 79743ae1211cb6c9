/* These functions attach the data of a module to a connection (core/server/client_ops.h). */
#ifndef PLUGINS_INTERNAL_COMMON_CLIENT_DATA_H
#define PLUGINS_INTERNAL_COMMON_CLIENT_DATA_H

#include "core/server/client_ops.h"

/* client_data() returns the module's data, or NULL. */
static inline void *client_data(const struct conn *conn, const struct client_ops *ops)
{
    return __atomic_load_n(&conn->slots[ops->slot], __ATOMIC_ACQUIRE);
}

/* client_set_data() attaches data, or detaches them if data is NULL. */
static inline void client_set_data(struct conn *conn, const struct client_ops *ops, void *data)
{
    __atomic_store_n(&conn->slots[ops->slot], data, __ATOMIC_RELEASE);
    if (data != NULL) __atomic_fetch_or(&conn->used_slots, 1u << ops->slot, __ATOMIC_RELEASE);
    else __atomic_fetch_and(&conn->used_slots, ~(1u << ops->slot), __ATOMIC_RELEASE);
}

#endif
