/* These functions find the keys of a command that belong to a source, and determine what the
 * command does with them.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_SOURCES_COMMAND_KEYS_H
#define PLUGINS_INTERNAL_SOURCES_COMMAND_KEYS_H

#include "core/command/transaction.h"
#include "plugins/internal/sources/sources.h"

enum key_use {
    KEY_LOADS = 1,  /* The result depends on the row, so a missing key must be loaded first. */
    KEY_WRITES = 2, /* The command may change the key. */
    KEY_STORES = 4, /* It may store a string. */
    KEY_DELETES_ALWAYS = 8, /* It deletes the key, whether or not that is cached. */
    KEY_DELETES = 16        /* It deletes the key on purpose, unlike EXPIRE or RENAME. */
};

/* key_uses_init() classifies all commands that are registered so far. [init] */
void key_uses_init(void);
/* key_uses_of() returns bits of enum key_use for a validated command. */
uint32_t key_uses_of(const struct command *command, uint32_t argc, const struct loom_slice *argv);
/* key_is_only_read() returns true if a write cannot change its key number i, as COPY cannot change
 * its first key. */
bool key_is_only_read(const struct call *call, uint32_t i);

struct source_key {
    struct source *source;
    struct loom_slice name;
    uint32_t uses;
    uint8_t db;
};
/* source_keys_each() calls each() for the keys of the transaction t, or of the call if t is NULL.
 * It skips keys that are longer than SOURCE_KEY_MAX. */
void source_keys_each(const struct call *call, const struct transaction *t,
                      void (*each)(void *arg, const struct source_key *key), void *arg);

#endif
