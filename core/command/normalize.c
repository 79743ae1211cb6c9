/* This file rewrites the arguments of a command on arrival (see normalize.h). */
#include "core/command/normalize.h"

#include <loomcache/command.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/execute.h"

static _Thread_local const struct normalized *latest_rewrite; /* It is NULL between commands. */

struct call normalize_original(const struct call *call)
{
    struct call original = *call;

    if (latest_rewrite != NULL && latest_rewrite->argv == call->argv) {
        original.argv = latest_rewrite->client_argv;
        original.blobs = latest_rewrite->client_blobs;
    }
    return original;
}

int normalize_replace(struct call *call, struct normalized *n, uint32_t arg, struct loom_slice with,
                      struct blob *blob)
{
    if (n->argv == NULL) {
        n->argv = mem_alloc(MEM_BUFFER, call->argc * (sizeof *n->argv + sizeof *n->blobs));
        if (n->argv == NULL) return LOOM_E_NOMEM;
        n->blobs = (struct blob **)(void *)(n->argv + call->argc);
        for (uint32_t i = 0; i < call->argc; i++) {
            n->argv[i] = call->argv[i];
            n->blobs[i] = call_blob(call, i);
        }
        n->client_argv = call->argv;
        n->client_blobs = call->blobs;
        call->argv = n->argv;
        call->blobs = n->blobs;
        call->is_rewritten = true;
        latest_rewrite = n;
    }
    n->argv[arg] = with;
    n->blobs[arg] = blob;
    return 0;
}

int normalize_time(struct call *call, struct normalized *n, uint32_t arg, int64_t unit_ms)
{
    int64_t skew = executor_clock_skew_s(call->executor) * (1000 / unit_ms);
    int64_t at, latest = INT64_MAX / unit_ms;

    if (skew == 0 || !bytes_to_i64(call->argv[arg], &at) || at <= 0 || at > latest) return 0;
    if (__builtin_add_overflow(at, skew, &at) || at > latest) at = latest;
    if (at < 1) at = 1; /* The result must remain a valid time, which is long past. */
    return normalize_replace(call, n, arg, slice_of(n->digits, bytes_from_i64(n->digits, at)),
                             NULL);
}

/* normalize_options() converts the time after EXAT or PXAT in the options of SET and similar
 * commands. If a time is given twice, the last one applies. */
static int normalize_options(struct call *call, struct normalized *n, uint32_t first)
{
    uint32_t arg = 0;

    for (uint32_t i = first; i + 1 < call->argc; i++) {
        if (slice_is(call->argv[i], "exat") || slice_is(call->argv[i], "pxat")) arg = ++i;
        else if (normalize_is_comparison(call->argv[i])) i++;
        else if (slice_is(call->argv[i], "fields")) break;
    }
    if (arg == 0) return 0;
    return normalize_time(call, n, arg, slice_is(call->argv[arg - 1], "exat") ? 1000 : 1);
}

/* normalize_pairs() converts the time option of a command with key-value pairs. The options follow
 * the last value. `name` is the index of the argument that holds the command's name. */
static int normalize_pairs(struct call *call, struct normalized *n, const struct command *def,
                           uint32_t name)
{
    struct key_positions keys;

    command_key_positions(def, call->argc - name, call->argv + name, &keys);
    if (keys.n == 0) return 0;
    return normalize_options(call, n, name + key_positions_at(&keys, keys.n - 1) + 2);
}

/* normalize_api_command() converts the time argument of a command that uses the plugin API. The
 * LOOM_CMD_UNIXTIME_* flags specify its position. */
static int normalize_api_command(struct call *call, struct normalized *n, const struct command *def,
                                 uint32_t key)
{
    uint32_t flags = def->api_def->flags;

    if (flags & LOOM_CMD_UNIXTIME_S) return normalize_time(call, n, key + 1, 1000);
    if (flags & LOOM_CMD_UNIXTIME_MS) return normalize_time(call, n, key + 1, 1);
    /* A plain SET has no options. */
    if (!(flags & LOOM_CMD_UNIXTIME_OPTION) || call->argc == key + 2) return 0;
    if (flags & LOOM_CMD_KEY_VALUE_PAIRS) return normalize_pairs(call, n, def, key - 1);
    return normalize_options(call, n, key + 1);
}

int normalize_begin(struct call *call, struct normalized *n)
{
    /* The command's name is the argument before the key, even if another command wraps this
     * command. */
    uint32_t key = (uint32_t)call->command->first_key;

    n->argv = NULL;
    n->payload = NULL;
    if (call->command->normalize != NULL) return call->command->normalize(call, n);
    if (call->argc < key + 2) return 0;
    const struct command *def = key == 1 ? call->command : command_find(call->argv[key - 1]);

    if (def == NULL) return 0;
    if (def->api_def != NULL) return normalize_api_command(call, n, def, key);
    if (def->normalize == NULL || def->first_key != 1 || def->key_groups != NULL) return 0;
    return def->normalize(call, n);
}

void normalize_end(struct call *call, struct normalized *n)
{
    blob_drop(n->payload);
    if (n->argv == NULL) return;
    latest_rewrite = NULL;
    call->argv = n->client_argv;
    call->blobs = n->client_blobs;
    mem_free(MEM_BUFFER, n->argv);
}
