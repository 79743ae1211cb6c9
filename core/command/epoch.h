/* An epoch is a version number for a set of commands. It determines which commands exist and how
 * they behave.
 *
 * A set is either LoomCache's own commands or the commands of one third-party plugin. A build
 * increases the epoch of a set when it adds a command or changes a command's behavior. The nodes of
 * a cluster may support different epochs. The active epoch is the newest that all members support
 * (plugins/internal/cluster/membership/agreement.c). A node refuses a command until its epoch is
 * active, because the leader might lack it. The format of a type's values and edits may depend on
 * the epoch too, so a log entry that holds a third-party type records it (EFFECT_EPOCH).
 *
 * Thread: sets are added before threads start. The other functions may be called on any thread. */
#ifndef CORE_COMMAND_EPOCH_H
#define CORE_COMMAND_EPOCH_H

#include "core/base/bytes.h"

#define EPOCH_SETS_MAX 16u
#define EPOCH_SPAN_MAX 8u /* The maximum number of epochs that one plugin build supports. */
#define EPOCH_NAME_BYTES 48u
#define EPOCH_OWN_SET 0u
/* This is the epoch of LoomCache's own commands. It rises with the peer protocol version. */
#define EPOCH_OWN 1u

/* This struct holds one epoch for each set. Epoch 0 means that no command of the set may be
 * used. */
struct epochs {
    uint8_t of[EPOCH_SETS_MAX];
};

/* This struct describes one set of commands, and the range of epochs that this build supports for
 * it. */
struct epoch_set {
    const char *name, *vendor;
    uint8_t oldest, newest;
    bool has_stored_data; /* True if it has a data type, or a language for stored functions. */
    /* A checksum of the command definitions and types for each epoch, starting with `oldest`. */
    uint32_t digests[EPOCH_SPAN_MAX];
};

/* epoch_set_add() registers a copy of *set and returns its index, or LOOM_E_LIMIT if there are too
 * many sets. Its strings must be static. */
int epoch_set_add(const struct epoch_set *set);
/* epoch_set_at() returns set i, or NULL if i is beyond the last set. */
const struct epoch_set *epoch_set_at(uint32_t i);
/* epoch_set_find() returns the index of the named plugin's set, or -1 if that plugin is not
 * loaded. */
int epoch_set_find(struct loom_slice name);

/* epochs_newest() returns the newest epoch that this process supports for each set. */
const struct epochs *epochs_newest(void);
/* epochs_load() reads epochs that are shared between threads, and epochs_raise() updates one of
 * them atomically. An epoch never decreases. */
struct epochs epochs_load(const struct epochs *shared);
void epochs_raise(struct epochs *shared, uint32_t set, uint8_t epoch);

#endif
