/* This file finds, adds and removes the members of a sorted set, and keeps its two sequences
 * consistent. sorted_set.h explains the sequences and the term "nameless element". */
#include "plugins/command/sorted_sets/sorted_set.h"

#include <math.h>
#include <string.h>

#define SIGN_BIT (UINT64_C(1) << 63)
/* Removing a member by lookup takes about as long as this many steps of a scan. */
#define STEPS_PER_LOOKUP 20

/* ---- scores --------------------------------------------------------------------------------- */

/* order_of_score() maps a score to an integer that sorts the same way. It negates the bits of a
 * negative score instead of complementing them, as is usual. This gives 0 and -0 the same order,
 * and keeps the low bytes of a round number zero. */
static uint64_t order_of_score(double score)
{
    uint64_t bits;
    memcpy(&bits, &score, sizeof bits);
    return bits & SIGN_BIT ? -bits : bits | SIGN_BIT;
}

static double score_of_order(uint64_t order)
{
    uint64_t bits = order & SIGN_BIT ? order ^ SIGN_BIT : -order;
    double score;
    memcpy(&score, &bits, sizeof score);
    return isnan(score) ? 0 : score; /* A NaN can only come from a corrupt snapshot. */
}

/* value_of_order() encodes an order as an element's value: big-endian, without trailing zero
 * bytes. */
static struct loom_slice value_of_order(char at[8], uint64_t order)
{
    uint64_t big_endian = htobe64(order);
    memcpy(at, &big_endian, sizeof big_endian);
    return loom_slice_of(at, order ? 8 - (size_t)__builtin_ctzll(order) / 8 : 0);
}

static uint64_t order_of_value(struct loom_slice value)
{
    uint64_t order = 0;
    for (size_t i = 0; i < value.len && i < 8; i++)
        order |= (uint64_t)(uint8_t)value.data[i] << (56 - 8 * i);
    return order;
}

double sorted_set_score_at(const struct element *element, unsigned sequence)
{
    return score_of_order(sequence == SORTED_SET_BY_SCORE ? element->order
                                                          : order_of_value(element->value));
}

/* ---- finding -------------------------------------------------------------------------------- */

static bool find_scored(struct collection *set, struct member member, struct cursor *ret)
{
    return collection_find(set, SORTED_SET_BY_SCORE, order_of_score(member.score), member.name,
                           ret);
}

/* find_score() positions *ret at the first member that has at least this score. It returns true if
 * that member has exactly this score. */
static bool find_score(struct collection *set, double score, struct cursor *ret)
{
    find_scored(set, (struct member){loom_slice_of("", 0), score}, ret);
    return ret->valid && ret->element.order == order_of_score(score);
}

/* may_be_nameless() returns true if the name may be omitted from SORTED_SET_BY_NAME. The empty
 * string is a valid member, so an element with the hash of the empty string is never treated as
 * nameless. */
static bool may_be_nameless(struct loom_slice name, uint64_t hash)
{
    return name.len > SORTED_SET_LONG_BYTES && hash != collection_hash(loom_slice_of("", 0));
}

static bool is_nameless(const struct element *element)
{
    return !element->name.len && element->order != collection_hash(element->name);
}

static bool find_hashed(struct collection *set, uint64_t hash, struct loom_slice name,
                        struct cursor *ret)
{
    return collection_find(set, SORTED_SET_BY_NAME, hash, name, ret);
}

/* find_nameless() positions *ret at the member's nameless element. It returns false if there is
 * none with the member's hash and score. */
static bool find_nameless(struct collection *set, struct member member, struct cursor *ret)
{
    if (member.name.len <= SORTED_SET_LONG_BYTES) return false;
    uint64_t hash = collection_hash(member.name);
    return may_be_nameless(member.name, hash) &&
           find_hashed(set, hash, loom_slice_of("", 0), ret) &&
           order_of_value(ret->element.value) == order_of_score(member.score);
}

static bool find_named(struct collection *set, struct member member, struct cursor *ret)
{
    return find_nameless(set, member, ret) ||
           find_hashed(set, collection_hash(member.name), member.name, ret);
}

