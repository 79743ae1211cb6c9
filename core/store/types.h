/* types.h - the types of value that this node knows, and which of them an entry holds.
 *
 * An entry's kind has four bits: two are strings, one says "an object, which knows its type", and
 * the others are given to the types' packed forms in the order of registration.  Those numbers
 * never leave the process: snapshots and digests carry names.
 */
#ifndef CORE_STORE_TYPES_H
#define CORE_STORE_TYPES_H

#include <loomcache/type.h>

#include "core/store/store.h"

#define TYPES_NAME_MAX 31u

/* types_register - [init]  LOOM_E_LIMIT: too many; LOOM_E_INVALID: the name is taken or too long,
 * the version is above 255, or an object lacks a function. */
int types_register(const struct loom_type *type);
const struct loom_type *types_at(size_t i);            /* NULL: there are no more */
const struct loom_type *types_find(struct slice name); /* NULL: unknown */
/* types_kind - of its packed form; type NULL: LOOM_TYPE_STRING. */
uint8_t types_kind(const struct loom_type *type);

/* With the partition's lock held.  value_type - NULL: a string. */
const struct loom_type *value_type(loom_entry *e);
const char *value_type_name(loom_entry *e);
/* value_hash - of all of a value, the same on every replica: O(its size).  Errors as value_read. */
int value_hash(struct partition *p, loom_entry *e, uint64_t seed, uint64_t *ret);

#endif
