/* This file manages the engines and their Lua states, and runs scripts. See engine.h. */
#include "plugins/command/lua/engine.h"

#include <stdio.h>

#include "plugins/command/lua/convert.h"
#include "plugins/command/lua/functions.h"
#include "plugins/command/lua/heap.h"
#include "plugins/command/lua/library.h"
#include "plugins/command/lua/ticker.h"

#define THREADS_MAX 256u /* Further threads share a place in `idle`, which only costs time. */
/* After a run, a heap of more than KEPT_BYTES is kept only if much of it is in use, for example by
 * a large library. */
#define KEPT_BYTES (4u << 20)
#define KEPT_BYTES_MAX (HEAP_BYTES / 4)
#define KEPT_PER_LIVE_BYTE 4u
#define ALWAYS_KEPT_BYTES (512u << 10) /* A larger state is dropped if memory is scarce. */
/* The host does not say when it forgets a script, so the cache of compiled scripts is emptied at
 * either of these limits. */
#define COMPILED_MAX (ENGINE_SLOTS / 4 * 3)
#define COMPILED_BYTES_MAX (2u << 20)
#define PREVIEWS_PER_LOAD 1009u /* A prime, so that libraries that alternate all get their turn. */

/* A library's holder contains its compiled text, and two copies of the loaded library. */
enum { HELD_CODE = 1, HELD_LIBRARY, HELD_PREVIEW };

/* Each thread keeps its engine here between runs, where engines_close() can take it away. The
 * pointers are exchanged atomically, and each has a cache line of its own. */
static struct idle_place {
    struct engine *engine;
} __attribute__((aligned(64))) idle[THREADS_MAX];
/* The sum of code_bytes of all engines. It is accessed atomically. */
static uint64_t all_code_bytes;

/* ---- the state ------------------------------------------------------------------------------- */

/* engine_panic() handles a Lua error outside a protected call. Such an error can only be about
 * memory or a size limit. */
static int engine_panic(lua_State *lua) { engine_abort(engine_of(lua), ENGINE_OUT_OF_HEAP); }

/* engine_on_error() is the Lua error handler. It records the source and the line of the error. */
static int engine_on_error(lua_State *lua)
{
    struct run *run = &engine_of(lua)->run;
    lua_Debug where;

    for (int level = 1; level <= 2 && lua_getstack(lua, level, &where); level++) {
        lua_getinfo(lua, "Sl", &where);
        if (where.currentline <= 0) continue;
        run->error_line = where.currentline;
        memcpy(run->error_source, where.short_src, sizeof run->error_source);
        break;
    }
    return 1;
}

static void engine_store_names(lua_State *lua)
{
    static const char *const names[NAME_END] = {[NAME_KEYS] = "KEYS",
                                                [NAME_ARGV] = "ARGV",
                                                [NAME_ERR] = "err",
                                                [NAME_OK] = "ok",
                                                [NAME_DOUBLE] = "double",
                                                [NAME_BIG_NUMBER] = "big_number",
                                                [NAME_MAP] = "map",
                                                [NAME_SET] = "set",
                                                [NAME_VERBATIM_STRING] = "verbatim_string",
                                                [NAME_FORMAT] = "format",
                                                [NAME_STRING] = "string"};

    for (int i = NAME_NONE + 1; i < NAME_END; i++) {
        lua_pushstring(lua, names[i]);
        lua_rawseti(lua, LUA_REGISTRYINDEX, i);
    }
}

static void engine_create_state(struct engine *e)
{
    lua_State *lua = lua_newstate(engine_allocate, e);

    if (lua == NULL) engine_abort(e, ENGINE_NOMEM);
    lua_atpanic(lua, engine_panic);
    engine_store_names(lua);
    sandbox_open(lua);
    functions_push_globals(lua);
    lua_createtable(lua, ENGINE_SLOTS, 0);
    lua_newtable(lua);
    lua_pushcfunction(lua, engine_on_error);
    e->lua = lua;
    e->kept_bytes = KEPT_BYTES;
    e->collect_at_bytes = KEPT_BYTES / 2;
    engine_unhook(e);
}

