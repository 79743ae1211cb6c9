/* normalize.h - arguments that are rewritten where a command arrives, before it is queued, logged
 * or forwarded, so that it means the same wherever and whenever it is applied:
 *
 *   - a unix time (EXAT, PXAT, EXPIREAT, ABSTTL) is by the system's clock of this moment, and
 *     becomes one by the steady clock, which stamps entries and ends keys;
 *   - a row may have a function of its own: EVALSHA gets its script from what this node knows, and
 *     a payload of RESTORE gets a version that every release of ours accepts.
 *
 * What is malformed stays so: the command itself says what is wrong.
 */
#ifndef CORE_COMMAND_NORMALIZE_H
#define CORE_COMMAND_NORMALIZE_H

#include "core/command/command.h"

struct normalized {
    const struct slice *client_argv;
    struct loom_blob *const *client_blobs;
    struct slice *argv; /* NULL: nothing was rewritten */
    struct loom_blob **blobs;
    struct loom_blob *payload; /* NULL, or held until normalize_end() */
    char digits[24];
};

/* normalize_begin - of a checked call with COMMAND_NORMALIZED; its arguments may lie in *n until
 * normalize_end(), which follows also after LOOM_E_NOMEM. */
int normalize_begin(struct call *call, struct normalized *n);
void normalize_end(struct call *call, struct normalized *n);
/* normalize_replace - for a row's function.  blob: NULL, or the one that with lies in. */
int normalize_replace(struct call *call, struct normalized *n, uint32_t arg, struct slice with,
                      struct loom_blob *blob);
/* normalize_time - converts one argument, a unix time in units of unit_ms, to the steady clock.
 * Call it at most once for a command.  LOOM_E_NOMEM. */
int normalize_time(struct call *call, struct normalized *n, uint32_t arg, int64_t unit_ms);

#endif
