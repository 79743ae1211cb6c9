/* migration.h - one MIGRATE, from its arguments to its reply; README.md says how it goes.
 * Thread: one of its own while migration_run() runs; before and after that, its client's loop. */
#ifndef PLUGINS_MIGRATE_MIGRATION_H
#define PLUGINS_MIGRATE_MIGRATION_H

#include "core/command/command.h"
#include "plugins/migrate/dialogue.h"

extern const struct command command_rows_migrate[];

#define MIGRATION_REPLY_BYTES (DIALOGUE_LINE_BYTES + 64)

struct migration {
    struct dialogue own, target; /* own is connected already */
    char host[256], port[24];
    struct slice own_db, target_db;
    struct slice auth[3]; /* the command */
    uint32_t n_auth;      /* 0: none */
    bool copy, replace;
    uint32_t n_keys;
    const struct slice *keys;
    bool *sent;          /* for each key, false at first: the target has it from this migration */
    struct slice *words; /* room for n_keys + 1 */
    char reply[MIGRATION_REPLY_BYTES]; /* "+OK" or "-ERR ...", without its CRLF */
};

/* migration_run - blocks; closes both dialogues. */
void migration_run(struct migration *m);

#endif
