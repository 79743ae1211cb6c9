/* This file implements INCREX, which increments a number within bounds and can set its expiry.
 *
 * It follows Redis 8.8, and also has the options NX and XX of Valkey 9.2. The value and the expiry
 * are stored in one write, so that a counter is never left without its expiry. */
#include <float.h>
#include <math.h>

#include "plugins/command/common/argument.h"
#include "plugins/command/strings/set_options.h"
#include "plugins/command/strings/strings.h"

/* A number is an integer, or a float with BYFLOAT. */
union number {
    int64_t integer;
    long double real;
};

struct increx {
    struct set_options set; /* The expiry, NX and XX. */
    /* The indexes of the arguments that follow these options, or 0. */
    uint32_t by_arg, lower_arg, upper_arg;
    bool is_float, saturates, keeps_existing_expiry;
    union number by, lower, upper;
};

/* The outcome of the arithmetic. If `applies` is false, `value` is the old value. */
struct increx_result {
    union number value, applied;
    bool applies;
};

static int increx_number(struct loom_call *call, const struct increx *x, const char *label,
                         uint32_t arg, union number *ret)
{
    if (arg == 0) return 0;
    if (x->is_float ? loom_slice_to_long_double(call->argv[arg], &ret->real)
                    : slice_to_int(call->argv[arg], &ret->integer))
        return 0;
    return loom_reply_error(call, "ERR %s is not %s", label,
                            x->is_float ? "a valid float" : "an integer or out of range");
}

/* increx_option() parses the option at *arg, and leaves *arg at its last argument. */
static int increx_option(struct loom_call *call, uint32_t *arg, struct increx *x)
{
    struct loom_slice word = call->argv[*arg];
    bool more = *arg + 1 < call->argc, is_float = loom_slice_is(word, "byfloat");

    if (more && x->by_arg == 0 && (is_float || loom_slice_is(word, "byint"))) {
        x->is_float = is_float;
        if (increx_number(call, x, "Increment", x->by_arg = ++*arg, &x->by)) return LOOM_E_INVALID;
        if (is_float && isinf(x->by.real))
            return loom_reply_error(call, "ERR BYFLOAT increment cannot be Infinity");
    } else if (more && x->lower_arg == 0 && loom_slice_is(word, "lbound")) {
        x->lower_arg = ++*arg;
    } else if (more && x->upper_arg == 0 && loom_slice_is(word, "ubound")) {
        x->upper_arg = ++*arg;
    } else if (!x->saturates && loom_slice_is(word, "saturate")) {
        x->saturates = true;
    } else if (!x->keeps_existing_expiry && !(x->set.options & SET_OPTION_PERSIST) &&
               loom_slice_is(word, "enx")) {
        x->keeps_existing_expiry = true;
    } else {
        uint32_t allowed = SET_OPTION_TIME | SET_OPTION_NX | SET_OPTION_XX |
                           (x->keeps_existing_expiry ? 0 : SET_OPTION_PERSIST);

        return set_options_parse_one(call, arg, allowed & ~x->set.options, &x->set);
    }
    return 0;
}

static int increx_parse(struct loom_call *call, struct increx *x)
{
    *x = (struct increx){.by.integer = 1, .lower.integer = INT64_MIN, .upper.integer = INT64_MAX};
    for (uint32_t arg = 2; arg < call->argc; arg++)
        if (increx_option(call, &arg, x) != 0) return LOOM_E_INVALID;
    if (x->is_float) {
        x->lower.real = -LDBL_MAX;
        x->upper.real = LDBL_MAX;
    }
    if (increx_number(call, x, "LBOUND", x->lower_arg, &x->lower) != 0 ||
        increx_number(call, x, "UBOUND", x->upper_arg, &x->upper) != 0)
        return LOOM_E_INVALID;
    if (x->is_float ? x->lower.real > x->upper.real : x->lower.integer > x->upper.integer)
        return loom_reply_error(call, "ERR LBOUND can't be greater than UBOUND");
    if (x->keeps_existing_expiry && !(x->set.options & SET_OPTION_TIME))
        return loom_reply_error(call, "ERR ENX flag requires an expiration");
    return 0;
}

/* These two functions compute the result for the stored text `old`, whose data is NULL if the key
 * is missing. If ret->applies is already false, they only read the old value. */
