/* epoch.h - which commands exist, and how they behave, as a number for each set of them.
 *
 * A set is the project's own commands, or those of one plugin.  A build that adds a command to
 * it, or changes what one does, raises its epoch.  Nodes of a cluster may know different ones; in
 * force is the newest that all members know (plugins/wal/replica/membership/agreement.c), and each
 * log entry names those that were in force when it was proposed (record.h).  So every replica, and
 * every later recovery, runs an entry's commands alike, whatever else it has learnt since.
 *
 * Thread: sets are added before threads start; the rest is [any-thread].
 */
#ifndef CORE_COMMAND_EPOCH_H
#define CORE_COMMAND_EPOCH_H

#include "core/base/bytes.h"

#define EPOCH_SETS_MAX 16u
#define EPOCH_SPAN_MAX 8u /* epochs that one build of a plugin may know */
#define EPOCH_NAME_BYTES 48u
#define EPOCH_OWN_SET 0u
#define EPOCH_OWN 4u /* of the project's commands: the peer protocol's version, less one */

/* By set.  0: none of its commands may be used. */
struct epochs {
    uint8_t of[EPOCH_SETS_MAX];
};

struct epoch_set {
    const char *name;
    uint8_t least, newest;
    uint32_t digests[EPOCH_SPAN_MAX]; /* of its rows and types, from least on */
    uint32_t options_digest;          /* of the values that must be alike on all nodes */
};

/* epoch_set_add - a copy; its number, or LOOM_E_LIMIT.  The name is static.  [init] */
int epoch_set_add(const struct epoch_set *set);
const struct epoch_set *epoch_set_at(uint32_t i); /* NULL: there are no more */
int epoch_set_find(struct slice name);            /* of a plugin; -1: not loaded */

/* epochs_newest - all that this process knows. */
const struct epochs *epochs_newest(void);
/* epochs_load, epochs_raise - for epochs that threads share; they never fall. */
struct epochs epochs_load(const struct epochs *shared);
void epochs_raise(struct epochs *shared, uint32_t set, uint8_t epoch);

#endif
