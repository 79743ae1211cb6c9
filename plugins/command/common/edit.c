/* This file writes the edits of a tree (see edit.h), and applies them in
 * collection_apply_edit(). */
#include "plugins/command/common/edit.h"

#include "plugins/command/common/argument.h"
#include "plugins/command/common/collection.h"
#include "plugins/common/pack.h"

enum edit_operation { EDIT_INSERT, EDIT_REMOVE, EDIT_SPLICE };

#define SEQUENCE_BITS 2
#define ELEMENTS_PER_EDIT 128u
/* Differences in this many bytes at the beginning of a value get a part of their own, because a
 * value often begins with a counter. */
#define HEAD_BYTES 16u
#define STACK_VALUE_BYTES 8192u

/* ---- describing ----------------------------------------------------------------------------- */

static size_t number_bytes(uint64_t value) { return (size_t)(70 - __builtin_clzll(value | 1)) / 7; }

static char *put_span(char *to, struct loom_slice span)
{
    if (span.len != 0) memcpy(to, span.data, span.len);
    return to + span.len;
}

/* begin_edit() returns the space for the operands, or NULL if the host does not need the edit. */
static char *begin_edit(struct loom_heap *heap, enum loom_edit direction,
                        enum edit_operation operation, const struct cursor *cursor, size_t bytes)
{
    char *to = heap->record_edit(heap, direction, 1 + number_bytes(cursor->rank) + bytes);

    if (to == NULL) return NULL;
    *to = (char)(operation << SEQUENCE_BITS | cursor->sequence);
    return varint_put(to + 1, cursor->rank);
}

static size_t element_bytes(const struct element *e)
{
    return number_bytes(e->order) + number_bytes(e->name.len) + number_bytes(e->value.len) +
           e->name.len + e->value.len;
}

static char *put_element(char *to, const struct element *e)
{
    to = varint_put(varint_put(varint_put(to, e->order), e->name.len), e->value.len);
    return put_span(put_span(to, e->name), e->value);
}

static void write_insert(struct loom_heap *heap, enum loom_edit direction,
                         const struct cursor *cursor)
{
    char *to = begin_edit(heap, direction, EDIT_INSERT, cursor, element_bytes(&cursor->element));

    if (to != NULL) put_element(to, &cursor->element);
}

static void write_remove(struct loom_heap *heap, enum loom_edit direction,
                         const struct cursor *cursor, uint64_t n)
{
    char *to = begin_edit(heap, direction, EDIT_REMOVE, cursor, number_bytes(n));

    if (to != NULL) varint_put(to, n);
}

void edit_describe_insert(struct loom_heap *heap, const struct cursor *cursor)
{
    write_insert(heap, LOOM_EDIT_REDO, cursor);
    write_remove(heap, LOOM_EDIT_UNDO, cursor, 1);
}

/* write_reinsertions() describes the inverse of a removal as several edits with the same rank. The
 * host applies them in reverse order, so each puts its elements before those of the next. */
static void write_reinsertions(struct loom_heap *heap, const struct cursor *first, uint64_t n)
{
    struct cursor from = *first;

    while (n > 0) {
        uint64_t n_here = n < ELEMENTS_PER_EDIT ? n : ELEMENTS_PER_EDIT;
        struct cursor ahead = from;
        size_t bytes = 0;

        for (uint64_t i = 0; i < n_here; i++, tree_next(&ahead))
            bytes += element_bytes(&ahead.element);
        char *to = begin_edit(heap, LOOM_EDIT_UNDO, EDIT_INSERT, first, bytes);

        if (to == NULL) return;
        for (n -= n_here; n_here > 0; n_here--, tree_next(&from))
            to = put_element(to, &from.element);
    }
}

void edit_describe_remove(struct loom_heap *heap, const struct cursor *cursor, uint64_t n)
{
    write_remove(heap, LOOM_EDIT_REDO, cursor, n);
    if (n == 1) write_insert(heap, LOOM_EDIT_UNDO, cursor);
    else write_reinsertions(heap, cursor, n);
}

