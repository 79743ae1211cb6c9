/* This file implements the JSON.* commands that write. Each command finds its matches in the old
 * document, collects edits (change.h), and stores the result as its last action. */
#include "change.h"
#include "commands.h"

/* write_store() stores a planned change, if it has edits. A command that can only shrink a document
 * reserves no memory, so that it also works above the memory limit. */
static bool write_store(struct doc_job *job, const struct doc_change *change, bool may_grow,
                        const char *event)
{
    struct loom_call *c = job->call;

    if (job->failed || change->n == 0) return !job->failed;
    if (may_grow && !doc_host_ok(job, loom_key_reserve(c, 0, change->new_bytes))) return false;
    struct loom_slice text = doc_change_apply(job, change);

    if (job->failed || !doc_host_ok(job, loom_value_set(c, 0, &doc_type, text, LOOM_KEEP_TTL)))
        return false;
    loom_key_notify(c, 0, LOOM_EVENT_MODULE, event);
    return true;
}

/* ---- JSON.SET, JSON.MERGE and JSON.MSET ------------------------------------------------------ */

struct set_request {
    struct jsonpath path;
    struct doc_input value;
    bool only_new, only_existing, merges;
};

/* set_add_member() adds the last name of a path without a match to its parent. It returns false if
 * there is no such object. */
static bool set_add_member(struct doc_job *job, const struct set_request *r,
                           struct doc_change *change)
{
    const struct jsonpath_selector *last = r->path.query.last->selectors;
    struct jsonpath_matches parents = {0};
    struct loom_slice value = r->value.text;

    if (!r->path.query.is_singular)
        return doc_fail(job, "ERR wrong static path: the path matches nothing, and only a path of "
                             "single names and indexes can add a member");
    if (last->kind == SELECT_INDEX) return doc_fail(job, "ERR array index out of range");
    if (!jsonpath_find(job, &r->path, change->old, JSONPATH_PARENTS, &parents) || parents.n == 0 ||
        *parents.nodes->at != '{')
        return false;
    if (r->merges && *value.data == 'n') return true;
    if (r->merges) value = doc_merged(job, loom_slice_of("", 0), value);
    struct loom_slice object = doc_value(job, parents.nodes);
    struct doc_text out = {doc_alloc(job, last->name.len + value.len + 2), 0};
    const char *end = object.data + object.len - 1;

    if (object.len > 2) doc_put_byte(&out, ',');
    doc_put(&out, last->name.data, last->name.len);
    doc_put_byte(&out, ':');
    doc_put(&out, value.data, value.len);
    doc_change_add(job, change,
                   (struct doc_edit){end, end, loom_slice_of(out.data, out.len),
                                     parents.nodes->depth + 1 + r->value.depth});
    return true;
}

/* set_add_edits() returns false if a condition is not met or the path has no parent. */
static bool set_add_edits(struct doc_job *job, const struct set_request *r,
                          struct doc_change *change)
{
    struct jsonpath_matches matches = {0};
    struct loom_slice value = r->value.text;

    if (change->old.len == 0) {
        struct doc_node nothing = doc_root(change->old);

        if (r->only_existing) return false;
        if (r->path.query.first != NULL)
            return doc_fail(job, "ERR new objects must be created at the root");
        if (r->merges) value = doc_merged(job, change->old, value);
        doc_change_replace(job, change, &nothing, value, r->value.depth);
        return true;
    }
    if (!jsonpath_find(job, &r->path, change->old, JSONPATH_ALL, &matches)) return false;
    if (matches.n == 0) return !r->only_existing && set_add_member(job, r, change);
    if (r->only_new) return false;
    if (r->merges && *value.data == '{') {
        doc_change_merge(job, change, &matches, value, r->value.depth);
        return true;
    }
    for (size_t i = 0; i < matches.n && !job->failed; i++) {
        struct doc_node *node = &matches.nodes[i];

        if (r->merges && *value.data == 'n' && node->name_bytes > 0)
            doc_change_remove(job, change, node, node);
        else doc_change_replace(job, change, node, value, r->value.depth);
    }
    return true;
}

static void set_run(struct loom_call *c, struct set_request *r)
{
    struct doc_job job = doc_job_of(c);
    struct doc_change change = {0};

    if (!doc_parse_path(&job, 2, &r->path) || !doc_parse_input(&job, c->argv[3], &r->value) ||
        !doc_load(&job, 0, true, &change.old))
        return;
    bool applies = set_add_edits(&job, r, &change);

    if (!doc_change_plan(&job, &change) || !write_store(&job, &change, true, c->name)) return;
    if (applies) loom_reply_ok(c);
    else loom_reply_null(c);
}

