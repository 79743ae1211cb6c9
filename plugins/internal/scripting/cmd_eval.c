/* This file implements EVAL, EVALSHA, FCALL and their read-only forms.
 *
 * A SHA-1 or a function name is looked up where the command runs, in the script cache of its Raft
 * group. The exception is a script that exists only in this node's local cache (local_scripts.h).
 * Its SHA-1 is replaced by the script's text when the command arrives. */
#include "core/command/call.h"
#include "core/command/normalize.h"
#include "core/server/cmd_defs.h"
#include "core/store/logged.h"
#include "core/store/pool.h"
#include "plugins/internal/scripting/functions.h"
#include "plugins/internal/scripting/scripting.h"

#define FIRST_KEY 3u

static bool eval_is_write(const struct call *call) { return call->command->flags & COMMAND_WRITE; }

/* ---- on arrival ------------------------------------------------------------------------------ */

/* eval_needs_local_cache() returns true if a later call may not find the script in the cache of a
 * group. A script without keys may run in another group each time, and a follower caches nothing.
 * Only the first partition of each group has metadata. */
static bool eval_needs_local_cache(const struct call *call)
{
    const struct partition *middle =
        store_partition(call->store, store_n_partitions(call->store) / 2);

    if (store_logged(call->store) && (!eval_is_write(call) || call->session->readonly)) return true;
    return server_of(call)->cluster != NULL && slice_is(call->argv[FIRST_KEY - 1], "0") &&
           LOAD_RELAXED(middle->metadata) != NULL;
}

/* eval_remember() adds a script to the local cache if necessary. The script runs even if it cannot
 * be cached. */
static int eval_remember(struct call *call, struct normalized *n)
{
    char sha[SHA_BYTES + 1];

    (void)n;
    if (server_of(call) != NULL && eval_needs_local_cache(call))
        local_scripts_add(local_scripts_of(server_of(call)), call->argv[1], METADATA_EVAL, sha);
    return 0;
}

/* eval_resolve() rewrites EVALSHA as EVAL if the script is in the local cache. */
static int eval_resolve(struct call *call, struct normalized *n)
{
    struct loom_slice name = slice_of("eval_ro", eval_is_write(call) ? 4 : 7);

    if (server_of(call) == NULL) return 0;
    if (!store_logged(call->store) && server_of(call)->cluster == NULL) return 0;
    n->payload = local_scripts_find(local_scripts_of(server_of(call)), call->argv[1],
                                    eval_is_write(call) && !eval_needs_local_cache(call));
    if (n->payload == NULL) return 0;
    int rc = normalize_replace(call, n, 0, name, NULL);

    if (rc != 0) return rc;
    return normalize_replace(call, n, 1, slice_of(blob_data(n->payload), n->payload->bytes),
                             n->payload);
}

/* ---- running --------------------------------------------------------------------------------- */

static bool eval_count_keys(struct call *call, uint32_t *ret)
{
    int64_t n;

    if (!call_i64(call, FIRST_KEY - 1, &n)) return false;
    if (n < 0 || n > call->argc - FIRST_KEY)
        return call_error(call, n < 0 ? "Number of keys can't be negative"
                                      : "Number of keys can't be greater than number of args");
    for (uint32_t i = FIRST_KEY; i < FIRST_KEY + n; i++)
        if (call->argv[i].len > STORE_KEY_MAX)
            return call_error(call, "key is too long: %zu bytes, the limit is %u",
                              call->argv[i].len, STORE_KEY_MAX);
    *ret = (uint32_t)n;
    return true;
}

/* eval_may_cache() returns true if the call may modify the group's script cache. With a log, a
 * read-only script and a follower may not, because their effects are not logged. */
static bool eval_may_cache(const struct call *call)
{
    return !store_logged(call->store) || (eval_is_write(call) && !script_is_on_follower());
}

/* eval_not_found() writes the error for unknown code. A follower may only be behind. */
static void eval_not_found(struct call *call, const char *error)
{
    if (script_is_on_follower()) script_scope->need = SCRIPT_NEEDS_LEADER;
    if (call->executor->script == NULL) call_failed(call, LOOM_E_NOMEM);
    else reply_error(call->reply, "%s", error);
}

