/* This file implements the BF.* commands. Their replies and most error texts are those that clients
 * expect from Redis. A helper that returns an error code has already written the error reply. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <loomcache/args.h>
#include <loomcache/command.h>

#include "filter.h"

#define DEFAULT_CAPACITY 100
#define DEFAULT_ERROR_RATE 0.01
#define DEFAULT_EXPANSION 2
#define SCAN_BYTES (1u << 20)
#define ITEM_WORK_BYTES 2048u

/* ---- arguments ------------------------------------------------------------------------------- */

struct bloom_options {
    double error_rate;
    int64_t capacity, expansion;
    bool has_expansion, is_fixed, must_exist;
};

static const struct bloom_options defaults = {
    .error_rate = DEFAULT_ERROR_RATE, .capacity = DEFAULT_CAPACITY, .expansion = DEFAULT_EXPANSION};

static int bf_parse_error_rate(struct loom_call *c, struct loom_slice text, double *ret)
{
    char digits[256] = "", *end;

    if (text.len > 0 && text.len < sizeof digits) memcpy(digits, text.data, text.len);
    *ret = strtod(digits, &end);
    if (end == digits || (size_t)(end - digits) != text.len)
        return loom_reply_error(c, "ERR bad error rate");
    return *ret > 0 && *ret < 1 ? 0 : loom_reply_error(c, "ERR (0 < error rate range < 1)");
}

static int bf_parse_capacity(struct loom_call *c, struct loom_slice text, int64_t *ret)
{
    if (loom_parse_int(c, text, ret) != 0) return loom_reply_error(c, "ERR bad capacity");
    return *ret > 0 ? 0 : loom_reply_error(c, "ERR (capacity should be larger than 0)");
}

/* bf_parse_scaling() parses NONSCALING or EXPANSION, and leaves *i at its last argument. */
static int bf_parse_scaling(struct loom_call *c, uint32_t *i, struct bloom_options *o)
{
    if (loom_slice_is(c->argv[*i], "nonscaling")) {
        o->is_fixed = true;
        return 0;
    }
    if (!loom_slice_is(c->argv[*i], "expansion") || ++*i == c->argc)
        return loom_reply_syntax_error(c);
    if (loom_parse_int(c, c->argv[*i], &o->expansion) != 0 || o->expansion < 0 ||
        o->expansion > BLOOM_EXPANSION_MAX)
        return loom_reply_error(c, "ERR bad expansion: expected 0 to %d", BLOOM_EXPANSION_MAX);
    o->has_expansion = o->expansion != 0;
    return 0;
}

/* ---- finding and creating a filter ----------------------------------------------------------- */

/* bf_look() sets *ret to the filter of the command's key, or to NULL if the key does not exist. */
static int bf_look(struct loom_call *c, const struct bloom **ret)
{
    struct loom_value held;
    int rc = loom_value_get(c, 0, &bloom_type, &held);

    *ret = rc == 0 ? held.object : NULL;
    return rc;
}

/* bf_existing() returns NULL after it has written an error. */
static const struct bloom *bf_existing(struct loom_call *c)
{
    const struct bloom *f;

    if (bf_look(c, &f) == 0 && f == NULL) loom_reply_error(c, "ERR not found");
    return f;
}

static int bf_expect_absent(struct loom_call *c)
{
    const struct bloom *f;
    int rc = bf_look(c, &f);

    return f != NULL ? loom_reply_error(c, "ERR item exists") : rc;
}

/* bf_store() stores a filter with the given header and no bits set. The caller will add n_more
 * items. */
static int bf_store(struct loom_call *c, const struct bloom *header, uint32_t n_more,
                    struct loom_object *ret)
{
    int rc = loom_key_reserve(c, 0, bloom_memory(&header->shape, n_more));