static void run_json_set(struct loom_call *c)
{
    struct set_request r = {.only_new = c->argc == 5 && loom_slice_is(c->argv[4], "nx"),
                            .only_existing = c->argc == 5 && loom_slice_is(c->argv[4], "xx")};

    if (c->argc > 4 && !r.only_new && !r.only_existing) loom_reply_syntax_error(c);
    else set_run(c, &r);
}

static void run_json_merge(struct loom_call *c)
{
    set_run(c, &(struct set_request){.merges = true});
}

/* mset_plan() plans the triple with the number `key`, on top of the earlier ones for its key. */
static bool mset_plan(struct doc_job *job, uint32_t key, bool is_first, struct doc_change *change)
{
    struct set_request r = {0};
    struct loom_slice old = {0};

    if (is_first) doc_load(job, key, true, &old);
    else if (doc_spend(job, change->new_bytes * DOC_OUTPUT_STEPS))
        old = doc_change_apply(job, change);
    *change = (struct doc_change){.old = old};
    if (!doc_parse_path(job, 3 * key + 2, &r.path) ||
        !doc_parse_input(job, job->call->argv[3 * key + 3], &r.value))
        return false;
    if (!set_add_edits(job, &r, change)) return doc_fail_path(job, &r.path, "");
    return doc_change_plan(job, change);
}

/* mset_check() runs before a cluster splits the command, and has no access to the keys. */
static void mset_check(struct loom_call *c)
{
    struct doc_job job = doc_job_of(c);
    struct set_request r;

    for (uint32_t arg = 2; arg < c->argc; arg += 3)
        if (!doc_parse_path(&job, arg, &r.path) ||
            !doc_parse_input(&job, c->argv[arg + 1], &r.value))
            return;
    loom_reply_ok(c);
}

static void run_json_mset(struct loom_call *c)
{
    if (c->n_keys == 0) {
        mset_check(c);
        return;
    }
    struct doc_job job = doc_job_of(c);
    const uint32_t n = c->n_keys;
    const uint32_t *first = doc_find_repeats(&job, c->argv + 1, n, 3);
    struct doc_change *changes = doc_alloc(&job, n * sizeof *changes);
    struct loom_slice *texts = doc_alloc(&job, n * sizeof *texts);
    int rc = 0;

    if (job.failed) return;
    for (uint32_t key = 0; key < n; key++)
        if (!mset_plan(&job, key, first[key] == key, &changes[first[key]])) return;
    /* In a dry run, each reservation is cancelled, but the host must see them all. */
    for (uint32_t key = 0; key < n && (rc == 0 || rc == LOOM_E_CANCELLED); key++)
        if (first[key] == key) rc = loom_key_reserve(c, key, changes[key].new_bytes);
    if (rc != 0) return;
    for (uint32_t key = 0; key < n; key++)
        if (first[key] == key) texts[key] = doc_change_apply(&job, &changes[key]);
    if (job.failed) return;
    for (uint32_t key = 0; key < n; key++)
        if (first[key] == key && loom_value_set(c, key, &doc_type, texts[key], LOOM_KEEP_TTL) != 0)
            return;
    for (uint32_t key = 0; key < n; key++) loom_key_notify(c, key, LOOM_EVENT_MODULE, c->name);
    loom_reply_ok(c);
}

/* ---- JSON.DEL and JSON.CLEAR ----------------------------------------------------------------- */

/* write_find() loads the document of a command that has at most max_argc arguments, and finds the
 * matches of its path. */
static bool write_find(struct doc_job *job, uint32_t max_argc, const struct jsonpath *path,
                       struct doc_change *change, struct jsonpath_matches *matches)
{
    if (job->failed) return false;
    if (job->call->argc > max_argc) return doc_host_ok(job, loom_reply_arity_error(job->call));
    return doc_load(job, 0, true, &change->old) &&
           (change->old.len == 0 || jsonpath_find(job, path, change->old, JSONPATH_ALL, matches));
}

