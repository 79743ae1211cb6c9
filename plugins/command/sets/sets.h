/* A set is stored in two sequences of a collection:
 *
 *   SET_NUMBERS   Integer members.  Each is stored only as an order, so they are sorted by value.
 *   SET_NAMES     All other members ("names").  They are in insertion order in a packed set, and
 *                 sorted by collection_hash() in a tree.
 *
 * A packed set uses only one sequence: as in Redis, adding the first non-integer converts all
 * integers to names. A tree uses both sequences, so that adding a name never rebuilds a large set
 * of integers. Ranks count the names first and then the integers.
 *
 * Functions that return int return a negative LOOM_E_* code after an error reply. */
#ifndef PLUGINS_COMMAND_SETS_SETS_H
#define PLUGINS_COMMAND_SETS_SETS_H

#include "plugins/command/common/argument.h"
#include "plugins/command/common/set_layout.h"

extern const struct loom_type set_type;
extern const struct loom_command set_member_defs[], set_algebra_defs[];

static inline int set_open(struct collection *set, struct loom_call *call, uint32_t key)
{
    return collection_open(set, call, key, &set_type);
}

/* set_add() adds a member. It returns 1 if the member is new, and 0 if it already existed. */
int set_add(struct collection *set, struct loom_slice member);

/* An iterator over the members of a set, in rank order. */
struct member {
    /* The current member. It points into the set, or into digits for an integer. */
    struct loom_slice text;
    struct cursor at;
    bool is_number;
    char digits[INT_TEXT_BYTES];
};
/* member_seek() positions the iterator at a rank, and member_next() advances it. Both return false
 * if there is no such member. */
bool member_seek(struct collection *set, uint64_t rank, struct member *ret);
bool member_next(struct collection *set, struct member *member);

/* set_reply() replies with all members. If may_stop is true, it stops once loom_reply_is_full() is
 * true. A write command must pass false, because its behavior must not depend on the client's reply
 * buffer. */
void set_reply(struct collection *set, bool may_stop);

#endif
