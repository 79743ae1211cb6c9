/* This file implements SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP and BITFIELD, which treat a string
 * as an array of bits. It also has the plugin's command table. The low-level bit operations are in
 * bits.c. */
#include <string.h>

#include <loomcache/command.h>

#include "plugins/command/bitmaps/bits.h"
#include "plugins/command/common/argument.h"

/* bitmap_offset() parses argument arg as a bit offset, which must lie within the maximum string
 * size. If n_bits is not 0, the form "#n" means n * n_bits. It returns 0, or LOOM_E_INVALID after
 * an error reply. */
static int bitmap_offset(struct loom_call *call, uint32_t arg, unsigned n_bits, uint64_t *ret)
{
    struct loom_slice text = call->argv[arg];
    int64_t offset, unit = 1;

    /* "#3" is the offset of field 3 in an array of fields of this width. */
    if (n_bits != 0 && text.len != 0 && text.data[0] == '#') {
        text = loom_slice_of(text.data + 1, text.len - 1);
        unit = n_bits;
    }
    if (!slice_to_int(text, &offset) || __builtin_mul_overflow(offset, unit, &offset) ||
        offset < 0 || (uint64_t)offset / 8 >= LOOM_STRING_MAX_BYTES)
        return loom_reply_error(call, "ERR bit offset is not an integer or out of range");
    *ret = (uint64_t)offset;
    return 0;
}

static void run_setbit(struct loom_call *call)
{
    int64_t bit;
    uint64_t offset;
    struct loom_key_info found;
    char *at;

    if (bitmap_offset(call, 2, 0, &offset) != 0) return;
    if (!slice_to_int(call->argv[3], &bit) || (bit != 0 && bit != 1)) {
        loom_reply_error(call, "ERR bit is not an integer or out of range");
        return;
    }
    if (loom_string_stat(call, 0, LOOM_LOOKUP_WRITE, &found) == LOOM_KEYTYPE_OTHER) return;
    bool grows = offset / 8 >= found.len;
    uint64_t bytes = grows ? offset / 8 + 1 : found.len;

    if (loom_string_edit(call, 0, bytes, offset / 8, 1, &at) != 0) return;
    int64_t old = (int64_t)bits_read(at, bytes, offset, 1);

    loom_reply_int(call, old);
    bits_write(at, offset, 1, (uint64_t)bit);
    if (grows || old != bit) loom_key_notify(call, 0, LOOM_EVENT_STRING, "setbit");
}

static void run_getbit(struct loom_call *call)
{
    struct loom_slice value;
    uint64_t offset;

    if (bitmap_offset(call, 2, 0, &offset) != 0) return;
    if (loom_string_get(call, 0, LOOM_LOOKUP_READ, &value) != 0) return;
    loom_reply_int(call, (int64_t)bits_read(value.data, value.len, offset, 1));
}

/* ---- ranges --------------------------------------------------------------------------------- */

struct range_args {
    int64_t start, end;
    bool in_bits;
    bool open; /* True if the command has no end argument. */
};

/* range_parse() parses "[start [end [BYTE | BIT]]]", starting at argument i. */
static int range_parse(struct loom_call *call, uint32_t i, struct range_args *ret)
{
    static const char *const units[] = {"byte", "bit", NULL};

    *ret = (struct range_args){.start = 0, .end = -1, .open = call->argc <= i + 1};
    if (call->argc > i + 3) return loom_reply_syntax_error(call);
    if (call->argc > i && loom_parse_int(call, call->argv[i], &ret->start) != 0)
        return LOOM_E_INVALID;
    /* As in Valkey, the unit is validated before the end. */
    int unit = call->argc > i + 2 ? slice_which(call->argv[i + 2], units) : 0;

    if (unit < 0) return loom_reply_syntax_error(call);
    if (!ret->open && loom_parse_int(call, call->argv[i + 1], &ret->end) != 0)
        return LOOM_E_INVALID;
    ret->in_bits = unit == 1;
    return 0;
}

/* range_bits() converts the range to its first and last bit position in a value of `bytes` bytes.
 * It returns false if the range is empty. */
static bool range_bits(const struct range_args *range, uint64_t bytes, uint64_t *ret_first,
                       uint64_t *ret_last)
{
    int64_t start = range->start, end = range->end;

    if (!argument_positions(&start, &end, (int64_t)(range->in_bits ? bytes * 8 : bytes)))
        return false;
    *ret_first = range->in_bits ? (uint64_t)start : (uint64_t)start * 8;
    *ret_last = range->in_bits ? (uint64_t)end : (uint64_t)end * 8 + 7;
    return true;
}

