/* hashes.h - a hash is sequence 0 of a collection: while it is packed in the order of insertion,
 * as a tree sorted by collection_hash() of the fields. */
#ifndef MODULES_HASHES_HASHES_H
#define MODULES_HASHES_HASHES_H

#include "modules/collection/argument.h"
#include "modules/collection/collection.h"

extern const struct loom_type hashes_type;
extern const struct loom_command hashes_read_rows[], hashes_write_rows[];

static inline int hashes_open(struct collection *hash, struct loom_call *call)
{
    return collection_open(hash, call, 0, &hashes_type);
}

/* A field that was looked for: at is at it, or at where it would be added. */
struct field {
    struct element wanted;
    bool exists;
    struct cursor at;
};

/* field_find - returns ret->exists. */
bool field_find(struct collection *hash, struct loom_span name, struct field *ret);
/* field_set - one that was just looked for.  0, or LOOM_E_* after an error reply. */
int field_set(struct collection *hash, struct field *field, struct loom_span value);
/* field_reply - its value, or null. */
void field_reply(struct loom_call *call, const struct field *field);

#endif
