/* This file implements the helpers that commands.h declares, and the table of the plugin. */
#include "commands.h"

#define PATH_SHOWN_BYTES 256

bool doc_parse_input(struct doc_job *job, struct loom_slice text, struct doc_input *ret)
{
    struct doc_text out = {doc_alloc(job, text.len), 0};

    if (out.data == NULL || !doc_parse(job, text, &out, &ret->depth)) return false;
    ret->text = loom_slice_of(out.data, out.len);
    return true;
}

bool doc_parse_path(struct doc_job *job, uint32_t arg, struct jsonpath *ret)
{
    const struct loom_call *c = job->call;

    return jsonpath_parse(job, arg < c->argc ? c->argv[arg] : loom_slice_of(".", 1), ret);
}

bool doc_load(struct doc_job *job, uint32_t key, bool is_first, struct loom_slice *ret)
{
    struct loom_value value;

    if (job->failed || !doc_host_ok(job, loom_value_get(job->call, key, &doc_type, &value)))
        return false;
    *ret = value.packed.data != NULL ? value.packed : loom_slice_of("", 0);
    if (is_first) job->max_steps += ret->len * (uint64_t)DOC_INPUT_STEPS;
    /* The host may have read the value from the tier into temporary memory. */
    return doc_spend(job, ret->len * (is_first ? 0 : DOC_OUTPUT_STEPS));
}

bool doc_fail_path(struct doc_job *job, const struct jsonpath *path, const char *suffix)
{
    struct loom_slice text = path->text;
    const char *root = !path->is_legacy ? "" : *text.data == '.' ? "$" : "$.";

    if (path->is_legacy && path->query.first == NULL) text.len = 0;
    return doc_fail(job, "ERR Path '%s%.*s' does not exist%s", root,
                    text.len < PATH_SHOWN_BYTES ? (int)text.len : PATH_SHOWN_BYTES, text.data,
                    suffix);
}

bool doc_fail_type(struct doc_job *job, const char *expected, struct doc_node *found)
{
    return doc_fail(job, "WRONGTYPE wrong type of path value - expected %s but found %s", expected,
                    doc_type_name(job, found));
}

void doc_reply_number(struct loom_call *call, struct loom_slice text)
{
    struct doc_number number = doc_number_of(text);

    if (number.is_integer) loom_reply_int(call, number.integer);
    else loom_reply_double(call, number.real);
}

int64_t doc_string_bytes(struct doc_job *job, struct doc_node *string)
{
    struct doc_text measured = {0};
    struct loom_slice text = doc_value(job, string);

    if (doc_spend(job, text.len)) doc_unescape(text, &measured);
    return (int64_t)measured.len;
}

static const struct loom_command *const doc_tables[] = {doc_read_commands, doc_write_commands,
                                                        NULL};

const struct loom_command_ops doc_commands = {
    .struct_size = sizeof doc_commands,
    LOOM_COMMANDS(doc_tables),
    .type = &doc_type,
    .group = "json",
    .category = "json",
    .module_name = "ReJSON",
    .module_version = 20600, /* Clients expect JSON.MERGE, JSON.MSET and RESP3 from 2.6.0. */
};
