/* This file registers, encodes and looks up the functions of script libraries. */
#include "plugins/internal/scripting/functions.h"

#define TOO_LARGE                                                                                  \
    "ERR library size limit exceeded: all libraries together can use at most %u KiB. Remove some " \
    "with FUNCTION DELETE"

const char *const functions_flags[FUNCTIONS_FLAGS] = {"no-writes", "allow-oom", "allow-stale",
                                                      "no-cluster", "allow-cross-slot-keys"};

bool functions_is_name(struct loom_slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        char c = name.data[i];

        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '_'))
            return false;
    }
    return name.len > 0 && name.len <= LOOM_FUNCTION_NAME_BYTES;
}

struct loom_slice functions_lower(struct loom_slice name, char to[LOOM_FUNCTION_NAME_BYTES])
{
    for (size_t i = 0; i < name.len; i++)
        to[i] =
            (char)(name.data[i] >= 'A' && name.data[i] <= 'Z' ? name.data[i] + 32 : name.data[i]);
    return slice_of(to, name.len);
}

struct metadata_item *functions_find(const struct metadata *c, struct loom_slice name)
{
    char lower[LOOM_FUNCTION_NAME_BYTES];

    if (name.len == 0 || name.len > sizeof lower) return NULL;
    return metadata_find(c, METADATA_FUNCTION, functions_lower(name, lower));
}

struct function_info functions_read(const struct metadata_item *function)
{
    const struct loom_slice body = function->body;
    const size_t n = 1 + function->name.len;

    /* Only a damaged snapshot can produce such a short body. */
    if (body.len < n) return (struct function_info){.name = function->name};
    return (struct function_info){
        .flags = (unsigned char)*body.data & ((1u << FUNCTIONS_FLAGS) - 1),
        .name = slice_of(body.data + 1, n - 1),
        .description = slice_of(
            (unsigned char)*body.data & FUNCTIONS_DESCRIBED ? body.data + n : NULL, body.len - n)};
}

struct compiling {
    struct loom_script_code source; /* Must be the first member. */
    struct metadata *to;
};

static int functions_add(struct loom_call *call, const struct loom_script_code *source,
                         struct loom_slice name, struct loom_slice description, uint32_t flags)
{
    struct metadata *to = ((const struct compiling *)(const void *)source)->to;
    const size_t bytes = 1 + name.len + (description.data != NULL ? description.len : 0);
    char lower[LOOM_FUNCTION_NAME_BYTES];

    if (!functions_is_name(name)) return loom_reply_error(call, "ERR " FUNCTIONS_BAD_NAME);
    if (flags >> FUNCTIONS_FLAGS != 0) return loom_reply_error(call, "ERR unknown flag given");
    if (functions_find(to, name) != NULL)
        return loom_reply_error(call, "ERR Function %.*s already exists", (int)name.len, name.data);
    char *body = loom_temp_alloc(call, bytes);

    if (body == NULL) return LOOM_E_NOMEM;
    body[0] = (char)(flags | (description.data != NULL ? FUNCTIONS_DESCRIBED : 0));
    memcpy(body + 1, name.data, name.len);
    if (description.data != NULL) memcpy(body + 1 + name.len, description.data, description.len);
    int rc =
        metadata_add(to, METADATA_FUNCTION, functions_lower(name, lower), slice_of(body, bytes));

    if (rc == LOOM_E_LIMIT) return loom_reply_error(call, TOO_LARGE, METADATA_BYTES_MAX >> 10);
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
    else reply_error(call->reply, TOO_LARGE, (unsigned)(metadata_max_bytes(call->store) >> 10));
}