/* locate() finds a member by name, stores its score, and returns true if it exists. *ret is a
 * cursor in SORTED_SET_BY_SCORE for a packed set, and in SORTED_SET_BY_NAME for a tree. If a tree
 * does not have the member, *ret is where an element with the full name would be inserted. */
static bool locate(struct collection *set, struct loom_slice name, struct cursor *ret,
                   double *ret_score)
{
    if (collection_is_packed(set)) {
        if (!collection_search(set, SORTED_SET_BY_SCORE, name, ret)) return false;
        *ret_score = score_of_order(ret->element.order);
        return true;
    }
    uint64_t hash = collection_hash(name);
    if (may_be_nameless(name, hash) && find_hashed(set, hash, loom_slice_of("", 0), ret)) {
        struct cursor scored;
        *ret_score = sorted_set_score_at(&ret->element, SORTED_SET_BY_NAME);
        if (find_scored(set, (struct member){name, *ret_score}, &scored)) return true;
    }
    if (!find_hashed(set, hash, name, ret)) return false;
    *ret_score = sorted_set_score_at(&ret->element, SORTED_SET_BY_NAME);
    return true;
}

struct loom_slice sorted_set_name_at(struct collection *set, const struct element *element)
{
    struct cursor at;
    if (is_nameless(element) &&
        find_score(set, sorted_set_score_at(element, SORTED_SET_BY_NAME), &at))
        return at.element.name;
    return element->name;
}

bool sorted_set_score(struct collection *set, struct loom_slice name, double *ret)
{
    struct cursor at;
    return locate(set, name, &at, ret);
}

bool sorted_set_rank(struct collection *set, struct member member, uint64_t *ret)
{
    struct cursor at;
    bool found = find_scored(set, member, &at);
    *ret = at.rank;
    return found;
}

uint64_t sorted_set_below(struct collection *set, double score, bool or_equal)
{
    struct cursor at;
    collection_find(set, SORTED_SET_BY_SCORE, order_of_score(score) + or_equal,
                    loom_slice_of("", 0), &at);
    return at.rank;
}

uint64_t sorted_set_below_name(struct collection *set, struct loom_slice name, bool or_equal)
{
    struct cursor at, last;
    uint64_t low = 0, high = sorted_set_count(set);
    if (!collection_seek(set, SORTED_SET_BY_SCORE, 0, &at)) return 0;
    collection_seek(set, SORTED_SET_BY_SCORE, high - 1, &last);
    if (at.element.order == last.element.order) {
        bool found = collection_find(set, SORTED_SET_BY_SCORE, last.element.order, name, &at);
        return at.rank + (found && or_equal);
    }
    /* The scores differ. This binary search is still correct if the names ascend with the
     * scores. */
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        collection_seek(set, SORTED_SET_BY_SCORE, middle, &at);
        if (slice_compare(at.element.name, name) < (int)or_equal) low = middle + 1;
        else high = middle;
    }
    return low;
}

/* ---- changing ------------------------------------------------------------------------------- */

/* A change of one member runs without the host's undo, but takes steps in both trees. The functions
 * below therefore insert first, and remove last. A removal from a node that is already unshared
 * cannot fail, so they can take their insertions back. */

/* insert_named() inserts the member's element of SORTED_SET_BY_NAME at the cursor. `name` is the
 * member's name, or empty for a nameless element. */
static int insert_named(struct cursor *at, struct member member, struct loom_slice name)
{
    char value[8];
    return cursor_insert(at,
                         &(struct element){collection_hash(member.name), name,
                                           value_of_order(value, order_of_score(member.score))});
}

/* begin_naming() inserts an element with the name and the score of `member`, to replace its
 * nameless element, which has old_score. end_naming() removes the nameless element if rc is 0, and
 * otherwise the new one. It returns rc. member.name must not point into the set. */
static int begin_naming(struct collection *set, struct member member, double old_score)
{
    struct cursor at;
    find_nameless(set, (struct member){member.name, old_score}, &at);
    int rc = cursor_prepare_removal(&at);
    find_hashed(set, collection_hash(member.name), member.name, &at);
    return rc ? rc : insert_named(&at, member, member.name);
}

static int end_naming(struct collection *set, struct loom_slice name, int rc)
{
    struct cursor at;
    find_hashed(set, collection_hash(name), rc ? name : loom_slice_of("", 0), &at);
    cursor_remove(&at, 1);
    return rc;
}