static void run_bitcount(struct loom_call *call)
{
    struct loom_slice value;
    struct range_args range;
    uint64_t first, last, n = 0;

    if (range_parse(call, 2, &range) != 0) return;
    if (loom_string_get(call, 0, LOOM_LOOKUP_READ, &value) != 0) return;
    if (!argument_reversed(range.start, range.end) && range_bits(&range, value.len, &first, &last))
        n = bits_count(value.data, first, last);
    loom_reply_int(call, (int64_t)n);
}

static void run_bitpos(struct loom_call *call)
{
    struct loom_slice value;
    struct range_args range;
    uint64_t first, last;
    int64_t bit, at = -1;

    if (loom_parse_int(call, call->argv[2], &bit) != 0) return;
    if (bit != 0 && bit != 1) {
        loom_reply_error(call, "ERR The bit argument must be 1 or 0.");
        return;
    }
    if (range_parse(call, 3, &range) != 0) return;
    if (loom_string_get(call, 0, LOOM_LOOKUP_READ, &value) != 0) return;
    if (value.data == NULL) {
        at = bit ? -1 : 0; /* A missing key counts as an endless string of zero bits. */
    } else if (range_bits(&range, value.len, &first, &last)) {
        at = bits_find(value.data, first, last, bit != 0);
        /* If the range has no end, the value counts as padded with zero bits. */
        if (at < 0 && bit == 0 && range.open) at = (int64_t)(last + 1);
    }
    loom_reply_int(call, at);
}

/* ---- BITOP ---------------------------------------------------------------------------------- */

/* longest_source() stores the length of the longest source in *ret. The sources are keys 1 and up,
 * and each lookup counts as a read access. It returns false after a -WRONGTYPE reply. */
static bool longest_source(struct loom_call *call, uint64_t *ret)
{
    struct loom_key_info found;

    *ret = 0;
    for (uint32_t i = 1; i < call->n_keys; i++) {
        if (loom_string_stat(call, i, LOOM_LOOKUP_READ, &found) == LOOM_KEYTYPE_OTHER) return false;
        if (found.len > *ret) *ret = found.len;
    }
    return true;
}

/* An operator of BITOP folds the sources after the first with `others`, and then combines that
 * result with the first source. */
static const struct bitop {
    const char *name;
    enum bits_operation others, first;
    bool needs_two;
    bool tallies; /* True for ONE, which counts the sources of each bit instead. */
} bitops[] = {
    {"AND", BITS_AND, BITS_AND, false, false},      {"OR", BITS_OR, BITS_OR, false, false},
    {"XOR", BITS_XOR, BITS_XOR, false, false},      {"NOT", BITS_NOT, BITS_NOT, false, false},
    {"DIFF", BITS_OR, BITS_ONLY_FROM, true, false}, {"DIFF1", BITS_OR, BITS_ONLY_INTO, true, false},
    {"ANDOR", BITS_OR, BITS_AND, true, false},      {"ONE", BITS_OR, BITS_OR, false, true},
};
static const char *const bitop_words[] = {"and",   "or",    "xor", "not", "diff",
                                          "diff1", "andor", "one", NULL};

/* combine() and tally() are the loom_string_build() callbacks that compute the result of BITOP.
 * Missing sources, and sources that are shorter than the result, are padded with zeros. */
static int combine(struct loom_call *call, char *into, uint64_t bytes, void *arg)
{
    const struct bitop *bitop = arg;

    for (uint32_t i = call->n_keys - 1; i >= 1; i--) {
        if (loom_charge(call, bytes)) return LOOM_E_CANCELLED;
        enum bits_operation operation = i == 1 ? bitop->first : bitop->others;
        struct loom_slice value;
        int rc = loom_string_get(call, i, LOOM_LOOKUP_NOTOUCH, &value);

        if (rc != 0) return rc;
        bool copies = i + 1 == call->n_keys && operation != BITS_NOT;

        if (!copies) bits_combine(operation, into, value.data, value.len);
        else if (value.len != 0) memcpy(into, value.data, value.len);
        if (copies || operation == BITS_AND || operation == BITS_ONLY_FROM)
            memset(into + value.len, 0, bytes - value.len);
    }
    return 0;
}

