/* This header provides a fake command plugin API with one key, for testing plugins/command/common without the core.
 * It aborts if the accounting of a heap is wrong. A struct fake_object may move to another thread. */
#ifndef TESTS_KIT_COLLECTION_KIT_H
#define TESTS_KIT_COLLECTION_KIT_H

#include "plugins/command/common/collection.h"

extern const struct loom_type fake_type;
/* If this is k, the k-th following allocation on this thread fails. 0 disables the failure. */
extern thread_local uint64_t fake_fail_in;

struct fake_object {
    struct loom_heap heap;
    struct collection_root root;
    int64_t charged_bytes;
    uint64_t n_frees;
};
struct fake_object *fake_object_new(void);
struct fake_object *fake_object_share(const struct fake_object *object);
/* fake_object_free() frees the object in steps of the given budget. It returns the largest number of frees in one
 * step. */
uint64_t fake_object_free(struct fake_object *object, uint32_t budget);
/* fake_object_audit() aborts unless the ranks, order and charged bytes of all nodes are correct. */
void fake_object_audit(const struct fake_object *object);
/* fake_object_recode() returns a copy made with encode() and decode(). *ret_hash receives a hash of the encoded
 * chunks. */
struct fake_object *fake_object_recode(const struct fake_object *object, uint64_t *ret_hash);

struct fake_call {
    struct loom_call call;
    char *packed; /* Value of the key, if it is packed. */
    size_t packed_bytes;
    struct fake_object *object; /* Value of the key, if it is an object. */
    bool moves;                 /* True if object_modify() returns a copy. */
    uint64_t n_changes, n_errors;
    struct fake_object *created[4];
    void **scratch;
};
void fake_call_init(struct fake_call *f);
void fake_call_return(struct fake_call *f); /* fake_call_return() cleans up as the core does when run() returns. */
void fake_call_free(struct fake_call *f);

#endif
