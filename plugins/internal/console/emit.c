/* This file converts replies to JSON (see emit.h). */
#include "plugins/internal/console/emit.h"

#include "core/protocol/reply_reader.h"
#include "plugins/internal/common/reply_helpers.h"

#define DEPTH_MAX 8

json_t *emit_integer(struct loom_slice text)
{
    int64_t value;

    return bytes_to_i64(text, &value) ? json_integer(value) : json_null();
}

void emit_element(json_t **object, const char *name, struct loom_slice bytes)
{
    size_t n_shown = bytes.len < EMIT_ELEMENT_BYTES ? bytes.len : EMIT_ELEMENT_BYTES;
    char size_name[32];

    json_put(object, name, json_of_bytes(slice_of(bytes.data, n_shown)));
    if (n_shown == bytes.len) return;
    snprintf(size_name, sizeof size_name, "%s_bytes", name);
    json_put(object, size_name, json_of_u64(bytes.len));
}

static json_t *emit_nested(struct loom_slice *input, unsigned depth)
{
    struct reply_token token = reply_read(input);
    bool is_map = token.type == '%';

    if (token.type == ':') return json_integer(token.n);
    if (token.type == '#') return json_boolean(token.n != 0);
    if (token.type == '_' || depth == DEPTH_MAX) {
        reply_skip(input, token.n_elements);
        return json_null();
    }
    if (strchr("%*~>", token.type) == NULL) return json_of_text(reply_token_text(token));
    json_t *all = is_map ? json_object() : json_array();

    for (uint64_t i = 0; i < token.n_elements; i += 1 + is_map) {
        if (is_map) {
            struct reply_token key = reply_read(input);

            reply_skip(input, key.n_elements);
            json_put_named(&all, key.text, emit_nested(input, depth + 1));
        } else {
            json_push(&all, emit_nested(input, depth + 1));
        }
    }
    return all;
}

json_t *emit_reply(struct loom_slice *input) { return emit_nested(input, 0); }