static void engine_forget_compiled(struct engine *e)
{
    __atomic_fetch_sub(&all_code_bytes, e->code_bytes, __ATOMIC_RELAXED);
    memset(e->compiled, 0, sizeof e->compiled);
    e->code_bytes = e->n_compiled = 0;
}

/* engine_discard_state() does not call lua_close(), because an abort may have left the state
 * inconsistent, and no finalizer may run outside a script (CVE-2024-46981). A state owns nothing
 * outside its heap. */
static void engine_discard_state(struct engine *e)
{
    engine_forget_compiled(e);
    heap_clear(e->heap);
    e->lua = NULL;
    e->text = (struct text){0};
    e->allocated_bytes = 0;
    e->may_hook = false;
    e->is_due = false;
}

/* engine_trim() frees what the last run has left. It returns false if that fails. */
static bool engine_trim(struct engine *e)
{
    if (setjmp(e->exit) != 0) return false;
    engine_enter_lua(e);
    for (int i = 0; i < 2; i++) {
        lua_pushnil(e->lua);
        lua_setfield(e->lua, ENGINE_GLOBALS, i == 0 ? "KEYS" : "ARGV");
    }
    engine_text_free(e);
    engine_collect(e->lua);
    engine_leave_lua(e);
    e->kept_bytes = KEPT_BYTES + KEPT_PER_LIVE_BYTE * e->allocated_bytes;
    return true;
}

/* engine_end_run() prepares the state for the next run, or returns false if it must be
 * discarded. */
static bool engine_end_run(struct engine *e)
{
    const size_t bytes = heap_used(e->heap);

    if (e->lua == NULL || e->run.end != 0 || bytes > KEPT_BYTES_MAX ||
        heap_is_fragmented(e->heap) ||
        (bytes > ALWAYS_KEPT_BYTES && e->run.script->account_memory(0) != 0))
        return false;
    lua_settop(e->lua, ENGINE_HANDLER);
    if (e->run.is_unwinding || __atomic_load_n(&e->is_due, __ATOMIC_RELAXED)) engine_unhook(e);
    if (bytes <= e->kept_bytes) return true;
    e->run.is_trimming = true;
    __atomic_store_n(&e->n_ticks, 0, __ATOMIC_RELAXED);
    const bool is_trimmed = ticker_start(engine_on_tick, e) && engine_trim(e);

    ticker_stop();
    return is_trimmed && heap_used(e->heap) <= e->kept_bytes;
}

/* engine_compile() pushes the function for the source. It returns false after an error reply. */
static bool engine_compile(struct engine *e, const struct loom_script_code *source)
{
    const char *name = source->is_library ? "@user_function" : "@user_script";

    if (compile_text(e->lua, source->code, name) == 0) return true;
    engine_leave_lua(e);
    loom_reply_error(e->run.call, "ERR Error compiling %s: %s",
                     source->is_library ? "function" : "script (new function)",
                     lua_tostring(e->lua, -1));
    return false;
}

static void engine_clear_compiled(struct engine *e)
{
    for (struct compiled *at = e->compiled; at < e->compiled + ENGINE_SLOTS; at++)
        if (at->code.data != NULL)
            engine_allocate(e, (void *)(uintptr_t)at->code.data, at->code.len + 1, 0);
    engine_forget_compiled(e);
    lua_createtable(e->lua, ENGINE_SLOTS, 0);
    lua_replace(e->lua, ENGINE_COMPILED);
}

