/* This file implements SORT and SORT_RO. */
#include <string.h>

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/execute.h"
#include "core/command/unit.h"
#include "core/protocol/reply_reader.h"
#include "core/store/object.h"
#include "core/store/pool.h"
#include "core/store/types.h"
#include "plugins/command/common/rdb_value.h"
#include "plugins/common/array_sort.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/common/script_scope.h"
#include "plugins/internal/sort/sort.h"

enum input_kind { INPUT_NONE, INPUT_LIST, INPUT_SET, INPUT_SORTED_SET };

/* An input reads the collection that SORT sorts, and the keys that its patterns name, under the
 * call's partition locks.
 *
 * An input_*() function that returns false has replaced the call's reply with an error.
 * Thread: the thread that runs the call. */
struct sort_input {
    struct call *call;
    enum input_kind kind;
    uint64_t n_elements;
    size_t reply_start; /* Offset at which the call's reply begins. */

    /* The remaining members are private. */
    struct reply elements, nested_reply;
    struct loom_slice next; /* The unread part of elements. */
    struct value_view view;
    bool has_left_slot; /* True once a key in another slot than the sorted key has been used. */
    char *name; /* A buffer of STORE_KEY_MAX bytes, allocated when a pattern first needs it. */
};

#define RDB_LIST 1
#define TOO_LARGE "ERR SORT would need more than 512 MiB"
#define NO_WEIGHT SIZE_MAX

struct sort_item {
    struct loom_slice element;
    double score;
    /* For ALPHA with BY: the weight's offset in weights, or NO_WEIGHT, and its size. */
    size_t weight_at, weight_bytes;
};

struct sort {
    struct sort_input input;
    uint32_t by, store; /* Argument indexes of the BY pattern and the STORE key, or 0. */
    uint32_t n_gets;
    bool descending, alpha, unsorted;
    int64_t offset, count;
    struct sort_item *items;
    struct object_buffer weights, payload;
};

/* ---- options --------------------------------------------------------------------------------- */

static const struct loom_command_option sort_options[] = {
    {"by", 1, ARG_READS_PATTERN | ARG_NEEDS_STAR},
    {"get", 1, ARG_READS_PATTERN},
    {"limit", 2, 0},
    {"store", 1, ARG_STORES_KEY},
    {"asc", 0, 0},
    {"desc", 0, 0},
    {"alpha", 0, 0},
    {0}};

/* sort_option_width() returns the number of arguments that the option at index i takes, including
 * its name. It returns 0 for an invalid option. */
static uint32_t sort_option_width(const struct call *call, uint32_t i)
{
    const struct loom_command_option *option = sort_options;

    while (option->name != NULL && !slice_is(call->argv[i], option->name)) option++;
    if (option->name == NULL || option->n_values >= call->argc - i) return 0;
    return (option->flags & ARG_STORES_KEY) && !(call->command->flags & COMMAND_WRITE)
               ? 0
               : 1 + option->n_values;
}

static bool sort_parse(struct call *call, struct sort *s)
{
    for (uint32_t i = 2, width; i < call->argc; i += width) {
        struct loom_slice word = call->argv[i];

        width = sort_option_width(call, i);
        if (width == 0) return call_syntax_error(call);
        if (slice_is(word, "limit")) {
            if (!call_i64(call, i + 1, &s->offset) || !call_i64(call, i + 2, &s->count))
                return false;
        } else if (slice_is(word, "by")) {
            s->by = i + 1;
            s->unsorted |= memchr(call->argv[s->by].data, '*', call->argv[s->by].len) == NULL;
        } else if (slice_is(word, "get")) {
            s->n_gets++;
        } else if (slice_is(word, "store")) {
            s->store = i + 1;
        } else if (slice_is(word, "alpha")) {
            s->alpha = true;
        } else {
            s->descending = slice_is(word, "desc");
        }
    }
    return true;
}

/* ---- reading the input ----------------------------------------------------------------------- */

#define LOOKUP_WORK_BYTES 4096u
#define WORD(text) {text, sizeof text - 1}

/* input_fail() replies with the error text, or with the out-of-memory error if text is NULL. It
 * returns false. */
