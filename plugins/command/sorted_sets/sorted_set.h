/* A sorted set is stored in two sequences of a collection, so that a member can be found by rank
 * and by name:
 *
 *   SORTED_SET_BY_SCORE   order: the score, as an integer that sorts the same way
 *                         name: the member
 *   SORTED_SET_BY_NAME    exists only in the tree form
 *                         order: collection_hash() of the member
 *                         name: the member, value: the score
 *
 * To avoid storing a long member twice, its element in SORTED_SET_BY_NAME may be "nameless": it
 * omits the name. This is allowed only if no other member has the same score and no other nameless
 * element has the same hash. The score then leads to the name in O(log n).
 *
 * The rules for errors, cursors and spans are the same as in collection.h. A score is never NaN,
 * and -0 is stored as 0. */
#ifndef PLUGINS_COMMAND_SORTED_SETS_SORTED_SET_H
#define PLUGINS_COMMAND_SORTED_SETS_SORTED_SET_H

#include "plugins/command/common/collection.h"
#include "plugins/command/common/score.h"

enum { SORTED_SET_BY_SCORE, SORTED_SET_BY_NAME };
/* Members up to this length are always stored twice, because the copy is cheaper than the extra
 * search. */
#define SORTED_SET_LONG_BYTES 40

struct member {
    struct loom_slice name;
    double score;
};

/* The options of ZADD, for sorted_set_put(). */
enum put_option { PUT_NX = 1, PUT_XX = 2, PUT_GT = 4, PUT_LT = 8, PUT_INCR = 16 };
enum put_outcome { PUT_REFUSED, PUT_SAME, PUT_UPDATED, PUT_ADDED };

extern const struct loom_type sorted_sets_type;
extern const struct loom_command sorted_set_member_commands[], sorted_set_range_commands[],
    sorted_set_pop_commands[], sorted_set_combine_commands[], geo_point_commands[],
    geo_search_commands[];

static inline int sorted_set_open(struct collection *set, struct loom_call *call, uint32_t key)
{
    return collection_open(set, call, key, &sorted_sets_type);
}
static inline uint64_t sorted_set_count(const struct collection *set)
{
    return collection_count(set, SORTED_SET_BY_SCORE);
}

/* sorted_set_score_at() returns the score of an element of the given sequence. */
double sorted_set_score_at(const struct element *element, unsigned sequence);
/* sorted_set_name_at() returns the member's name for an element of SORTED_SET_BY_NAME, even if that
 * element is nameless. */
struct loom_slice sorted_set_name_at(struct collection *set, const struct element *element);
/* sorted_set_score() and sorted_set_rank() look up the score or the rank of a member. They return
 * false if it is not in the set. */
bool sorted_set_score(struct collection *set, struct loom_slice name, double *ret);
bool sorted_set_rank(struct collection *set, struct member member, uint64_t *ret);
/* sorted_set_below() returns the number of members with a lower score. If or_equal is true, it also
 * counts members with this score. */
uint64_t sorted_set_below(struct collection *set, double score, bool or_equal);
/* sorted_set_below_name() works like sorted_set_below(), but compares names. The result is
 * meaningful if all scores are equal. */
uint64_t sorted_set_below_name(struct collection *set, struct loom_slice name, bool or_equal);

/* sorted_set_put() adds or updates a member. It returns an enum put_outcome, or a negative LOOM_E_*
 * code. With PUT_INCR, it stores the new score in member->score. */
int sorted_set_put(struct collection *set, struct member *member, unsigned options);
/* sorted_set_remove() returns 1 if it removed the member, 0 if the member did not exist, or a
 * negative LOOM_E_* code. */
int sorted_set_remove(struct collection *set, struct loom_slice name);
/* sorted_set_cut() removes n members, starting at rank `first`, from the set that was opened with
 * this key. It then commits the set and publishes the keyspace event. */
int sorted_set_cut(struct collection *set, uint32_t key, uint64_t first, uint64_t n,
                   const char *event);
/* member_compare() is a comparator for array_sort(), which gives the order of a sorted set. */
int member_compare(const void *left, const void *right);
/* sorted_set_store() replaces the key's value with a sorted set of n distinct members, and replies
 * with n. It is faster if they are sorted. The names may point into the key's old value. If n is
 * not 0, it publishes the keyspace event. */
void sorted_set_store(struct loom_call *call, uint32_t key, const struct member *members, size_t n,
                      const char *event);

/* The reply format of a member: its name only (BARE), its name followed by its score (SCORED), or
 * an array of name and score (PAIRED). */
enum member_form { MEMBER_BARE, MEMBER_SCORED, MEMBER_PAIRED };
static inline enum member_form member_form_of(const struct loom_call *call, bool with_scores)
{
    return !with_scores ? MEMBER_BARE : call->resp3 ? MEMBER_PAIRED : MEMBER_SCORED;
}
/* member_reply_begin() starts the reply array for n calls of member_reply(). */
void member_reply_begin(struct loom_call *call, uint64_t n, enum member_form form);
void member_reply(struct loom_call *call, struct member member, enum member_form form);
/* member_at() returns the member at a cursor in SORTED_SET_BY_SCORE. */
struct member member_at(const struct cursor *at);
/* sorted_set_reply() replies with an array of the n members that start at rank `first`. If reverse
 * is true, they are sent in descending order. */
void sorted_set_reply(struct collection *set, uint64_t first, uint64_t n, bool reverse,
                      enum member_form form);

/* These functions implement the dump() and restore() callbacks of struct loom_type. */
int sorted_set_dump(struct loom_call *call, struct loom_writer *to);
int sorted_set_restore(struct loom_call *call, struct loom_slice rdb);

#endif
