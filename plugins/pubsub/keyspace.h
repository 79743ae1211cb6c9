/* keyspace.h - keyspace notifications: the store's events (core/store/observer.h) become messages.
 *
 * Every member of a group applies every entry, so each node publishes to its own subscribers only.
 * What some nodes would not see goes to them as BROADCAST_EVENTS:
 *
 *   u8 KEYSPACE_SETTING | u64 stamp | u32 flags          CONFIG SET, and again every second
 *   u8 KEYSPACE_APPLIED | u8 db | u8 bytes | name | key  from the leader, to non-members
 *   u8 KEYSPACE_MISSED  | u8 db | u8 bytes | name | key  from where a read has run, to all
 */
#ifndef PLUGINS_PUBSUB_KEYSPACE_H
#define PLUGINS_PUBSUB_KEYSPACE_H

#include "core/server/module.h"

#define KEYSPACE_LETTERS "AKEg$lshzxetdmn"

/* Atomic, all of it. */
struct keyspace {
    uint32_t flags;    /* classes of events, and on which channels */
    uint64_t stamp_us; /* of the newest CONFIG SET in the cluster; 0: none is known */
    uint64_t told_ms;  /* when the other nodes were told of it last */
    bool is_live;      /* the recovery is over */
};
struct keyspace *keyspace_of(const struct server *server);

/* Members of the setting's row (config_table.h), and its value. */
int keyspace_verify(const struct option_value *value, struct error *error);
void keyspace_get(const struct config *config, const struct config_key *key, char *ret);
int keyspace_set(const char *value, struct config_translation *ret, struct error *error);
void keyspace_apply(struct server *server, const char *letters);

void keyspace_attach(struct server *server, const char *letters); /* [init] */
int keyspace_serve(struct server *server, struct error *error);
void keyspace_tick(struct server *server);

#endif
