/* This file implements FUNCTION, which manages the function libraries in the replicated metadata.
 *
 * New libraries are first loaded into a temporary staging store. They are moved into place only
 * after all checks have passed, so a failed command changes nothing. */
#include <ctype.h>

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/server/cmd_defs.h"
#include "core/store/pool.h"
#include "plugins/common/glob.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/scripting/functions.h"
#include "plugins/internal/scripting/scripting.h"

enum function_policy { FUNCTION_APPEND, FUNCTION_REPLACE, FUNCTION_FLUSH };

/* The libraries that FUNCTION LOAD or FUNCTION RESTORE is adding. A staging function that returns
 * false or an error code has already written the error reply. */
struct library_staging {
    struct call *call;
    enum function_policy policy;
    struct metadata libraries, copy;
};

static struct metadata_item *first_library(const struct metadata *c)
{
    return c->queues[METADATA_LIBRARY].oldest;
}

/* A cluster client sends a change to every node, and each node applies it to all groups. It is then
 * no error that the result exists already. */
static bool is_fanned_out(const struct call *call)
{
    return call->detached && call->session->cluster_client;
}

static bool is_conflict(const struct call *call, const struct metadata_item *old,
                        struct loom_slice body)
{
    return old != NULL && !(is_fanned_out(call) && slice_equal(old->body, body));
}

/* ---- adding libraries ------------------------------------------------------------------------ */

static int staging_failed(struct call *call, int rc)
{
    if (rc != 0) functions_failed(call, rc);
    return rc;
}

/* staging_add() compiles a library and adds it to the staging store. If `taken` is not NULL, the
 * library's name must not exist there either. */
static bool staging_add(struct library_staging *staging, struct loom_slice body,
                        const struct metadata *taken)
{
    struct script script;
    struct loom_slice name;

    if (!script_parse_library(staging->call, body, 0, &script, &name)) return false;
    if (metadata_find(&staging->libraries, METADATA_LIBRARY, name) != NULL ||
        (taken != NULL &&
         is_conflict(staging->call, metadata_find(taken, METADATA_LIBRARY, name), body)))
        return call_error(staging->call, "Library '%.*s' already exists", CMD_SHOWN(name, 128));
    return staging_failed(staging->call,
                          metadata_add(&staging->libraries, METADATA_LIBRARY, name, body)) == 0 &&
           functions_compile(staging->call, &script, &staging->libraries);
}

/* The limit may have fallen since the libraries were loaded, so only growth is refused. */
static int staging_fits(const struct library_staging *staging, const struct metadata *c,
                        uint64_t bytes)
{
    if (bytes <= c->library_bytes || bytes <= metadata_max_bytes(staging->call->store)) return 0;
    return staging_failed(staging->call, LOOM_E_LIMIT);
}

static int staging_check(const struct library_staging *staging, const struct metadata *c)
{
    uint64_t bytes = staging->libraries.library_bytes + c->library_bytes;

    for (const struct metadata_item *at = first_library(&staging->libraries); at != NULL;
         at = at->newer) {
        const struct metadata_item *old = metadata_find(c, at->kind, at->name);

        if (old == NULL) continue;
        if (old->kind == METADATA_LIBRARY &&
            (staging->policy == FUNCTION_REPLACE || !is_conflict(staging->call, old, at->body))) {
            bytes -= metadata_library_bytes(old);
        } else if (old->kind == METADATA_LIBRARY) {
            call_error(staging->call, "Library %.*s already exists", CMD_SHOWN(at->name, 128));
            return LOOM_E_INVALID;
        } else if (metadata_find(&staging->libraries, METADATA_LIBRARY, old->library->name) ==
                   NULL) {
            call_error(staging->call, "Function %.*s already exists",
                       CMD_SHOWN(functions_read(at).name, 128));
            return LOOM_E_INVALID;
        }
    }
    return staging_fits(staging, c, bytes);
}

static int staging_commit(struct metadata *c, void *arg)
{
    struct library_staging *staging = arg;
    const struct metadata_item *first = first_library(&staging->libraries);
    int rc = staging->policy == FUNCTION_FLUSH
                 ? staging_fits(staging, c, staging->libraries.library_bytes)
                 : staging_check(staging, c);

    for (const struct metadata_item *at = first; rc == 0 && at != NULL; at = at->newer)
        rc = staging_failed(staging->call,
                            metadata_add(&staging->copy, at->kind, at->name, at->body));
    if (rc != 0) return rc;
    if (staging->policy == FUNCTION_FLUSH) metadata_clear_libraries(c);
    for (const struct metadata_item *at = first; at != NULL; at = at->newer)
        if (at->kind == METADATA_LIBRARY) metadata_remove(c, metadata_find(c, at->kind, at->name));
    metadata_move_libraries(c, &staging->copy);
    return 0;
}

