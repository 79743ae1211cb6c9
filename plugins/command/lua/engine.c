/* This file manages the engines and their Lua states, and runs scripts. See engine.h. */
#include "plugins/command/lua/engine.h"

#include <luajit.h>
#include <stdio.h>

#include "plugins/command/lua/convert.h"
#include "plugins/command/lua/functions.h"
#include "plugins/command/lua/heap.h"
#include "plugins/command/lua/library.h"
#include "plugins/command/lua/ticker.h"

#define IDLE_ENGINES_MAX 8u
/* A state is kept for the next run if its heap has at most KEPT_BYTES, plus KEPT_PER_CODE_BYTE for
 * each byte of cached source code. */
#define KEPT_BYTES (4u << 20)
#define ALWAYS_KEPT_BYTES (512u << 10) /* A larger state is dropped if memory is scarce. */
#define KEPT_PER_CODE_BYTE 8u
#define COMPILED_MAX (ENGINE_SLOTS / 4 * 3)

static pthread_mutex_t idle_lock = PTHREAD_MUTEX_INITIALIZER;
static struct engine *idle;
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

static void engine_create_state(struct engine *e)
{
    lua_State *lua = lua_newstate(engine_allocate, e);

    if (lua == NULL) engine_abort(e, ENGINE_NOMEM);
    lua_atpanic(lua, engine_panic);
    luaJIT_setmode(lua, 0, LUAJIT_MODE_ENGINE | LUAJIT_MODE_OFF);
    sandbox_open(lua);
    functions_push_globals(lua);
    lua_createtable(lua, ENGINE_SLOTS, 0);
    lua_pushcfunction(lua, engine_on_error);
    e->lua = lua;
    engine_unhook(e);
}

/* engine_discard_state() does not call lua_close(), because an abort may have left the state
 * inconsistent. A state owns nothing outside its heap. */
static void engine_discard_state(struct engine *e)
{
    __atomic_fetch_sub(&all_code_bytes, e->code_bytes, __ATOMIC_RELAXED);
    heap_clear(e->heap);
    memset(e->compiled, 0, sizeof e->compiled);
    e->lua = NULL;
    e->text = (struct text){0};
    e->code_bytes = e->n_compiled = 0;
    e->may_hook = false;
    e->is_due = false;
}

static bool engine_keeps_state(const struct engine *e)
{
    const size_t bytes = heap_used(e->heap);

    return e->run.end == 0 && !e->run.is_spoiled && e->n_compiled < COMPILED_MAX &&
           bytes <= KEPT_BYTES + KEPT_PER_CODE_BYTE * e->code_bytes &&
           (bytes <= ALWAYS_KEPT_BYTES || e->run.script->account_memory(0) == 0);
}

/* engine_push_compiled() pushes the function for the source, and compiles it if it is not cached.
 * It returns false after an error reply. */