static int tally(struct loom_call *call, char *into, uint64_t bytes, void *arg)
{
    char *ever = loom_temp_alloc(call, bytes);

    (void)arg;
    if (ever == NULL) return LOOM_E_NOMEM;
    memset(into, 0, bytes);
    memset(ever, 0, bytes);
    for (uint32_t i = 1; i < call->n_keys; i++) {
        struct loom_slice value;
        int rc = loom_string_get(call, i, LOOM_LOOKUP_NOTOUCH, &value);

        if (rc != 0) return rc;
        bits_tally(into, ever, value.data, value.len);
    }
    return 0;
}

static void run_bitop(struct loom_call *call)
{
    int which = slice_which(call->argv[1], bitop_words);
    uint64_t bytes;

    if (which < 0) {
        loom_reply_syntax_error(call);
        return;
    }
    struct bitop bitop = bitops[which];

    if (bitop.first == BITS_NOT && call->n_keys != 2) {
        loom_reply_error(call, "ERR BITOP NOT must be called with a single source key.");
        return;
    }
    if (bitop.needs_two && call->n_keys < 3) {
        loom_reply_error(call, "ERR BITOP %s must be called with at least two source keys.",
                         bitop.name);
        return;
    }
    if (!longest_source(call, &bytes)) return;
    if (bytes == 0) {
        loom_key_delete(call, 0);
    } else {
        if (loom_string_build(call, 0, bytes, 0, bitop.tallies ? tally : combine, &bitop) != 0)
            return;
        loom_key_notify(call, 0, LOOM_EVENT_STRING, "set");
    }
    loom_reply_int(call, (int64_t)bytes);
}

/* ---- BITFIELD -------------------------------------------------------------------------------- */

/* This section implements BITFIELD, which accesses integers of any width at any bit offset of a
 * string.
 *
 * The arguments are parsed twice. The first pass validates them and computes the required length of
 * the value, and the second pass executes the operations. An invalid argument therefore changes
 * nothing, and the list of operations needs no memory, however long it is. */

/* If the written fields span more bytes than this, each field is announced to the host
 * separately. */
#define NEAR_BYTES 256u

enum verb { VERB_GET, VERB_SET, VERB_INCRBY };
enum overflow { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL };
static const char *const overflows[] = {"wrap", "sat", "fail", NULL};

struct operation {
    enum verb verb;
    enum overflow overflow;
    bool is_signed;
    unsigned n_bits;
    uint64_t offset;
    int64_t number; /* The value of SET, or the increment of INCRBY. */
};

struct walk {
    uint32_t arg; /* Index of the argument where the next operation starts. */
    enum overflow overflow;
};

/* type_parse() parses a field type: "i1" to "i64", or "u1" to "u63". */
static int type_parse(struct loom_call *call, uint32_t arg, struct operation *op)
{
    struct loom_slice text = call->argv[arg];
    int64_t bits;

    if (text.len > 1 && (text.data[0] == 'i' || text.data[0] == 'u') &&
        slice_to_int(loom_slice_of(text.data + 1, text.len - 1), &bits) && bits >= 1 &&
        bits <= (text.data[0] == 'i' ? 64 : 63)) {
        op->is_signed = text.data[0] == 'i';
        op->n_bits = (unsigned)bits;
        return 0;
    }
    return loom_reply_error(
        call, "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not "
              "supported but i64 is.");
}

/* walk_next() parses the next operation. OVERFLOW is not an operation, but sets the mode for the
 * operations after it. The function returns 1 for an operation, 0 at the end of the arguments, or
 * LOOM_E_INVALID after an error reply. */
static int walk_next(struct loom_call *call, struct walk *walk, struct operation *ret)
{
    uint32_t left;

    while ((left = call->argc - walk->arg) >= 2 &&
           loom_slice_is(call->argv[walk->arg], "overflow")) {
        int which = slice_which(call->argv[walk->arg + 1], overflows);

        if (which < 0) return loom_reply_error(call, "ERR Invalid OVERFLOW type specified");
        walk->overflow = (enum overflow)which;
        walk->arg += 2;
    }
    if (left == 0) return 0;
    struct loom_slice word = call->argv[walk->arg];

    *ret = (struct operation){.overflow = walk->overflow};
    if (loom_slice_is(word, "get") && left >= 3) ret->verb = VERB_GET;
    else if (loom_slice_is(word, "set") && left >= 4) ret->verb = VERB_SET;
    else if (loom_slice_is(word, "incrby") && left >= 4) ret->verb = VERB_INCRBY;
    else return loom_reply_syntax_error(call);
    if (type_parse(call, walk->arg + 1, ret) != 0 ||
        bitmap_offset(call, walk->arg + 2, ret->n_bits, &ret->offset) != 0 ||
        (ret->verb != VERB_GET &&
         loom_parse_int(call, call->argv[walk->arg + 3], &ret->number) != 0))
        return LOOM_E_INVALID;
    walk->arg += ret->verb == VERB_GET ? 3 : 4;
    return 1;
}

