/* This file registers, encodes and looks up the functions of script libraries. */
#include "plugins/internal/scripting/functions.h"

#define TOO_LARGE                                                                                  \
    "ERR library size limit exceeded: all libraries together can use at most %u MiB. Remove some " \
    "with FUNCTION DELETE"

const char *const functions_flags[FUNCTIONS_FLAGS] = {"no-writes", "allow-oom", "allow-stale",
                                                      "no-cluster", "allow-cross-slot-keys"};

bool functions_is_name(struct slice name)
{
    for (size_t i = 0; i < name.bytes; i++) {
        char c = name.at[i];

        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '_'))
            return false;
    }
    return name.bytes > 0 && name.bytes <= LOOM_FUNCTION_NAME_BYTES;
}

static struct slice functions_lower(struct slice name, char to[LOOM_FUNCTION_NAME_BYTES])
{
    for (size_t i = 0; i < name.bytes; i++)
        to[i] = (char)(name.at[i] >= 'A' && name.at[i] <= 'Z' ? name.at[i] + 32 : name.at[i]);
    return slice_of(to, name.bytes);
}

const struct metadata_item *functions_find(const struct metadata *c, struct slice name)
{
    char lower[LOOM_FUNCTION_NAME_BYTES];

    if (name.bytes == 0 || name.bytes > sizeof lower) return NULL;
    return metadata_find(c, METADATA_FUNCTION, functions_lower(name, lower));
}

struct function_info functions_read(const struct metadata_item *function)
{
    const struct slice body = function->body;
    const size_t n = 1 + function->name.bytes;

    /* Only a damaged snapshot can produce such a short body. */
    if (body.bytes < n) return (struct function_info){.name = function->name};
    return (struct function_info){
        .flags = (unsigned char)*body.at & ((1u << FUNCTIONS_FLAGS) - 1),
        .name = slice_of(body.at + 1, n - 1),
        .description = slice_of((unsigned char)*body.at & FUNCTIONS_DESCRIBED ? body.at + n : NULL,
                                body.bytes - n)};
}

struct compiling {
    struct loom_script_code source; /* Must be the first member. */
    struct metadata *to;
};

static int functions_add(struct loom_call *call, const struct loom_script_code *source,
                         struct loom_slice given, struct loom_slice description, uint32_t flags)
{
    struct metadata *to = ((const struct compiling *)(const void *)source)->to;
    const struct slice name = slice_of(given.data, given.len);
    const size_t bytes = 1 + name.bytes + (description.data != NULL ? description.len : 0);
    char lower[LOOM_FUNCTION_NAME_BYTES];

    if (!functions_is_name(name)) return loom_reply_error(call, "ERR " FUNCTIONS_BAD_NAME);
    if (flags >> FUNCTIONS_FLAGS != 0) return loom_reply_error(call, "ERR unknown flag given");
    if (functions_find(to, name) != NULL)
        return loom_reply_error(call, "ERR Function %.*s already exists", (int)name.bytes, name.at);
    char *body = loom_temp_alloc(call, bytes);

    if (body == NULL) return LOOM_E_NOMEM;
    body[0] = (char)(flags | (description.data != NULL ? FUNCTIONS_DESCRIBED : 0));
    memcpy(body + 1, name.at, name.bytes);
    if (description.data != NULL) memcpy(body + 1 + name.bytes, description.data, description.len);
    int rc =
        metadata_add(to, METADATA_FUNCTION, functions_lower(name, lower), slice_of(body, bytes));

    if (rc == LOOM_E_LIMIT) return loom_reply_error(call, TOO_LARGE, METADATA_BYTES_MAX >> 20);
    return rc != 0 ? loom_reply_nomem(call) : 0;
}

bool functions_compile(struct call *call, const struct script *library, struct metadata *to)
{
    struct compiling c = {library->source, to};
    const uint64_t n_before = to->n[METADATA_FUNCTION];

    c.source.add_function = functions_add;
    if (!language_run(library->language, call, &c.source,
                      (struct script_options){.only_compiles = true}))
        return false;
    return to->n[METADATA_FUNCTION] > n_before || call_error(call, "No functions registered");
}

void functions_failed(struct call *call, int rc)
{
    if (rc != LOOM_E_LIMIT) call_failed(call, rc);
    else reply_error(call->reply, TOO_LARGE, METADATA_BYTES_MAX >> 20);
}