static bool input_fail(struct sort_input *s, const char *text)
{
    reply_rewind(s->call->reply, s->reply_start);
    if (text == NULL) call_failed(s->call, LOOM_E_NOMEM);
    else reply_error(s->call->reply, "%s", text);
    return false;
}

/* input_key() resolves a key name, and fails unless the key is in a locked partition. */
static bool input_key(struct sort_input *s, struct loom_slice name, struct store_key *ret)
{
    const struct call *call = s->call;

    if (name.len > STORE_KEY_MAX) return input_fail(s, "ERR key is too long");
    store_key_make(call->store, name, call->session->db, ret);
    if (call->n_partitions != 0 && !s->has_left_slot &&
        ret->slot != store_slot(call->store, call->argv[1], call->session->db)) {
        s->has_left_slot = true;
        call_note_cross_slot(call, call->store, call->session->db);
    }
    if (call_covers(call, ret->partition)) return true;
    return input_fail(s, "ERR SORT cannot access a key in a different Raft group than the sorted "
                         "key: give both keys the same {hash tag}");
}

static bool input_is(loom_entry *e, const char *type_name)
{
    const struct loom_type *type = value_type(e);

    return type != NULL && slice_equal_text(types_id(type), type_name);
}

/* input_run() runs a nested command on one key. The reply is contiguous, because the plugin API
 * copies values into it. */
static bool input_run(struct sort_input *s, const struct store_key *key, uint32_t argc,
                      const struct loom_slice *argv, struct reply *to)
{
    struct call call = *s->call;
    uint64_t n_nomem = call.executor->n_nomem;

    call.command = command_find(argv[0]);
    call.argc = argc;
    call.argv = argv;
    call.blobs = NULL;
    call.keys = key;
    call.n_keys = 1;
    call.reply = to;
    call.locked = call.detached = call.suppress_events = true;
    reply_begin(to, 2, 0);
    execute_locked(call.executor, &call);
    if (to->failed != REPLY_NO_FAILURE || call.executor->n_nomem != n_nomem)
        return input_fail(s, NULL);
    if (to->at[0] != '-') return true;
    to->at[to->bytes - 2] = '\0';
    return input_fail(s, to->at + 1);
}

/* take_bulk() parses one RESP2 bulk string. For a null, the result's `at` is NULL. */
static struct loom_slice take_bulk(struct loom_slice *rest)
{
    const struct reply_token bulk = reply_read(rest);

    ASSERT(reply_token_is_valid(bulk));
    return bulk.type == '_' ? slice_of(NULL, 0) : bulk.text;
}

/* input_open() reads all elements of the key in argument 1. Call input_close() even if it
 * fails. */
static bool input_open(struct sort_input *s, struct call *call)
{
    static const struct {
        const char *type;
        struct loom_slice command;
        uint32_t argc;
    } readers[] = {[INPUT_LIST] = {"list", WORD("lrange"), 4},
                   [INPUT_SET] = {"set", WORD("smembers"), 2},
                   [INPUT_SORTED_SET] = {"zset", WORD("zrange"), 4}};
    struct store_key key;

    *s = (struct sort_input){.call = call, .reply_start = call->reply->bytes};
    if (!input_key(s, call->argv[1], &key)) return false;
    loom_entry *e = partition_find(&key, STORE_PEEK);

    if (e == NULL) return true;
    for (enum input_kind kind = INPUT_LIST; kind <= INPUT_SORTED_SET; kind++)
        if (input_is(e, readers[kind].type)) s->kind = kind;
    if (s->kind == INPUT_NONE) return input_fail(s, CALL_WRONGTYPE);
    const struct loom_slice argv[] = {readers[s->kind].command, call->argv[1], WORD("0"),
                                      WORD("-1")};

    if (!input_run(s, &key, readers[s->kind].argc, argv, &s->elements)) return false;
    s->next = (struct loom_slice){s->elements.at, s->elements.bytes};
    s->n_elements = reply_read(&s->next).n_elements;
    return true;
}