static void run_json_del(struct loom_call *c)
{
    struct doc_job job = doc_job_of(c);
    struct jsonpath_matches matches = {0};
    struct doc_change change = {0};
    struct jsonpath path;

    if (!doc_parse_path(&job, 2, &path) || !write_find(&job, 3, &path, &change, &matches)) return;
    if (matches.n > 0 && path.query.first == NULL) {
        loom_key_delete(c, 0);
        loom_key_notify(c, 0, LOOM_EVENT_MODULE, "json.del");
        loom_reply_int(c, 1);
        return;
    }
    for (size_t i = 0; i < matches.n && !job.failed; i++)
        doc_change_remove(&job, &change, &matches.nodes[i], &matches.nodes[i]);
    if (doc_change_plan(&job, &change) && write_store(&job, &change, false, "json.del"))
        loom_reply_int(c, (int64_t)change.n);
}

static void run_json_clear(struct loom_call *c)
{
    struct doc_job job = doc_job_of(c);
    struct jsonpath_matches matches = {0};
    struct doc_change change = {0};
    struct jsonpath path;

    if (!doc_parse_path(&job, 2, &path) || !write_find(&job, 3, &path, &change, &matches)) return;
    if (change.old.len == 0) doc_fail(&job, DOC_NO_KEY);
    for (size_t i = 0; i < matches.n && !job.failed; i++) {
        struct doc_node *node = &matches.nodes[i];
        const char *cleared = *node->at == '[' ? "[]" : *node->at == '{' ? "{}" : "0";
        struct loom_slice text = loom_slice_of(cleared, strlen(cleared));
        struct doc_node empty = doc_root(text);

        if ((doc_is_container(node) || doc_is_number(node)) &&
            !doc_equal(&job, node, &empty, false))
            doc_change_replace(&job, &change, node, text, 0);
    }
    if (doc_change_plan(&job, &change) && write_store(&job, &change, false, c->name))
        loom_reply_int(c, (int64_t)change.n);
}

/* ---- commands with one result for each match ------------------------------------------------- */

/* This struct is the result for one match: a JSON text, an integer, or null. */
struct update_result {
    enum { RESULT_SKIPPED, RESULT_NULL, RESULT_INTEGER, RESULT_TEXT } kind;
    union {
        int64_t integer;
        struct loom_slice text;
    };
};

struct update {
    struct doc_job job;
    struct jsonpath path;
    struct doc_change change;
    /* edit() adds the edits for one match, or skips a match of another type. */
    struct update_result (*edit)(struct update *u, struct doc_node *node);
    const char *other_type; /* The end of the error for a legacy path that changes nothing. */
    uint32_t max_argc;
    bool only_shrinks, is_arithmetic, multiplies, appends;
    /* The remaining fields are the arguments. A list of values has a comma at both ends. */
    struct doc_input value;
    struct doc_number number;
    int64_t n_added, index, stop; /* n_added counts elements or bytes. */
};

static const struct update_result update_skipped = {.kind = RESULT_SKIPPED};

static struct update_result update_integer(int64_t integer)
{
    return (struct update_result){.kind = RESULT_INTEGER, .integer = integer};
}

static struct update_result update_text(struct loom_slice text)
{
    return (struct update_result){.kind = RESULT_TEXT, .text = text};
}

static void update_reply_one(struct update *u, const struct update_result *result)
{
    struct loom_call *c = u->job.call;

    if (!doc_spend(&u->job, result->kind == RESULT_TEXT ? result->text.len * DOC_OUTPUT_STEPS : 0))
        return;
    if (result->kind == RESULT_INTEGER) loom_reply_int(c, result->integer);
    else if (result->kind != RESULT_TEXT) loom_reply_null(c);
    else if (u->is_arithmetic && c->resp3) doc_reply_number(c, result->text);
    else loom_reply_bulk(c, result->text.data, result->text.len);
}

static void update_put_array(const struct update_result *results, size_t n, struct doc_text *out)
{
    doc_put_byte(out, '[');
    for (size_t i = 0; i < n; i++) {
        if (i > 0) doc_put_byte(out, ',');
        if (results[i].kind == RESULT_TEXT) doc_put(out, results[i].text.data, results[i].text.len);
        else doc_put(out, "null", 4);
    }
    doc_put_byte(out, ']');
}

/* A legacy path changes all its matches, and gets the last result. Arithmetic differs: its results
 * are always an array in RESP3, and one JSON text in RESP2. */
