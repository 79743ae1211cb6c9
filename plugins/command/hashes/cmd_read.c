/* This file implements the commands that read a hash. */
#include "plugins/command/common/charge.h"
#include "plugins/command/common/scan.h"
#include "plugins/command/hashes/hashes.h"

enum parts { NAMES = 1, VALUES = 2, BOTH = 3 };

static void reply_parts(struct loom_call *call, const struct element *element, enum parts parts)
{
    if (parts & NAMES) loom_reply_bulk(call, element->name.data, element->name.len);
    if (parts & VALUES) loom_reply_bulk(call, element->value.data, element->value.len);
}

static void run_hget(struct loom_call *call)
{
    struct hash hash;
    struct field field;

    if (hashes_open(&hash, call) != 0) return;
    field_find(&hash, call->argv[2], &field);
    field_reply(call, &field);
}

static void run_hmget(struct loom_call *call)
{
    struct hash hash;
    struct field field;

    if (hashes_open(&hash, call) != 0) return;
    loom_reply_array(call, call->argc - 2);
    for (uint32_t i = 2; i < call->argc && !loom_reply_is_full(call); i++) {
        field_find(&hash, call->argv[i], &field);
        field_reply(call, &field);
    }
}

static void run_hexists(struct loom_call *call)
{
    struct hash hash;
    struct field field;

    if (hashes_open(&hash, call) == 0)
        loom_reply_int(call, field_find(&hash, call->argv[2], &field));
}

static void run_hstrlen(struct loom_call *call)
{
    struct hash hash;
    struct field field;

    if (hashes_open(&hash, call) != 0) return;
    loom_reply_int(
        call, field_find(&hash, call->argv[2], &field) ? (int64_t)field.at.element.value.len : 0);
}

static void run_hlen(struct loom_call *call)
{
    struct hash hash;

    if (hashes_open(&hash, call) == 0) loom_reply_int(call, (int64_t)hashes_count(&hash));
}

static void reply_all(struct loom_call *call, enum parts parts)
{
    struct hash hash;
    struct cursor at;

    if (hashes_open(&hash, call) != 0) return;
    bool small = collection_is_packed(&hash.all), some_expired = hashes_expired(&hash) > 0;
    enum loom_reply kind = parts == BOTH ? LOOM_REPLY_MAP : LOOM_REPLY_ARRAY;
    /* The sequences of a corrupt hash may disagree on the number of expired fields. */
    size_t deferred = some_expired ? loom_reply_defer_len(call) : 0;
    uint64_t n = 0;

    if (!some_expired) loom_reply_begin(call, kind, hashes_count(&hash));
    for (collection_seek(&hash.all, HASH_VALUES, 0, &at);
         at.valid && (small || !loom_reply_is_full(call)); cursor_next(&at)) {
        if (some_expired && hashes_is_expired(&hash.all, &at.element)) continue;
        reply_parts(call, &at.element, parts);
        n++;
    }
    if (some_expired) loom_reply_set_len(call, deferred, kind, n);
}

static void run_hgetall(struct loom_call *call) { reply_all(call, BOTH); }
static void run_hkeys(struct loom_call *call) { reply_all(call, NAMES); }
static void run_hvals(struct loom_call *call) { reply_all(call, VALUES); }

/* The ranks in HASH_VALUES of the expired fields that are still stored, in ascending order. */
struct gaps {
    uint64_t *ranks, n;
};

static int find_gaps(struct hash *hash, struct gaps *ret)
{
    struct cursor queued, at;

    *ret = (struct gaps){NULL, hashes_expired(hash)};
    if (ret->n == 0) return 0;
    ret->ranks = loom_temp_alloc(hash->all.call, ret->n * sizeof *ret->ranks);
    if (ret->ranks == NULL) return LOOM_E_NOMEM;
    collection_seek(&hash->all, HASH_QUEUE, 0, &queued);
    for (uint64_t i = 0; i < ret->n; i++, cursor_next(&queued)) {
        struct loom_slice name = queued.element.name;

        collection_find(&hash->all, HASH_VALUES, collection_hash(name), name, &at);
        ret->ranks[i] = at.rank;
    }
    charged_sort(hash->all.call, ret->ranks, ret->n, sizeof *ret->ranks, array_compare_u64);
    return 0;
}

