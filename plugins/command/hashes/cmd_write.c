/* This file implements the commands that modify a hash. */
#include <math.h>

#include "plugins/command/hashes/hashes.h"

static int set_and_commit(struct hash *hash, struct field *field, struct loom_slice value,
                          const char *event)
{
    return hashes_commit_as(hash, field_set(hash, field, &value, LOOM_KEEP_TTL), event);
}

/* set_pairs() sets the field-value pairs of HSET or HMSET. It returns the number of new fields, or
 * a negative LOOM_E_* code. */
static int64_t set_pairs(struct loom_call *call)
{
    struct hash hash;
    struct field field;
    int64_t added = 0;

    if (call->argc % 2 != 0) return loom_reply_arity_error(call);
    int rc = hashes_open_to_write(&hash, call);
    for (uint32_t i = 2; i < call->argc && rc == 0; i += 2) {
        added += !field_find(&hash, call->argv[i], &field);
        rc = field_set(&hash, &field, &call->argv[i + 1], 0);
    }
    rc = hashes_commit_as(&hash, rc, "hset");
    return rc != 0 ? rc : added;
}

static void run_hset(struct loom_call *call)
{
    int64_t added = set_pairs(call);

    if (added >= 0) loom_reply_int(call, added);
}

static void run_hmset(struct loom_call *call)
{
    if (set_pairs(call) >= 0) loom_reply_ok(call);
}

static void run_hsetnx(struct loom_call *call)
{
    struct hash hash;
    struct field field;

    if (hashes_open_to_write(&hash, call) != 0) return;
    if (field_find(&hash, call->argv[2], &field)) loom_reply_int(call, 0);
    else if (set_and_commit(&hash, &field, call->argv[3], "hset") == 0) loom_reply_int(call, 1);
}

static void run_hincrby(struct loom_call *call)
{
    char digits[INT_TEXT_BYTES];
    struct hash hash;
    struct field field;
    int64_t by, value = 0;

    if (loom_parse_int(call, call->argv[3], &by) != 0 || hashes_open_to_write(&hash, call) != 0)
        return;
    if (field_find(&hash, call->argv[2], &field) && !slice_to_int(field.at.element.value, &value))
        loom_reply_error(call, "ERR hash value is not an integer");
    else if (__builtin_add_overflow(value, by, &value))
        loom_reply_error(call, "ERR increment or decrement would overflow");
    else if (set_and_commit(&hash, &field, slice_from_int(digits, value), call->name) == 0)
        loom_reply_int(call, value);
}

static int add_float(struct loom_call *call, const struct field *field, long double *sum)
{
    long double value = 0;

    if (field->exists && !loom_slice_to_long_double(field->at.element.value, &value))
        return loom_reply_error(call, "ERR hash value is not a float");
    *sum += value;
    return isfinite(*sum) ? 0
                          : loom_reply_error(call, "ERR increment would produce NaN or Infinity");
}

static void run_hincrbyfloat(struct loom_call *call)
{
    char digits[LOOM_FLOAT_TEXT_BYTES];
    struct hash hash;
    struct field field;
    long double sum;

    if (!loom_slice_to_long_double(call->argv[3], &sum)) {
        loom_reply_error(call, "ERR value is not a valid float");
        return;
    }
    if (isinf(sum)) {
        loom_reply_error(call, "ERR value is NaN or Infinity");
        return;
    }
    if (hashes_open_to_write(&hash, call) != 0) return;
    field_find(&hash, call->argv[2], &field);
    if (add_float(call, &field, &sum) != 0) return;
    struct loom_slice text = slice_from_long_double(digits, sum);
    if (set_and_commit(&hash, &field, text, call->name) == 0)
        loom_reply_bulk(call, text.data, text.len);
}

static void run_hdel(struct loom_call *call)
{
    struct hash hash;
    struct field field;
    int64_t removed = 0;
    int rc = hashes_open_to_write(&hash, call);

    for (uint32_t i = 2; i < call->argc && rc == 0; i++) {
        if (!field_find(&hash, call->argv[i], &field)) continue;
        rc = field_remove(&hash, &field);
        removed++;
    }
    if (hashes_commit_as(&hash, rc, "hdel") == 0) loom_reply_int(call, removed);
}

static int parse_fields(struct loom_call *call)
{
    int64_t n;

    if (!loom_slice_is(call->argv[2], "fields")) return loom_reply_syntax_error(call);
    if (loom_parse_int(call, call->argv[3], &n) != 0) return LOOM_E_INVALID;
    return n == call->argc - 4 ? 0 : loom_reply_error(call, FIELDS_MISCOUNTED);
}

uint64_t fields_take(struct hash *hash, uint32_t first, const char *event)
{
    struct loom_call *call = hash->all.call;
    uint64_t n_removed = 0;
    struct field field;
    int rc = 0;

    loom_reply_array(call, call->argc - first);
    for (uint32_t i = first; i < call->argc && rc == 0; i++) {
        field_find(hash, call->argv[i], &field);
        field_reply(call, &field);
        if (field.exists) rc = field_remove(hash, &field);
        n_removed += field.exists && rc == 0;
    }
    hashes_commit_as(hash, rc, event);
    return n_removed;
}

static void run_hgetdel(struct loom_call *call)
{
    struct hash hash;

    if (parse_fields(call) == 0 && hashes_open_to_write(&hash, call) == 0)
        fields_take(&hash, 4, "hdel");
}

/* clang-format off */
const struct loom_command hashes_write_defs[] = {
    {.name = "hset", .run = run_hset, .arity = -4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.0.0",
     .syntax = "key field value [field value ...]",
     .summary = "Sets fields of a hash, and returns the number of fields that are new.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 4},
    {.name = "hmset", .run = run_hmset, .arity = -4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.0.0",
     .syntax = "key field value [field value ...]",
     .summary = "Sets fields of a hash, and replies with OK.", LOOM_PERMS(LOOM_PERM_WRITE),
     .no_undo_argc = 4},
    {.name = "hsetnx", .run = run_hsetnx, .arity = 4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.0.0", .syntax = "key field value",
     .summary = "Sets a field of a hash unless the field already exists.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 4},
    {.name = "hincrby", .run = run_hincrby, .arity = 4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.0.0",
     .syntax = "key field increment",
     .summary = "Adds an integer to the value of a hash field; a missing field counts as 0.",
     .no_undo_argc = 4},
    {.name = "hincrbyfloat", .run = run_hincrbyfloat, .arity = 4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.6.0",
     .syntax = "key field increment",
     .summary = "Adds a floating-point number to the value of a hash field; a missing field counts "
                "as 0."},
    {.name = "hdel", .run = run_hdel, .arity = -3, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "2.0.0", .syntax = "key field [field ...]",
     .summary = "Removes fields from a hash.", LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 3},
    {.name = "hgetdel", .run = run_hgetdel, .arity = -5, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "8.0.0", .syntax = "key FIELDS numfields field [field ...]",
     .summary = "Removes fields from a hash and returns their values."},
    {0},
};
/* clang-format on */
