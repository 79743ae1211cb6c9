/* This file implements HSCAN, SSCAN and ZSCAN. See scan.h.
 *
 * A scan cursor below 2^32 is the hash of a name. A larger cursor encodes an integer member of a
 * set. All cursors are below 2^53, because some clients store a cursor in a double. */
#include "plugins/command/common/scan.h"

#include "plugins/command/common/argument.h"
#include "plugins/command/common/charge.h"
#include "plugins/common/glob.h"

#define ZERO (UINT64_C(1) << 52) /* Scan cursor of the integer 0. */
#define EXACT_BITS 46
/* Up to this many integers are returned in one reply, as Redis does for an intset. */
#define FEW_NUMBERS 512

struct scan {
    struct loom_call *call;
    const struct scan_shape *shape;
    struct collection collection;
    struct loom_slice pattern; /* The MATCH pattern. If pattern.data is NULL, every name matches. */
    uint64_t cursor, count;
    size_t longest; /* Length of the longest name that this call visits. */
    bool values;
};

/* cursor_of_number() encodes an integer like a floating-point number, rounding down. Adjacent large
 * integers therefore share a scan cursor. */
static uint64_t cursor_of_number(int64_t number)
{
    uint64_t size = number < 0 ? ~(uint64_t)number : (uint64_t)number;
    unsigned dropped = size >> EXACT_BITS ? 64 - EXACT_BITS - (unsigned)__builtin_clzll(size) : 0;
    uint64_t code = ((uint64_t)dropped << EXACT_BITS) + (size >> dropped);

    return number < 0 ? ZERO - 1 - code : ZERO + code;
}

static uint64_t cursor_of_element(const struct cursor *at, bool numbers)
{
    return numbers ? cursor_of_number(scan_number_of(at->element.order)) : at->element.order;
}

/* order_of_cursor() returns the smallest order that has a scan cursor not less than `cursor`. */
static uint64_t order_of_cursor(uint64_t cursor)
{
    uint64_t low = 0, high = UINT64_MAX;

    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (cursor_of_number(scan_number_of(middle)) < cursor) low = middle + 1;
        else high = middle;
    }
    return low;
}

static int parse_options(struct scan *scan)
{
    struct loom_call *call = scan->call;
    const char *without = scan->shape->without_values;
    int64_t count;

    for (uint32_t i = 3; i < call->argc; i++) {
        struct loom_slice word = call->argv[i];

        if (loom_slice_is(word, "count") && i + 1 < call->argc) {
            if (loom_parse_int(call, call->argv[++i], &count) != 0) return LOOM_E_INVALID;
            if (count < 1) return loom_reply_syntax_error(call);
            scan->count = (uint64_t)count;
        } else if (loom_slice_is(word, "match") && i + 1 < call->argc) {
            scan->pattern = call->argv[++i];
        } else if (without != NULL && loom_slice_is(word, without)) {
            scan->values = false;
        } else if (loom_slice_is(word, "novalues")) {
            return loom_reply_error(call, "ERR NOVALUES option can only be used in HSCAN");
        } else if (loom_slice_is(word, "noscores")) {
            return loom_reply_error(call, "ERR NOSCORES option can only be used in ZSCAN");
        } else {
            return loom_reply_syntax_error(call);
        }
    }
    return 0;
}

static struct loom_slice name_of(struct scan *scan, const struct element *element)
{
    if (scan->shape->tree_name == NULL || collection_is_packed(&scan->collection))
        return element->name;
    return scan->shape->tree_name(&scan->collection, element);
}

/* The range of one sequence that one scan call visits: n elements, starting at `from`. */
struct scan_range {
    struct cursor from;
    uint64_t n;
    bool numbers;
};

/* measure() extends the range until the remaining COUNT is used up, or to the end if `all` is true.
 * It returns the next scan cursor, or 0 at the end of the sequence. */
static uint64_t measure(struct scan *scan, struct scan_range *range, bool all)
{
    struct cursor at = range->from;
    uint64_t last = 0;

    for (; at.valid; range->n++, cursor_next(&at)) {
        uint64_t cursor = cursor_of_element(&at, range->numbers);

        if (!all && scan->count == 0 && cursor != last) return cursor;
        last = cursor;
        scan->count -= scan->count > 0;
        size_t bytes = name_of(scan, &at.element).len;
        if (bytes > scan->longest) scan->longest = bytes;
    }
    return 0;
}