/* reply_ranked() replies with the field at `rank`, counting only the fields that have not
 * expired. */
static void reply_ranked(struct hash *hash, const struct gaps *gaps, uint64_t rank,
                         enum parts parts)
{
    uint64_t low = 0, high = gaps->n;
    struct cursor at;

    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (gaps->ranks[middle] - middle <= rank) low = middle + 1;
        else high = middle;
    }
    if (collection_seek(&hash->all, HASH_VALUES, rank + low, &at))
        reply_parts(hash->all.call, &at.element, parts);
}

/* reply_random() replies with `count` random fields. With a negative count, a field may be returned
 * more than once. */
static void reply_random(struct hash *hash, const struct gaps *gaps, int64_t count,
                         enum parts parts)
{
    struct loom_call *call = hash->all.call;
    uint64_t size = hashes_count(hash);
    const uint64_t *ranks;
    int64_t n = collection_random_ranks(call, count, size, &ranks);

    if (n < 0) return;
    loom_reply_array(call, (uint64_t)(parts == BOTH && !call->resp3 ? 2 * n : n));
    for (int64_t i = 0; i < n && !loom_reply_is_full(call); i++) {
        if (parts == BOTH && call->resp3) loom_reply_array(call, 2);
        reply_ranked(hash, gaps, ranks ? ranks[i] : loom_random(call) % size, parts);
    }
}

static void run_hrandfield(struct loom_call *call)
{
    struct hash hash;
    struct gaps gaps;
    int64_t count = 0;

    if ((call->argc > 2 && argument_random_count(call, "withvalues", &count) != 0) ||
        hashes_open(&hash, call) != 0 || find_gaps(&hash, &gaps) != 0)
        return;
    uint64_t size = hashes_count(&hash);
    if (call->argc > 2) reply_random(&hash, &gaps, count, call->argc == 4 ? BOTH : NAMES);
    else if (size > 0) reply_ranked(&hash, &gaps, loom_random(call) % size, NAMES);
    else loom_reply_null(call);
}

static void reply_scanned(struct loom_call *call, const struct element *element, bool packed)
{
    (void)packed;
    reply_parts(call, element, VALUES);
}

static void run_hscan(struct loom_call *call)
{
    static const struct scan_shape shape = {.type = &hashes_type,
                                            .without_values = "novalues",
                                            .reply_value = reply_scanned,
                                            .should_skip = hashes_is_expired};

    scan_run(call, &shape);
}

/* clang-format off */
const struct loom_command hashes_read_defs[] = {
    {.name = "hget", .run = run_hget, .arity = 3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key field",
     .summary = "Returns the value that a hash holds for one field."},
    {.name = "hmget", .run = run_hmget, .arity = -3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key field [field ...]",
     .summary = "Returns the values that a hash holds for the given fields."},
    {.name = "hexists", .run = run_hexists, .arity = 3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key field",
     .summary = "Tests whether a hash contains a field.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "hstrlen", .run = run_hstrlen, .arity = 3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "3.2.0", .syntax = "key field",
     .summary = "Returns the length in bytes of the value of a hash field.",
     LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "hlen", .run = run_hlen, .arity = 2, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key",
     .summary = "Counts the fields of a hash.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "hgetall", .run = run_hgetall, .arity = 2, .keys = READS, .since = "2.0.0",
     .syntax = "key",
     .summary = "Returns every field of a hash together with its value."},
    {.name = "hkeys", .run = run_hkeys, .arity = 2, .keys = READS, .since = "2.0.0",
     .syntax = "key",
     .summary = "Returns the name of every field of a hash."},
    {.name = "hvals", .run = run_hvals, .arity = 2, .keys = READS, .since = "2.0.0",
     .syntax = "key",
     .summary = "Returns the value of every field of a hash."},
    {.name = "hrandfield", .run = run_hrandfield, .arity = -2, .keys = READS, .since = "6.2.0",
     .syntax = "key [count [WITHVALUES]]",
     .summary = "Returns randomly chosen fields of a hash."},
    {.name = "hscan", .run = run_hscan, .arity = -3, .keys = READS, .since = "2.8.0",
     .syntax = "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
     .summary = "Returns the next batch of fields of a hash, and a cursor to continue from."},
    {0},
};
/* clang-format on */
