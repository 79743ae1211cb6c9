/* cmd_eval.c - EVAL, EVALSHA and their forms that only read.
 *
 * EVALSHA of a known script becomes EVAL where it arrives.  One that is still called EVALSHA when
 * it runs was not known there, and says so on every node: applying a log asks no catalog.
 */
#include "core/command/normalize.h"
#include "core/server/cmd_rows.h"
#include "modules/scripting/scripting.h"

#define FIRST_KEY 3u

/* ---- the shebang ----------------------------------------------------------------------------- */

/* shebang_word - take the next one off the text; empty: there is none. */
static struct slice shebang_word(struct slice *text, const char *between)
{
    const char *at = text->at, *end = at + text->bytes;

    while (at < end && *at != '\0' && strchr(between, *at) != NULL) at++;
    const char *first = at;

    while (at < end && (*at == '\0' || strchr(between, *at) == NULL)) at++;
    *text = slice_of(at, (size_t)(end - at));
    return slice_of(first, (size_t)(at - first));
}

static bool shebang_flags(struct call *call, struct slice flags, struct script *script)
{
    for (struct slice flag; (flag = shebang_word(&flags, ",")).bytes > 0;) {
        if (slice_is(flag, "no-writes")) {
            script->read_only = true;
        } else if (slice_is(flag, "allow-oom")) {
            script->allows_oom = true;
        } else if (!slice_is(flag, "allow-stale") && !slice_is(flag, "allow-cross-slot-keys") &&
                   !slice_is(flag, "no-cluster")) {
            call_error(call, "Unexpected flag in script shebang: %.*s", CMD_SHOWN(flag, 128));
            return false;
        }
    }
    return true;
}

bool script_parse(struct call *call, struct slice body, struct script *ret)
{
    static const char blanks[] = " \t\r", option[] = "flags=";
    const size_t n = sizeof option - 1;

    *ret = (struct script){.body = body, .code = body};
    if (body.bytes < 2 || memcmp(body.at, "#!", 2) != 0) return true;
    const char *end = memchr(body.at, '\n', body.bytes);

    if (end == NULL) {
        call_error(call, "Invalid script shebang");
        return false;
    }
    struct slice line = slice_of(body.at, (size_t)(end - body.at));
    struct slice word = shebang_word(&line, blanks);

    ret->code = slice_of(end, body.bytes - (size_t)(end - body.at)); /* lines keep their numbers */
    if (!slice_is(word, "#!lua")) {
        call_error(call, "Unexpected engine in script shebang: %.*s", CMD_SHOWN(word, 128));
        return false;
    }
    while ((word = shebang_word(&line, blanks)).bytes > 0) {
        if (word.bytes < n || memcmp(word.at, option, n) != 0) {
            call_error(call, "Unknown lua shebang option: %.*s", CMD_SHOWN(word, 128));
            return false;
        }
        if (!shebang_flags(call, slice_of(word.at + n, word.bytes - n), ret)) return false;
    }
    return true;
}

/* ---- on arrival ------------------------------------------------------------------------------ */

/* eval_remember - for EVALSHA; one that cannot be kept runs all the same. */
static int eval_remember(struct call *call, struct normalized *n)
{
    char sha[CATALOG_SHA_BYTES + 1];

    (void)n;
    if (server_of(call) == NULL) return 0; /* an executor without a node has no catalog */
    catalog_add(catalog_of(server_of(call)), call->argv[1], CATALOG_EVAL, sha);
    return 0;
}

static int eval_resolve(struct call *call, struct normalized *n)
{
    struct slice name = slice_of("eval_ro", call->command->flags & COMMAND_WRITE ? 4 : 7);

    if (server_of(call) != NULL)
        n->payload = catalog_find(catalog_of(server_of(call)), call->argv[1]);
    if (n->payload == NULL) return 0;
    int rc = normalize_replace(call, n, 0, name, NULL);

    if (rc != 0) return rc;
    return normalize_replace(call, n, 1, slice_of(loom_blob_at(n->payload), n->payload->bytes),
                             n->payload);
}