static int prepare_scored(struct collection *set, struct member member, struct cursor *ret)
{
    find_scored(set, member, ret);
    return cursor_prepare_range(ret, 1);
}

/* insert_scored() inserts the member into SORTED_SET_BY_SCORE. If another member with a nameless
 * element has the same score, that element gets its full name, because the score is no longer
 * unique. That cannot be taken back, so the removal of `old`, unless it is NULL, is prepared. */
static int insert_scored(struct collection *set, struct member member, const struct member *old)
{
    struct element element = {order_of_score(member.score), member.name, {0}};
    struct cursor at, nameless;
    find_scored(set, member, &at);
    if (collection_is_packed(set)) return cursor_insert(&at, &element);
    struct element beside = at.element;
    bool shares = at.valid && beside.order == element.order;
    if (!shares && cursor_may_follow(&at, element.order)) {
        cursor_previous(&at);
        beside = at.element;
        shares = beside.order == element.order;
        cursor_next(&at);
    }
    struct member other = {beside.name, member.score};
    if (!shares || !find_nameless(set, other, &nameless)) return cursor_insert(&at, &element);
    /* Temporary memory adds up over a command. */
    char small[COLLECTION_PACKED_BYTES];
    char *name =
        other.name.len <= sizeof small ? small : loom_temp_alloc(set->call, other.name.len);
    if (!name) return LOOM_E_NOMEM;
    other.name.data = memcpy(name, other.name.data, other.name.len);
    int rc = old ? prepare_scored(set, *old, &at) : 0;
    if (rc || (rc = begin_naming(set, other, other.score))) return rc;
    find_scored(set, member, &at);
    return end_naming(set, other.name, cursor_insert(&at, &element));
}

static int remove_scored(struct collection *set, struct member member)
{
    struct cursor at;
    return find_scored(set, member, &at) ? cursor_remove(&at, 1) : 0;
}

/* unpack() converts a packed set to a tree, and builds SORTED_SET_BY_NAME. */
static int unpack(struct collection *set)
{
    char name[COLLECTION_PACKED_BYTES];
    struct cursor at;
    int rc = collection_unpack(set);
    for (uint64_t rank = 0; !rc && collection_seek(set, SORTED_SET_BY_SCORE, rank, &at); rank++) {
        struct member member = member_at(&at);
        /* Such a long name can only come from a corrupt snapshot. */
        if (member.name.len > sizeof name) continue;
        if (member.name.len) memcpy(name, member.name.data, member.name.len);
        member.name.data = name;
        find_named(set, member, &at);
        rc = insert_named(&at, member, member.name);
    }
    return rc;
}

/* add() inserts a new member. `at` is the cursor that the unsuccessful locate() returned. */
static int add(struct collection *set, struct cursor *at, struct member member)
{
    struct loom_slice none = loom_slice_of("", 0);
    struct cursor other;
    int rc;
    if (collection_is_packed(set)) {
        struct element element = {order_of_score(member.score), member.name, {0}};
        if (collection_fits(set, SORTED_SET_BY_SCORE, &element))
            return insert_scored(set, member, NULL);
        if ((rc = unpack(set))) return rc;
        find_named(set, member, at);
    }
    uint64_t hash = collection_hash(member.name);
    bool nameless = may_be_nameless(member.name, hash) && !find_score(set, member.score, &other) &&
                    !find_hashed(set, hash, none, &other);
    struct loom_slice name = nameless ? none : member.name;
    if ((rc = insert_named(nameless ? &other : at, member, name))) return rc;
    if ((rc = insert_scored(set, member, NULL)) && find_hashed(set, hash, name, at))
        cursor_remove(at, 1);
    return rc;
}

static int set_named(struct cursor *at, double score)
{
    char value[8];
    return cursor_set_value(at, value_of_order(value, order_of_score(score)));
}

static int move_scored(struct collection *set, struct member member, struct member old)
{
    int rc = insert_scored(set, member, &old);
    if (!rc && (rc = remove_scored(set, old))) remove_scored(set, member);
    return rc;
}

