/* This header provides the JSON fuzzers with a node that has a store, an executor and one session. */
#ifndef TESTS_FUZZ_JSON_NODE_H
#define TESTS_FUZZ_JSON_NODE_H

#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/command/command_api.h"
#include "core/command/execute.h"
#include "core/plugin/registry.h"
#include "core/protocol/reply_reader.h"
#include "core/store/types.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/scripting/script.h"
#include "tests/kit/commands_kit.h"

#define WORD(text) {text, sizeof text - 1}
#define ASK(...)                                                                                                       \
    node_ask(sizeof((struct loom_slice[]){__VA_ARGS__}) / sizeof(struct loom_slice), (struct loom_slice[]){__VA_ARGS__})

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct {
    struct registry *registry;
    struct store_policy policy;
    struct executor executor;
    struct session session;
    struct reply reply;
} node;

/* The plugins lie beside the programs of the tests. */
static inline void node_open(void)
{
    const struct store_settings settings = {.n_partitions = 1, .max_memory = 1 << 20, .inline_max = 64, .hash_seed = 1};
    struct error error;
    char path[4096 + 16];
    ssize_t n = readlink("/proc/self/exe", path, 4096);

    ASSERT(n > 0);
    path[n] = '\0';
    *strrchr(path, '/') = '\0';
    strcpy(strrchr(path, '/'), "/plugins");
    ASSERT(registry_create(path, &node.registry, &error) == 0);
    ASSERT(registry_find(node.registry, PLUGIN_EVICTION, "none", &node.policy.plugin, &error) == 0);
    ASSERT(command_register(keyspace_key_commands) == 0 && command_register(keyspace_dump_commands) == 0);
    script_host = &scripting_host;
    commands_kit_register_all();
    struct store *store = store_open(&settings, &node.policy, &error);

    ASSERT(store != NULL && executor_open(&node.executor, store, &error) == 0);
    session_init(&node.session, 1);
    node.session.authenticated = true;
}

/* node_flatten() copies a large document, which the reply only refers to, into the reply's buffer. */
static inline void node_flatten(void)
{
    struct reply flat = {.proto = node.reply.proto};
    size_t bytes = reply_waiting(&node.reply);
    char *at = reply_reserve(&flat, bytes);

    ASSERT(at != NULL);
    reply_flatten(&node.reply, 0, at, bytes);
    reply_commit(&flat, at + bytes);
    reply_free(&node.reply);
    node.reply = flat;
}

/* node_ask() checks that a command has exactly one reply. It returns a string's bytes, or else the whole reply, which
 * is valid until the next command. */
static inline struct loom_slice node_ask(uint32_t argc, const struct loom_slice *argv)
{
    if (node.registry == NULL) node_open();
    reply_begin(&node.reply, node.session.proto, 64 << 20);
    execute_batch(&node.executor, &node.session, &node.reply, &(struct execute_item){argc, argv, NULL}, 1, 1000);
    ASSERT(!node.reply.failed);
    if (node.reply.n_blobs > 0) node_flatten();
    *reply_reserve(&node.reply, 1) = '\0'; /* ASan wants a terminator even for strndup(). */
    const char *at = node.reply.at, *end = at + node.reply.bytes;
    struct loom_slice rest = slice_of(at, node.reply.bytes);

    ASSERT(reply_skip(&rest, 1) == 0 && rest.len == 0);
    if (*at == '$' && at[1] != '-') at = (const char *)memchr(at, '\n', node.reply.bytes) + 1;
    return slice_of(at, (size_t)(end - 2 - at));
}

static inline bool node_has_failed(void) { return node.reply.at[0] == '-'; }

static inline bool node_reply_has(const char *text)
{
    return memmem(node.reply.at, node.reply.bytes, text, strlen(text)) != NULL;
}

static inline json_t *node_load(struct loom_slice text, size_t flags, json_error_t *error)
{
    return json_loadb(text.data, text.len, flags | JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, error);
}

static inline bool node_validates(struct loom_slice text)
{
    return types_find((struct loom_slice)WORD("ReJSON-RL"))->validate(text);
}

/* node_document() checks the key's document, and returns a copy that the caller frees. It is empty if there is none. */
static inline char *node_document(struct loom_slice key)
{
    struct loom_slice text = ASK(WORD("JSON.GET"), key);
    json_error_t error;

    ASSERT(!node_has_failed());
    if (*text.data == '$' || *text.data == '_') return strdup("");
    json_t *tree = node_load(text, JSON_REJECT_DUPLICATES, &error);

    ASSERT(node_validates(text) && (tree != NULL || json_error_code(&error) == json_error_null_byte_in_key));
    json_decref(tree);
    return strndup(text.data, text.len);
}

#endif