static bool engine_push_compiled(struct engine *e, const struct loom_script_code *source)
{
    const struct loom_slice code = source->code;
    const uint64_t hash = source->hash << 1 | source->is_library;
    uint32_t i = source->hash % ENGINE_SLOTS;

    for (; e->compiled[i].code.data != NULL; i = (i + 1) % ENGINE_SLOTS) {
        if (e->compiled[i].hash != hash || !loom_slice_equal(code, e->compiled[i].code)) continue;
        lua_rawgeti(e->lua, ENGINE_COMPILED, (int)i + 1);
        return true;
    }
    if (compile_text(e->lua, code, source->is_library ? "@user_function" : "@user_script") != 0) {
        loom_reply_error(e->run.call, "ERR Error compiling %s: %s",
                         source->is_library ? "function" : "script (new function)",
                         lua_tostring(e->lua, -1));
        return false;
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
    const bool has_code = convert_field(lua, "err", LUA_TSTRING);

    loom_reply_error(e->run.call, "ERR Error registering functions: %s%s", has_code ? "" : "ERR ",
                     lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "unknown error");
    return false;
}

/* ---- a run ----------------------------------------------------------------------------------- */

/* engine_push_list() builds the table of keys or of arguments. For a function it stays on the stack
 * as an argument, and the global variable `name` is removed. For a script it becomes that
 * variable. */
static void engine_push_list(struct engine *e, const char *name, const struct loom_slice *all,
                             uint32_t n)
{
    lua_State *lua = e->lua;

    lua_createtable(lua, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        lua_pushlstring(lua, all[i].data, all[i].len);
        lua_rawseti(lua, -2, (int)i + 1);
    }
    if (e->run.source->is_library) lua_pushnil(lua);
    lua_pushstring(lua, name);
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
    bool has_code = convert_field(lua, "err", LUA_TSTRING);

    if (run->source->is_library)
        snprintf(name, sizeof name, "%.*s", (int)run->call->argv[1].len, run->call->argv[1].data);
    else if (!api_sha1(run->source->text, name)) name[0] = '\0';
    lua_pushstring(lua, has_code ? "" : "ERR ");
    if (lua_isstring(lua, -2)) lua_pushvalue(lua, -2);
    else lua_pushstring(lua, lua_isnil(lua, -2) ? "nil" : "unknown error");
    if (run->error_line == 0) lua_pushliteral(lua, "");
    else lua_pushfstring(lua, " script: %s, on @%s:%d.", name, run->error_source, run->error_line);
    lua_concat(lua, 3);
    convert_line(lua, LOOM_REPLY_SIMPLE_ERROR);
}

static bool engine_evaluate(struct engine *e)
{
    const struct loom_script_code *source = e->run.source;

    if (e->lua == NULL) engine_create_state(e);
    if (!engine_push_compiled(e, source)) return false;
    if (source->is_library && !engine_load_library(e)) return false;
    if (e->run.only_compiles) return !source->is_library || functions_list(e->lua);
    e->run.has_begun = true;
    engine_push_list(e, "KEYS", source->keys, source->n_keys);
    engine_push_list(e, "ARGV", source->args, source->n_args);
    if (lua_pcall(e->lua, source->is_library ? 2 : 0, 1, ENGINE_HANDLER) == 0)
        convert_to_reply(e->lua);
    else engine_reply_error(e);
    return true;
}

/* engine_guard() calls engine_evaluate(), and handles the longjmp() from engine_abort(). */
static bool engine_guard(struct engine *e)
{
    if (setjmp(e->exit) == 0) return engine_evaluate(e);
    const struct run *run = &e->run;

    if (run->end == ENGINE_OUT_OF_HEAP) run->script->roll_back(run->script);
    if (run->end == ENGINE_NOMEM) loom_reply_nomem(run->call);
    else if (run->end == ENGINE_OUT_OF_HEAP && heap_was_refused(e->heap))
        loom_reply_error(run->call,
                         "OOM script aborted: it holds %zu MiB, and needs more than the node has "
                         "free. Process less data at once, or raise server.process_memory_max",
                         heap_used(e->heap) >> 20);
    else if (run->end == ENGINE_OUT_OF_HEAP)
        loom_reply_error(run->call, "ERR script aborted: it exceeded the memory limit of %u MiB",
                         HEAP_BYTES >> 20);
    else if (run->end == ENGINE_FFI_LITERAL)
        loom_reply_error(run->call, "ERR Error compiling script: malformed number: the suffixes "
                                    "LL, ULL and i are not part of Lua 5.1");
    else if (run->end == ENGINE_LOAD_TIMEOUT)
        loom_reply_error(run->call, "ERR Error registering functions: ERR FUNCTION LOAD timeout");
    return run->has_begun;
}

/* ---- engine pool ----------------------------------------------------------------------------- */

/* engine_take_idle() prefers the engine that this thread used last, because its heap is probably
 * still in the CPU cache. It takes another thread's engine only if many are idle. It returns NULL
 * if it finds neither. */
static struct engine *engine_take_idle(void)
{
    struct engine **at = &idle;
    uint32_t n = 0;

    pthread_mutex_lock(&idle_lock);
    while (*at != NULL && !pthread_equal((*at)->thread, pthread_self()) && ++n < IDLE_ENGINES_MAX)
        at = &(*at)->next;
    struct engine *e = *at;

    if (e != NULL) *at = e->next;
    pthread_mutex_unlock(&idle_lock);
    return e;
}

static struct engine *engine_acquire(const struct loom_script *script)
{
    struct loom_heap *memory = script->heap;
    struct engine *e = engine_take_idle();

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

static void engine_release(struct engine *e)
{
    pthread_mutex_lock(&idle_lock);
    e->thread = pthread_self();
    e->next = idle;
    idle = e;
    pthread_mutex_unlock(&idle_lock);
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
                          .only_compiles = only_compiles};
    if (ticker_start(engine_on_tick, e)) compiled = engine_guard(e);
    else
        loom_reply_error(call, "ERR cannot create the timer that interrupts scripts. Raise the "
                               "limit of pending signals (ulimit -i)");
    ticker_stop();
    if (e->lua == NULL || !engine_keeps_state(e)) {
        engine_discard_state(e);
    } else {
        lua_settop(e->lua, ENGINE_HANDLER);
        if (__atomic_load_n(&e->is_due, __ATOMIC_RELAXED)) engine_unhook(e);
    }
    engine_release(e);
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
    pthread_mutex_lock(&idle_lock);
    for (struct engine *e; (e = idle) != NULL;) {
        idle = e->next;
        engine_discard_state(e);
        heap_close(e->heap);
        e->memory->free(e->memory, e, sizeof *e);
    }
    pthread_mutex_unlock(&idle_lock);
}

static const struct loom_language language = {.struct_size = sizeof language,
                                              .name = "lua",
                                              .run = engine_run,
                                              .compile = engine_compiles,
                                              .cached_bytes = engines_bytes,
                                              .drop_cache = engines_close};

const struct loom_command_ops lua_commands = {.struct_size = sizeof lua_commands,
                                              .language = &language};