/* engine_push_script() is engine_compile() with a cache. */
static bool engine_push_script(struct engine *e, const struct loom_script_code *source)
{
    const struct loom_slice code = source->code;
    const uint64_t hash = source->hash;
    uint32_t i = hash % ENGINE_SLOTS;

    for (; e->compiled[i].code.data != NULL; i = (i + 1) % ENGINE_SLOTS) {
        if (e->compiled[i].hash != hash || !loom_slice_equal(code, e->compiled[i].code)) continue;
        lua_rawgeti(e->lua, ENGINE_COMPILED, (int)i + 1);
        return true;
    }
    if (!engine_compile(e, source)) return false;
    if (e->n_compiled == COMPILED_MAX || e->code_bytes + code.len > COMPILED_BYTES_MAX) {
        engine_clear_compiled(e);
        i = hash % ENGINE_SLOTS;
    }
    char *copy = memcpy(engine_allocate(e, NULL, 0, code.len + 1), code.data, code.len);

    lua_pushvalue(e->lua, -1);
    lua_rawseti(e->lua, ENGINE_COMPILED, (int)i + 1);
    e->compiled[i] = (struct compiled){hash, loom_slice_of(copy, code.len)};
    e->n_compiled++;
    e->code_bytes += code.len;
    __atomic_fetch_add(&all_code_bytes, code.len, __ATOMIC_RELAXED);
    return true;
}

/* engine_load_library() runs the top-level code of the library on top of the stack (see
 * functions_load()). It returns false after an error reply. */
static bool engine_load_library(struct engine *e)
{
    lua_State *lua = e->lua;

    __atomic_store_n(&e->n_ticks, 0, __ATOMIC_RELAXED);
    e->run.is_loading = true;
    const bool good = functions_load(lua);

    e->run.is_loading = false;
    if (good) return true;
    const bool has_code = convert_field(lua, NAME_ERR, LUA_TSTRING);
    const char *text = lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "unknown error";

    engine_leave_lua(e);
    loom_reply_error(e->run.call, "ERR Error registering functions: %s%s", has_code ? "" : "ERR ",
                     text);
    return false;
}

/* engine_push_holder() pushes the table that holds the loaded library (see functions.h). The Raft
 * groups share it, so the text is read only once for each of them. The function returns false after
 * an error reply. */
static bool engine_push_holder(struct engine *e, const struct loom_script_code *source)
{
    lua_State *lua = e->lua;

    lua_pushnumber(lua, (double)source->library_id);
    lua_rawget(lua, ENGINE_LIBRARIES);
    if (!lua_isnil(lua, -1)) return true;
    lua_pushlstring(lua, source->code.data, source->code.len);
    lua_pushvalue(lua, -1);
    lua_rawget(lua, ENGINE_LIBRARIES);
    if (lua_isnil(lua, -1)) {
        lua_newtable(lua);
        if (!engine_compile(e, source)) return false;
        lua_rawseti(lua, -2, HELD_CODE);
        lua_pushvalue(lua, -3);
        lua_pushvalue(lua, -2);
        lua_rawset(lua, ENGINE_LIBRARIES);
    }
    lua_pushnumber(lua, (double)source->library_id);
    lua_pushvalue(lua, -2);
    lua_rawset(lua, ENGINE_LIBRARIES);
    return true;
}

/* engine_push_function() pushes the function that FCALL names, and loads its library if this engine
 * has not done so yet. It returns false after an error reply. */
static bool engine_push_function(struct engine *e, const struct loom_script_code *source)
{
    lua_State *lua = e->lua;

    if (!engine_push_holder(e, source)) return false;
    const int holder = lua_gettop(lua), copy = source->is_preview ? HELD_PREVIEW : HELD_LIBRARY;

    lua_rawgeti(lua, holder, copy);
    if (lua_isnil(lua, -1)) {
        lua_rawgeti(lua, holder, HELD_CODE);
        if (!engine_load_library(e)) return false;
        lua_pushvalue(lua, -1);
        lua_rawseti(lua, holder, copy);
    }
    functions_select(lua, source->function);
    return true;
}

/* engine_forget_library() is for a call that stopped halfway, which the library's variables may not
 * expect. The copy for previews only has to be kept from growing without end. */
static void engine_forget_library(struct engine *e)
{
    const bool is_preview = e->run.source->is_preview;

    if (is_preview && ++e->n_previews % PREVIEWS_PER_LOAD != 0) return;
    engine_push_holder(e, e->run.source);
    lua_pushnil(e->lua);
    lua_rawseti(e->lua, -2, is_preview ? HELD_PREVIEW : HELD_LIBRARY);
}

