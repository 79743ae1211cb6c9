/* This file implements the JSON.* commands that only read. */
#include "commands.h"

/* ---- JSON.GET and JSON.MGET ------------------------------------------------------------------ */

/* This struct is the reply for one document, before it is written. */
struct get_result {
    const struct jsonpath *paths;
    size_t n_paths, *ends; /* The matches of path i end at the index ends[i]. */
    bool is_legacy;        /* Each path has one match, which is not put into an array. */
    bool has_names;        /* The reply is an object with a member for each path. */
    struct jsonpath_matches matches;
};

struct get_format {
    struct loom_slice indent, newline, space;
};

/* get_begin_text() replaces the measurement in *out with space for that text. */
static bool get_begin_text(struct doc_job *job, struct doc_text *out)
{
    if (out->len > LOOM_STRING_MAX_BYTES)
        return doc_fail(job, "ERR reply too large: the limit is %llu bytes", LOOM_STRING_MAX_BYTES);
    doc_spend(job, out->len * (DOC_OUTPUT_STEPS - 1));
    *out = (struct doc_text){doc_alloc(job, out->len), 0};
    return out->data != NULL;
}

static void get_put_name(struct doc_text *out, struct loom_slice path)
{
    doc_put_byte(out, '"');
    for (size_t i = 0; i < path.len; i++) {
        if (path.data[i] & 0x80) doc_put_byte(out, path.data[i]);
        else doc_put_char(out, (uint32_t)path.data[i]);
    }
    doc_put(out, "\":", 2);
}

static void get_put_result(struct doc_job *job, const struct get_result *r, struct doc_text *out)
{
    for (size_t path = 0, i = 0; path < r->n_paths; path++) {
        if (r->has_names) {
            doc_put_byte(out, path == 0 ? '{' : ',');
            get_put_name(out, r->paths[path].text);
        }
        if (!r->is_legacy) doc_put_byte(out, '[');
        for (; i < r->ends[path] && !job->failed; i++) {
            struct doc_node *node = &r->matches.nodes[i];

            doc_put(out, node->at, doc_value(job, node).len);
            if (i + 1 < r->ends[path]) doc_put_byte(out, ',');
        }
        if (!r->is_legacy) doc_put_byte(out, ']');
    }
    if (r->has_names) doc_put_byte(out, '}');
}

/* get_text() returns the minified reply. */
static struct loom_slice get_text(struct doc_job *job, const struct get_result *r)
{
    struct doc_text out = {0};

    if (r->is_legacy && !r->has_names) return doc_value(job, r->matches.nodes);
    get_put_result(job, r, &out);
    if (get_begin_text(job, &out)) get_put_result(job, r, &out);
    return loom_slice_of(out.data, out.len);
}

static void get_put_line(const struct get_format *format, size_t depth, struct doc_text *out)
{
    doc_put(out, format->newline.data, format->newline.len);
    if (out->data == NULL || format->indent.len == 0) out->len += depth * format->indent.len;
    else
        while (depth-- > 0) doc_put(out, format->indent.data, format->indent.len);
}

static void get_put_formatted(struct doc_job *job, struct loom_slice text,
                              const struct get_format *format, struct doc_text *out)
{
    size_t depth = 0;

    for (const char *at = text.data, *end; at < text.data + text.len; at = end) {
        bool opens = *at == '[' || *at == '{', is_empty = opens && (at[1] == ']' || at[1] == '}');

        end = *at == '"' ? doc_string_end(at) : at + 1 + is_empty;
        if (out->len > LOOM_STRING_MAX_BYTES || !doc_spend(job, (uint64_t)(end - at) * 2)) return;
        if (*at == ']' || *at == '}') get_put_line(format, --depth, out);
        doc_put(out, at, (size_t)(end - at));
        if (*at == ':') doc_put(out, format->space.data, format->space.len);
        else if (*at == ',' || (opens && !is_empty)) get_put_line(format, depth += opens, out);
    }
}

