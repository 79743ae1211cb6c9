/* sorted_set.h - a sorted set in a collection: members with scores, by rank and by name.
 *
 *   SORTED_SET_BY_SCORE   order: the score, as an integer that sorts alike; name: the member
 *   SORTED_SET_BY_NAME    trees only.  order: collection_hash(); name: the member; value: the score
 *
 * A long member need not be there twice: its element of SORTED_SET_BY_NAME may be brief, without
 * the name.  Then no other member has its score, and no other brief element its hash, so the score
 * leads to the name in O(log n).
 *
 * Errors, cursors and spans are as in collection.h.  No score is NaN, and -0 is kept as 0.
 */
#ifndef PLUGINS_COMMAND_SORTED_SETS_SORTED_SET_H
#define PLUGINS_COMMAND_SORTED_SETS_SORTED_SET_H

#include "plugins/command_sorted_sets/score.h"
#include "plugins/common/collection/collection.h"

enum { SORTED_SET_BY_SCORE, SORTED_SET_BY_NAME };
#define SORTED_SET_LONG_BYTES 40 /* up to here, a second copy is worth the search that it saves */

struct member {
    struct loom_span name;
    double score;
};

/* What sorted_set_put() may do: the options of ZADD. */
enum put_option { PUT_NX = 1, PUT_XX = 2, PUT_GT = 4, PUT_LT = 8, PUT_INCR = 16 };
enum put_outcome { PUT_REFUSED, PUT_SAME, PUT_UPDATED, PUT_ADDED };

extern const struct loom_type sorted_sets_type;
extern const struct loom_command sorted_set_member_commands[], sorted_set_range_commands[],
    sorted_set_pop_commands[], sorted_set_combine_commands[];

static inline int sorted_set_open(struct collection *set, struct loom_call *call, uint32_t key)
{
    return collection_open(set, call, key, &sorted_sets_type);
}
static inline uint64_t sorted_set_count(const struct collection *set)
{
    return collection_count(set, SORTED_SET_BY_SCORE);
}

/* sorted_set_score_at - of an element of either sequence. */
double sorted_set_score_at(const struct element *element, unsigned sequence);
/* sorted_set_name_at - of an element of SORTED_SET_BY_NAME. */
struct loom_span sorted_set_name_at(struct collection *set, const struct element *element);
/* sorted_set_score, sorted_set_rank - false: no member. */
bool sorted_set_score(struct collection *set, struct loom_span name, double *ret);
bool sorted_set_rank(struct collection *set, struct member member, uint64_t *ret);
/* sorted_set_below - how many members have a lower score; or_equal: or this one. */
uint64_t sorted_set_below(struct collection *set, double score, bool or_equal);
/* sorted_set_below_name - the same by name, which means something where all scores are equal. */
uint64_t sorted_set_below_name(struct collection *set, struct loom_span name, bool or_equal);

/* sorted_set_put - an enum put_outcome, or an error.  PUT_INCR leaves the sum in member. */
int sorted_set_put(struct collection *set, struct member *member, unsigned options);
/* sorted_set_remove - 1, 0 if it was no member, or an error. */
int sorted_set_remove(struct collection *set, struct loom_span name);
/* sorted_set_cut - remove n members from a rank on, from the set that this key holds; commits,
 * and tells the event. */
int sorted_set_cut(struct collection *set, uint32_t key, uint64_t first, uint64_t n,
                   const char *event);
/* sorted_set_store - these members, which may lie in the key's old value, in its place; answers
 * how many they are, and tells the event if there are any. */
void sorted_set_store(struct loom_call *call, uint32_t key, const struct member *members, size_t n,
                      const char *event);

/* How members are answered.  PAIRED: each in an array with its score. */
enum member_form { MEMBER_BARE, MEMBER_SCORED, MEMBER_PAIRED };
static inline enum member_form member_form_of(const struct loom_call *call, bool with_scores)
{
    return !with_scores ? MEMBER_BARE : call->resp3 ? MEMBER_PAIRED : MEMBER_SCORED;
}
/* member_reply_begin - the array for n calls of member_reply(). */
void member_reply_begin(struct loom_call *call, uint64_t n, enum member_form form);
void member_reply(struct loom_call *call, struct member member, enum member_form form);
/* member_at - where a cursor of SORTED_SET_BY_SCORE is. */
struct member member_at(const struct cursor *at);
/* sorted_set_reply - an array of the n members from rank first on; reverse: the last one first. */
void sorted_set_reply(struct collection *set, uint64_t first, uint64_t n, bool reverse,
                      enum member_form form);

/* For struct loom_type. */
int sorted_set_dump(struct loom_call *call, struct loom_writer *to);
int sorted_set_restore(struct loom_call *call, struct loom_span rdb);

#endif