/* engine_begin_generation() forgets all libraries, because it is unknown which of them is gone. If
 * they were large, engine_end_run() frees their memory. */
static void engine_begin_generation(struct engine *e)
{
    e->library_generation = e->run.source->library_generation;
    e->kept_bytes = KEPT_BYTES;
    lua_newtable(e->lua);
    lua_replace(e->lua, ENGINE_LIBRARIES);
}

/* ---- a run ----------------------------------------------------------------------------------- */

/* engine_push_list() builds the table of keys or of arguments. For a function it stays on the stack
 * as an argument, and the global variable `name` is removed. For a script it becomes that
 * variable. */
static void engine_push_list(struct engine *e, enum engine_name name, const struct loom_slice *all,
                             uint32_t n)
{
    lua_State *lua = e->lua;

    lua_createtable(lua, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        lua_pushlstring(lua, all[i].data, all[i].len);
        lua_rawseti(lua, -2, (int)i + 1);
    }
    if (e->run.source->is_library) lua_pushnil(lua);
    engine_push_name(lua, name);
    lua_insert(lua, -2);
    lua_rawset(lua, ENGINE_GLOBALS);
}

/* engine_reply_error() replies with the error on top of the stack, adding the script's name and the
 * line number. */
static void engine_reply_error(struct engine *e)
{
    const struct run *run = &e->run;
    lua_State *lua = e->lua;
    char name[LOOM_FUNCTION_NAME_BYTES + 1];
    bool has_code = convert_field(lua, NAME_ERR, LUA_TSTRING);

    if (run->source->is_library)
        snprintf(name, sizeof name, "%.*s", (int)run->call->argv[1].len, run->call->argv[1].data);
    else if (!api_sha1(run->source->text, name)) name[0] = '\0';
    engine_enter_lua(e);
    lua_pushstring(lua, has_code ? "" : "ERR ");
    if (lua_isstring(lua, -2)) lua_pushvalue(lua, -2);
    else if (lua_isboolean(lua, -2)) lua_pushstring(lua, lua_toboolean(lua, -2) ? "true" : "false");
    else lua_pushstring(lua, lua_isnil(lua, -2) ? "nil" : "unknown error");
    if (run->error_line == 0) lua_pushliteral(lua, "");
    else lua_pushfstring(lua, " script: %s, on @%s:%d.", name, run->error_source, run->error_line);
    lua_concat(lua, 3);
    engine_leave_lua(e);
    convert_line(lua, LOOM_REPLY_SIMPLE_ERROR);
}

/* engine_evaluate() has called engine_leave_lua() whenever it returns. */
static bool engine_evaluate(struct engine *e)
{
    const struct loom_script_code *source = e->run.source;

    if (e->lua == NULL) engine_create_state(e);
    engine_enter_lua(e);
    if (e->library_generation != source->library_generation) engine_begin_generation(e);
    if (e->run.only_compiles) {
        const bool good = source->is_library ? engine_compile(e, source) && engine_load_library(e)
                                             : engine_push_script(e, source);

        engine_leave_lua(e);
        return good && (!source->is_library || functions_list(e->lua));
    }
    if (!(source->is_library ? engine_push_function : engine_push_script)(e, source)) return false;
    e->run.has_begun = true;
    engine_push_list(e, NAME_KEYS, source->keys, source->n_keys);
    engine_push_list(e, NAME_ARGV, source->args, source->n_args);
    const int rc = lua_pcall(e->lua, source->is_library ? 2 : 0, 1, ENGINE_HANDLER);

    engine_leave_lua(e);
    if (e->run.is_unwinding) {
        if (source->is_library) engine_forget_library(e);
    } else if (rc == 0) {
        convert_to_reply(e->lua);
    } else {
        engine_reply_error(e);
    }
    return true;
}