static void input_close(struct sort_input *s)
{
    value_release(&s->view);
    reply_free(&s->elements);
    reply_free(&s->nested_reply);
    mem_free(MEM_BUFFER, s->name);
}

/* input_next() returns the next of the n_elements elements, in the type's own order. The slice is
 * valid until input_close(). */
static struct loom_slice input_next(struct sort_input *s) { return take_bulk(&s->next); }

/* input_read() reads a string value, or a hash field if field.data is not NULL. */
static bool input_read(struct sort_input *s, struct loom_slice name, struct loom_slice field,
                       struct loom_slice *ret)
{
    struct store_key key;

    if (!input_key(s, name, &key)) return false;
    loom_entry *e = partition_find(&key, field.data == NULL ? STORE_READ : STORE_PEEK);

    if (e == NULL || !(field.data == NULL ? call_is_string(e) : input_is(e, "hash"))) return true;
    if (field.data == NULL) {
        int rc = value_read(key.partition, e, &s->view);

        if (rc != 0) return input_fail(s, rc == LOOM_E_IO ? CALL_IOERR : NULL);
        *ret = slice_of(s->view.bytes > 0 ? s->view.at : "", s->view.bytes);
        return true;
    }
    if (!input_run(s, &key, 3, (struct loom_slice[]){WORD("hget"), name, field}, &s->nested_reply))
        return false;
    *ret = take_bulk(&(struct loom_slice){s->nested_reply.at, s->nested_reply.bytes});
    return true;
}

/* input_lookup() returns the value that a pattern such as "weight_*", "object_*->field" or "#"
 * names for an element. ret->data is NULL if the key is missing or has another type. The slice is
 * valid until the next call. */
static bool input_lookup(struct sort_input *s, struct loom_slice pattern, struct loom_slice element,
                         struct loom_slice *ret)
{
    const char *star = memchr(pattern.data, '*', pattern.len), *end = pattern.data + pattern.len;
    struct loom_slice field = {NULL, 0};

    if (unit_charge(LOOKUP_WORK_BYTES + pattern.len + element.len + s->view.bytes)) return false;
    value_release(&s->view);
    s->view = (struct value_view){0};
    *ret = slice_is(pattern, "#") ? element : field;
    if (star == NULL) return true;
    const char *arrow = memmem(star, (size_t)(end - star), "->", 2);

    if (arrow != NULL && arrow + 2 < end) {
        field = slice_of(arrow + 2, (size_t)(end - arrow - 2));
        end = arrow;
    }
    size_t before = (size_t)(star - pattern.data), after = (size_t)(end - star - 1);

    if (before + element.len + after > STORE_KEY_MAX) return true;
    if (s->name == NULL && (s->name = mem_alloc(MEM_BUFFER, STORE_KEY_MAX)) == NULL)
        return input_fail(s, NULL);
    memcpy(s->name, pattern.data, before);
    memcpy(s->name + before, element.data, element.len);
    memcpy(s->name + before + element.len, star + 1, after);
    return input_read(s, slice_of(s->name, before + element.len + after), field, ret);
}

/* input_restore() atomically replaces a key's value with a RESTORE payload. An empty payload
 * deletes the key. */
static bool input_restore(struct sort_input *s, struct loom_slice key, struct loom_slice payload)
{
    const struct loom_slice restore[] = {WORD("restore"), key, WORD("0"), payload, WORD("replace")};
    const struct loom_slice del[] = {WORD("del"), key};
    struct store_key made;

    if (!input_key(s, key, &made)) return false;
    if (payload.len == 0) return input_run(s, &made, 2, del, &s->nested_reply);
    if (types_find_id(slice_of_text("list")) == NULL)
        return input_fail(s,
                          "ERR SORT with STORE needs the bundled plugin lists, which is disabled");
    if (!input_run(s, &made, 5, restore, &s->nested_reply)) return false;
    observer_event(&made, LOOM_EVENT_LIST, "sortstore");
    return true;
}

/* ---- the order ------------------------------------------------------------------------------- */

