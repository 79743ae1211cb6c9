/* This file implements INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.
 *
 * A number is stored as decimal text, like any other string. These commands keep the key's TTL. */
#include <math.h>
#include <string.h>

#include "plugins/command/common/argument.h"
#include "plugins/command/strings/strings.h"

/* store_number() overwrites the key's value with text and publishes the keyspace event. It returns
 * false after an error reply. */
static bool store_number(struct loom_call *call, struct loom_slice text, const char *event)
{
    char *at;

    if (loom_string_edit(call, 0, text.len, 0, text.len, &at) != 0) return false;
    memcpy(at, text.data, text.len);
    loom_key_notify(call, 0, LOOM_EVENT_STRING, event);
    return true;
}

static void count_by(struct loom_call *call, int64_t by)
{
    struct loom_slice old;
    int64_t value = 0;
    char digits[INT_TEXT_BYTES];

    if (loom_string_get(call, 0, LOOM_LOOKUP_WRITE, &old) != 0) return;
    if (old.data != NULL && loom_parse_int(call, old, &value) != 0) return;
    if (__builtin_add_overflow(value, by, &value))
        loom_reply_error(call, "ERR increment or decrement would overflow");
    else if (store_number(call, slice_from_int(digits, value), "incrby"))
        loom_reply_int(call, value);
}

void string_incr(struct loom_call *call) { count_by(call, 1); }
void string_decr(struct loom_call *call) { count_by(call, -1); }

void string_incrby(struct loom_call *call)
{
    int64_t by;

    if (loom_parse_int(call, call->argv[2], &by) == 0) count_by(call, by);
}

void string_decrby(struct loom_call *call)
{
    int64_t by;

    if (loom_parse_int(call, call->argv[2], &by) != 0) return;
    if (by == INT64_MIN) loom_reply_error(call, "ERR decrement would overflow");
    else count_by(call, -by);
}

void string_incrbyfloat(struct loom_call *call)
{
    struct loom_slice old;
    long double value = 0, by;
    char digits[LOOM_FLOAT_TEXT_BYTES];

    if (loom_string_get(call, 0, LOOM_LOOKUP_WRITE, &old) != 0) return;
    if ((old.data != NULL && !loom_slice_to_long_double(old, &value)) ||
        !loom_slice_to_long_double(call->argv[2], &by)) {
        loom_reply_error(call, "ERR value is not a valid float");
        return;
    }
    value += by;
    if (!isfinite(value)) {
        loom_reply_error(call, "ERR increment would produce NaN or Infinity");
        return;
    }
    struct loom_slice text = slice_from_long_double(digits, value);

    if (store_number(call, text, "incrbyfloat")) loom_reply_bulk(call, text.data, text.len);
}
