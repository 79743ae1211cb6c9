/* collection_kit.h - a door with one key and no core behind it, for plugins/common/collection.
 * It aborts when a heap's books do not balance.  A struct fake_object may move to another thread. */
#ifndef TESTS_KIT_COLLECTION_KIT_H
#define TESTS_KIT_COLLECTION_KIT_H

#include "plugins/common/collection/collection.h"

extern const struct loom_type fake_type;
/* The k-th allocation of this thread from now on fails; 0: none. */
extern _Thread_local uint64_t fake_fail_in;

struct fake_object {
    struct loom_heap heap;
    struct collection_root forest;
    int64_t charged_bytes;
    uint64_t n_frees;
};
struct fake_object *fake_object_new(void);
struct fake_object *fake_object_share(const struct fake_object *object);
/* fake_object_free - in steps of this budget; returns the most frees that one of them made. */
uint64_t fake_object_free(struct fake_object *object, uint32_t budget);
/* fake_object_audit - ranks, orders and charged bytes of all nodes are right, or it aborts. */
void fake_object_audit(const struct fake_object *object);
/* fake_object_recode - a new one through encode() and decode(); *ret_hash: of the pieces. */
struct fake_object *fake_object_recode(const struct fake_object *object, uint64_t *ret_hash);

struct fake_call {
    struct loom_call call;
    char *packed; /* the key holds these, */
    size_t packed_bytes;
    struct fake_object *object; /* or this */
    bool moves;                 /* change() gives a copy */
    uint64_t n_changes, n_errors;
    struct fake_object *created[4];
    void **scratch;
};
void fake_call_init(struct fake_call *f);
void fake_call_return(struct fake_call *f); /* as when run() returns */
void fake_call_free(struct fake_call *f);

#endif