/* plan_ranges() selects the names and the integers that this call visits. It returns the next scan
 * cursor. */
static uint64_t plan_ranges(struct scan *scan, struct scan_range *names, struct scan_range *numbers)
{
    struct collection *c = &scan->collection;
    const struct scan_shape *shape = scan->shape;
    struct loom_slice none = loom_slice_of(NULL, 0);
    bool all = collection_is_packed(c);

    if (all) collection_seek(c, shape->packed_sequence, 0, &names->from);
    else collection_find(c, shape->tree_sequence, scan->cursor, none, &names->from);
    uint64_t next = measure(scan, names, all);
    if (next != 0 || shape->number_sequence == 0) return next;
    uint64_t order = all || scan->cursor == 0 ? 0 : order_of_cursor(scan->cursor);
    collection_find(c, shape->number_sequence, order, none, &numbers->from);
    return measure(scan, numbers, collection_count(c, shape->number_sequence) <= FEW_NUMBERS);
}

/* reply_range() replies with the matching elements of a range, and returns the number of reply
 * values written. */
static uint64_t reply_range(struct scan *scan, struct scan_range *range, struct glob *glob)
{
    struct loom_call *call = scan->call;
    char digits[INT_TEXT_BYTES];
    uint64_t n = 0;

    for (uint64_t i = 0; i < range->n && !loom_reply_is_full(call);
         i++, cursor_next(&range->from)) {
        const struct element *e = &range->from.element;
        struct loom_slice name =
            range->numbers ? slice_from_int(digits, scan_number_of(e->order)) : name_of(scan, e);

        if (scan->shape->should_skip != NULL && scan->shape->should_skip(&scan->collection, e))
            continue;
        if (glob != NULL && !glob_match(glob, name)) continue;
        loom_reply_bulk(call, name.data, name.len);
        if (scan->values)
            scan->shape->reply_value(call, e, collection_is_packed(&scan->collection));
        n += 1u + scan->values;
    }
    return n;
}

/* compile_pattern() compiles the MATCH pattern into scratch memory, which is freed when the command
 * returns. It returns NULL after an error reply. */
static struct glob *compile_pattern(struct loom_call *call, const struct scan *scan)
{
    size_t bytes = glob_bytes(scan->pattern, scan->longest);
    void *memory = loom_temp_alloc(call, bytes);

    if (memory == NULL) return NULL;
    struct glob *glob =
        glob_compile_into(memset(memory, 0, bytes), scan->pattern, scan->longest, false);

    glob_set_charge(glob, charge_call, call);
    return glob;
}

void scan_run(struct loom_call *call, const struct scan_shape *shape)
{
    struct scan scan;
    struct scan_range names = {.numbers = false}, numbers = {.numbers = true};
    char digits[INT_TEXT_BYTES];
    struct glob *glob = NULL;

    scan.call = call;
    scan.shape = shape;
    scan.pattern = loom_slice_of(NULL, 0);
    scan.count = 10;
    scan.longest = INT_TEXT_BYTES;
    scan.values = shape->without_values != NULL;
    if (!slice_to_unsigned(call->argv[2], &scan.cursor)) {
        loom_reply_error(call, "ERR invalid cursor");
        return;
    }
    if (collection_open(&scan.collection, call, 0, shape->type) != 0) return;
    /* The options are not parsed if the key does not exist. */
    if (loom_key_has_type(call, 0, shape->type) && parse_options(&scan) != 0) return;
    uint64_t next = plan_ranges(&scan, &names, &numbers);
    if (scan.pattern.data != NULL && (glob = compile_pattern(call, &scan)) == NULL) return;
    loom_reply_array(call, 2);
    loom_reply_bulk(call, digits, bytes_from_u64(digits, next));
    size_t deferred = loom_reply_defer_len(call);
    uint64_t n = reply_range(&scan, &names, glob);
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, n + reply_range(&scan, &numbers, glob));
}