/* get_parse_arguments() reads the options, which may stand between the paths. A repeated path is
 * left out, because it would repeat a name in the reply. */
static bool get_parse_arguments(struct doc_job *job, struct get_format *format,
                                struct get_result *r)
{
    const struct loom_call *c = job->call;
    struct loom_slice *texts = doc_alloc(job, c->argc * sizeof *texts);
    uint32_t n = 0;

    if (texts == NULL) return false;
    for (uint32_t i = 2; i < c->argc; i++) {
        struct loom_slice *option = loom_slice_is(c->argv[i], "indent")    ? &format->indent
                                    : loom_slice_is(c->argv[i], "newline") ? &format->newline
                                    : loom_slice_is(c->argv[i], "space")   ? &format->space
                                                                           : NULL;

        if (option != NULL && ++i == c->argc) return doc_fail(job, "ERR syntax error");
        if (option != NULL) *option = c->argv[i];
        else if (!loom_slice_is(c->argv[i], "noescape")) texts[n++] = c->argv[i];
    }
    if (n == 0) texts[n++] = loom_slice_of(".", 1);
    const uint32_t *first = doc_find_repeats(job, texts, n, 1);
    struct jsonpath *paths = doc_alloc(job, n * sizeof *paths);

    *r = (struct get_result){.paths = paths, .is_legacy = true, .has_names = n > 1};
    r->ends = doc_alloc(job, n * sizeof *r->ends);
    for (uint32_t i = 0; i < n && !job->failed; i++)
        if (first[i] == i && jsonpath_parse(job, texts[i], &paths[r->n_paths]))
            r->is_legacy &= paths[r->n_paths++].is_legacy;
    return !job->failed;
}

static void run_json_get(struct loom_call *c)
{
    struct doc_job job = doc_job_of(c);
    struct get_format format = {0};
    struct get_result r = {0};
    struct loom_slice text;
    struct doc_text out = {0};

    if (!get_parse_arguments(&job, &format, &r) || !doc_load(&job, 0, true, &text)) return;
    if (text.len == 0) {
        loom_reply_null(c);
        return;
    }
    for (size_t i = 0; i < r.n_paths && !job.failed; i++) {
        jsonpath_find(&job, &r.paths[i], text, r.is_legacy ? JSONPATH_FIRST : JSONPATH_ALL,
                      &r.matches);
        r.ends[i] = r.matches.n;
        if (r.is_legacy && r.matches.n == i) doc_fail_path(&job, &r.paths[i], "");
    }
    if (!job.failed) text = get_text(&job, &r);
    if (!job.failed && format.indent.len + format.newline.len + format.space.len > 0) {
        get_put_formatted(&job, text, &format, &out);
        if (get_begin_text(&job, &out)) get_put_formatted(&job, text, &format, &out);
        text = loom_slice_of(out.data, out.len);
    }
    if (!job.failed) loom_reply_bulk(c, text.data, text.len);
}

static void run_json_mget(struct loom_call *c)
{
    struct doc_job job = doc_job_of(c);
    const uint32_t *first = doc_find_repeats(&job, c->argv + 1, c->n_keys, 1);
    struct jsonpath path;

    if (first == NULL || !doc_parse_path(&job, c->argc - 1, &path)) return;
    struct get_result r = {.paths = &path, .n_paths = 1, .is_legacy = path.is_legacy};

    r.ends = &r.matches.n;
    loom_reply_array(c, c->n_keys);
    for (uint32_t key = 0; key < c->n_keys && !loom_reply_is_full(c); key++) {
        struct loom_slice text = {0};

        r.matches.n = 0;
        if (!loom_key_has_type(c, key, &doc_type)) loom_key_stat(c, key, LOOM_LOOKUP_READ, NULL);
        else if (doc_load(&job, key, first[key] == key, &text))
            jsonpath_find(&job, &path, text, r.is_legacy ? JSONPATH_FIRST : JSONPATH_ALL,
                          &r.matches);
        bool has_value = text.len > 0 && (r.matches.n > 0 || !r.is_legacy);

        if (has_value && !job.failed) text = get_text(&job, &r);
        if (job.failed) return;
        if (has_value) loom_reply_bulk(c, text.data, text.len);
        else loom_reply_null(c);
    }
}