/* A part of a splice skips some bytes, and then replaces `removed` with `added`. */
struct part {
    size_t skipped;
    struct loom_slice removed, added;
};

static void write_splice(struct loom_heap *heap, enum loom_edit direction,
                         const struct cursor *cursor, const struct part parts[2])
{
    bool is_redo = direction == LOOM_EDIT_REDO;
    size_t n = parts[1].removed.len + parts[1].added.len != 0 ? 2 : 1, bytes = 0;

    for (const struct part *p = parts; p < parts + n; p++)
        bytes += number_bytes(p->skipped) + number_bytes(p->removed.len) +
                 number_bytes(p->added.len) + (is_redo ? p->added : p->removed).len;
    char *to = begin_edit(heap, direction, EDIT_SPLICE, cursor, bytes);

    for (const struct part *p = parts; to != NULL && p < parts + n; p++) {
        struct loom_slice old = is_redo ? p->removed : p->added;
        struct loom_slice next = is_redo ? p->added : p->removed;

        to = varint_put(varint_put(varint_put(to, p->skipped), old.len), next.len);
        to = put_span(to, next);
    }
}

/* same_until() returns the first offset in [i, end) at which a and b differ, or `end`. */
static size_t same_until(const char *a, const char *b, size_t i, size_t end)
{
    while (i + 8 <= end && memcmp(a + i, b + i, 8) == 0) i += 8;
    while (i < end && a[i] == b[i]) i++;
    return i;
}

/* same_suffix() returns the length of the common suffix of a and b, up to `most`. */
static size_t same_suffix(struct loom_slice a, struct loom_slice b, size_t most)
{
    size_t n = 0;

    while (n + 8 <= most && memcmp(a.data + a.len - n - 8, b.data + b.len - n - 8, 8) == 0) n += 8;
    while (n < most && a.data[a.len - n - 1] == b.data[b.len - n - 1]) n++;
    return n;
}

void edit_describe_value(struct loom_heap *heap, const struct cursor *cursor, struct loom_slice old,
                         struct loom_slice next)
{
    if (old.len == 0) old.data = "";
    if (next.len == 0) next.data = "";
    size_t common = old.len < next.len ? old.len : next.len;
    size_t suffix = same_suffix(old, next, common), front = common - suffix;
    size_t head_end = front < HEAD_BYTES ? front : HEAD_BYTES;
    size_t head = same_until(old.data, next.data, 0, head_end);
    size_t rest = same_until(old.data, next.data, head_end, front);

    while (head_end > head && old.data[head_end - 1] == next.data[head_end - 1]) head_end--;
    struct part parts[2] = {
        {head, {old.data + head, head_end - head}, {next.data + head, head_end - head}},
        {rest - head_end,
         {old.data + rest, old.len - suffix - rest},
         {next.data + rest, next.len - suffix - rest}}};

    write_splice(heap, LOOM_EDIT_REDO, cursor, parts);
    write_splice(heap, LOOM_EDIT_UNDO, cursor, parts);
}

void edit_describe_extension(struct loom_heap *heap, const struct cursor *cursor,
                             struct loom_slice old, struct loom_slice head, struct loom_slice tail)
{
    struct part parts[2] = {{0, {old.data, head.len}, head}, {old.len - head.len, {"", 0}, tail}};

    write_splice(heap, LOOM_EDIT_REDO, cursor, parts);
    write_splice(heap, LOOM_EDIT_UNDO, cursor, parts);
}

/* ---- applying ------------------------------------------------------------------------------- */

/* take_three() reads the three numbers that begin an element or a part. */
static bool take_three(struct unpack *u, uint64_t ret[3])
{
    return varint_take(&u->at, u->end, &ret[0]) && varint_take(&u->at, u->end, &ret[1]) &&
           varint_take(&u->at, u->end, &ret[2]) && (ret[1] | ret[2]) <= UINT32_MAX;
}