static bool staging_may_begin(struct call *call)
{
    if (!pool_is_full(store_pool(call->store, call->session->db)))
        return script_cache_is_all_locked(call);
    return call_failed(call, LOOM_E_NOSPACE);
}

static void staging_end(struct library_staging *staging)
{
    metadata_clear(&staging->libraries);
    metadata_clear(&staging->copy);
}

static void run_function_load(struct call *call)
{
    struct library_staging staging = {.call = call};

    for (uint32_t i = 2; i + 1 < call->argc; i++) {
        if (!slice_is(call->argv[i], "replace")) {
            call_error(call, "Unknown option given: %.*s", CMD_SHOWN(call->argv[i], 128));
            return;
        }
        staging.policy = FUNCTION_REPLACE;
    }
    if (staging_may_begin(call) &&
        staging_add(&staging, call->argv[call->argc - 1],
                    staging.policy == FUNCTION_APPEND ? metadata_of(call) : NULL) &&
        script_cache_update(call, staging_commit, &staging) == 0)
        reply_bulk(call->reply, first_library(&staging.libraries)->name.data,
                   first_library(&staging.libraries)->name.len);
    staging_end(&staging);
}

/* staging_take() removes the first library from the rest of a FUNCTION DUMP payload and stages
 * it. */
static bool staging_take(struct library_staging *staging, struct loom_slice *rest)
{
    unsigned type = (unsigned char)*rest->data;
    struct rdb_string code;
    bool ok = false;

    *rest = slice_of(rest->data + 1, rest->len - 1);
    if (type != RDB_TYPE_LIBRARY)
        return call_error(staging->call, type == RDB_TYPE_LIBRARY + 1
                                             ? "Pre-GA function format not supported"
                                             : "given type is not a function");
    int rc = rdb_take(rest, METADATA_BYTES_MAX, &code);

    if (rc == 0 && !code.packed) return staging_add(staging, code.stored, NULL);
    char *text = rc == 0 ? mem_alloc(MEM_BUFFER, code.bytes) : NULL;

    if (rc == 0 && text == NULL) call_failed(staging->call, LOOM_E_NOMEM);
    else if (rc != 0 || lzf_unpack(code.stored, text, code.bytes) != 0)
        call_error(staging->call, "Failed loading library payload");
    else ok = staging_add(staging, slice_of(text, code.bytes), NULL);
    mem_free(MEM_BUFFER, text);
    return ok;
}

