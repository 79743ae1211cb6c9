/* The engine runs a Lua script deterministically. Every run starts from the same Lua state, and is
 * limited by a count of steps (see loomcache/script.h) instead of by time.
 *
 *   sandbox --copy--> base image --compile--> script image --restore--> run --> discarded
 *
 * An image is a copy of the Lua heap (see heap.h). Each run starts from its script's image, which
 * is either cached or built on demand, so earlier scripts on the same node cannot affect the
 * result. The state of a run is always discarded, so a run that exceeds a limit is aborted with a
 * longjmp() that pcall cannot catch. C code that runs under the engine must therefore own no
 * resources: it may use only Lua's memory and the engine's buffers.
 *
 * Thread: any. There is one engine for each thread that runs scripts. Engines belong to the
 * process, because the WAL can also be replayed without a server.
 * Cost: each run copies its image, which is at least 50 KiB. */
#ifndef PLUGINS_COMMAND_LUA_ENGINE_H
#define PLUGINS_COMMAND_LUA_ENGINE_H

#include <lauxlib.h>
#include <lua.h>
#include <pthread.h>
#include <setjmp.h>
#include <string.h>

#include <loomcache/script.h>

#include "plugins/common/collection/argument.h"

/* Changing these limits could make a script that is replayed from the WAL stop at a different
 * point. */
/* Step limit for the top-level code of a function library. */
#define ENGINE_LOAD_STEPS_MAX 20000000
#define ENGINE_DEPTH_MAX 1000 /* Maximum nesting depth of tables that C code traverses. */

#define ENGINE_IMAGES 256u

enum engine_end {
    /* The host cancelled the script and has already sent the error reply. */
    ENGINE_CANCELLED = 1,
    ENGINE_OUT_OF_HEAP,
    ENGINE_NOMEM
};

/* The state of one run that lives outside the Lua heap. It is zeroed before each run. */
struct run {
    struct loom_call *call;
    struct loom_script *script; /* Same as call->script. */
    const struct loom_source *source;
    bool has_begun;
    /* is_loading is true while the top-level code of a function library runs. */
    bool only_compiles, is_loading;
    bool resp3;          /* True if the commands that the script calls reply in RESP3. */
    enum engine_end end; /* The reason for an abort. */
    int error_line;      /* Line of an uncaught error, or 0 if unknown. */
    char error_source[LUA_IDSIZE];
    struct json_settings {
        int encode_depth, decode_depth, precision, sparse_ratio, sparse_safe;
        int sparse_convert, encode_invalid, decode_invalid, keep_buffer;
        bool is_set;
    } json;
};

struct engine {
    struct engine *next;      /* Next engine in the idle list. */
    pthread_t thread;         /* The thread that used this engine last. */
    struct loom_heap *memory; /* Allocator for the engine and its images. */
    struct heap *heap;
    lua_State *lua;
    jmp_buf exit;
    struct run run;
    uint64_t n_runs;
    struct text {
        char *at;
        size_t bytes, capacity;
    } text; /* Buffer in which C code builds a string. */
    struct image *base, *images[ENGINE_IMAGES];
    uint64_t hashes[ENGINE_IMAGES]; /* Hash of the script of each image. */
    uint32_t n_images;
    size_t image_bytes;
    struct loom_span argv[LOOM_SCRIPT_ARGS];
};

/* ---- for the libraries ----------------------------------------------------------------------- */

static inline struct engine *engine_of(lua_State *lua)
{
    void *engine;

    lua_getallocf(lua, &engine);
    return engine;
}
/* engine_abort() ends the run immediately with a longjmp(). engine_charge() adds to the script's
 * step count, and aborts the run if the host cancels the script. */
_Noreturn void engine_abort(struct engine *e, enum engine_end reason);
static inline void engine_charge(struct engine *e, uint64_t n_steps)
{
    if (__builtin_expect(loom_spend(e->run.script, n_steps) != 0, 0))
        engine_abort(e, ENGINE_CANCELLED);
}

/* These functions build a string in the engine's text buffer. There is only one buffer, so no Lua
 * code may run between engine_text_begin() and engine_text_push(). */
struct engine *engine_text_begin(lua_State *lua);
void engine_text_add(struct engine *e, const void *at, size_t bytes);
/* engine_text_extend() appends `bytes` uninitialized bytes to the text, and returns their address.
 * It charges no steps. */
char *engine_text_extend(struct engine *e, size_t bytes);
void engine_text_push(lua_State *lua);

#endif