/* move() changes the score of an existing member. `at` is the cursor that locate() returned. */
static int move(struct collection *set, struct cursor *at, struct member member, double old_score)
{
    struct member old = {member.name, old_score};
    struct cursor other;
    int rc;
    if (collection_is_packed(set)) return (rc = cursor_remove(at, 1)) ? rc : add(set, at, member);
    if (is_nameless(&at->element) && find_score(set, member.score, &other)) {
        if ((rc = begin_naming(set, member, old_score))) return rc;
        return end_naming(set, member.name, move_scored(set, member, old));
    }
    struct loom_slice name = loom_slice_of(member.name.data, at->element.name.len);
    if ((rc = set_named(at, member.score)) || !(rc = move_scored(set, member, old))) return rc;
    if (find_hashed(set, collection_hash(member.name), name, at)) set_named(at, old_score);
    return rc;
}

int sorted_set_put(struct collection *set, struct member *member, unsigned options)
{
    struct cursor at;
    double old;
    int rc;
    if (!locate(set, member->name, &at, &old)) {
        if (options & PUT_XX) return PUT_REFUSED;
        return (rc = add(set, &at, *member)) ? rc : PUT_ADDED;
    }
    if (options & PUT_NX) return PUT_REFUSED;
    if (options & PUT_INCR) member->score += old;
    if (isnan(member->score))
        return loom_reply_error(set->call, "ERR resulting score is not a number (NaN)");
    if ((options & PUT_GT && member->score <= old) || (options & PUT_LT && member->score >= old))
        return PUT_REFUSED;
    if (member->score == old) return PUT_SAME;
    return (rc = move(set, &at, *member, old)) ? rc : PUT_UPDATED;
}

int sorted_set_remove(struct collection *set, struct loom_slice name)
{
    struct member member = {.name = name};
    struct cursor at, scored;
    if (!locate(set, name, &at, &member.score)) return 0;
    bool is_tree = !collection_is_packed(set);
    int rc = is_tree ? prepare_scored(set, member, &scored) : 0;
    if (!rc) rc = cursor_remove(&at, 1);
    if (!rc && is_tree) rc = cursor_remove(&scored, 1);
    return rc ? rc : 1;
}

/* cut_names_by_lookup() and cut_names_by_scan() remove the elements of SORTED_SET_BY_NAME for the n
 * members from the cursor on. They remove either all of them or none. */
static int cut_names_by_lookup(struct collection *set, const struct cursor *first, uint64_t n)
{
    struct cursor at = *first, named;
    int rc = 0;
    for (uint64_t i = 0; !rc && n > 1 && i < n; i++, cursor_next(&at))
        if (find_named(set, member_at(&at), &named)) rc = cursor_prepare_removal(&named);
    for (at = *first; !rc && n > 0; n--, cursor_next(&at))
        if (find_named(set, member_at(&at), &named)) rc = cursor_remove(&named, 1);
    return rc;
}

/* compare_named() compares an element of SORTED_SET_BY_NAME with an element of SORTED_SET_BY_SCORE.
 * The score of a nameless element is unique, so it identifies the member. */
static int compare_named(const struct element *named, uint64_t order, const struct element *scored)
{
    if (order != scored->order) return order < scored->order ? -1 : 1;
    return is_nameless(named) ? 0 : slice_compare(named->name, scored->name);
}

static int cut_names_by_scan(struct collection *set, const struct cursor *first, uint64_t n)
{
    struct cursor last, at;
    int rc = collection_prepare_sequence(set, SORTED_SET_BY_NAME);
    collection_seek(set, SORTED_SET_BY_SCORE, first->rank + n - 1, &last);
    for (collection_seek(set, SORTED_SET_BY_NAME, 0, &at); !rc && at.valid;) {
        uint64_t order = order_of_value(at.element.value);
        if (compare_named(&at.element, order, &last.element) > 0 ||
            compare_named(&at.element, order, &first->element) < 0)
            cursor_next(&at);
        else rc = cursor_remove(&at, 1);
    }
    return rc;
}