/* eval_start() runs the script. It returns false if the script was refused or did not compile. */
static bool eval_start(struct call *call, struct script *script, uint32_t n_keys)
{
    struct loom_script_code *source = &script->source;
    struct script_options *options = &script->options;
    bool has_flags = source->code.data != source->text.data;
    bool declares_writes = has_flags && !options->read_only;

    source->keys = call->argv + FIRST_KEY;
    source->n_keys = n_keys;
    source->args = source->keys + n_keys;
    source->n_args = call->argc - FIRST_KEY - n_keys;
    options->declares_writes = declares_writes;
    options->read_only |= !eval_is_write(call);
    if (declares_writes && !eval_is_write(call))
        return call_error(call, "Can not execute a script with write flag using *_ro command.");
    if (declares_writes && !options->allows_oom && !script_is_on_follower() &&
        pool_is_full(store_pool(call->store, call->session->db)))
        return call_failed(call, LOOM_E_NOSPACE);
    return language_run(script->language, call, source, *options);
}

/* A script that cannot be cached has still run. EVALSHA then returns NOSCRIPT. */
static void eval_cache_script(struct call *call, const struct script *script)
{
    char text[SHA_BYTES + 1];
    const struct loom_slice sha = slice_of(text, SHA_BYTES);

    if (script_cache_has_text(call, &script->source) || !sha_of(call->argv[1], text)) return;
    if (script_cache_find(call, METADATA_EVAL, sha, true) == NULL)
        metadata_add_script(metadata_of(call), call->store, METADATA_EVAL, sha, call->argv[1]);
}

static void run_evalsha(struct call *call)
{
    struct script script;
    uint32_t n_keys = 0;

    if (!eval_count_keys(call, &n_keys)) return;
    const struct metadata_item *item =
        script_cache_find(call, METADATA_EVAL, call->argv[1], eval_may_cache(call));

    if (item == NULL) {
        eval_not_found(call, SCRIPT_UNKNOWN);
        return;
    }
    if (script_parse(call, item->body, item->hash, &script)) eval_start(call, &script, n_keys);
}

static void run_eval(struct call *call)
{
    struct script script;
    uint32_t n_keys = 0;

    if (!eval_count_keys(call, &n_keys) || !script_parse(call, call->argv[1], 0, &script)) return;
    if (eval_start(call, &script, n_keys) && eval_may_cache(call)) eval_cache_script(call, &script);
}

/* run_sha_or_text() dispatches on argv[0], because eval_resolve() rewrites the arguments but not
 * the command definition. */
static void run_sha_or_text(struct call *call)
{
    const struct loom_slice name = call->argv[0];

    if (name.len == strlen("eval") || name.data[strlen("eval")] == '_') run_eval(call);
    else run_evalsha(call);
}

static uint64_t eval_library_id(struct metadata_item *library)
{
    static uint64_t last_id;
    uint64_t id = LOAD_RELAXED(library->library_id);

    if (id != 0) return id;
    /* If two threads get here together, one of them merely loads the library a second time. */
    id = __atomic_add_fetch(&last_id, 1, __ATOMIC_RELAXED);
    __atomic_store_n(&library->library_id, id, __ATOMIC_RELAXED);
    return id;
}

/* eval_preview() looks for the first key of a function that will probably move. Stopping a real
 * call there could leave the library's variables half updated, so the language would have to load
 * the library again for every call. A preview is always rolled back, and its key is only a hint.
 * Returns: true if the function must now run here, and false if the call has its reply. */
static bool eval_preview(struct call *call, struct script script)
{
    const size_t start = call->reply->bytes;
    const uint32_t n_seeds = script_scope->n_seeds;

    script.source.is_preview = script_scope->is_preview = true;
    eval_start(call, &script, 0);
    /* script_end() clears the flag, unless the run was refused, moved, killed or over a limit. */
    const bool runs_here = !script_scope->is_preview;

    script_scope->is_preview = false;
    script_scope->n_seeds = n_seeds;
    if (runs_here) reply_rewind(call->reply, start);
    return runs_here;
}

