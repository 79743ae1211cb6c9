/* This header prepares batches, commands and transactions before their partitions are locked.
 * Thread: the thread that will run them. No lock is needed. */
#ifndef CORE_COMMAND_PREPARE_H
#define CORE_COMMAND_PREPARE_H

#include "core/command/execute.h"

/* FLATTEN inlines every call in a function. With a profile, GCC would also inline the commands that
 * are called through pointers, and did not finish within seven minutes. */
#ifdef LOOM_PGO
#define FLATTEN
#else
#define FLATTEN __attribute__((flatten))
#endif

/* This struct holds one command of a batch after its lookup. If the command has exactly one key,
 * the key is already hashed. */
struct prepared {
    const struct command *command; /* NULL if the command is unknown. */
    bool hashed;
    /* True if the command was rejected, queued or postponed, so it is not counted as a call. */
    bool not_run;
    struct store_key key;
    uint64_t ns; /* The run time if the command was timed individually, or else 0. */
};

static inline bool one_key(const struct command *command, uint32_t argc)
{
    return command->first_key > 0 && command->first_key == command->last_key &&
           argc > (uint32_t)command->first_key &&
           !(command->flags & (COMMAND_SUBCOMMANDS | COMMAND_BLOCKS | COMMAND_ALL_KEYS));
}

/* prepare_batch() looks up 1 to EXECUTE_BATCH commands, and hashes and prefetches their keys. It
 * returns NULL, or a batch lock that the caller holds while it runs the commands. */
pthread_mutex_t *prepare_batch(const struct executor *x, uint8_t db,
                               const struct execute_item *items, size_t n, struct prepared *all);
/* prepare_keys() prefetches call->keys if there are several, so that their cache misses overlap. */
void prepare_keys(const struct call *call);
/* prepare_transaction() hashes and prefetches the keys of all queued commands, for a transaction
 * that does not run with the batch in which it arrived. */
void prepare_transaction(const struct store *store, const struct transaction *t);

#endif
