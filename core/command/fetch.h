/* fetch.h - the values that a command will read are asked of the tier (store/tier.h) before it
 * runs.  Which they are follows from its row; what it reads beyond them, as a script may, it waits
 * for with its locks held.
 *
 * Thread: [any-thread], without a partition's lock.
 */
#ifndef CORE_COMMAND_FETCH_H
#define CORE_COMMAND_FETCH_H

#include "core/command/command.h"
#include "core/store/tier.h"

struct fetched {
    enum tier_value worst; /* the highest answer */
    uint32_t n_missing;
};
/* fetch_call - of a call that has been checked, or of the transaction that it runs. */
struct fetched fetch_call(const struct call *call);
/* fetch_ahead - for a command that runs soon, and is not kept waiting; its arguments fit its row.
 * Nothing without a tier. */
void fetch_ahead(struct store *store, const struct command *command, uint32_t argc,
                 const struct slice *argv, uint8_t db, uint64_t now_ms);

#endif
