/* This file enforces the limits of a run, and implements the engine's text buffer. See engine.h. */
#include "plugins/command/lua/engine.h"
#include "plugins/command/lua/heap.h"
#include "plugins/command/lua/ticker.h"

#define LOAD_MS_MAX 500 /* CPU time that FUNCTION LOAD allows for a library's top-level code. */
/* CPU time for the collection after a run. A state that needs more is discarded. */
#define TRIM_MS_MAX 500
#define LATE_TICKS_MAX 5 /* After this many ticks without a poll, the handler checks itself. */
#define STACK_BYTES_MAX (1u << 20)
#define TEXT_KEPT_BYTES (1u << 20)
#define GARBAGE_BYTES_MIN (2u << 20) /* The least growth between two full collections. */
/* The hook also covers calls, because table.sort may call a C function without running any
 * instruction. */
#define HOOK_MASK (LUA_MASKCOUNT | LUA_MASKCALL)
#define FRAME_SLOTS_MAX 256
#define COROUTINE_HOOK_COUNT 16

/* ThreadSanitizer delivers a signal only in instrumented code, so a hook must always be set. It
 * also blocks all signals around the handler, which therefore must return. */
#ifdef __SANITIZE_THREAD__
#define IDLE_HOOK_MASK LUA_MASKCOUNT
#define HANDLER_MAY_ABORT false
#else
#define IDLE_HOOK_MASK 0
#define HANDLER_MAY_ABORT true
#endif
#define IDLE_HOOK_COUNT 100

/* ---- limits ---------------------------------------------------------------------------------- */

void engine_abort(struct engine *e, enum engine_end reason)
{
    engine_leave_lua(e);
    e->run.end = reason;
    longjmp(e->exit, 1);
}

/* Lua's incremental collector does a fixed amount of work per allocation, so it falls far behind a
 * script that makes large strings. The full collections become more frequent near the limit. */
void engine_collect(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    e->collect_at_bytes = SIZE_MAX - 1;
    lua_gc(lua, LUA_GCCOLLECT, 0);
    const size_t live = e->allocated_bytes, spare = (HEAP_BYTES - live) / 2;

    e->collect_at_bytes = live + GARBAGE_BYTES_MIN + (2 * live < spare ? 2 * live : spare);
    if (!__atomic_load_n(&e->is_due, __ATOMIC_RELAXED)) engine_unhook(e);
}

static void engine_on_hook(lua_State *lua, lua_Debug *where)
{
    struct engine *e = engine_of(lua);

    (void)where;
    if (e->run.is_unwinding) engine_abort(e, ENGINE_CANCELLED);
    if (e->collect_at_bytes == SIZE_MAX) {
        /* During a hook, Lua forgets the size of the interrupted function's frame, and a collection
         * would shrink the stack below it. This call fails only if the frame is covered already. */
        lua_checkstack(lua, FRAME_SLOTS_MAX);
        engine_collect(lua);
    }
    engine_check(e);
}

/* The host routinely cancels a script that must run in another Raft group. If any more Lua code
 * runs, the hook aborts it. */
void engine_unwind(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    if (e->run.is_unwinding) engine_abort(e, ENGINE_CANCELLED);
    e->run.is_unwinding = true;
    lua_sethook(e->lua, engine_on_hook, LUA_MASKCOUNT, 1);
    lua_pushnil(lua);
    lua_error(lua);
}

/* A hook belongs to one coroutine, and the signal handler cannot know which of them is running. So
 * all but the main one keep their hook. */
void engine_watch_coroutine(lua_State *coroutine)
{
    lua_sethook(coroutine, engine_on_hook, HOOK_MASK, COROUTINE_HOOK_COUNT);
}

/* engine_check_ticks() enforces the limits that are counted in ticks. It is async-signal-safe. */
static void engine_check_ticks(struct engine *e)
{
    const uint32_t n_ticks = __atomic_load_n(&e->n_ticks, __ATOMIC_RELAXED);

    if (e->run.is_trimming && n_ticks >= TRIM_MS_MAX / TICKER_MS) engine_abort(e, ENGINE_CANCELLED);
    if (e->run.is_loading && e->run.only_compiles && n_ticks >= LOAD_MS_MAX / TICKER_MS)
        engine_abort(e, ENGINE_LOAD_TIMEOUT);
}