static bool sort_buffer_fits(struct sort *s, const struct object_buffer *buffer)
{
    struct call *call = s->input.call;
    uint64_t max_bytes =
        s->store == 0
            ? 0
            : (uint64_t)LOAD_RELAXED(store_pool(call->store, call->session->db)->max_bytes);

    if (buffer->failed) return input_fail(&s->input, NULL);
    if (max_bytes != 0 && buffer->bytes > max_bytes) return call_failed(call, LOOM_E_NOSPACE);
    return buffer->bytes <= STORE_VALUE_MAX || input_fail(&s->input, TOO_LARGE);
}

static bool sort_weigh(struct sort *s, struct sort_item *item)
{
    struct loom_slice weight = item->element;

    if (s->by != 0 && !input_lookup(&s->input, s->input.call->argv[s->by], item->element, &weight))
        return false;
    if (weight.data == NULL || (s->alpha && s->by == 0)) return true;
    if (!s->alpha)
        return loom_slice_to_double(weight, &item->score) ||
               input_fail(&s->input, "ERR One or more scores can't be converted into double");
    item->weight_at = s->weights.bytes;
    item->weight_bytes = weight.len;
    if (weight.len > 0) object_buffer_write(&s->weights.writer, weight.data, weight.len);
    /* The extra byte gives an empty weight a valid address. */
    object_buffer_write(&s->weights.writer, "", 1);
    return sort_buffer_fits(s, &s->weights);
}

/* Items compare equal only if their elements are equal, so every sorting algorithm gives the same
 * reply. */
static inline int sort_compare(const void *left, const void *right, void *weights)
{
    const struct sort_item *a = left, *b = right;
    int order = (a->score > b->score) - (a->score < b->score);

    if (order == 0) order = (a->weight_at != NO_WEIGHT) - (b->weight_at != NO_WEIGHT);
    if (order == 0 && a->weight_at != NO_WEIGHT)
        order = slice_compare(loom_slice_of((char *)weights + a->weight_at, a->weight_bytes),
                              loom_slice_of((char *)weights + b->weight_at, b->weight_bytes));
    if (order != 0) return order;
    return slice_compare(a->element, b->element);
}

/* sort_arrange() sorts the items in ascending order. */
static bool sort_arrange(struct sort *s)
{
    uint64_t n = s->input.n_elements;

    if (n == 0) return true;
    /* A set has no order to keep or reverse. It is sorted anyway if the result is stored or
     * returned to a script, so that the result is deterministic. */
    if (s->unsorted && s->input.kind == INPUT_SET) {
        s->unsorted = s->store == 0 && !s->input.call->is_from_script;
        s->descending &= !s->unsorted;
        s->alpha = true;
        s->by = 0;
    }
    s->items = mem_alloc(MEM_BUFFER, n * sizeof *s->items);
    if (s->items == NULL) return input_fail(&s->input, NULL);
    for (uint64_t i = 0; i < n; i++) {
        s->items[i] = (struct sort_item){.element = input_next(&s->input), .weight_at = NO_WEIGHT};
        if (!s->unsorted && !sort_weigh(s, &s->items[i])) return false;
    }
    const struct array_order order = {sizeof *s->items, .compare_with = sort_compare,
                                      .arg = s->weights.at, .charge = charge_unit};

    if (!s->unsorted) array_introsort(order, (char *)s->items, n);
    return !unit_charge(0);
}

/* ---- the result ------------------------------------------------------------------------------ */

static bool sort_put(struct sort *s, struct loom_slice value)
{
    struct reply *reply = s->input.call->reply;

    if (s->store != 0) {
        rdb_write_string(&s->payload.writer, value);
        return sort_buffer_fits(s, &s->payload);
    }
    if (value.data == NULL) reply_null(reply);
    else reply_bulk(reply, value.data, value.len);
    if (reply->bytes - s->input.reply_start > STORE_VALUE_MAX)
        return input_fail(&s->input, TOO_LARGE);
    return reply->failed == REPLY_NO_FAILURE;
}

static bool sort_put_item(struct sort *s, struct loom_slice element)
{
    const struct call *call = s->input.call;
    struct loom_slice value;

    if (s->n_gets == 0) return sort_put(s, element);
    for (uint32_t i = 2; i < call->argc; i += sort_option_width(call, i))
        if (slice_is(call->argv[i], "get") &&
            !(input_lookup(&s->input, call->argv[i + 1], element, &value) && sort_put(s, value)))
            return false;
    return true;
}

