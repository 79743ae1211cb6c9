/* sets.h - a set is two sequences of a collection.
 *
 *   SET_NUMBERS   members that are integers, as orders alone: sorted by value
 *   SET_NAMES     the others: packed in the order of insertion, in a tree by collection_hash()
 *
 * A packed set uses one of them: with its first name, its numbers become names, as in Redis.  A
 * tree uses both, so that no name has a large set of numbers rebuilt.  A member's rank counts the
 * names first.  Functions that return int return LOOM_E_* after an error reply.
 */
#ifndef PLUGINS_COMMAND_SETS_SETS_H
#define PLUGINS_COMMAND_SETS_SETS_H

#include "plugins/common/collection/argument.h"
#include "plugins/common/collection/set_layout.h"

extern const struct loom_type set_type;
extern const struct loom_command set_member_rows[], set_algebra_rows[];

static inline int set_open(struct collection *set, struct loom_call *call, uint32_t key)
{
    return collection_open(set, call, key, &set_type);
}

/* set_add - 1: it is new, 0: it was there. */
int set_add(struct collection *set, struct loom_span member);

/* A member that was come to by its rank. */
struct member {
    struct loom_span text; /* borrowed, or in digits */
    struct cursor at;
    bool is_number;
    char digits[SPAN_DIGITS_BYTES];
};
/* member_seek, member_next - false: there is no such member. */
bool member_seek(struct collection *set, uint64_t rank, struct member *ret);
bool member_next(struct collection *set, struct member *member);

/* set_reply - all members.  may_stop: when the reply is full, which a write must not depend on. */
void set_reply(struct collection *set, bool may_stop);

#endif
