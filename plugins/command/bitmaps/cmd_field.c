/* This file implements BITFIELD, which accesses integers of any width at any bit offset of a
 * string.
 *
 * The arguments are parsed twice. The first pass validates them and computes the required length of
 * the value, and the second pass executes the operations. An invalid argument therefore changes
 * nothing, and the list of operations needs no memory, however long it is. */
#include "plugins/command/bitmaps/bitmaps.h"
#include "plugins/command/bitmaps/bits.h"
#include "plugins/command/common/argument.h"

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

void bitmap_field(struct loom_call *call) { bitfield(call, false); }
void bitmap_field_ro(struct loom_call *call) { bitfield(call, true); }