static void sort_store(struct sort *s, uint64_t n_values)
{
    static const char tail[RDB_TAIL_BYTES];
    struct call *call = s->input.call;

    object_buffer_write(&s->payload.writer, tail, sizeof tail);
    if (!sort_buffer_fits(s, &s->payload)) return;
    size_t bytes = n_values > 0 ? rdb_seal(s->payload.at, s->payload.bytes - sizeof tail, 0) : 0;

    if (input_restore(&s->input, call->argv[s->store], slice_of(s->payload.at, bytes)))
        reply_int(call->reply, (int64_t)n_values);
}

static void sort_reply(struct sort *s)
{
    uint64_t n = s->input.n_elements, first = s->offset > 0 ? (uint64_t)s->offset : 0;
    uint64_t count = first < n ? n - first : 0;

    if (s->count >= 0 && (uint64_t)s->count < count) count = (uint64_t)s->count;
    uint64_t n_values = count * (s->n_gets > 0 ? s->n_gets : 1);

    if (s->store == 0) {
        reply_array(s->input.call->reply, n_values);
    } else {
        rdb_write_byte(&s->payload.writer, RDB_LIST);
        rdb_write_length(&s->payload.writer, n_values);
    }
    for (uint64_t i = first; i < first + count; i++)
        if (!sort_put_item(s, s->items[s->descending ? n - 1 - i : i].element)) return;
    if (s->store != 0) sort_store(s, n_values);
}

static void run_sort(struct call *call)
{
    struct sort s = {.count = -1, .weights = OBJECT_BUFFER, .payload = OBJECT_BUFFER};

    if (!sort_parse(call, &s)) return;
    if (input_open(&s.input, call) && sort_arrange(&s)) sort_reply(&s);
    input_close(&s.input);
    mem_free(MEM_BUFFER, s.items);
    mem_free(MEM_BUFFER, s.weights.at);
    mem_free(MEM_BUFFER, s.payload.at);
}

/* ---- the table ------------------------------------------------------------------------------- */

#define LIKE_A_SCRIPT (COMMAND_SCRIPT | COMMAND_ALL_KEYS)
#define SYNTAX "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA]"

static const struct loom_key_spec sort_keys[LOOM_KEY_SPECS_MAX] = {
    LOOM_KEY(LOOM_KEY_READ, 1),
    {.access = LOOM_KEY_OVERWRITE, .first = 1, .last = 1, .search_from = 2, .keyword = "store"}};

const struct command sort_commands[] = {
    CMD_DEF("sort", run_sort, -2, COMMAND_WRITE | COMMAND_GROWS | COMMAND_EXPANDS | LIKE_A_SCRIPT,
            "generic", "1.0.0", SYNTAX " [STORE destination]",
            "Sorts the elements of a list, set or sorted set, and returns or stores them.",
            CMD_KEYS(1, -1, 1), .key_groups = sort_keys,
            .acl.categories = LOOM_CATEGORY_DANGEROUS | LOOM_CATEGORY_LIST | LOOM_CATEGORY_SET |
                              LOOM_CATEGORY_SORTEDSET,
            .excluded_categories = LOOM_CATEGORY_KEYSPACE, .shape = SHAPE_KEY_PATTERNS,
            .options = sort_options),
    CMD_DEF("sort_ro", run_sort, -2, COMMAND_READ | LIKE_A_SCRIPT, "generic", "7.0.0", SYNTAX,
            "Returns the sorted elements of a list, set or sorted set.", CMD_KEYS(1, 1, 1),
            .acl.categories = LOOM_CATEGORY_DANGEROUS | LOOM_CATEGORY_LIST | LOOM_CATEGORY_SET |
                              LOOM_CATEGORY_SORTEDSET,
            .excluded_categories = LOOM_CATEGORY_KEYSPACE, .shape = SHAPE_KEY_PATTERNS,
            .options = sort_options),
    {0},
};