/* ---- commands with one reply for each match -------------------------------------------------- */

enum read_absence { ABSENT_FAILS, ABSENT_IS_NULL, ABSENT_IS_EMPTY };

struct read_command {
    /* reply() writes the reply for one match, unless the job fails. */
    void (*reply)(struct doc_job *job, struct doc_node *node, const struct read_command *command);
    uint32_t path_arg;
    const char *type; /* The type that reply() needs, or NULL for any. */
    /* The replies for a missing key with either kind of path, and for a legacy path without a
     * match. */
    enum read_absence no_key, legacy_no_key, legacy_no_match;
    bool is_wrapped;       /* The whole reply is the only element of an array. */
    struct doc_node value; /* This field and the next two are the arguments of JSON.ARRINDEX. */
    int64_t start, stop;
};

static void read_matches(struct doc_job *job, const struct read_command *command,
                         const struct jsonpath *path, const struct jsonpath_matches *matches)
{
    if (!path->is_legacy) loom_reply_array(job->call, matches->n);
    for (size_t i = 0; i < matches->n && !job->failed && !loom_reply_is_full(job->call); i++) {
        struct doc_node *node = &matches->nodes[i];
        bool fits = command->type == NULL || strcmp(doc_type_name(job, node), command->type) == 0;

        if (job->failed) return;
        if (fits) command->reply(job, node, command);
        else if (path->is_legacy) doc_fail_type(job, command->type, node);
        else loom_reply_null(job->call);
    }
}

static void read_run(struct doc_job *job, const struct read_command *command)
{
    struct loom_call *c = job->call;
    struct jsonpath_matches matches = {0};
    struct loom_slice text;
    struct jsonpath path;

    if (!doc_parse_path(job, command->path_arg, &path) || !doc_load(job, 0, true, &text)) return;
    if (text.len > 0 &&
        !jsonpath_find(job, &path, text, path.is_legacy ? JSONPATH_FIRST : JSONPATH_ALL, &matches))
        return;
    enum read_absence absence = text.len > 0     ? command->legacy_no_match
                                : path.is_legacy ? command->legacy_no_key
                                                 : command->no_key;

    if (command->is_wrapped) loom_reply_array(c, 1);
    if (text.len > 0 && (matches.n > 0 || !path.is_legacy))
        read_matches(job, command, &path, &matches);
    else if (absence == ABSENT_IS_NULL) loom_reply_null(c);
    else if (absence == ABSENT_IS_EMPTY && path.is_legacy) loom_reply_int(c, 0);
    else if (absence == ABSENT_IS_EMPTY) loom_reply_array(c, 0);
    else if (text.len == 0) doc_fail(job, DOC_NO_KEY);
    else doc_fail_path(job, &path, "");
}

/* read_simple() runs a command whose last argument is an optional path. */
static void read_simple(struct loom_call *c, struct read_command command)
{
    struct doc_job job = doc_job_of(c);

    if (command.path_arg == 0) command.path_arg = 2;
    if (c->argc > command.path_arg + 1) loom_reply_arity_error(c);
    else read_run(&job, &command);
}

static void read_reply_length(struct doc_job *job, struct doc_node *node,
                              const struct read_command *command)
{
    int64_t n = *node->at == '"' ? doc_string_bytes(job, node) : doc_count(job, node);

    (void)command;
    if (!job->failed) loom_reply_int(job->call, n);
}

static void read_reply_memory(struct doc_job *job, struct doc_node *node,
                              const struct read_command *command)
{
    size_t bytes = doc_value(job, node).len;

    (void)command;
    if (!job->failed) loom_reply_int(job->call, (int64_t)bytes);
}

