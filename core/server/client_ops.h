/* A module can attach data to a client's connection, as pub/sub and client-side caching do. The
 * server calls the module's struct client_ops only for the connections that have its data, so any
 * other connection pays one branch for all modules together.
 *
 * Ownership: the data belong to the module, which must detach them in ended() at the latest.
 * Thread: the connection's loop. Another thread may read or attach data while it holds the loop's
 * conns_lock. */
#ifndef CORE_SERVER_CLIENT_OPS_H
#define CORE_SERVER_CLIENT_OPS_H

#include "core/server/conn.h"

/* Only ended() is required. The modules are called in their order. */
struct client_ops {
    /* before_reply() runs before anything is sent to the connection. Anything that it writes to
     * loop->reply is sent immediately, even if the replies are delayed. */
    void (*before_reply)(struct conn *conn);
    /* before_commands() runs before the connection's commands, when all earlier replies have been
     * written. Anything that it writes to loop->reply precedes their replies. */
    void (*before_commands)(struct conn *conn);
    /* permissions_changed() runs after a change of the connection's user, if that user has
     * restrictions. It returns false if the connection must be closed. */
    bool (*permissions_changed)(struct conn *conn);
    /* ended() runs when the connection is reset or closed. If a closed connection still has the
     * data once other threads can no longer find it, ended() runs again with is_unlinked. */
    void (*ended)(struct conn *conn, bool is_unlinked);
    uint32_t slot; /* The index into conn->slots, which modules_collect() assigns. */
};

extern const struct client_ops *client_slot_ops[CONN_SLOTS];

/* client_used_slots() returns a mask with one bit for each slot that has data. */
static inline uint32_t client_used_slots(const struct conn *conn)
{
    return __atomic_load_n(&conn->used_slots, __ATOMIC_ACQUIRE);
}

/* CLIENT_NOTIFY() calls one function of each module that has data on the connection. The arguments
 * follow the name of the function. A call may close the connection, so the mask is read each
 * time. */
#define CLIENT_NOTIFY(conn, function, ...)                                                         \
    for (uint32_t i_ = 0; __builtin_expect(client_used_slots(conn) >> i_ != 0, 0); i_++)           \
    (client_used_slots(conn) >> i_ & 1) && client_slot_ops[i_]->function != NULL                   \
        ? client_slot_ops[i_]->function(__VA_ARGS__)                                               \
        : (void)0

#endif