static int patch_insert(const struct owner *owner, struct cursor *at, struct unpack u)
{
    for (uint64_t n[3];; tree_seek(at->tree, at->rank + 1, at)) {
        if (!take_three(&u, n) || n[1] + n[2] > unpack_left(&u) || at->tree->count == TREE_ELEMENTS)
            return LOOM_E_CORRUPT;
        int rc = tree_insert(owner, at, &(struct element){n[0], {u.at, n[1]}, {u.at + n[1], n[2]}});

        u.at += n[1] + n[2];
        if (rc != 0 || u.at == u.end) return rc;
    }
}

static int patch_remove(const struct owner *owner, struct cursor *at, struct unpack u)
{
    uint64_t n;

    if (!varint_take(&u.at, u.end, &n) || u.at != u.end || n == 0 || n > at->tree->count - at->rank)
        return LOOM_E_CORRUPT;
    return tree_remove(owner, at, n);
}

/* measure_splice() validates the parts of a splice, and computes the new length of the value.
 * *ret_moves is true if some of the old bytes move or are cut off. */
static bool measure_splice(struct unpack u, size_t old_bytes, size_t *ret_bytes, bool *ret_moves)
{
    *ret_bytes = old_bytes;
    *ret_moves = false;
    for (uint64_t left = old_bytes, n[3]; u.at < u.end; u.at += n[2]) {
        if (!take_three(&u, n) || n[0] > left || n[1] > left - n[0] || n[2] > unpack_left(&u))
            return false;
        left -= n[0] + n[1];
        *ret_bytes = *ret_bytes - n[1] + n[2];
        *ret_moves |= n[2] < n[1] || (n[2] > n[1] && left != 0);
    }
    return *ret_bytes <= LOOM_STRING_MAX_BYTES;
}

/* build_splice() writes the new value for a valid splice. If no bytes move, `to` may be
 * old.data. */
static void build_splice(struct unpack u, struct loom_slice old, char *to)
{
    bool is_in_place = to == old.data;

    for (uint64_t n[3]; take_three(&u, n); u.at += n[2]) {
        if (!is_in_place) memcpy(to, old.data, n[0]);
        to = put_span(to + n[0], loom_slice_of(u.at, n[2]));
        old = loom_slice_of(old.data + n[0] + n[1], old.len - n[0] - n[1]);
    }
    if (!is_in_place) put_span(to, old);
}

static int patch_splice(const struct owner *owner, struct cursor *at, struct unpack u)
{
    char stack[STACK_VALUE_BYTES], *to;
    size_t bytes;
    bool moves;

    if (!at->valid || !measure_splice(u, at->element.value.len, &bytes, &moves))
        return LOOM_E_CORRUPT;
    size_t old_bytes = at->element.value.len;

    if (!moves && (to = tree_extend_value(owner, at, bytes - old_bytes)) != NULL) {
        build_splice(u, loom_slice_of(to, old_bytes), to);
        return 0;
    }
    to = bytes <= sizeof stack ? stack : owner->heap->alloc(owner->heap, bytes);
    if (to == NULL) return LOOM_E_NOMEM;
    build_splice(u, at->element.value, to);
    int rc = tree_set_value(owner, at, loom_slice_of(to, bytes));

    if (to != stack) owner->heap->free(owner->heap, to, bytes);
    return rc;
}

int collection_apply_edit(void *object, struct loom_heap *heap, struct loom_slice edit)
{
    const struct owner owner = {object, heap};
    struct unpack u = unpack_of(edit);
    unsigned first = unpack_u8(&u), sequence = first & ((1u << SEQUENCE_BITS) - 1);
    struct cursor at;
    uint64_t rank;

    if (u.bad || sequence >= COLLECTION_SEQUENCES || !varint_take(&u.at, u.end, &rank) ||
        rank > owner.root->trees[sequence].count)
        return LOOM_E_CORRUPT;
    tree_seek(&owner.root->trees[sequence], rank, &at);
    switch (first >> SEQUENCE_BITS) {
    case EDIT_INSERT: return patch_insert(&owner, &at, u);
    case EDIT_REMOVE: return patch_remove(&owner, &at, u);
    case EDIT_SPLICE: return patch_splice(&owner, &at, u);
    default: return LOOM_E_CORRUPT;
    }
}