static void read_reply_type(struct doc_job *job, struct doc_node *node,
                            const struct read_command *command)
{
    const char *name = doc_type_name(job, node);

    (void)command;
    if (!job->failed) loom_reply_bulk(job->call, name, strlen(name));
}

static void read_reply_string(struct doc_job *job, struct loom_slice string)
{
    struct doc_text out = {0};

    if (!doc_spend(job, string.len * DOC_OUTPUT_STEPS)) return;
    if (memchr(string.data, '\\', string.len) == NULL) {
        loom_reply_bulk(job->call, string.data + 1, string.len - 2);
    } else if ((out.data = doc_alloc(job, string.len)) != NULL) {
        doc_unescape(string, &out);
        loom_reply_bulk(job->call, out.data, out.len);
    }
}

static void read_reply_names(struct doc_job *job, struct doc_node *node,
                             const struct read_command *command)
{
    int64_t n = doc_count(job, node);
    struct doc_node member;

    (void)command;
    if (!job->failed) loom_reply_array(job->call, (uint64_t)n);
    DOC_EACH (job, node, member) read_reply_string(job, doc_name(&member));
}

static void read_reply_resp(struct doc_job *job, struct doc_node *node,
                            const struct read_command *command)
{
    struct loom_call *c = job->call;
    struct doc_node child = {0};

    if (!doc_is_container(node)) {
        struct loom_slice text = doc_value(job, node);

        if (!doc_spend(job, DOC_VISIT_STEPS + text.len * DOC_OUTPUT_STEPS)) return;
        if (*node->at == '"') read_reply_string(job, text);
        else if (*node->at == 'n') loom_reply_null(c);
        else if (doc_is_number(node)) doc_reply_number(c, text);
        else loom_reply_status(c, text.data, text.len);
        return;
    }
    int64_t n = doc_count(job, node);

    if (job->failed) return;
    loom_reply_array(c, (uint64_t)(*node->at == '{' ? 2 * n + 1 : n + 1));
    loom_reply_status(c, node->at, 1);
    DOC_EACH (job, node, child) {
        if (loom_reply_is_full(c)) doc_host_ok(job, LOOM_E_LIMIT);
        if (child.name_bytes > 0) read_reply_string(job, doc_name(&child));
        read_reply_resp(job, &child, command);
    }
    if (!job->failed && n > 0) node->end = child.end + 1;
}

/* A start beyond the array means its last element, and the stop 0 means its end. */
static void read_reply_index(struct doc_job *job, struct doc_node *node,
                             const struct read_command *command)
{
    int64_t n = doc_count(job, node), i = 0, found = -1;
    int64_t start = command->start < 0 ? command->start + n : command->start;
    int64_t stop = command->stop <= 0 ? command->stop + n : command->stop;
    struct doc_node element, value = command->value;

    DOC_EACH (job, node, element) {
        if (i < stop && (i >= start || i == n - 1) && doc_equal(job, &element, &value, true))
            found = i;
        if (found >= 0 || ++i >= stop) break;
    }
    if (!job->failed) loom_reply_int(job->call, found);
}

static void run_json_arrindex(struct loom_call *c)
{
    struct read_command command = {.reply = read_reply_index, .path_arg = 2, .type = "array"};
    struct doc_job job = doc_job_of(c);
    struct doc_input input;

    if (c->argc > 6) doc_host_ok(&job, loom_reply_arity_error(c));
    if (!doc_parse_input(&job, c->argv[3], &input) ||
        (c->argc > 4 && loom_parse_int(c, c->argv[4], &command.start) != 0) ||
        (c->argc > 5 && loom_parse_int(c, c->argv[5], &command.stop) != 0))
        return;
    command.value = doc_root(input.text);
    read_run(&job, &command);
}