static __int128 field_read(const struct operation *op, const char *at, uint64_t bytes)
{
    uint64_t raw = bits_read(at, bytes, op->offset, op->n_bits);
    unsigned unused = 64 - op->n_bits;

    return op->is_signed ? (int64_t)(raw << unused) >> unused : (__int128)raw;
}

/* field_fit() brings *value into the field's range according to the OVERFLOW mode. It returns false
 * if the value is out of range and the mode is FAIL. */
static bool field_fit(const struct operation *op, __int128 *value)
{
    __int128 one = 1;
    __int128 max = op->is_signed ? (one << (op->n_bits - 1)) - 1 : (one << op->n_bits) - 1;
    __int128 min = op->is_signed ? -max - 1 : 0;

    if (*value >= min && *value <= max) return true;
    if (op->overflow == OVERFLOW_FAIL) return false;
    if (op->overflow == OVERFLOW_SAT) {
        *value = *value > max ? max : min;
    } else {
        __int128 span = max - min + 1;
        *value = (*value - min) % span;
        if (*value < 0) *value += span;
        *value += min;
    }
    return true;
}

/* operate() executes one operation on the value's bytes and sends its reply. `grown` is true if
 * this command has lengthened the value. The function returns true if the operation counts as a
 * modification. */
static bool operate(struct loom_call *call, const struct operation *op, char *at, uint64_t bytes,
                    bool grown)
{
    __int128 old = field_read(op, at, bytes), value;

    if (op->verb == VERB_GET) {
        loom_reply_int(call, (int64_t)old);
        return false;
    }
    /* As in C, a negative number that is assigned to an unsigned field becomes a very large
     * number. */
    if (op->verb == VERB_INCRBY) value = old + op->number;
    else value = op->is_signed ? (__int128)op->number : (__int128)(uint64_t)op->number;
    if (!field_fit(op, &value)) {
        loom_reply_null(call);
        return false;
    }
    bits_write(at, op->offset, op->n_bits, (uint64_t)value);
    loom_reply_int(call, (int64_t)(op->verb == VERB_SET ? old : value));
    return grown || value != old;
}

/* operate_all() executes all operations. If is_scattered is true, it calls loom_string_edit() for
 * each field that it writes. Those calls need no memory, because the value is already writable. */
static void operate_all(struct loom_call *call, uint64_t n_operations, char *at, uint64_t bytes,
                        bool grown, bool is_scattered)
{
    bool changed = false;
    struct walk walk = {2, OVERFLOW_WRAP};
    struct operation op;

    loom_reply_array(call, n_operations);
    while (walk_next(call, &walk, &op) > 0) {
        if (is_scattered && op.verb != VERB_GET &&
            loom_string_edit(call, 0, bytes, op.offset / 8, (op.offset % 8 + op.n_bits + 7) / 8,
                             &at) != 0)
            return;
        changed |= operate(call, &op, at, bytes, grown);
    }
    if (changed) loom_key_notify(call, 0, LOOM_EVENT_STRING, "setbit");
}