/* engine_guard() calls engine_evaluate(), and handles the longjmp() from engine_abort(). */
static bool engine_guard(struct engine *e)
{
    if (setjmp(e->exit) == 0) return engine_evaluate(e);
    const struct run *run = &e->run;

    if (run->end == ENGINE_MUST_STOP) run->script->poll(run->script);
    if (run->end == ENGINE_OUT_OF_HEAP) run->script->roll_back(run->script);
    if (run->end == ENGINE_NOMEM || (run->end == ENGINE_OUT_OF_HEAP && heap_was_refused(e->heap)))
        loom_reply_nomem(run->call);
    else if (run->end == ENGINE_OUT_OF_HEAP)
        loom_reply_error(run->call, "ERR script aborted: it exceeded the memory limit of %u MiB",
                         HEAP_BYTES >> 20);
    else if (run->end == ENGINE_LOAD_TIMEOUT)
        loom_reply_error(run->call, "ERR Error registering functions: ERR FUNCTION LOAD timeout");
    return run->has_begun;
}

/* ---- the engine of each thread --------------------------------------------------------------- */

static struct idle_place *engine_own_place(void)
{
    static _Thread_local struct idle_place *own;
    static uint32_t n_threads;

    if (own == NULL) own = &idle[__atomic_fetch_add(&n_threads, 1, __ATOMIC_RELAXED) % THREADS_MAX];
    return own;
}

/* engine_store() puts an engine or NULL into a place, and frees the engine that was there. */
static void engine_store(struct idle_place *place, struct engine *replacement)
{
    struct engine *e = __atomic_exchange_n(&place->engine, replacement, __ATOMIC_ACQ_REL);

    if (e == NULL) return;
    engine_discard_state(e);
    heap_close(e->heap);
    e->memory->free(e->memory, e, sizeof *e);
}

static struct engine *engine_acquire(const struct loom_script *script)
{
    struct loom_heap *memory = script->heap;
    struct engine *e = __atomic_exchange_n(&engine_own_place()->engine, NULL, __ATOMIC_ACQUIRE);

    if (e != NULL) return e;
    e = memory->alloc(memory, sizeof *e);
    if (e == NULL) return NULL;
    /* Do not clear argv, so that its rarely used pages stay untouched. */
    memset(e, 0, offsetof(struct engine, argv));
    e->memory = memory;
    e->heap = heap_open(script->account_memory);
    if (e->heap != NULL) return e;
    memory->free(memory, e, sizeof *e);
    return NULL;
}

static bool engine_use(struct loom_call *call, const struct loom_script_code *source,
                       bool only_compiles)
{
    struct engine *e = engine_acquire(call->script);

    if (e == NULL) {
        loom_reply_nomem(call);
        return false;
    }
    bool compiled = false;

    e->run = (struct run){.call = call,
                          .script = call->script,
                          .source = source,
                          .stack = __builtin_frame_address(0),
                          .only_compiles = only_compiles,
                          .json = &e->run.script_json};
    if (ticker_start(engine_on_tick, e)) compiled = engine_guard(e);
    else
        loom_reply_error(call, "ERR cannot create the timer that interrupts scripts. Raise the "
                               "limit of pending signals (ulimit -i)");
    ticker_stop();
    if (!engine_end_run(e)) engine_discard_state(e);
    engine_store(engine_own_place(), e);
    return compiled;
}

/* ---- the language ---------------------------------------------------------------------------- */

static bool engine_run(struct loom_call *call, const struct loom_script_code *source)
{
    return engine_use(call, source, false);
}

static bool engine_compiles(struct loom_call *call, const struct loom_script_code *source)
{
    return engine_use(call, source, true);
}

static uint64_t engines_bytes(const void *self)
{
    (void)self;
    return __atomic_load_n(&all_code_bytes, __ATOMIC_RELAXED);
}

static void engines_close(const void *self)
{
    (void)self;
    for (uint32_t i = 0; i < THREADS_MAX; i++) engine_store(&idle[i], NULL);
}

static const struct loom_language language = {.struct_size = sizeof language,
                                              .name = "lua",
                                              .run = engine_run,
                                              .compile = engine_compiles,
                                              .cached_bytes = engines_bytes,
                                              .drop_cache = engines_close};

const struct loom_command_ops lua_commands = {.struct_size = sizeof lua_commands,
                                              .language = &language};
