/* cmd_script.c - SCRIPT: the catalog of this node; LOAD and FLUSH are passed on to the others. */
#include "core/replica/cluster.h"
#include "core/server/cmd_rows.h"
#include "modules/scripting/scripting.h"

#define SAYS_LOAD 'L'
#define SAYS_FLUSH 'F'

int script_heard(void *arg, struct slice payload)
{
    char sha[CATALOG_SHA_BYTES + 1], says = payload.bytes > 0 ? payload.at[0] : '\0';

    if (says == SAYS_FLUSH) catalog_clear(arg);
    else if (says != SAYS_LOAD) return LOOM_E_INVALID;
    else catalog_add(arg, slice_of(payload.at + 1, payload.bytes - 1), CATALOG_LOAD, sha);
    return 0;
}

/* script_tell - a node that misses it answers NOSCRIPT, which clients know how to mend. */
static void script_tell(const struct call *call, char says, struct slice body)
{
    const struct slice parts[] = {slice_of(&says, 1), body};
    struct cluster *cluster = server_of(call)->cluster;

    if (cluster != NULL) cluster_broadcast(cluster, BROADCAST_SCRIPT, parts, 2);
}

static void run_load(struct call *call)
{
    char sha[CATALOG_SHA_BYTES + 1];
    struct script script;

    if (!script_parse(call, call->argv[2], &script) || !engine_compiles(call, &script)) return;
    int rc = catalog_add(catalog_of(server_of(call)), script.body, CATALOG_LOAD, sha);

    if (rc == 0) script_tell(call, SAYS_LOAD, script.body);
    if (rc == 0) reply_text(call->reply, sha);
    else call_failed(call, rc);
}

static void run_exists(struct call *call)
{
    reply_array(call->reply, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        struct loom_blob *body = catalog_find(catalog_of(server_of(call)), call->argv[i]);

        reply_int(call->reply, body != NULL);
        loom_blob_drop(body);
    }
}

static void run_show(struct call *call)
{
    struct loom_blob *body = catalog_find(catalog_of(server_of(call)), call->argv[2]);

    if (body == NULL) reply_error(call->reply, "NOSCRIPT No matching script.");
    else reply_bulk(call->reply, loom_blob_at(body), body->bytes);
    loom_blob_drop(body);
}

static void run_flush(struct call *call)
{
    if (call->argc > 3 || (call->argc == 3 && !slice_is(call->argv[2], "sync") &&
                           !slice_is(call->argv[2], "async"))) {
        call_error(call, "SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    catalog_clear(catalog_of(server_of(call)));
    script_tell(call, SAYS_FLUSH, slice_of("", 0));
    reply_ok(call->reply);
}

/* run_kill - as in Redis while a script is within its time: here none outlasts its steps. */
static void run_kill(struct call *call)
{
    reply_error(call->reply, "NOTBUSY No scripts in execution right now.");
}

#define ROW(name, run, arity, since, syntax, summary)                                              \
    CMD_ROW(name, run, arity, COMMAND_LOADING | COMMAND_NO_SCRIPT, "scripting", since, syntax,     \
            summary)

static const struct command script_rows[] = {
    ROW("script|exists", run_exists, -3, "2.6.0", "sha1 [sha1 ...]",
        "Tells which of the scripts this node knows."),
    ROW("script|flush", run_flush, -2, "2.6.0", "[ASYNC | SYNC]",
        "Forgets all scripts, at every node that is reached."),
    ROW("script|kill", run_kill, 2, "2.6.0", "",
        "Answers NOTBUSY: a script is ended by its count of steps alone."),
    ROW("script|load", run_load, 3, "2.6.0", "script",
        "Makes a script known by its SHA-1, at every node that is reached."),
    ROW("script|show", run_show, 3, "8.0.0", "sha1", "Replies the text of a script."),
    ROW("script|help", cmd_help, 2, "5.0.0", "", "Lists the subcommands."),
    CMD_END,
};

const struct command command_rows_script[] = {
    CMD_CONTAINER("script", script_rows, "scripting", "2.6.0", "Commands about Lua scripts."),
    CMD_END,
};
