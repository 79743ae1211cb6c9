/* This file implements SCRIPT, which manages the replicated script cache. */
#include "core/server/cmd_defs.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/scripting/scripting.h"

static void script_reply_unknown(struct call *call)
{
    reply_error(call->reply, "NOSCRIPT No matching script.");
}

static bool script_flush_is_valid(const struct call *call)
{
    return call->argc == 2 || (call->argc == 3 && (slice_is(call->argv[2], "sync") ||
                                                   slice_is(call->argv[2], "async")));
}

static bool script_compiles(struct call *call)
{
    struct script script;

    return script_parse(call, call->argv[2], 0, &script) &&
           language_run(script.language, call, &script.source,
                        (struct script_options){.only_compiles = true});
}

static void script_reply_loaded(struct call *call, int rc, const char *sha)
{
    if (rc == 0) reply_text(call->reply, sha);
    else if (rc != LOOM_E_LIMIT) call_failed(call, rc);
    else
        call_error(call, "script too large: the script cache holds at most %u KiB on this node",
                   (unsigned)(metadata_max_bytes(call->store) >> 10));
}

/* script_flush_on_arrival() clears the local caches of all nodes (local_scripts.h), because no log
 * entry affects them. */
static int script_flush_on_arrival(struct call *call, struct normalized *n)
{
    const struct loom_slice message = slice_of(&(char){SCRIPT_MESSAGE_FLUSH}, 1);
    struct server *server = server_of(call);

    (void)n;
    if (server == NULL || !script_flush_is_valid(call)) return 0;
    local_scripts_clear(local_scripts_of(server));
    if (server->cluster != NULL)
        server->broadcast->to_all(server->cluster, BROADCAST_SCRIPT, &message, 1);
    return 0;
}

/* ---- the replicated script cache ------------------------------------------------------------- */

struct loaded_script {
    const struct call *call;
    char sha[SHA_BYTES + 1];
};

static int script_add(struct metadata *c, void *arg)
{
    const struct loaded_script *s = arg;

    return metadata_add_script(c, s->call->store, METADATA_LOAD, slice_of(s->sha, SHA_BYTES),
                               s->call->argv[2]);
}

static void run_load(struct call *call)
{
    struct loaded_script s = {.call = call};

    if (!script_compiles(call)) return;
    script_reply_loaded(call,
                        sha_of(call->argv[2], s.sha) ? script_cache_update(call, script_add, &s)
                                                     : LOOM_E_NOMEM,
                        s.sha);
}

static void run_exists(struct call *call)
{
    reply_array(call->reply, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++)
        reply_int(call->reply, sha_find(metadata_of(call), call->argv[i]) != NULL);
}

static void run_show(struct call *call)
{
    const struct metadata_item *script = sha_find(metadata_of(call), call->argv[2]);

    if (script == NULL) script_reply_unknown(call);
    else reply_bulk(call->reply, script->body.data, script->body.len);
}

static int script_clear(struct metadata *c, void *arg)
{
    (void)arg;
    metadata_clear_scripts(c);
    return 0;
}

static void run_flush(struct call *call)
{
    if (!script_cache_is_all_locked(call)) return;
    if (!script_flush_is_valid(call)) {
        call_error(call, "SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    script_cache_update(call, script_clear, NULL);
    reply_ok(call->reply);
}

#define SUBCOMMAND(name_, run_, arity_, access_, since_, syntax_, ...)                             \
    CMD_DEF(name_, run_, arity_, (access_) | SCRIPT_CACHE_FLAGS, "scripting", since_, syntax_,     \
            __VA_ARGS__, .excluded_categories = LOOM_CATEGORY_READ | LOOM_CATEGORY_WRITE)

static const struct command script_subcommands[] = {
    SUBCOMMAND("script|exists", run_exists, -3, COMMAND_READ, "2.6.0", "sha1 [sha1 ...]",
               "Checks which of the given scripts are in the script cache.",
               CMD_SPLIT(ALL_GROUPS, EVERY)),
    SUBCOMMAND("script|flush", run_flush, -2, COMMAND_WRITE | COMMAND_NORMALIZED, "2.6.0",
               "[ASYNC | SYNC]", "Removes all scripts from the script cache on every node.",
               .normalize = script_flush_on_arrival, CMD_SPLIT(ALL_GROUPS, OK)),
    CMD_DEF("script|kill", busy_kill, 2, COMMAND_LOADING | COMMAND_NO_SCRIPT, "scripting", "2.6.0",
            "", "Stops a running script on any node, and rolls back its writes."),
    SUBCOMMAND("script|load", run_load, 3, COMMAND_WRITE, "2.6.0", "script",
               "Adds a script to the script cache on every node and returns its SHA-1.",
               CMD_SPLIT(ALL_GROUPS, SAME)),
    SUBCOMMAND("script|show", run_show, 3, COMMAND_READ, "8.0.0", "sha1",
               "Returns the source code of a cached script."),
    CMD_DEF("script|help", cmd_help, 2, COMMAND_LOADING | COMMAND_NO_SCRIPT, "scripting", "5.0.0",
            "", "Lists the subcommands."),
    CMD_END,
};

const struct command command_defs_script[] = {
    CMD_CONTAINER("script", script_subcommands, "scripting", "2.6.0",
                  "Manages the Lua script cache."),
    CMD_END,
};

#undef SUBCOMMAND