static void bitfield(struct loom_call *call, bool read_only)
{
    struct walk walk = {2, OVERFLOW_WRAP};
    struct operation op;
    int rc;
    uint64_t n = 0, needed = 0, first = UINT64_MAX;
    struct loom_key_info found;
    struct loom_slice value;
    char *at;

    while ((rc = walk_next(call, &walk, &op)) > 0) {
        uint64_t end = (op.offset + op.n_bits + 7) / 8;
        if (op.verb != VERB_GET && end > needed) needed = end;
        if (op.verb != VERB_GET && op.offset / 8 < first) first = op.offset / 8;
        n++;
    }
    if (rc != 0) return;
    if (needed != 0 && read_only) {
        loom_reply_error(call, "ERR BITFIELD_RO only supports the GET subcommand");
        return;
    }
    if (needed == 0) { /* The command has only GET operations. */
        if (loom_string_get(call, 0, LOOM_LOOKUP_READ, &value) != 0) return;
        operate_all(call, n, (char *)(uintptr_t)value.data, value.len, false, false);
        return;
    }
    if (needed > LOOM_STRING_MAX_BYTES) {
        loom_reply_error(call, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
        return;
    }
    if (loom_string_stat(call, 0, LOOM_LOOKUP_WRITE, &found) == LOOM_KEYTYPE_OTHER) return;
    bool grows = found.len < needed;
    uint64_t bytes = grows ? needed : found.len;
    bool is_scattered = needed - first > NEAR_BYTES;

    if (loom_string_edit(call, 0, bytes, first, is_scattered ? 0 : needed - first, &at) == 0)
        operate_all(call, n, at, bytes, grows, is_scattered);
}

/* These functions implement BITFIELD and BITFIELD_RO. */
static void bitmap_field(struct loom_call *call) { bitfield(call, false); }
static void bitmap_field_ro(struct loom_call *call) { bitfield(call, true); }

/* ---- the command table ----------------------------------------------------------------------- */

/* clang-format off */
#define READ {LOOM_KEY(LOOM_KEY_READ, 1)}
#define UPDATE {LOOM_KEY(LOOM_KEY_UPDATE, 1)}

static const struct loom_command_option bitfield_options[] = {
    {"get", 2, 0}, {"set", 3, LOOM_ARG_NEEDS_READ_WRITE}, {"incrby", 3, LOOM_ARG_NEEDS_READ_WRITE},
    {"overflow", 1, 0}, {0}};

static const struct loom_command definitions[] = {
    {.name = "bitcount", .run = run_bitcount, .arity = -2, .flags = LOOM_CMD_STRINGS, .keys = READ,
     .since = "2.6.0", .syntax = "key [start [end [BYTE | BIT]]]",
     .summary = "Counts the bits that are set to 1 in a string, or in a range of it."},
    {.name = "bitfield", .run = bitmap_field, .arity = -2, .flags = LOOM_CMD_STRINGS,
     .growth = LOOM_GROWTH_MEASURED, .keys = UPDATE, .since = "3.2.0",
     .syntax = "key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset "
               "value | INCRBY encoding offset increment> [GET encoding offset | [OVERFLOW <WRAP | "
               "SAT | FAIL>] <SET encoding offset value | INCRBY encoding offset increment> ...]]",
     .summary = "Reads, sets and increments integer fields of 1 to 64 bits at any bit offset of a "
                "string.",
     LOOM_PERMS(LOOM_PERM_READ), .options = bitfield_options},
    {.name = "bitfield_ro", .run = bitmap_field_ro, .arity = -2,
     .flags = LOOM_CMD_STRINGS | LOOM_CMD_FAST, .keys = READ, .since = "6.0.0",
     .syntax = "key [GET encoding offset [GET encoding offset ...]]",
     .summary = "Reads integer fields of 1 to 64 bits at any bit offset of a string."},
    {.name = "bitop", .run = run_bitop, .arity = -4, .flags = LOOM_CMD_STRINGS,
     .growth = LOOM_GROWTH_MEASURED,
     .keys = {LOOM_KEY(LOOM_KEY_OVERWRITE, 2), LOOM_KEYS(LOOM_KEY_READ, 3, -1)}, .since = "2.6.0",
     .syntax = "<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]",
     .summary = "Combines strings with a bitwise operation, and stores the result.",
     .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "bitpos", .run = run_bitpos, .arity = -3, .flags = LOOM_CMD_STRINGS, .keys = READ,
     .since = "2.8.7", .syntax = "key bit [start [end [BYTE | BIT]]]",
     .summary = "Returns the position of the first 0 or 1 bit in a string, or in a range of it."},
    {.name = "getbit", .run = run_getbit, .arity = 3, .flags = LOOM_CMD_STRINGS | LOOM_CMD_FAST,
     .keys = READ, .since = "2.2.0", .syntax = "key offset",
     .summary = "Returns one bit of a string; bits past its end are 0."},
    {.name = "setbit", .run = run_setbit, .arity = 4, .flags = LOOM_CMD_STRINGS | LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_MEASURED, .keys = UPDATE, .since = "2.2.0", .syntax = "key offset value",
     .summary = "Sets one bit of a string, growing the string if needed, and returns the previous "
                "bit.",
     .acl.categories = LOOM_CATEGORY_SLOW, .no_undo_argc = 4},
    {0},
};
/* clang-format on */

static const struct loom_command *const tables[] = {definitions, NULL};

const struct loom_command_ops bitmaps_commands = {
    .struct_size = sizeof bitmaps_commands, LOOM_COMMANDS(tables), .group = "bitmap"};