/* ---- running --------------------------------------------------------------------------------- */

static bool eval_count_keys(struct call *call, uint32_t *ret)
{
    int64_t n;

    if (!call_i64(call, FIRST_KEY - 1, &n)) return false;
    if (n < 0 || n > call->argc - FIRST_KEY) {
        call_error(call, n < 0 ? "Number of keys can't be negative"
                               : "Number of keys can't be greater than number of args");
        return false;
    }
    for (uint32_t i = FIRST_KEY; i < FIRST_KEY + n; i++)
        if (call->argv[i].bytes > STORE_KEY_MAX) {
            call_error(call, "key is too long: %zu bytes, the limit is %u", call->argv[i].bytes,
                       STORE_KEY_MAX);
            return false;
        }
    *ret = (uint32_t)n;
    return true;
}

static void run_eval(struct call *call)
{
    struct script script;
    uint32_t n_keys;

    if (!eval_count_keys(call, &n_keys)) return;
    if (slice_is(call->argv[0], "evalsha") || slice_is(call->argv[0], "evalsha_ro")) {
        reply_error(call->reply, SCRIPT_UNKNOWN);
        return;
    }
    if (!script_parse(call, call->argv[1], &script)) return;
    bool is_read = !(call->command->flags & COMMAND_WRITE);
    bool declares_writes = script.code.at != script.body.at && !script.read_only;

    script.read_only |= is_read;
    script.is_full = slice_is(call->argv[0], COMMAND_EVAL_FULL) ||
                     (!call->applying && store_is_full(call->store));
    if (declares_writes && is_read)
        call_error(call, "Can not execute a script with write flag using *_ro command.");
    else if (declares_writes && script.is_full && !script.allows_oom)
        call_failed(call, LOOM_E_NOSPACE);
    else engine_run(call, &script, n_keys);
}

#define ROW(name_, access_, flags_, normalize_, since_, first_, summary_)                          \
    {.name = name_,                                                                                \
     .run = run_eval,                                                                              \
     .arity = -3,                                                                                  \
     .flags = (flags_) | COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT |                   \
              COMMAND_NORMALIZED | COMMAND_PROTOCOL_2,                                             \
     .first_key = 1,                                                                               \
     .last_key = -1,                                                                               \
     .key_step = 1,                                                                                \
     .key_groups = (const struct loom_keys[LOOM_KEY_GROUPS]){LOOM_KEYS_COUNTED(access_, 2)},       \
     .normalize = normalize_,                                                                      \
     .group = "scripting",                                                                         \
     .since = since_,                                                                              \
     .syntax = first_ " numkeys [key [key ...]] [arg [arg ...]]",                                  \
     .summary = summary_}
#define WRITES (COMMAND_WRITE | COMMAND_GROWS)

const struct command command_rows_eval[] = {
    ROW("eval", LOOM_KEY_UPDATE, WRITES, eval_remember, "2.6.0", "script",
        "Runs a Lua script, with no other command in between."),
    ROW("evalsha", LOOM_KEY_UPDATE, WRITES, eval_resolve, "2.6.0", "sha1",
        "Runs a Lua script that the node knows by its SHA-1."),
    ROW("eval_ro", LOOM_KEY_READ, COMMAND_READ, eval_remember, "7.0.0", "script",
        "Runs a Lua script that only reads."),
    ROW("evalsha_ro", LOOM_KEY_READ, COMMAND_READ, eval_resolve, "7.0.0", "sha1",
        "Runs a Lua script that only reads, and that the node knows by its SHA-1."),
    ROW(COMMAND_EVAL_FULL, LOOM_KEY_UPDATE, COMMAND_WRITE, eval_remember, "1.0.0", "script",
        "Runs a Lua script as on a node that has no room; the log holds EVAL so then."),
    CMD_END,
};
