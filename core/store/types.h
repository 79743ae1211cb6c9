/* This header declares the registry of value types and the functions that determine the type of an
 * entry.
 *
 * An entry has four bits for its type. Two of the values denote strings, and one denotes an object,
 * which stores its own type. The other values are assigned to the packed encodings of the types in
 * order of registration. Later types have an additional byte in the entry (ENTRY_TYPE_EXTENDED).
 * Only a warm start depends on the numbers.
 *
 * The WAL, snapshots and DUMP identify a type by its id, which is "name@vendor", or only the name
 * for TYPES_OWN_VENDOR. A type therefore never receives the data of an unrelated type that has the
 * same name. */
#ifndef CORE_STORE_TYPES_H
#define CORE_STORE_TYPES_H

#include <loomcache/type.h>

#include "core/store/store.h"

#define TYPES_NAME_MAX 31u
#define TYPES_ID_MAX 63u
#define TYPES_OWN_VENDOR "LoomCache"
#define TYPES_NUMBERS 32u /* Every result of types_kind() is below this number. */

/* types_register() adds a type during initialization. Its id must fit into TYPES_ID_MAX.
 * Errors: LOOM_E_LIMIT if there are too many types. LOOM_E_INVALID if the name is taken or too
 * long, the version is above 255, an object type lacks a required function, or only some of the
 * members for expiring elements are set. */
int types_register(const struct loom_type *type, const char *vendor);
const struct loom_type *types_at(size_t i); /* It returns NULL past the last type. */
/* It ignores case, and returns NULL for an unknown name. */
const struct loom_type *types_find(struct loom_slice name);
/* types_id() returns the id of a registered type, which is static. types_find_id() is its inverse,
 * and returns NULL for an unknown id. */
struct loom_slice types_id(const struct loom_type *type);
const struct loom_type *types_find_id(struct loom_slice id);
/* types_kind() returns the number of the type's packed encoding, or ENTRY_TYPE_STRING if type is
 * NULL. */
uint8_t types_kind(const struct loom_type *type);

/* value_type() returns the type of an entry's value, or NULL for a string. This and the following
 * functions need the partition's lock. */
const struct loom_type *value_type(loom_entry *e);
const char *value_type_name(loom_entry *e);
/* value_hash() computes a hash of the whole value that is the same on every replica. It costs
 * O(size of the value) and returns the errors of value_read(). */
int value_hash(struct partition *p, loom_entry *e, uint64_t seed, uint64_t *ret);

#endif