/* clang-format off */
static void run_json_type(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_type, .no_key = ABSENT_IS_NULL,
        .legacy_no_key = ABSENT_IS_NULL, .legacy_no_match = ABSENT_IS_NULL,
        .is_wrapped = c->resp3});
}

static void run_json_strlen(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_length, .type = "string",
        .legacy_no_key = ABSENT_IS_NULL});
}

static void run_json_arrlen(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_length, .type = "array",
        .legacy_no_key = ABSENT_IS_NULL});
}

static void run_json_objlen(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_length, .type = "object",
        .legacy_no_key = ABSENT_IS_NULL, .legacy_no_match = ABSENT_IS_NULL});
}

static void run_json_objkeys(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_names, .type = "object",
        .legacy_no_key = ABSENT_IS_NULL, .legacy_no_match = ABSENT_IS_NULL});
}

static void run_json_resp(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_resp, .no_key = ABSENT_IS_NULL,
        .legacy_no_key = ABSENT_IS_NULL});
}

static void run_json_debug_memory(struct loom_call *c)
{
    read_simple(c, (struct read_command){.reply = read_reply_memory, .path_arg = 3,
        .no_key = ABSENT_IS_EMPTY, .legacy_no_key = ABSENT_IS_EMPTY});
}

/* ---- the table ------------------------------------------------------------------------------- */

#define READS_KEY(index) .keys = {LOOM_KEY(LOOM_KEY_READ, index)}, .since = "8.0.0"

static const struct loom_command debug_commands[] = {
    {.name = "json.debug|memory", .run = run_json_debug_memory, .arity = -3, READS_KEY(2),
     .syntax = "key [path]", .summary = "Returns the size of JSON values in bytes."},
    {.name = "json.debug|help", .arity = 2, .since = "8.0.0",
     .summary = "Lists the subcommands."},
    {0},
};

const struct loom_command doc_read_commands[] = {
    {.name = "json.get", .run = run_json_get, .arity = -2, READS_KEY(1),
     .syntax = "key [INDENT indent] [NEWLINE newline] [SPACE space] [path [path ...]]",
     .summary = "Returns the values at one or more paths, as JSON."},
    {.name = "json.mget", .run = run_json_mget, .arity = -3, .flags = LOOM_CMD_SPLITS,
     .keys = {LOOM_KEYS(LOOM_KEY_READ, 1, -2)}, .since = "8.0.0", .syntax = "key [key ...] path",
     .summary = "Returns the values at a path in several documents, as JSON."},
    {.name = "json.type", .run = run_json_type, .arity = -2, READS_KEY(1), .syntax = "key [path]",
     .summary = "Returns the types of JSON values."},
    {.name = "json.strlen", .run = run_json_strlen, .arity = -2, READS_KEY(1),
     .syntax = "key [path]", .summary = "Returns the lengths of JSON strings in bytes."},
    {.name = "json.arrlen", .run = run_json_arrlen, .arity = -2, READS_KEY(1),
     .syntax = "key [path]", .summary = "Returns the lengths of JSON arrays."},
    {.name = "json.arrindex", .run = run_json_arrindex, .arity = -4, READS_KEY(1),
     .syntax = "key path value [start [stop]]",
     .summary = "Returns the first index of a value in JSON arrays."},
    {.name = "json.objlen", .run = run_json_objlen, .arity = -2, READS_KEY(1),
     .syntax = "key [path]", .summary = "Returns the numbers of members of JSON objects."},
    {.name = "json.objkeys", .run = run_json_objkeys, .arity = -2, READS_KEY(1),
     .syntax = "key [path]", .summary = "Returns the member names of JSON objects."},
    {.name = "json.resp", .run = run_json_resp, .arity = -2, READS_KEY(1), .syntax = "key [path]",
     .summary = "Returns JSON values as nested RESP replies."},
    {.name = "json.debug", .subcommands = debug_commands, .arity = -2, .since = "8.0.0",
     .summary = "A container for commands that inspect JSON documents."},
    {0},
};
/* clang-format on */