static void run_function_restore(struct call *call)
{
    struct loom_slice rest = call->argv[2],
                      word = call->argc > 3 ? call->argv[3] : slice_of("append", 6);
    struct library_staging staging = {.call = call,
                                      .policy = slice_is(word, "flush")     ? FUNCTION_FLUSH
                                                : slice_is(word, "replace") ? FUNCTION_REPLACE
                                                                            : FUNCTION_APPEND};
    bool ok = false;

    if (call->argc > 4) call_bad_subcommand(call, "FUNCTION");
    else if (staging.policy == FUNCTION_APPEND && !slice_is(word, "append"))
        call_error(call,
                   "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
    else if (!rdb_verify(rest) && !rdb_is_newer(rest))
        call_error(call, "DUMP payload version or checksum are wrong");
    else ok = staging_may_begin(call);
    if (ok) rest.len -= RDB_TAIL_BYTES;
    while (ok && rest.len > 0) ok = staging_take(&staging, &rest);
    if (ok && script_cache_update(call, staging_commit, &staging) == 0) reply_ok(call->reply);
    staging_end(&staging);
}

/* ---- deleting libraries ---------------------------------------------------------------------- */

static int function_delete(struct metadata *c, void *name)
{
    metadata_remove(c, metadata_find(c, METADATA_LIBRARY, *(struct loom_slice *)name));
    return 0;
}

static void run_function_delete(struct call *call)
{
    struct loom_slice name = call->argv[2];

    if (!script_cache_is_all_locked(call)) return;
    if (metadata_find(metadata_of(call), METADATA_LIBRARY, name) == NULL && !is_fanned_out(call))
        call_error(call, "Library not found");
    else if (script_cache_update(call, function_delete, &name) == 0) reply_ok(call->reply);
}

static int function_clear(struct metadata *c, void *arg)
{
    (void)arg;
    metadata_clear_libraries(c);
    return 0;
}

static void run_function_flush(struct call *call)
{
    if (call->argc > 3) call_bad_subcommand(call, "FUNCTION");
    else if (call->argc == 3 && !slice_is(call->argv[2], "sync") &&
             !slice_is(call->argv[2], "async"))
        call_error(call, "FUNCTION FLUSH only supports SYNC|ASYNC option");
    else if (script_cache_is_all_locked(call) &&
             script_cache_update(call, function_clear, NULL) == 0)
        reply_ok(call->reply);
}

/* ---- read-only subcommands ------------------------------------------------------------------- */

static void reply_field(struct reply *reply, const char *name, struct loom_slice value)
{
    reply_text(reply, name);
    if (value.data != NULL) reply_bulk(reply, value.data, value.len);
    else reply_null(reply);
}

static void function_describe(struct reply *reply, const struct metadata_item *function)
{
    const struct function_info info = functions_read(function);

    reply_map(reply, 3);
    reply_field(reply, "name", info.name);
    reply_field(reply, "description", info.description);
    reply_text(reply, "flags");
    reply_set(reply, (uint64_t)__builtin_popcount(info.flags));
    for (unsigned i = 0; i < FUNCTIONS_FLAGS; i++)
        if (info.flags >> i & 1) reply_simple(reply, functions_flags[i]);
}

static void library_describe(struct reply *reply, const struct metadata_item *library,
                             bool with_code)
{
    const struct loom_slice language = script_language_of(library->body);
    char engine[32];
    size_t bytes = 0;
    uint64_t n = 0;

    for (; bytes < language.len && bytes < sizeof engine; bytes++)
        engine[bytes] = (char)toupper((unsigned char)language.data[bytes]);
    reply_map(reply, 3u + with_code);
    reply_field(reply, "library_name", library->name);
    reply_field(reply, "engine", slice_of(engine, bytes));
    reply_text(reply, "functions");
    for (const struct metadata_item *at = library; (at = metadata_next_function(at)) != NULL;) n++;
    reply_array(reply, n);
    for (const struct metadata_item *at = library; (at = metadata_next_function(at)) != NULL;)
        function_describe(reply, at);
    if (with_code) reply_field(reply, "library_code", library->body);
}

static void run_function_list(struct call *call)
{
    struct loom_slice pattern = {0};
    bool with_code = false;
    uint64_t n = 0;

    for (uint32_t i = 2; i < call->argc; i++) {
        if (!with_code && slice_is(call->argv[i], "withcode")) {
            with_code = true;
        } else if (pattern.data != NULL || !slice_is(call->argv[i], "libraryname")) {
            call_error(call, "Unknown argument %.*s", CMD_SHOWN(call->argv[i], 128));
            return;
        } else if (++i == call->argc) {
            call_error(call, "library name argument was not given");
            return;
        } else {
            pattern = call->argv[i];
        }
    }
    struct glob *glob = glob_compile(pattern.data != NULL ? pattern : slice_of("*", 1),
                                     LOOM_FUNCTION_NAME_BYTES, true);

    if (glob == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    size_t header_offset = reply_later(call->reply);

    for (const struct metadata_item *at = first_library(metadata_of(call)); at != NULL;
         at = at->newer) {
        if (at->kind != METADATA_LIBRARY || !glob_match(glob, at->name)) continue;
        library_describe(call->reply, at, with_code);
        n++;
    }
    reply_array_at(call->reply, header_offset, n);
    glob_free(glob);
}

static void run_function_dump(struct call *call)
{
    const struct metadata *c = metadata_of(call);
    /* The buffer is large enough, because library_bytes counts more overhead per library than the
     * header and trailer that rdb_dump() adds. */
    char *payload = mem_alloc(MEM_BUFFER, c->library_bytes + RDB_TAIL_BYTES);
    size_t bytes = 0;

    if (payload == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    for (const struct metadata_item *at = first_library(c); at != NULL; at = at->newer) {
        char *record = payload + bytes;

        if (at->kind != METADATA_LIBRARY) continue;
        bytes += rdb_dump(record, at->body) - RDB_TAIL_BYTES;
        *record = (char)RDB_TYPE_LIBRARY;
    }
    reply_bulk(call->reply, payload, rdb_seal(payload, bytes, RDB_VERSION_LIBRARY));
    mem_free(MEM_BUFFER, payload);
}

#define SUBCOMMAND(name, run, arity, flags, syntax, ...)                                           \
    CMD_DEF("function|" name, run, arity, flags, "scripting", "7.0.0", syntax, __VA_ARGS__)
#define READS (COMMAND_READ | SCRIPT_CACHE_FLAGS)
#define WRITES (COMMAND_WRITE | SCRIPT_CACHE_FLAGS)
#define NODE_LOCAL (COMMAND_LOADING | COMMAND_NO_SCRIPT)

/* ---- STATS ----------------------------------------------------------------------------------- */

/* No script is reported by a call that holds the locks, because none can be running then. */
static void reply_function_stats(struct call *call, const uint64_t n[METADATA_KINDS])
{
    struct reply *reply = call->reply;

    reply_map(reply, 2);
    reply_text(reply, "running_script");
    if (call->locked || call->detached) reply_null(reply);
    else busy_describe(reply);
    reply_text(reply, "engines");
    reply_map(reply, 1);
    reply_text(reply, "LUA");
    reply_map(reply, 2);
    reply_pair_int(reply, "libraries_count", (int64_t)n[METADATA_LIBRARY]);
    reply_pair_int(reply, "functions_count", (int64_t)n[METADATA_FUNCTION]);
}

static void run_function_stats(struct call *call)
{
    reply_function_stats(call, metadata_of(call)->n);
}

void function_stats_local(struct call *call)
{
    const struct script_cache_totals count = script_cache_totals(call->store);

    reply_function_stats(call, count.n);
}

/* function_stats_on_arrival() decides where FUNCTION STATS runs. In a cluster, it is routed like
 * FUNCTION LIST, so that a connection sees its own writes. It runs on this node without locks if a
 * script is running here, because it must then report that script without waiting for it. */
static int function_stats_on_arrival(struct call *call, struct normalized *n)
{
    static const struct command local =
        SUBCOMMAND("stats", function_stats_local, 2, NODE_LOCAL, "", "");
    const struct executor *x = call->executor;

    (void)n;
    if (!x->propose_reads || LOAD_RELAXED(x->loading) || busy_is_running()) call->command = &local;
    return 0;
}

/* ---- the table ------------------------------------------------------------------------------- */

static const struct command function_subcommands[] = {
    SUBCOMMAND("delete", run_function_delete, 3, WRITES, "library-name",
               "Deletes a library and its functions.", CMD_SPLIT(ALL_GROUPS, OK)),
    SUBCOMMAND("dump", run_function_dump, 2, READS, "",
               "Returns all libraries, serialized in Redis' format.",
               .excluded_categories = LOOM_CATEGORY_READ),
    SUBCOMMAND("flush", run_function_flush, -2, WRITES, "[ASYNC | SYNC]", "Deletes all libraries.",
               CMD_SPLIT(ALL_GROUPS, OK)),
    SUBCOMMAND("kill", busy_kill, 2, NODE_LOCAL, "",
               "Stops a running function on any node, and rolls back its writes."),
    SUBCOMMAND(
        "list", run_function_list, -2, READS, "[LIBRARYNAME library-name-pattern] [WITHCODE]",
        "Describes libraries and their functions.", .excluded_categories = LOOM_CATEGORY_READ),
    SUBCOMMAND("load", run_function_load, -3, WRITES | COMMAND_GROWS, "[REPLACE] function-code",
               "Loads a library of functions on every node.", CMD_SPLIT(ALL_GROUPS, SAME)),
    SUBCOMMAND("restore", run_function_restore, -3, WRITES | COMMAND_GROWS,
               "serialized-value [FLUSH | APPEND | REPLACE]",
               "Restores libraries from the output of FUNCTION DUMP.", CMD_SPLIT(ALL_GROUPS, OK)),
    SUBCOMMAND("stats", run_function_stats, 2, READS | COMMAND_LOADING | COMMAND_NORMALIZED, "",
               "Returns the running function and the numbers of libraries and functions.",
               .normalize = function_stats_on_arrival, .excluded_categories = LOOM_CATEGORY_READ),
    SUBCOMMAND("help", cmd_help, 2, NODE_LOCAL, "", "Lists the subcommands."),
    CMD_END,
};

const struct command command_defs_function[] = {
    CMD_CONTAINER("function", function_subcommands, "scripting", "7.0.0",
                  "Manages libraries of Lua functions."),
    CMD_END,
};

#undef SUBCOMMAND
#undef WRITES
