/* These functions find the keys of a command that belong to a source, and determine what the
 * command does with them. They also run a command without the wrapper of guard.c.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_SOURCES_COMMAND_KEYS_H
#define PLUGINS_INTERNAL_SOURCES_COMMAND_KEYS_H

#include "core/command/transaction.h"
#include "plugins/internal/sources/sources.h"

enum key_use {
    KEY_LOADS = 1 << 0,  /* The result depends on the row, so a missing key must be loaded first. */
    KEY_WRITES = 1 << 1, /* The command may change the key. */
    KEY_STORES = 1 << 2, /* It may store a string. */
    KEY_DELETES_ALWAYS = 1 << 3, /* It deletes the key, whether or not that is cached. */
    KEY_DELETES = 1 << 4,        /* It deletes the key on purpose, unlike EXPIRE or RENAME. */
    KEY_EXPIRES = 1 << 5,        /* It changes only the expiry time. */
    KEY_STORES_EXPIRY = 1 << 6,  /* It stores a value together with an expiry time. */
    /* The command is for one type. A command with none of these bits takes keys of any type. */
    KEY_IS_STRING = 1 << 7,
    KEY_IS_HASH = 1 << 8,
    KEY_IS_OTHER = 1 << 9
};
#define KEY_HAS_TYPE (KEY_IS_STRING | KEY_IS_HASH | KEY_IS_OTHER)

/* key_uses_init() finds the data types that a source can have. [init] */
void key_uses_init(void);
/* key_uses_of() returns bits of enum key_use for a validated command. */
uint32_t key_uses_of(const struct command *command, uint32_t argc, const struct loom_slice *argv);
/* key_uses_hash_type() returns NULL if hashes are disabled. */
const struct loom_type *key_uses_hash_type(void);
/* key_is_only_read() returns true if a write cannot change its key number i, as COPY cannot change
 * its first key. */
bool key_is_only_read(const struct call *call, uint32_t i);
/* command_other_db() returns the second database of a MOVE or COPY, or else the session's. */
uint8_t command_other_db(const struct call *call);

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

static inline void run_unwrapped(struct call *call) { call->command->own_run(call); }
/* run_on_key() runs a single-key command of a data type as a step of `outer`, without keyspace
 * events. The key's partition is locked. If ret_n is not NULL, it receives an integer reply.
 * Errors: LOOM_E_UNSUPPORTED if the command is disabled, LOOM_E_NOSPACE, or else LOOM_E_INVALID. */
int run_on_key(const struct call *outer, const struct store_key *key, uint32_t argc,
               const struct loom_slice *argv, int64_t *ret_n);

#endif