static void update_reply(struct update *u, const struct update_result *results, size_t n)
{
    struct loom_call *c = u->job.call;
    struct doc_text out = {0};
    size_t last = n;

    while (last > 0 && results[last - 1].kind == RESULT_SKIPPED) last--;
    if (u->path.is_legacy && last == 0) {
        doc_fail_path(&u->job, &u->path, u->other_type);
    } else if (u->path.is_legacy && !(u->is_arithmetic && c->resp3)) {
        update_reply_one(u, &results[last - 1]);
    } else if (u->is_arithmetic && !c->resp3) {
        update_put_array(results, n, &out);
        out = (struct doc_text){doc_alloc(&u->job, out.len), 0};
        update_put_array(results, n, &out);
        if (out.data != NULL) loom_reply_bulk(c, out.data, out.len);
    } else {
        loom_reply_array(c, n);
        for (size_t i = 0; i < n; i++) update_reply_one(u, &results[i]);
    }
}

static void update_run(struct update *u)
{
    struct doc_job *job = &u->job;
    struct jsonpath_matches matches = {0};

    if (!write_find(job, u->max_argc, &u->path, &u->change, &matches)) return;
    if (u->change.old.len == 0) doc_fail(job, DOC_NO_KEY);
    struct update_result *results = doc_alloc(job, matches.n * sizeof *results);

    for (size_t i = 0; i < matches.n && !job->failed; i++)
        results[i] = u->edit(u, &matches.nodes[i]);
    if (!doc_change_plan(job, &u->change)) return;
    /* Results may point into the old document. An error of the write replaces the reply. */
    update_reply(u, results, matches.n);
    write_store(job, &u->change, !u->only_shrinks, job->call->name);
}

static struct update_result update_toggle(struct update *u, struct doc_node *node)
{
    bool was_true = *node->at == 't';
    struct loom_slice text = was_true ? loom_slice_of("false", 5) : loom_slice_of("true", 4);

    if (!was_true && *node->at != 'f') return update_skipped;
    doc_change_replace(&u->job, &u->change, node, text, 0);
    return u->path.is_legacy ? update_text(text) : update_integer(!was_true);
}

static void run_json_toggle(struct loom_call *c)
{
    struct update u = {.job = doc_job_of(c), .edit = update_toggle, .max_argc = 3};

    u.other_type = " or not a bool";
    if (doc_parse_path(&u.job, 2, &u.path)) update_run(&u);
}

static struct update_result update_number(struct update *u, struct doc_node *node)
{
    if (!doc_is_number(node)) return update_skipped;
    struct loom_slice old = doc_value(&u->job, node);
    struct doc_number x = doc_number_of(old), y = u->number;

    doc_spend(&u->job, 4 * (DOC_VISIT_STEPS + old.len));
    x.is_integer &= y.is_integer;
    x.real = u->multiplies ? x.real * y.real : x.real + y.real;
    if (x.is_integer && (u->multiplies ? __builtin_mul_overflow(x.integer, y.integer, &x.integer)
                                       : __builtin_add_overflow(x.integer, y.integer, &x.integer)))
        doc_fail(&u->job, "ERR result is not a 64-bit integer. Write the argument with a "
                          "fraction, such as 2.0, to get a double");
    if (!isfinite(x.real)) doc_fail(&u->job, "ERR result is not a number");
    char *digits = doc_alloc(&u->job, DOC_NUMBER_TEXT_BYTES);

    if (digits == NULL) return update_skipped;
    struct loom_slice text = loom_slice_of(digits, doc_format_number(x, digits));

    doc_change_replace(&u->job, &u->change, node, text, 0);
    return update_text(text);
}

static void run_json_arithmetic(struct loom_call *c)
{
    struct update u = {.job = doc_job_of(c), .edit = update_number, .max_argc = 4};

    u.other_type = " or does not contains a number"; /* This is the text of Redis. */
    u.is_arithmetic = true;
    u.multiplies = strcmp(c->name, "json.nummultby") == 0;
    if (!doc_parse_path(&u.job, 2, &u.path) || !doc_parse_input(&u.job, c->argv[3], &u.value))
        return;
    struct doc_node operand = doc_root(u.value.text);

    if (doc_is_number(&operand)) u.number = doc_number_of(u.value.text);
    else doc_fail(&u.job, "ERR bad input number");
    update_run(&u);
}

static struct update_result update_string(struct update *u, struct doc_node *node)
{
    if (*node->at != '"') return update_skipped;
    int64_t bytes = doc_string_bytes(&u->job, node);
    struct loom_slice added = loom_slice_of(u->value.text.data + 1, u->value.text.len - 2);