    if (rc == 0) rc = loom_object_new(c, &bloom_type, ret);
    if (rc != 0) return rc;
    *(struct bloom *)ret->data = *header;
    if (bloom_set_layers(ret->data, ret->heap, header->shape.n_layers) != 0)
        return loom_reply_nomem(c);
    return loom_object_store(c, 0, *ret, 0);
}

static int bf_create(struct loom_call *c, const struct bloom_options *o, uint32_t n_more,
                     struct loom_object *ret)
{
    struct bloom_shape shape = {.capacity = (uint32_t)o->capacity,
                                .expansion = o->is_fixed ? 0 : (uint32_t)o->expansion,
                                .n_layers = 1};

    /* The first layer of a scaling filter gets half of the error rate. */
    for (double rate = shape.expansion != 0 ? 2 : 1; rate > o->error_rate; rate /= 2)
        shape.n_hashes++;
    if (o->capacity > UINT32_MAX || bloom_last_layer(&shape).number == 0)
        return loom_reply_error(
            c,
            "ERR filter too large: the limits are %u MiB and %u hash functions. "
            "Lower the capacity or raise the error rate",
            BLOOM_BYTES_MAX >> 20, BLOOM_HASHES_MAX);
    return bf_store(c, &(struct bloom){.shape = shape}, n_more, ret);
}

static void run_bf_reserve(struct loom_call *c)
{
    struct bloom_options o = defaults;
    struct loom_object object;
    int rc = bf_parse_error_rate(c, c->argv[2], &o.error_rate);

    if (rc == 0) rc = bf_parse_capacity(c, c->argv[3], &o.capacity);
    for (uint32_t i = 4; rc == 0 && i < c->argc; i++) rc = bf_parse_scaling(c, &i, &o);
    if (rc == 0 && o.is_fixed && o.has_expansion)
        rc = loom_reply_error(c, "ERR Nonscaling filters cannot expand");
    if (rc != 0 || bf_expect_absent(c) != 0 || bf_create(c, &o, 0, &object) != 0) return;
    loom_key_notify(c, 0, LOOM_EVENT_MODULE, "bf.reserve");
    loom_reply_ok(c);
}

/* ---- adding items ---------------------------------------------------------------------------- */

static bool bf_must_stop(struct loom_call *c, uint32_t arg)
{
    return loom_charge(c, ITEM_WORK_BYTES + c->argv[arg].len);
}

/* bf_reserve_growth() reserves the layers that the items from argument `first` on will need. */
static int bf_reserve_growth(struct loom_call *c, const struct bloom *f, uint32_t first)
{
    uint64_t n_items = f->n_items, capacity = bloom_last_layer(&f->shape).total_capacity;

    if (n_items + (c->argc - first) <= capacity || f->shape.expansion == 0) return 0;
    for (uint32_t i = first; i < c->argc; i++) {
        if (bf_must_stop(c, i)) return LOOM_E_CANCELLED;
        n_items += !bloom_contains(f, bloom_hash(c->argv[i]));
    }
    return n_items <= capacity ? 0 : loom_key_reserve(c, 0, bloom_memory(&f->shape, n_items));
}

/* bf_add_item() writes one value of the reply. object->data is NULL until the command modifies
 * *f. */
static int bf_add_item(struct loom_call *c, const struct bloom **f, struct loom_object *object,
                       struct loom_slice item)
{
    uint64_t hash = bloom_hash(item);

    if (bloom_contains(*f, hash)) {
        loom_reply_bool(c, false);
        return 0;
    }
    if (bloom_is_full(*f)) {
        const char *text = (*f)->shape.expansion == 0
                               ? "ERR non scaling filter is full"
                               : "ERR filter is full: it has reached its maximum size";

        c->host->reply_bytes(c, LOOM_REPLY_SIMPLE_ERROR, text, strlen(text));
        return 0;
    }
    int rc = object->data == NULL ? loom_object_modify(c, 0, object) : 0;

