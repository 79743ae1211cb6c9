/* The engine runs scripts on Lua 5.1.5.
 *
 * An engine has one Lua state, which holds the libraries and the compiled scripts. Scripts share
 * the state but cannot change it (see sandbox.c). A run that must stop is aborted with a longjmp()
 * that pcall cannot catch, and its state is discarded. C code that runs under the engine must
 * therefore own no resources: it may use only Lua's memory and the engine's buffers.
 *
 * The host decides whether a script must stop, and a running script must poll it. The ticker
 * (ticker.h) marks a poll as due and sets a Lua hook, which polls and removes itself. A hook cannot
 * interrupt C code, so every loop in C that may take long calls engine_check(). Lua's own C code
 * cannot do that, and a script can keep it busy for hours, even in the garbage collector. So if a
 * poll is overdue, the signal handler calls must_stop(), and may abort the run at any instruction.
 * That is safe only outside the host and malloc(), whose callers must first call
 * engine_leave_lua(). The handler does no I/O, allocation or locking.
 *
 * Lua does not grow its stack by itself. C code that pushes more than LUA_MINSTACK values must call
 * lua_checkstack().
 *
 * Thread: any. There is one engine for each thread that runs scripts, and engines share nothing. */
#ifndef PLUGINS_COMMAND_LUA_ENGINE_H
#define PLUGINS_COMMAND_LUA_ENGINE_H

#include <lauxlib.h>
#include <lua.h>
#include <setjmp.h>
#include <signal.h>

#include <loomcache/script.h>

#include "plugins/command/common/argument.h"

#define ENGINE_DEPTH_MAX 1000 /* Maximum nesting depth of tables that C code traverses. */

#define ENGINE_SLOTS 1024u /* Size of the hash table of compiled scripts. */

/* The Lua stack slots that the main coroutine keeps between runs. */
enum {
    ENGINE_GLOBALS = 1,
    ENGINE_LOADING_GLOBALS,
    ENGINE_COMPILED,
    ENGINE_LIBRARIES, /* It maps a library_id, and the source text, to the library's holder. */
    ENGINE_HANDLER
};

/* Every run needs these strings. The registry keeps them, so that they are hashed only once. */
enum engine_name {
    NAME_NONE,
    NAME_KEYS,
    NAME_ARGV,
    NAME_ERR,
    NAME_OK,
    NAME_DOUBLE,
    NAME_BIG_NUMBER,
    NAME_MAP,
    NAME_SET,
    NAME_VERBATIM_STRING,
    NAME_FORMAT,
    NAME_STRING,
    NAME_END
};

enum engine_end {
    /* The host cancelled the script and has already sent the error reply. */
    ENGINE_CANCELLED = 1,
    ENGINE_MUST_STOP, /* The signal handler has left the run, and the host must still be polled. */
    ENGINE_OUT_OF_HEAP,
    ENGINE_NOMEM,
    ENGINE_LOAD_TIMEOUT
};

/* The settings of cjson. Zeroed settings stand for the defaults. */
struct json_settings {
    int encode_depth, decode_depth, precision, sparse_ratio, sparse_safe;
    int sparse_convert, encode_invalid, decode_invalid, keep_buffer, marks_arrays;
    bool is_set;
};

/* The state of one run that lives outside the Lua heap. It is zeroed before each run. */
struct run {
    struct loom_call *call;
    struct loom_script *script; /* Same as call->script. */
    const struct loom_script_code *source;
    const char *stack; /* The position of the C stack at the start. */
    uint32_t n_commands;
    bool has_begun;
    bool is_trimming;  /* True while the garbage is collected after the reply. */
    bool is_unwinding; /* True after engine_unwind(). */
    /* is_loading is true while the top-level code of a function library runs. */
    bool only_compiles, is_loading;
    bool resp3;          /* True if the commands that the script calls reply in RESP3. */
    enum engine_end end; /* The reason for an abort. */
    int error_line;      /* Line of an uncaught error, or 0 if unknown. */
    char error_source[LUA_IDSIZE];
    uint64_t random; /* The state of math.random(), or 0 before its first use. */
    /* `json` points to the settings of the function's library, or else to script_json. */
    struct json_settings *json, script_json;
};