int sorted_set_cut(struct collection *set, uint32_t key, uint64_t first, uint64_t n,
                   const char *event)
{
    uint64_t count = sorted_set_count(set);
    struct cursor at;
    int rc = 0;
    if (!n) return 0;
    if (n == count) {
        loom_key_delete(set->call, key);
        loom_key_notify(set->call, key, LOOM_EVENT_SORTED_SET, event);
        return 0;
    }
    /* A failed pop must not lose members, so first do everything that can fail. Either all members
     * are then removed, or none. */
    collection_seek(set, SORTED_SET_BY_SCORE, first, &at);
    if (!collection_is_packed(set) && !(rc = cursor_prepare_range(&at, n)))
        rc = n > 1 + count / STEPS_PER_LOOKUP ? cut_names_by_scan(set, &at, n)
                                              : cut_names_by_lookup(set, &at, n);
    if (!rc) rc = cursor_remove(&at, n);
    return rc ? rc : collection_commit_as(set, LOOM_EVENT_SORTED_SET, event);
}

int member_compare(const void *left, const void *right)
{
    const struct member *a = left, *b = right;
    if (a->score != b->score) return a->score < b->score ? -1 : 1;
    return slice_compare(a->name, b->name);
}

/* fill_tree() fills an empty set with members in ascending order, without searching
 * SORTED_SET_BY_SCORE. */
static int fill_tree(struct collection *set, const struct member *members, size_t n)
{
    struct loom_slice none = loom_slice_of("", 0);
    struct cursor end, at;
    int rc = collection_unpack(set);
    collection_seek(set, SORTED_SET_BY_SCORE, 0, &end);
    for (const struct member *m = members; !rc && m < members + n; m++) {
        uint64_t hash = collection_hash(m->name);
        bool shares = (m > members && m[-1].score == m->score) ||
                      (m + 1 < members + n && m[1].score == m->score);
        bool nameless =
            !shares && may_be_nameless(m->name, hash) && !find_hashed(set, hash, none, &at);
        if (!nameless) find_hashed(set, hash, m->name, &at);
        if (!(rc = insert_named(&at, *m, nameless ? none : m->name)))
            rc = cursor_insert(&end, &(struct element){order_of_score(m->score), m->name, {0}});
        cursor_next(&end);
    }
    return rc;
}

static int fill(struct collection *set, const struct member *members, size_t n)
{
    size_t n_sorted = 1;
    while (n_sorted < n && member_compare(&members[n_sorted - 1], &members[n_sorted]) < 0)
        n_sorted++;
    if (n > COLLECTION_PACKED_ELEMENTS && n_sorted == n) return fill_tree(set, members, n);
    for (size_t i = 0; i < n; i++) {
        struct member member = members[i];
        int rc = sorted_set_put(set, &member, PUT_NX);
        if (rc < 0) return rc;
    }
    return 0;
}

void sorted_set_store(struct loom_call *call, uint32_t key, const struct member *members, size_t n,
                      const char *event)
{
    struct collection set;
    collection_new(&set, call, &sorted_sets_type);
    if (fill(&set, members, n) || collection_store(&set, key, 0)) return;
    if (n) loom_key_notify(call, key, LOOM_EVENT_SORTED_SET, event);
    loom_reply_int(call, (int64_t)n);
}

/* ---- replies -------------------------------------------------------------------------------- */

struct member member_at(const struct cursor *at)
{
    return (struct member){at->element.name, score_of_order(at->element.order)};
}

void member_reply_begin(struct loom_call *call, uint64_t n, enum member_form form)
{
    loom_reply_array(call, form == MEMBER_SCORED ? 2 * n : n);
}

void member_reply(struct loom_call *call, struct member member, enum member_form form)
{
    if (form == MEMBER_PAIRED) loom_reply_array(call, 2);
    loom_reply_bulk(call, member.name.data, member.name.len);
    if (form != MEMBER_BARE) score_reply(call, member.score);
}

void sorted_set_reply(struct collection *set, uint64_t first, uint64_t n, bool reverse,
                      enum member_form form)
{
    struct cursor at;
    member_reply_begin(set->call, n, form);
    if (!n) return;
    collection_seek(set, SORTED_SET_BY_SCORE, reverse ? first + n - 1 : first, &at);
    do member_reply(set->call, member_at(&at), form);
    while (--n && (reverse ? cursor_previous(&at) : cursor_next(&at)));
}