/* This function runs in a signal handler, so it only sets flags or leaves the interpreter. Lua
 * permits lua_sethook() there. */
void engine_on_tick(void *arg)
{
    struct engine *e = arg;

    __atomic_fetch_add(&e->n_ticks, 1, __ATOMIC_RELAXED);
    if (!e->may_hook) return;
    __atomic_store_n(&e->is_due, true, __ATOMIC_RELAXED);
    lua_sethook(e->lua, engine_on_hook, HOOK_MASK, 1);
    if (!HANDLER_MAY_ABORT || !e->is_in_lua || heap_is_accounting(e->heap) ||
        ++e->n_late_ticks < LATE_TICKS_MAX)
        return;
    engine_leave_lua(e); /* The next tick must not interrupt the host. */
    engine_check_ticks(e);
    if (!e->run.is_trimming && e->run.script->must_stop(e->run.script))
        engine_abort(e, ENGINE_MUST_STOP);
    engine_enter_lua(e);
}

void engine_unhook(struct engine *e)
{
    e->may_hook = false;
    e->n_late_ticks = 0;
    if (e->collect_at_bytes == SIZE_MAX) lua_sethook(e->lua, engine_on_hook, HOOK_MASK, 1);
    else lua_sethook(e->lua, engine_on_hook, IDLE_HOOK_MASK, IDLE_HOOK_COUNT);
    __atomic_store_n(&e->is_due, false, __ATOMIC_RELAXED);
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    e->may_hook = true;
}

void engine_poll(struct engine *e)
{
    const bool was_in_lua = e->is_in_lua;

    engine_leave_lua(e);
    engine_unhook(e);
    if (!e->run.is_trimming && e->run.script->poll(e->run.script) != 0)
        engine_abort(e, ENGINE_CANCELLED);
    engine_check_ticks(e);
    if (was_in_lua) engine_enter_lua(e);
}

void engine_check_stack(lua_State *lua)
{
    const uintptr_t here = (uintptr_t)__builtin_frame_address(0);

    if (here + STACK_BYTES_MAX < (uintptr_t)engine_of(lua)->run.stack)
        luaL_error(lua, "C stack overflow");
}

/* engine_allocate() also polls, which interrupts the garbage collector and those functions of
 * Lua that build a long string. A collection must wait for the hook, where the state is
 * consistent. */
void *engine_allocate(void *arg, void *at, size_t old_bytes, size_t bytes)
{
    struct engine *e = arg;

    engine_check(e);
    void *to = heap_resize(e->heap, at, old_bytes, bytes);

    if (to == NULL && bytes > 0) engine_abort(e, ENGINE_OUT_OF_HEAP);
    e->allocated_bytes += bytes - old_bytes;
    if (e->allocated_bytes > e->collect_at_bytes && e->lua != NULL) {
        e->collect_at_bytes = SIZE_MAX;
        lua_sethook(e->lua, engine_on_hook, HOOK_MASK, 1);
    }
    return to;
}

/* ---- text buffer ----------------------------------------------------------------------------- */

struct engine *engine_text_begin(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    e->text.bytes = 0;
    return e;
}

char *engine_text_extend(struct engine *e, size_t bytes)
{
    const size_t used = e->text.bytes;

    if (bytes > HEAP_BYTES - used) engine_abort(e, ENGINE_OUT_OF_HEAP);
    if (used + bytes >= e->text.capacity) {
        const size_t capacity = used + bytes + used / 2 + 1024;

        e->text.at = engine_allocate(e, e->text.at, e->text.capacity, capacity);
        e->text.capacity = capacity;
    }
    e->text.bytes += bytes;
    return e->text.at + used;
}

void engine_text_add(struct engine *e, const void *at, size_t bytes)
{
    engine_check(e);
    if (bytes > 0) memcpy(engine_text_extend(e, bytes), at, bytes);
}

void engine_text_free(struct engine *e)
{
    engine_allocate(e, e->text.at, e->text.capacity, 0);
    e->text = (struct text){0};
}

void engine_text_push(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    lua_pushlstring(lua, e->text.bytes > 0 ? e->text.at : "", e->text.bytes);
    if (e->text.capacity > TEXT_KEPT_BYTES) engine_text_free(e);
}