struct engine {
    struct loom_heap *memory; /* Allocator for this struct. */
    struct heap *heap;
    lua_State *lua; /* The main coroutine, or NULL if the next run must create a state. */
    /* The bytes that Lua has allocated, and the number at which all garbage is collected. That
     * number is SIZE_MAX while a collection is due. */
    size_t allocated_bytes, collect_at_bytes;
    size_t kept_bytes; /* A heap up to this size is kept after a run without a closer look. */
    jmp_buf exit;
    struct run run;
    /* These members are shared with the ticker's signal handler, which leaves the hook alone unless
     * may_hook is true. is_due and n_ticks are accessed atomically. n_late_ticks counts the ticks
     * since the last poll that came while is_in_lua was true. */
    volatile sig_atomic_t may_hook, is_in_lua, n_late_ticks;
    bool is_due;
    uint32_t n_ticks;
    struct text {
        char *at;
        size_t bytes, capacity;
    } text; /* Buffer in the heap, in which C code builds a string. */
    /* The function of slot i is element i + 1 of the Lua table ENGINE_COMPILED. */
    struct compiled {
        uint64_t hash;
        struct loom_slice code; /* A copy in the heap. code.data is NULL in an empty slot. */
    } compiled[ENGINE_SLOTS];
    uint32_t n_compiled, n_previews;
    size_t code_bytes;           /* Total length of the code in `compiled`. */
    uint64_t library_generation; /* The generation of the libraries in ENGINE_LIBRARIES. */
    struct loom_slice argv[LOOM_SCRIPT_ARGS];
};

/* engine_allocate() is the lua_Alloc of a state, and aborts the run if the heap is full.
 * engine_on_tick() is the ticker's callback. The `arg` of both is the engine. engine_unhook()
 * removes the hook that a tick has set. */
void *engine_allocate(void *arg, void *at, size_t old_bytes, size_t bytes);
void engine_on_tick(void *arg);
void engine_unhook(struct engine *e);
/* engine_collect() collects all garbage. `lua` is the running coroutine. */
void engine_collect(lua_State *lua);

/* ---- for the libraries ----------------------------------------------------------------------- */

static inline struct engine *engine_of(lua_State *lua)
{
    void *engine;

    lua_getallocf(lua, &engine);
    return engine;
}
static inline void engine_push_name(lua_State *lua, enum engine_name name)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, (int)name);
}
/* The signal handler may abort the run between these two calls. They do not nest. */
static inline void engine_enter_lua(struct engine *e) { e->is_in_lua = true; }
static inline void engine_leave_lua(struct engine *e) { e->is_in_lua = false; }
/* engine_abort() ends the run immediately with a longjmp(). */
_Noreturn void engine_abort(struct engine *e, enum engine_end reason);
/* engine_unwind() ends a run that the host has cancelled, and does not return. Unlike
 * engine_abort(), it keeps the state unless coroutine.resume() catches the error. */
void engine_unwind(lua_State *lua);
/* engine_poll() asks the host whether the script may continue, and aborts the run if not. */
void engine_poll(struct engine *e);
/* engine_check() polls if a poll is due. It costs one load otherwise. */
static inline void engine_check(struct engine *e)
{
    if (__builtin_expect(__atomic_load_n(&e->is_due, __ATOMIC_RELAXED), 0)) engine_poll(e);
}
/* engine_check_stack() raises a Lua error if the C stack is deep. Lua allows 200 nested C calls, so
 * only Lua code that is called on top of a large frame or of a recursion in C needs this check. */
void engine_check_stack(lua_State *lua);
/* engine_watch_coroutine() makes a new coroutine interruptible. */
void engine_watch_coroutine(lua_State *coroutine);

/* These functions build a string in the engine's text buffer. There is only one buffer, so no Lua
 * code may run between engine_text_begin() and engine_text_push(). */
struct engine *engine_text_begin(lua_State *lua);
void engine_text_add(struct engine *e, const void *at, size_t bytes);
/* engine_text_extend() appends `bytes` uninitialized bytes, and returns their address. */
char *engine_text_extend(struct engine *e, size_t bytes);
void engine_text_push(lua_State *lua);
void engine_text_free(struct engine *e);

#endif
