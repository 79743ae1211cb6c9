/* This file rewrites the arguments of a command on arrival (see normalize.h). */
#include "core/command/normalize.h"

#include <loomcache/command.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/execute.h"

static thread_local const struct normalized *latest_rewrite; /* It is NULL between commands. */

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

/* normalize_declared() converts the Unix time that `def` declares. The argument `name` holds the
 * name of that command. If options give several times, the last one applies. */
static int normalize_declared(struct call *call, struct normalized *n, const struct command *def,
                              uint32_t name)
{
    const uint32_t argc = call->argc - name;
    uint32_t arg = def->properties & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS) ? 2 : argc;
    bool is_seconds = def->properties & LOOM_CMD_UNIXTIME_S;

    for (struct option_cursor at = {0}; command_next_option(def, argc, call->argv + name, &at);) {
        if (!(at.option->flags & (LOOM_ARG_UNIXTIME_S | LOOM_ARG_UNIXTIME_MS))) continue;
        arg = at.value;
        is_seconds = at.option->flags & LOOM_ARG_UNIXTIME_S;
    }
    return arg < argc ? normalize_time(call, n, name + arg, is_seconds ? 1000 : 1) : 0;
}

int normalize_begin(struct call *call, struct normalized *n)
{
    const uint32_t name = call->command->shape == SHAPE_WRAPPER ? 2 : 0;
    const struct command *def = name != 0 ? command_find(call->argv[name]) : call->command;

    n->argv = NULL;
    n->payload = NULL;
    if (def == NULL) return 0;
    if (def->normalize == NULL) return normalize_declared(call, n, def, name);
    return name == 0 || (def->first_key == 1 && def->key_groups == NULL) ? def->normalize(call, n)
                                                                         : 0;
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
