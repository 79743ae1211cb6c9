/* A migration carries out one MIGRATE command. README.md describes the algorithm.
 * Thread: its own thread during migration_run(), and the client's I/O thread before and after. */
#ifndef PLUGINS_INTERNAL_MIGRATE_MIGRATION_H
#define PLUGINS_INTERNAL_MIGRATE_MIGRATION_H

#include "core/command/command.h"
#include "plugins/internal/migrate/resp_client.h"

extern const struct command migrate_commands[];

#define MIGRATION_REPLY_BYTES (RESP_CLIENT_LINE_BYTES + 64)

struct migration {
    struct resp_client own, target; /* own is an established connection to this node. */
    char host[256], port[24];
    struct loom_slice own_db, target_db;
    struct loom_slice auth[3]; /* The AUTH command for the target. */
    uint32_t n_auth;           /* Number of its arguments, or 0 for no AUTH. */
    bool copy, replace;
    uint32_t n_keys;
    const struct loom_slice *keys;
    bool *sent; /* For each key, true once this migration has sent it to the target. */
    struct loom_slice *words;          /* Space for n_keys + 1 arguments. */
    char reply[MIGRATION_REPLY_BYTES]; /* "+OK" or "-ERR ...", without CRLF. */
};

/* migration_run() blocks until the migration ends, and closes both connections. */
void migration_run(struct migration *m);

#endif