    doc_change_add(&u->job, &u->change, (struct doc_edit){node->end - 1, node->end - 1, added, 0});
    return update_integer(bytes + u->n_added);
}

static void run_json_strappend(struct loom_call *c)
{
    struct update u = {.job = doc_job_of(c), .edit = update_string, .max_argc = 4};

    u.other_type = " or not a string";
    if (c->argc > 4) doc_host_ok(&u.job, loom_reply_arity_error(c));
    if (!doc_parse_path(&u.job, c->argc == 3 ? 3 : 2, &u.path) ||
        !doc_parse_input(&u.job, c->argv[c->argc - 1], &u.value))
        return;
    struct doc_node added = doc_root(u.value.text);

    if (*added.at == '"') u.n_added = doc_string_bytes(&u.job, &added);
    else doc_fail_type(&u.job, "string", &added);
    update_run(&u);
}

/* ---- arrays ---------------------------------------------------------------------------------- */

static struct update_result update_insert(struct update *u, struct doc_node *node)
{
    if (*node->at != '[') return update_skipped;
    int64_t n = doc_count(&u->job, node), index = u->index < 0 ? u->index + n : u->index;
    struct loom_slice text = u->value.text;
    struct doc_node next;
    const char *at;

    if (u->appends) index = n;
    if (index < 0 || index > n) doc_fail(&u->job, "ERR index out of bounds");
    if (index < n && doc_element(&u->job, node, index, &next)) {
        at = next.at;
        text = loom_slice_of(text.data + 1, text.len - 1);
    } else {
        at = node->at + doc_value(&u->job, node).len - 1;
        text = loom_slice_of(text.data + (n == 0), text.len - 1 - (n == 0));
    }
    doc_change_add(&u->job, &u->change,
                   (struct doc_edit){at, at, text, node->depth + 1 + u->value.depth});
    return update_integer(n + u->n_added);
}

/* update_array() runs a command that changes arrays, unless its arguments have failed the job. */
static void update_array(struct update *u)
{
    u->other_type = " or not an array";
    if (doc_parse_path(&u->job, 2, &u->path)) update_run(u);
}

static void update_with_values(struct update *u, uint32_t first_arg)
{
    const struct loom_call *c = u->job.call;
    size_t bytes = 1;

    for (uint32_t i = first_arg; i < c->argc; i++) bytes += c->argv[i].len + 1;
    struct doc_text out = {doc_alloc(&u->job, bytes), 0};

    if (out.data == NULL) return;
    doc_put_byte(&out, ',');
    for (uint32_t i = first_arg, depth; i < c->argc; i++) {
        if (!doc_parse(&u->job, c->argv[i], &out, &depth)) return;
        doc_put_byte(&out, ',');
        if (depth > u->value.depth) u->value.depth = depth;
    }
    u->value.text = loom_slice_of(out.data, out.len);
    u->n_added = c->argc - first_arg;
    u->edit = update_insert;
    u->max_argc = UINT32_MAX;
    update_array(u);
}

static void run_json_arrappend(struct loom_call *c)
{
    update_with_values(&(struct update){.job = doc_job_of(c), .appends = true}, 3);
}

static void run_json_arrinsert(struct loom_call *c)
{
    struct update u = {.job = doc_job_of(c)};

    if (loom_parse_int(c, c->argv[3], &u.index) == 0) update_with_values(&u, 4);
}

/* update_clamp() converts an index, which may count from the end, to the nearest of n elements. */
static int64_t update_clamp(int64_t index, int64_t n)
{
    if (index < 0) index += n;
    return index >= n ? n - 1 : index < 0 ? 0 : index;
}

static struct update_result update_pop(struct update *u, struct doc_node *node)
{
    struct doc_node element;

    if (*node->at != '[') return update_skipped;
    if (!doc_element(&u->job, node, update_clamp(u->index, doc_count(&u->job, node)), &element))
        return (struct update_result){.kind = RESULT_NULL};
    doc_change_remove(&u->job, &u->change, &element, &element);
    return update_text(doc_value(&u->job, &element));
}

static void run_json_arrpop(struct loom_call *c)
{
    struct update u = {.job = doc_job_of(c), .edit = update_pop, .max_argc = 4, .index = -1};

    u.only_shrinks = true;
    if (c->argc < 4 || loom_parse_int(c, c->argv[3], &u.index) == 0) update_array(&u);
}

