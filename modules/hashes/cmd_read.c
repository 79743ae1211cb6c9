/* cmd_read.c - commands that read a hash. */
#include "modules/collection/scan.h"
#include "modules/hashes/hashes.h"

enum parts { NAMES = 1, VALUES = 2, BOTH = 3 };

static void reply_parts(struct loom_call *call, const struct element *element, enum parts parts)
{
    if (parts & NAMES) loom_reply_bulk(call, element->name.at, element->name.bytes);
    if (parts & VALUES) loom_reply_bulk(call, element->value.at, element->value.bytes);
}

static void run_hget(struct loom_call *call)
{
    struct collection hash;
    struct field field;

    if (hashes_open(&hash, call) != 0) return;
    field_find(&hash, call->argv[2], &field);
    field_reply(call, &field);
}

static void run_hmget(struct loom_call *call)
{
    struct collection hash;
    struct field field;

    if (hashes_open(&hash, call) != 0) return;
    loom_reply_array(call, call->argc - 2);
    for (uint32_t i = 2; i < call->argc && !loom_reply_full(call); i++) {
        field_find(&hash, call->argv[i], &field);
        field_reply(call, &field);
    }
}

static void run_hexists(struct loom_call *call)
{
    struct collection hash;
    struct field field;

    if (hashes_open(&hash, call) == 0)
        loom_reply_int(call, field_find(&hash, call->argv[2], &field));
}

static void run_hstrlen(struct loom_call *call)
{
    struct collection hash;
    struct field field;

    if (hashes_open(&hash, call) != 0) return;
    loom_reply_int(
        call, field_find(&hash, call->argv[2], &field) ? (int64_t)field.at.element.value.bytes : 0);
}

static void run_hlen(struct loom_call *call)
{
    struct collection hash;

    if (hashes_open(&hash, call) == 0) loom_reply_int(call, (int64_t)collection_count(&hash, 0));
}

static void reply_all(struct loom_call *call, enum parts parts)
{
    struct collection hash;
    struct cursor at;

    if (hashes_open(&hash, call) != 0) return;
    bool small = collection_is_packed(&hash);
    if (parts == BOTH) loom_reply_map(call, collection_count(&hash, 0));
    else loom_reply_array(call, collection_count(&hash, 0));
    for (collection_seek(&hash, 0, 0, &at); at.valid && (small || !loom_reply_full(call));
         cursor_next(&at))
        reply_parts(call, &at.element, parts);
}

static void run_hgetall(struct loom_call *call) { reply_all(call, BOTH); }
static void run_hkeys(struct loom_call *call) { reply_all(call, NAMES); }
static void run_hvals(struct loom_call *call) { reply_all(call, VALUES); }

/* A negative count: a field may come more than once. */
static void reply_random(struct collection *hash, int64_t count, enum parts parts)
{
    struct loom_call *call = hash->call;
    uint64_t size = collection_count(hash, 0);
    const uint64_t *ranks;
    struct cursor at;
    int64_t n = collection_draws(call, count, size, &ranks);

    if (n < 0) return;
    loom_reply_array(call, (uint64_t)(parts == BOTH && !call->resp3 ? 2 * n : n));
    for (int64_t i = 0; i < n && !loom_reply_full(call); i++) {
        collection_seek(hash, 0, ranks ? ranks[i] : loom_random(call) % size, &at);
        if (parts == BOTH && call->resp3) loom_reply_array(call, 2);
        reply_parts(call, &at.element, parts);
    }
}

static int parse_random(struct loom_call *call, int64_t *ret_count)
{
    if (argument_range(call, 2, -INT64_MAX, INT64_MAX, NULL, ret_count) != 0) return LOOM_E_INVALID;
    if (call->argc == 3) return 0;
    if (call->argc > 4 || !span_is(call->argv[3], "withvalues")) return argument_syntax_error(call);
    return argument_range(call, 2, -INT64_MAX / 2, INT64_MAX / 2, "value is out of range",
                          ret_count);
}

static void run_hrandfield(struct loom_call *call)
{
    struct collection hash;
    struct cursor at;
    int64_t count = 0;

    if ((call->argc > 2 && parse_random(call, &count) != 0) || hashes_open(&hash, call) != 0)
        return;
    uint64_t size = collection_count(&hash, 0);
    if (call->argc > 2) reply_random(&hash, count, call->argc == 4 ? BOTH : NAMES);
    else if (size > 0 && collection_seek(&hash, 0, loom_random(call) % size, &at))
        reply_parts(call, &at.element, NAMES);
    else loom_reply_null(call);
}

static void reply_scanned(struct loom_call *call, const struct element *element, bool packed)
{
    (void)packed;
    reply_parts(call, element, VALUES);
}

static void run_hscan(struct loom_call *call)
{
    static const struct scan_shape shape = {
        .type = &hashes_type, .without_values = "novalues", .reply_value = reply_scanned};

    scan_run(call, &shape);
}

#define READ {LOOM_KEY(LOOM_KEY_READ, 1)}

/* clang-format off */
const struct loom_command hashes_read_rows[] = {
    {"hget", run_hget, 3, LOOM_CMD_FAST, READ, "2.0.0", "key field",
     "The value of a field of a hash.", NULL},
    {"hmget", run_hmget, -3, LOOM_CMD_FAST, READ, "2.0.0", "key field [field ...]",
     "The values of fields of a hash.", NULL},
    {"hexists", run_hexists, 3, LOOM_CMD_FAST, READ, "2.0.0", "key field",
     "Whether a hash has a field.", NULL},
    {"hstrlen", run_hstrlen, 3, LOOM_CMD_FAST, READ, "3.2.0", "key field",
     "The length of the value of a field.", NULL},
    {"hlen", run_hlen, 2, LOOM_CMD_FAST, READ, "2.0.0", "key", "How many fields a hash has.", NULL},
    {"hgetall", run_hgetall, 2, 0, READ, "2.0.0", "key", "All fields and values of a hash.", NULL},
    {"hkeys", run_hkeys, 2, 0, READ, "2.0.0", "key", "All fields of a hash.", NULL},
    {"hvals", run_hvals, 2, 0, READ, "2.0.0", "key", "All values of a hash.", NULL},
    {"hrandfield", run_hrandfield, -2, 0, READ, "6.2.0", "key [count [WITHVALUES]]",
     "Fields of a hash, drawn at random.", NULL},
    {"hscan", run_hscan, -3, 0, READ, "2.8.0",
     "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
     "Walk the fields of a hash, some at a time.", NULL},
    {0},
};
/* clang-format on */