    if (rc != 0) return rc;
    *f = object->data; /* loom_object_modify() may have copied the filter. */
    if (bloom_add(object->data, object->heap, hash) != 0) return loom_reply_nomem(c);
    loom_reply_bool(c, true);
    return 0;
}

static void bf_add_items(struct loom_call *c, const struct bloom_options *o, uint32_t first,
                         bool as_array)
{
    struct loom_object object = {0};
    const struct bloom *f;
    int rc = bf_look(c, &f);

    if (rc != 0) return;
    if (f != NULL) rc = bf_reserve_growth(c, f, first);
    else if (o->must_exist) rc = loom_reply_error(c, "ERR not found");
    else rc = bf_create(c, o, c->argc - first, &object);
    if (rc != 0) return;
    if (f == NULL) f = object.data;
    if (as_array) loom_reply_array(c, c->argc - first);
    for (uint32_t i = first; i < c->argc; i++)
        if (bf_must_stop(c, i) || bf_add_item(c, &f, &object, c->argv[i]) != 0) return;
    if (object.data != NULL) loom_key_notify(c, 0, LOOM_EVENT_MODULE, "bf.add");
}

static void run_bf_add(struct loom_call *c) { bf_add_items(c, &defaults, 2, false); }

static void run_bf_madd(struct loom_call *c) { bf_add_items(c, &defaults, 2, true); }

static void run_bf_insert(struct loom_call *c)
{
    struct bloom_options o = defaults;
    uint32_t i = 2;
    int rc = 0;

    for (; rc == 0 && i + 1 < c->argc && !loom_slice_is(c->argv[i], "items"); i++) {
        struct loom_slice word = c->argv[i];

        if (loom_slice_is(word, "capacity")) rc = bf_parse_capacity(c, c->argv[++i], &o.capacity);
        else if (loom_slice_is(word, "error"))
            rc = bf_parse_error_rate(c, c->argv[++i], &o.error_rate);
        else if (loom_slice_is(word, "nocreate")) o.must_exist = true;
        else rc = bf_parse_scaling(c, &i, &o);
    }
    if (rc != 0) return;
    if (i + 1 < c->argc) bf_add_items(c, &o, i + 1, true);
    else loom_reply_error(c, "ERR wrong number of arguments for '%s' command", c->name);
}

/* ---- reading --------------------------------------------------------------------------------- */

static void run_bf_exists(struct loom_call *c)
{
    const struct bloom *f;

    if (bf_look(c, &f) != 0) return;
    for (uint32_t i = 2; i < c->argc && !bf_must_stop(c, i); i++)
        loom_reply_bool(c, f != NULL && bloom_contains(f, bloom_hash(c->argv[i])));
}

static void run_bf_mexists(struct loom_call *c)
{
    loom_reply_array(c, c->argc - 2);
    run_bf_exists(c);
}

static void run_bf_card(struct loom_call *c)
{
    const struct bloom *f;

    if (bf_look(c, &f) == 0) loom_reply_int(c, f != NULL ? f->n_items : 0);
}

static void run_bf_info(struct loom_call *c)
{
    const struct bloom *f = bf_existing(c);

    if (f == NULL) return;
    const struct {
        const char *option, *label;
        int64_t value; /* -1 stands for null. */
    } fields[] = {
        {"capacity", "Capacity", bloom_last_layer(&f->shape).total_capacity},
        {"size", "Size", (int64_t)bloom_memory(&f->shape, 0)},
        {"filters", "Number of filters", f->shape.n_layers},
        {"items", "Number of items inserted", f->n_items},
        {"expansion", "Expansion rate", f->shape.expansion != 0 ? (int64_t)f->shape.expansion : -1},
    };
    size_t i = 0, end = sizeof fields / sizeof *fields;
    bool has_labels = c->argc == 2 || c->resp3;

    if (c->argc > 2) {
        while (i < end && !loom_slice_is(c->argv[2], fields[i].option)) i++;
        if (i == end || c->argc > 3) {
            loom_reply_error(c, "ERR Invalid information value");
            return;
        }
        end = i + 1;
    }
    c->host->reply_begin(c, has_labels ? LOOM_REPLY_MAP : LOOM_REPLY_ARRAY, end - i);
    for (; i < end; i++) {
        if (has_labels) loom_reply_status(c, fields[i].label, strlen(fields[i].label));
        if (fields[i].value < 0) loom_reply_null(c);
        else loom_reply_int(c, fields[i].value);
    }
}

