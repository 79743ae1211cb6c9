/* This header declares keyspace notifications, which publish the store's events
 * (core/store/observer.h) as pub/sub messages.
 *
 * Every member of a Raft group applies every entry, so each node publishes to its own subscribers
 * only. Information that some nodes would otherwise miss is sent to them as BROADCAST_EVENTS:
 *
 *   u8 KEYSPACE_APPLIED | u8 db | u8 bytes | name | key  from the leader to non-members
 *   u8 KEYSPACE_MISSED  | u8 db | u8 bytes | name | key  from the node that ran a read to all
 */
#ifndef PLUGINS_INTERNAL_PUBSUB_KEYSPACE_H
#define PLUGINS_INTERNAL_PUBSUB_KEYSPACE_H

#include "core/server/module.h"

#define KEYSPACE_LETTERS "AKEg$lshzxetdmn"

/* All members are accessed atomically. */
struct keyspace {
    /* The enabled event classes, and whether they go to keyspace or keyevent channels. */
    uint32_t flags;
    bool is_live; /* True once recovery is complete. */
};
struct keyspace *keyspace_of(const struct server *server);

/* These are the callbacks of the setting server.keyspace_events (config_table.h). keyspace_apply()
 * activates a new value. */
int keyspace_verify(const struct option_value *value, struct error *error);
void keyspace_get(const struct config *config, const struct config_key *key, char *ret);
int keyspace_set(const char *value, struct config_translation *ret, struct error *error);
void keyspace_apply(struct server *server, const char *letters);

/* keyspace_attach() registers for the store's events during startup. keyspace_serve() enables
 * notifications after recovery. */
void keyspace_attach(struct server *server, const char *letters);
int keyspace_serve(struct server *server, struct error *error);

#endif
