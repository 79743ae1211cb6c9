/* These functions give damaged input to the functions of a data type that must validate it. The
 * input ends at an inaccessible page, so reading beyond it crashes the check. Functions that return
 * a text return NULL, or a description of the failure. */
#ifndef TOOLS_CHECK_DAMAGE_H
#define TOOLS_CHECK_DAMAGE_H

#include "core/base/random.h"
#include "core/store/object.h"

/* damage_copy() returns a truncated, extended or modified copy of `intact`, which keeps the first
 * n_kept bytes. The copy is valid until the next call. */
struct loom_slice damage_copy(struct random *random, struct loom_slice intact, size_t n_kept);

/* damage_decode() encodes the object, and decodes it with one damaged chunk. */
const char *damage_decode(struct random *random, const struct object *object);
/* damage_patch() applies a damaged form of the edit to a copy of the object. */
const char *damage_patch(struct random *random, const struct object *object,
                         struct loom_slice edit);

#endif
