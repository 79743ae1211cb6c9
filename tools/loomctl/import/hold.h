/* A hold keeps the keys and hash fields of a replay from expiring by the target's clock.
 *
 * The source sends a deletion when something expires, and any later command may depend on a key
 * whose old time has passed meanwhile. A replay therefore adds HOLD_MS to every expiry time, and
 * subtracts it in a last pass. That needs no state in the target, so it survives failovers and
 * restarts. The times keep their order, for options such as GT. A held time is recognizable, so the
 * last pass can be repeated, also by another process. */
#ifndef TOOLS_LOOMCTL_IMPORT_HOLD_H
#define TOOLS_LOOMCTL_IMPORT_HOLD_H

#include "tools/loomctl/transfer/target.h"

/* This is about 600,000 years. Times in microseconds or nanoseconds, which applications send by
 * mistake, are far from the held range, which is from HOLD_MS to twice that. */
#define HOLD_MS INT64_C(20000000000000000)

struct hold { /* A zeroed struct has held nothing. */
    bool has_keys, has_fields;
    struct text payload;
};

/* hold_time() replaces the Unix time of a key or a field by its held time.
 * Errors: LOOM_E_UNSUPPORTED if the time is in the held range already. */
int hold_time(struct hold *hold, bool is_field, int64_t *unix_ms, struct error *error);
/* hold_payload() holds the times of the hash fields in a payload of DUMP. A changed payload is
 * valid until the next call. A damaged payload stays damaged, so the target refuses it.
 * Errors: those of hold_time(), and LOOM_E_NOMEM. */
int hold_payload(struct hold *hold, struct loom_slice *payload, struct error *error);
/* hold_release() gives all keys and fields of the target their real times, and shows its progress.
 * Cost: a SCAN of all keys if has_keys is set, and an HSCAN of all hashes if has_fields is set. */
int hold_release(const struct hold *hold, struct target *target, struct error *error);

#endif
