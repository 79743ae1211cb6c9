/* Normalization rewrites the arguments of a command on the node that receives it, before the
 * command is queued or forwarded. The command then has the same meaning wherever and whenever it is
 * executed.
 *
 * - A Unix time (EXAT, PXAT, EXPIREAT, ABSTTL) refers to the current system clock. It is converted
 *   to the steady clock, which timestamps log entries and expires keys.
 * - A command definition may have a function of its own. For example, EVALSHA receives its script
 *   from this node's script cache, and the payload of RESTORE receives an RDB version that every
 *   LoomCache release accepts.
 *
 * A malformed argument is left unchanged, so that the command itself reports the error. */
#ifndef CORE_COMMAND_NORMALIZE_H
#define CORE_COMMAND_NORMALIZE_H

#include "core/command/command.h"

/* This struct holds the rewritten arguments of one call, and the client's original arguments. */
struct normalized {
    const struct loom_slice *client_argv;
    struct blob *const *client_blobs;
    struct loom_slice *argv; /* The rewritten arguments, or NULL if nothing was rewritten. */
    struct blob **blobs;
    struct blob *payload; /* NULL, or a blob that normalize_end() releases. */
    char digits[24];
};

/* normalize_begin() rewrites the arguments of a validated call with COMMAND_NORMALIZED. The call
 * may point into *n until normalize_end() restores its arguments. The function returns 0 or
 * LOOM_E_NOMEM, and normalize_end() must be called in both cases. */
int normalize_begin(struct call *call, struct normalized *n);
void normalize_end(struct call *call, struct normalized *n);
/* normalize_original() returns the call with the client's own arguments. A command that will arrive
 * again must be saved in that form, or its time would be converted twice. */
struct call normalize_original(const struct call *call);
/* normalize_replace() replaces the argument `arg` with `with`, without copying the bytes. It is
 * meant for a command's own normalize function. `blob` is the blob that contains `with`, or NULL.
 * It returns 0 or LOOM_E_NOMEM. */
int normalize_replace(struct call *call, struct normalized *n, uint32_t arg, struct loom_slice with,
                      struct blob *blob);
/* normalize_time() converts one argument, a Unix time in units of unit_ms milliseconds, to the
 * steady clock. Call it at most once per command. It returns 0 or LOOM_E_NOMEM. */
int normalize_time(struct call *call, struct normalized *n, uint32_t arg, int64_t unit_ms);

#endif
