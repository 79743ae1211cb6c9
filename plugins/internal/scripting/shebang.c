/* This file parses the shebang line (#!lua ...) of a script or function library. */
#include "plugins/internal/scripting/functions.h"
#include "plugins/internal/scripting/scripting.h"

static const char blanks[] = " \t\r";

/* shebang_word() removes the next word from *text and returns it, or returns an empty slice if none
 * is left. `separators` lists the characters between words. */
static struct loom_slice shebang_word(struct loom_slice *text, const char *separators)
{
    const char *at = text->data, *end = at + text->len;

    while (at < end && *at != '\0' && strchr(separators, *at) != NULL) at++;
    const char *first = at;

    while (at < end && (*at == '\0' || strchr(separators, *at) == NULL)) at++;
    *text = slice_of(at, (size_t)(end - at));
    return slice_of(first, (size_t)(at - first));
}

static bool shebang_flags(struct call *call, struct loom_slice flags, struct script *script)
{
    for (struct loom_slice flag; (flag = shebang_word(&flags, ",")).len > 0;) {
        if (slice_is(flag, "no-writes")) {
            script->options.read_only = true;
        } else if (slice_is(flag, "allow-oom")) {
            script->options.allows_oom = true;
        } else if (!slice_is(flag, "allow-stale") && !slice_is(flag, "allow-cross-slot-keys") &&
                   !slice_is(flag, "no-cluster")) {
            return call_error(call, "Unexpected flag in script shebang: %.*s",
                              CMD_SHOWN(flag, 128));
        }
    }
    return true;
}

/* script_make() initializes a script. `code` points to the position in `text` where the code
 * begins, after any shebang line. */
static struct script script_make(struct loom_slice text, const char *code, uint64_t hash)
{
    return (struct script){
        .source = {.struct_size = sizeof(struct loom_script_code),
                   .text = text,
                   .code = {code, text.len - (size_t)(code - text.data)},
                   .hash = hash != 0 ? hash : hash_key(text.data, text.len, 0, 0),
                   .library_generation = LOAD_RELAXED(script_library_generation)}};
}

bool script_parse(struct call *call, struct loom_slice body, uint64_t hash, struct script *ret)
{
    static const char option[] = "flags=";
    const size_t n = sizeof option - 1;
    bool has_shebang = body.len >= 2 && memcmp(body.data, "#!", 2) == 0;
    const char *end = has_shebang ? memchr(body.data, '\n', body.len) : body.data;

    if (has_shebang && end == NULL) return call_error(call, "Invalid script shebang");
    struct loom_slice line = slice_of(body.data, (size_t)(end - body.data));
    struct loom_slice word = has_shebang ? shebang_word(&line, blanks) : slice_of("#!lua", 5);

    *ret = script_make(body, end, hash);
    ret->language = language_find(slice_of(word.data + 2, word.len - 2), call->executor->epochs);
    if (ret->language == NULL && !has_shebang)
        return call_error(call, "cannot run the script: a script without a shebang needs plugin "
                                "lua, which is not loaded");
    if (ret->language == NULL)
        return call_error(call, "Unexpected engine in script shebang: %.*s", CMD_SHOWN(word, 128));
    while (has_shebang && (word = shebang_word(&line, blanks)).len > 0) {
        if (word.len < n || memcmp(word.data, option, n) != 0)
            return call_error(call, "Unknown lua shebang option: %.*s", CMD_SHOWN(word, 128));
        if (!shebang_flags(call, slice_of(word.data + n, word.len - n), ret)) return false;
    }
    return true;
}

static bool shebang_name(struct call *call, struct loom_slice line, struct loom_slice *ret)
{
    static const char option[] = "name=";
    const size_t n = sizeof option - 1;

    *ret = slice_of(NULL, 0);
    for (struct loom_slice word; (word = shebang_word(&line, blanks)).len > 0;) {
        if (word.len < n || !slice_is(slice_of(word.data, n), option))
            return call_error(call, "Invalid metadata value given: %.*s", CMD_SHOWN(word, 128));
        if (ret->data != NULL)
            return call_error(call,
                              "Invalid metadata value, name argument was given multiple times");
        *ret = slice_of(word.data + n, word.len - n);
    }
    if (ret->len >= 2 && (*ret->data == '"' || *ret->data == '\'') &&
        ret->data[ret->len - 1] == *ret->data)
        *ret = slice_of(ret->data + 1, ret->len - 2);
    if (ret->data == NULL) return call_error(call, "Library name was not given");
    return functions_is_name(*ret) || call_error(call, FUNCTIONS_BAD_NAME);
}

struct loom_slice script_language_of(struct loom_slice library)
{
    return shebang_word(&library, "#! \t\r\n");
}

bool script_parse_library(struct call *call, struct loom_slice body, uint64_t hash,
                          struct script *ret, struct loom_slice *ret_name)
{
    bool has_shebang = body.len >= 2 && memcmp(body.data, "#!", 2) == 0;
    const char *end = has_shebang ? memchr(body.data, '\n', body.len) : NULL;

    if (end == NULL)
        return call_error(call,
                          has_shebang ? "Invalid library metadata" : "Missing library metadata");
    struct loom_slice line = slice_of(body.data, (size_t)(end - body.data));
    struct loom_slice engine = shebang_word(&line, blanks);

    *ret = script_make(body, end, hash);
    ret->source.is_library = ret->options.is_function = true;
    if (!shebang_name(call, line, ret_name)) return false;
    engine = slice_of(engine.data + 2, engine.len - 2);
    ret->language = language_find(engine, call->executor->epochs);
    if (ret->language != NULL) return true;
    return call_error(call, "Engine '%.*s' not found", CMD_SHOWN(engine, 128));
}

static bool shebang_has_no_writes(struct loom_slice text)
{
    const char *end = slice_begins(text, "#!") ? memchr(text.data, '\n', text.len) : NULL;
    struct loom_slice line = slice_of(text.data, end != NULL ? (size_t)(end - text.data) : 0);

    /* A script with any other use of this word in its shebang line is refused. */
    for (struct loom_slice word; (word = shebang_word(&line, " \t\r=,")).len > 0;)
        if (slice_is(word, "no-writes")) return true;
    return false;
}

static bool is_cached_with_no_writes(struct metadata *c, bool is_function, struct loom_slice name)
{
    pthread_mutex_lock(&c->lock);
    const struct metadata_item *item = is_function ? functions_find(c, name) : sha_find(c, name);
    bool found = item != NULL && (is_function ? functions_read(item).flags & LOOM_FUNCTION_NO_WRITES
                                              : shebang_has_no_writes(item->body));

    pthread_mutex_unlock(&c->lock);
    return found;
}

bool script_declares_no_writes(struct server *server, const struct loom_slice *argv,
                               uint64_t now_ms)
{
    bool is_function = slice_is(argv[0], "fcall"), found = false;

    if (slice_is(argv[0], "eval")) return shebang_has_no_writes(argv[1]);
    if (!is_function && !slice_is(argv[0], "evalsha")) return false;
    /* Only the first partition of each Raft group has metadata, and a change of it locks that. */
    for (uint32_t i = 0; i < store_n_partitions(server->store) && !found; i++) {
        struct partition *p = store_partition(server->store, i);

        if (LOAD_RELAXED(p->metadata) == NULL) continue;
        partition_lock(p, now_ms);
        found = p->metadata != NULL && is_cached_with_no_writes(p->metadata, is_function, argv[1]);
        partition_unlock(p);
    }
    return found;
}
