/* This header declares what a member permits while it cannot confirm its users with a majority.
 * It then authorizes by the last users that it knew, any of whom may have been revoked since. */
#ifndef PLUGINS_INTERNAL_ACL_UNCONFIRMED_H
#define PLUGINS_INTERNAL_ACL_UNCONFIRMED_H

#include "core/command/command.h"

enum unconfirmed_use {
    UNCONFIRMED_NEVER,
    /* The command changes nothing outside the connection, and shows no key, value or secret. */
    UNCONFIRMED_DIAGNOSIS,
    /* The command is permitted only if the node's own configuration requires no credential. */
    UNCONFIRMED_RECOVERY
};

/* unconfirmed_use_of() looks the command up in the table in unconfirmed.c. [any-thread] */
enum unconfirmed_use unconfirmed_use_of(const struct command *command);

/* auth_is_unconfirmed() returns true if only the last known users have authorized the call. The
 * handler must then leave keys, values and secrets out of its reply. Only the handler itself may
 * call it, and not a callback that runs later. */
bool auth_is_unconfirmed(const struct call *call);

/* acl_lacks_lease() returns true while this member cannot confirm its users, unless a slow command
 * is the cause. [any-thread] */
struct server;
bool acl_lacks_lease(const struct server *server);

#endif
