/* This fuzz target compares the parser of the JSON plugin with jansson. Both must accept the same texts, and find the
 * same values in the same order. The input is also restored as the body of a DUMP payload. */
#include "plugins/common/rdb.h"
#include "tests/fuzz/json_node.h"

#define INPUT_MAX 8192
#define MODULE_HEAD "\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05"

static const struct loom_slice key = WORD("k");

static void expect_tree(struct loom_slice text, const json_t *expected)
{
    json_t *found = node_load(text, 0, NULL);
    char *a = json_dumps(found, JSON_ENCODE_ANY), *b = json_dumps(expected, JSON_ENCODE_ANY);

    ASSERT(a != NULL && b != NULL && strcmp(a, b) == 0);
    json_decref(found);
    free(a);
    free(b);
}

static void check_stored(struct loom_slice input, const json_t *expected)
{
    char *stored = node_document(key), payload[INPUT_MAX + 64];
    struct loom_slice text = slice_of(stored, strlen(stored)), dump = ASK(WORD("DUMP"), key);

    ASSERT(text.len <= input.len);
    ASK(WORD("RESTORE"), key, WORD("0"), {memcpy(payload, dump.data, dump.len), dump.len}, WORD("REPLACE"));
    ASSERT(!node_has_failed() && slice_equal(ASK(WORD("JSON.GET"), key), text));
    ASK(WORD("JSON.RESP"), key);
    if (expected != NULL) {
        expect_tree(text, expected);
        expect_tree(ASK(WORD("JSON.GET"), key, WORD("INDENT"), WORD("\t"), WORD("SPACE"), WORD(" ")), expected);
    }
    free(stored);
}

static void restore_body(struct loom_slice body)
{
    size_t head = sizeof MODULE_HEAD - 1;
    char *payload = malloc(head + body.len + RDB_TAIL_BYTES);

    memcpy(mempcpy(payload, MODULE_HEAD, head), body.data, body.len);
    ASK(WORD("RESTORE"), key, WORD("0"), {payload, rdb_seal(payload, head + body.len, 9)}, WORD("REPLACE"));
    free(node_document(key));
    free(payload);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct loom_slice input = slice_of(data, size);
    json_error_t error;

    if (size == 0 || size > INPUT_MAX) return 0;
    /* jansson overlooks a NUL byte after a number, and cannot store an escaped one in a name. */
    json_t *expected = node_load(input, 0, &error);
    bool has_nul = memchr(data, 0, size) != NULL;
    bool is_unknown = expected == NULL && json_error_code(&error) == json_error_null_byte_in_key;

    ASK(WORD("JSON.SET"), key, WORD("$"), input);
    if (node_has_failed()) {
        ASSERT(!node_validates(input) && (expected == NULL || has_nul || node_reply_has("at most")));
    } else {
        ASSERT(!has_nul && (expected != NULL || is_unknown));
        check_stored(input, expected);
    }
    json_decref(expected);
    restore_body(input);
    ASK(WORD("DEL"), key);
    return 0;
}