static struct update_result update_trim(struct update *u, struct doc_node *node)
{
    if (*node->at != '[') return update_skipped;
    int64_t n = doc_count(&u->job, node), i = 0;
    int64_t start = u->index >= n ? n : update_clamp(u->index, n), stop = update_clamp(u->stop, n);
    struct doc_node element, first = {0};

    if (start > stop) start = stop = n;
    DOC_EACH (&u->job, node, element) {
        if (i == 0 || i == stop + 1) first = element;
        if (i == start - 1 || (i == n - 1 && i > stop))
            doc_change_remove(&u->job, &u->change, &first, &element);
        i++;
    }
    return update_integer(n == 0 || start == n ? 0 : stop - start + 1);
}

static void run_json_arrtrim(struct loom_call *c)
{
    struct update u = {.job = doc_job_of(c), .edit = update_trim, .max_argc = 5};

    u.only_shrinks = true;
    if (loom_parse_int(c, c->argv[3], &u.index) == 0 && loom_parse_int(c, c->argv[4], &u.stop) == 0)
        update_array(&u);
}

/* ---- the table ------------------------------------------------------------------------------- */

/* clang-format off */
#define SHRINKS_KEY .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}, .since = "8.0.0"
#define GROWS_KEY .growth = LOOM_GROWTH_DECLARED, SHRINKS_KEY

const struct loom_command doc_write_commands[] = {
    {.name = "json.set", .run = run_json_set, .arity = -4, GROWS_KEY,
     .syntax = "key path value [NX | XX]",
     .summary = "Creates a JSON document, or sets the values at a path."},
    {.name = "json.mset", .run = run_json_mset, .arity = -4, .flags = LOOM_CMD_SPLITS,
     .growth = LOOM_GROWTH_DECLARED, .keys = {LOOM_KEYS_EVERY(LOOM_KEY_UPDATE, 1, 3)},
     .since = "8.0.0", .syntax = "key path value [key path value ...]",
     .summary = "Sets values in several JSON documents."},
    {.name = "json.merge", .run = run_json_merge, .arity = 4, GROWS_KEY, .syntax = "key path value",
     .summary = "Applies a merge patch (RFC 7396) to the JSON values at a path."},
    {.name = "json.del", .run = run_json_del, .arity = -2, SHRINKS_KEY, .syntax = "key [path]",
     .summary = "Deletes JSON values, and returns their number."},
    {.name = "json.forget", .run = run_json_del, .arity = -2, SHRINKS_KEY, .syntax = "key [path]",
     .summary = "Deletes JSON values, like JSON.DEL."},
    {.name = "json.clear", .run = run_json_clear, .arity = -2, SHRINKS_KEY, .syntax = "key [path]",
     .summary = "Empties JSON arrays and objects, and sets numbers to 0."},
    {.name = "json.toggle", .run = run_json_toggle, .arity = 3, GROWS_KEY, .syntax = "key path",
     .summary = "Negates JSON booleans."},
    {.name = "json.numincrby", .run = run_json_arithmetic, .arity = 4, GROWS_KEY,
     .syntax = "key path number", .summary = "Adds a number to JSON numbers."},
    {.name = "json.nummultby", .run = run_json_arithmetic, .arity = 4, GROWS_KEY,
     .syntax = "key path number", .summary = "Multiplies JSON numbers by a number."},
    {.name = "json.strappend", .run = run_json_strappend, .arity = -3, GROWS_KEY,
     .syntax = "key [path] value", .summary = "Appends a string to JSON strings."},
    {.name = "json.arrappend", .run = run_json_arrappend, .arity = -4, GROWS_KEY,
     .syntax = "key path value [value ...]", .summary = "Appends values to JSON arrays."},
    {.name = "json.arrinsert", .run = run_json_arrinsert, .arity = -5, GROWS_KEY,
     .syntax = "key path index value [value ...]",
     .summary = "Inserts values into JSON arrays, before an index."},
    {.name = "json.arrpop", .run = run_json_arrpop, .arity = -2, SHRINKS_KEY,
     .syntax = "key [path [index]]", .summary = "Removes and returns an element of JSON arrays."},
    {.name = "json.arrtrim", .run = run_json_arrtrim, .arity = 5, SHRINKS_KEY,
     .syntax = "key path start stop", .summary = "Trims JSON arrays to a range of indexes."},
    {0},
};
/* clang-format on */