static void run_bf_debug(struct loom_call *c)
{
    const struct bloom *f = bf_existing(c);
    struct bloom_layer layer = {0};
    char line[80];

    if (f == NULL) return;
    loom_reply_array(c, 1 + f->shape.n_layers);
    snprintf(line, sizeof line, "size:%" PRIu32, f->n_items);
    loom_reply_bulk(c, line, strlen(line));
    while (layer.number < f->shape.n_layers && bloom_next_layer(&f->shape, &layer)) {
        snprintf(line, sizeof line, "bytes:%" PRIu32 " hashes:%" PRIu32 " capacity:%" PRIu32,
                 layer.end - layer.offset, layer.n_hashes, layer.capacity);
        loom_reply_bulk(c, line, strlen(line));
    }
}

/* ---- copying in chunks ----------------------------------------------------------------------- */

/* The iterator that comes with a chunk is the offset of the next byte plus one. The header has
 * 1. */
static void run_bf_scandump(struct loom_call *c)
{
    const struct bloom *f = bf_existing(c);
    int64_t iterator;

    if (f == NULL || loom_parse_int(c, c->argv[2], &iterator) != 0) return;
    loom_reply_array(c, 2);
    if (iterator == 0) {
        char header[BLOOM_HEADER_BYTES];

        bloom_put_header(f, header);
        loom_reply_int(c, 1);
        loom_reply_bulk(c, header, sizeof header);
    } else if (iterator < 0 || iterator > f->bits.bytes) {
        loom_reply_int(c, 0);
        loom_reply_bulk(c, "", 0);
    } else {
        uint32_t offset = (uint32_t)iterator - 1, rest = f->bits.bytes - offset;
        uint32_t bytes = rest < SCAN_BYTES ? rest : SCAN_BYTES;
        char *chunk = loom_temp_alloc(c, BLOOM_RANGE_HEAD_BYTES + bytes);

        if (chunk == NULL) return;
        bloom_put_range(f, offset, offset + bytes, chunk);
        loom_reply_int(c, iterator + bytes);
        loom_reply_bulk(c, chunk, BLOOM_RANGE_HEAD_BYTES + bytes);
    }
}

#define BAD_CHUNK                                                                                  \
    "ERR received bad data: expected an iterator and a chunk from LoomCache's BF.SCANDUMP"

static int bf_load_header(struct loom_call *c, struct loom_slice chunk)
{
    struct loom_object object;
    struct bloom header;
    int rc = bf_expect_absent(c);

    if (rc != 0) return rc;
    if (!bloom_parse_header(chunk, &header)) return loom_reply_error(c, BAD_CHUNK);
    return bf_store(c, &header, 0, &object);
}

static int bf_load_bits(struct loom_call *c, int64_t iterator, struct loom_slice chunk)
{
    const struct bloom *f = bf_existing(c);
    struct loom_object object;

    if (f == NULL) return LOOM_E_INVALID;
    if (iterator == 0 && chunk.len == 0) return 0; /* This is the last reply of BF.SCANDUMP. */
    if (iterator != bloom_range_end(f, chunk) + 1) return loom_reply_error(c, BAD_CHUNK);
    int rc = loom_object_modify(c, 0, &object);

    if (rc != 0) return rc;
    return bloom_load_range(object.data, object.heap, chunk) == 0 ? 0 : loom_reply_nomem(c);
}