static int increx_add_integer(struct loom_call *call, const struct increx *x, struct loom_slice old,
                              struct increx_result *ret)
{
    int64_t from = 0;

    if (old.data != NULL && loom_parse_int(call, old, &from) != 0) return LOOM_E_INVALID;
    __int128 sum = (__int128)from + x->by.integer;
    int64_t to = sum > x->upper.integer   ? x->upper.integer
                 : sum < x->lower.integer ? x->lower.integer
                                          : (int64_t)sum;

    ret->applies &= to == sum || x->saturates;
    ret->value.integer = ret->applies ? to : from;
    if (!__builtin_sub_overflow(ret->value.integer, from, &ret->applied.integer)) return 0;
    return loom_reply_error(call, "ERR applied increment would overflow");
}

static int increx_add_float(struct loom_call *call, const struct increx *x, struct loom_slice old,
                            struct increx_result *ret)
{
    long double from = 0;

    if (old.data != NULL && !loom_slice_to_long_double(old, &from))
        return loom_reply_error(call, "ERR value is not a valid float");
    if (isinf(from)) return loom_reply_error(call, "ERR value cannot be Infinity");
    long double sum = from + x->by.real;
    long double to = sum > x->upper.real   ? x->upper.real
                     : sum < x->lower.real ? x->lower.real
                                           : sum;

    ret->applies &= (to == sum && !isinf(sum)) || x->saturates;
    ret->value.real = ret->applies ? to : from;
    ret->applied.real = ret->value.real - from;
    if (!isinf(ret->applied.real)) return 0;
    return loom_reply_error(call, "ERR applied increment would be Infinity");
}

static struct loom_slice increx_text(const struct increx *x, const union number *number,
                                     char at[LOOM_FLOAT_TEXT_BYTES])
{
    return x->is_float ? slice_from_long_double(at, number->real)
                       : slice_from_int(at, number->integer);
}

/* increx_store() writes the value and its expiry. It returns false after an error reply. */
static bool increx_store(struct loom_call *call, const struct increx *x, const union number *value,
                         uint64_t old_expires_ms, uint64_t expires_ms)
{
    char digits[LOOM_FLOAT_TEXT_BYTES];
    bool sets_expiry = expires_ms != 0 && !(x->keeps_existing_expiry && old_expires_ms != 0);
    bool persists = (x->set.options & SET_OPTION_PERSIST) && old_expires_ms != 0;

    if (sets_expiry && expires_ms <= call->now_ms) {
        loom_key_delete(call, 0);
        return true;
    }
    if (loom_value_set(call, 0, NULL, increx_text(x, value, digits),
                       sets_expiry || persists ? expires_ms : LOOM_KEEP_TTL) != 0)
        return false;
    loom_key_notify(call, 0, LOOM_EVENT_STRING, x->is_float ? "incrbyfloat" : "incrby");
    if (sets_expiry || persists)
        loom_key_notify(call, 0, LOOM_EVENT_GENERIC, persists ? "persist" : "expire");
    return true;
}

static void increx_reply(struct loom_call *call, const struct increx *x, const union number *number)
{
    char digits[LOOM_FLOAT_TEXT_BYTES];
    struct loom_slice text = increx_text(x, number, digits);

    if (x->is_float) loom_reply_double_text(call, text.data, text.len);
    else loom_reply_int(call, number->integer);
}

void string_increx(struct loom_call *call)
{
    struct increx x;
    struct loom_key_info found;
    struct loom_slice old;
    uint64_t expires_ms;

    if (increx_parse(call, &x) != 0 || set_options_expiry(call, &x.set, &expires_ms) != 0 ||
        loom_string_stat(call, 0, LOOM_LOOKUP_NOTOUCH, &found) == LOOM_KEYTYPE_OTHER ||
        loom_string_get(call, 0, LOOM_LOOKUP_WRITE, &old) != 0)
        return;
    struct increx_result result = {
        .applies = !(x.set.options & (old.data != NULL ? SET_OPTION_NX : SET_OPTION_XX))};

    if ((x.is_float ? increx_add_float : increx_add_integer)(call, &x, old, &result) != 0) return;
    if (result.applies && !increx_store(call, &x, &result.value, found.expires_ms, expires_ms))
        return;
    loom_reply_array(call, 2);
    increx_reply(call, &x, &result.value);
    increx_reply(call, &x, &result.applied);
}