/* eval_guess() runs a function without keys in a group that may be the wrong one. */
static void eval_guess(struct call *call, struct script *script, struct metadata_item *function)
{
    if (function->has_moved && !eval_preview(call, *script)) return;
    eval_start(call, script, 0);
    function->has_moved |= script_scope->need == SCRIPT_NEEDS_SLOT;
}

static void run_fcall(struct call *call)
{
    struct metadata_item *function =
        script_cache_find(call, METADATA_FUNCTION, call->argv[1], false);
    struct script script;
    struct loom_slice library;
    uint32_t n_keys = 0;

    if (function == NULL) {
        eval_not_found(call, "ERR Function not found");
        return;
    }
    if (!bytes_to_i64(call->argv[FIRST_KEY - 1], &(int64_t){0})) {
        call_error(call, "Bad number of keys provided");
        return;
    }
    if (!eval_count_keys(call, &n_keys) ||
        !script_parse_library(call, function->library->body, function->library->hash, &script,
                              &library))
        return;
    const struct function_info info = functions_read(function);

    script.source.function = function->name;
    script.source.library_id = eval_library_id(function->library);
    script.options.read_only = info.flags & LOOM_FUNCTION_NO_WRITES;
    script.options.allows_oom = info.flags & LOOM_FUNCTION_ALLOW_OOM;
    if (n_keys == 0 && script_scope != NULL && script_scope->history.is_guess &&
        !script_scope->has_group && !script_covers_node())
        eval_guess(call, &script, function);
    else eval_start(call, &script, n_keys);
}

#define EVAL_COMMAND(name_, run_, access_, flags_, normalize_, since_, first_, ...)                \
    CMD_DEF(name_, run_, -3, (flags_) | COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT,     \
            "scripting", since_, first_ " numkeys [key [key ...]] [arg [arg ...]]", __VA_ARGS__,   \
            CMD_KEYS(1, -1, 1),                                                                    \
            .key_groups =                                                                          \
                (const struct loom_key_spec[LOOM_KEY_SPECS_MAX]){LOOM_KEYS_COUNTED(access_, 2)},   \
            .normalize = normalize_,                                                               \
            .excluded_categories = LOOM_CATEGORY_READ | LOOM_CATEGORY_WRITE)
#define WRITES (COMMAND_WRITE | COMMAND_GROWS)
#define EVAL (COMMAND_NORMALIZED)
#define FCALL 0

const struct command command_defs_eval[] = {
    EVAL_COMMAND("eval", run_eval, LOOM_KEY_UPDATE, WRITES | EVAL, eval_remember, "2.6.0", "script",
                 "Runs a Lua script atomically."),
    EVAL_COMMAND("evalsha", run_sha_or_text, LOOM_KEY_UPDATE, WRITES | EVAL, eval_resolve, "2.6.0",
                 "sha1", "Runs a cached Lua script, identified by its SHA-1."),
    EVAL_COMMAND("eval_ro", run_eval, LOOM_KEY_READ, COMMAND_READ | EVAL, eval_remember, "7.0.0",
                 "script", "Runs a read-only Lua script."),
    EVAL_COMMAND("evalsha_ro", run_sha_or_text, LOOM_KEY_READ, COMMAND_READ | EVAL, eval_resolve,
                 "7.0.0", "sha1", "Runs a cached read-only Lua script, identified by its SHA-1."),
    EVAL_COMMAND("fcall", run_fcall, LOOM_KEY_UPDATE, WRITES | FCALL, NULL, "7.0.0", "function",
                 "Runs a library function atomically."),
    EVAL_COMMAND("fcall_ro", run_fcall, LOOM_KEY_READ, COMMAND_READ | FCALL, NULL, "7.0.0",
                 "function", "Runs a function that has the flag no-writes."),
    CMD_END,
};

#undef WRITES