static void run_bf_loadchunk(struct loom_call *c)
{
    int64_t iterator;

    if (loom_parse_int(c, c->argv[2], &iterator) != 0) return;
    int rc = iterator == 1 ? bf_load_header(c, c->argv[3]) : bf_load_bits(c, iterator, c->argv[3]);

    if (rc != 0) return;
    if (iterator != 0) loom_key_notify(c, 0, LOOM_EVENT_MODULE, "bf.loadchunk");
    loom_reply_ok(c);
}

/* ---- the table ------------------------------------------------------------------------------- */

/* clang-format off */
#define READS(more) \
    .flags = (more), \
    .keys = {LOOM_KEY(LOOM_KEY_READ, 1)}, .since = "8.0.0"
#define WRITES(more) \
    .flags = (more), .growth = LOOM_GROWTH_DECLARED, \
    .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}, .since = "8.0.0", LOOM_PERMS(LOOM_PERM_WRITE)

static const struct loom_command definitions[] = {
    {.name = "bf.reserve", .run = run_bf_reserve, .arity = -4, WRITES(0),
     .syntax = "key error-rate capacity [EXPANSION expansion] [NONSCALING]",
     .summary = "Creates an empty Bloom filter."},
    {.name = "bf.add", .run = run_bf_add, .arity = 3, WRITES(LOOM_CMD_FAST), .syntax = "key item",
     .summary = "Adds an item to a Bloom filter, and returns whether it was new.",
     .no_undo_argc = 3},
    {.name = "bf.madd", .run = run_bf_madd, .arity = -3, WRITES(LOOM_CMD_FAST),
     .syntax = "key item [item ...]",
     .summary = "Adds items to a Bloom filter, and returns whether each was new."},
    {.name = "bf.insert", .run = run_bf_insert, .arity = -4, WRITES(0),
     .syntax = "key [CAPACITY capacity] [ERROR error-rate] [EXPANSION expansion] [NOCREATE] "
               "[NONSCALING] ITEMS item [item ...]",
     .summary = "Adds items to a Bloom filter, which it creates with the options if necessary."},
    {.name = "bf.exists", .run = run_bf_exists, .arity = 3, READS(LOOM_CMD_FAST),
     .syntax = "key item",
     .summary = "Returns whether an item may have been added to a Bloom filter."},
    {.name = "bf.mexists", .run = run_bf_mexists, .arity = -3, READS(LOOM_CMD_FAST),
     .syntax = "key item [item ...]",
     .summary = "Returns whether each item may have been added to a Bloom filter."},
    {.name = "bf.card", .run = run_bf_card, .arity = 2, READS(LOOM_CMD_FAST), .syntax = "key",
     .summary = "Returns the number of items that were new when they were added."},
    {.name = "bf.info", .run = run_bf_info, .arity = -2, READS(LOOM_CMD_FAST),
     .syntax = "key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]",
     .summary = "Describes a Bloom filter."},
    {.name = "bf.debug", .run = run_bf_debug, .arity = 2, READS(0), .syntax = "key",
     .summary = "Describes each layer of a Bloom filter."},
    {.name = "bf.scandump", .run = run_bf_scandump, .arity = 3, READS(0), .syntax = "key iterator",
     .summary = "Returns the next chunk of a Bloom filter, for BF.LOADCHUNK."},
    {.name = "bf.loadchunk", .run = run_bf_loadchunk, .arity = 4, WRITES(0),
     .syntax = "key iterator data",
     .summary = "Restores a chunk that BF.SCANDUMP has returned."},
    {0},
};
/* clang-format on */

static const struct loom_command *const tables[] = {definitions, NULL};

const struct loom_command_ops bloom_commands = {
    .struct_size = sizeof bloom_commands,
    LOOM_COMMANDS(tables),
    .type = &bloom_type,
    .group = "bloom",
    .category = "bloom",
    .module_name = "bf",
    .module_version = 20600, /* Clients expect BF.CARD and RESP3 replies from version 2.6.0. */
};
