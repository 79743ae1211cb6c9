/* engine.h - runs a script: from the same Lua state each time, for a counted number of steps.
 *
 *   sandbox --copy--> base image --compile--> the script's image --put back--> run --> dropped
 *
 * An image is a copy of the heap (heap.h).  Each run begins with its script's image, whether that
 * was at hand or is made now, so nothing that a node has run before can show in the outcome.  And
 * since a run's state is dropped anyway, one that is over a limit is left by a jump that no pcall
 * sees.  C code under it therefore owns nothing: it uses Lua's memory, or the engine's buffers.
 *
 * Thread: any.  Engines belong to the process, since a log is also applied without a server; there
 * is one for each thread that runs scripts.  Cost: one copy of the image, 50 KiB and up.
 */
#ifndef PLUGINS_COMMAND_LUA_ENGINE_H
#define PLUGINS_COMMAND_LUA_ENGINE_H

#include <lauxlib.h>
#include <lua.h>
#include <pthread.h>
#include <setjmp.h>
#include <string.h>

#include <loomcache/script.h>

#include "plugins/common/collection/argument.h"

/* Part of what a log means: with other numbers its scripts could end elsewhere. */
#define ENGINE_LOAD_STEPS_MAX 20000000 /* of a library's own code, while it is loaded */
#define ENGINE_DEPTH_MAX 1000          /* of nested tables that C code follows */

#define ENGINE_IMAGES 256u

enum engine_end {
    ENGINE_CANCELLED = 1, /* by the host, which has answered */
    ENGINE_OUT_OF_HEAP,
    ENGINE_NOMEM
};

/* What one run can change beside its heap; zeroed before it. */
struct run {
    struct loom_call *call;
    struct loom_script *script; /* the call's */
    const struct loom_source *source;
    bool has_begun;
    bool only_compiles, is_loading; /* the latter: a library's own code runs */
    bool resp3;                     /* of the commands that it calls */
    enum engine_end end;            /* once it is aborted */
    int error_line;                 /* of an error that no pcall has caught; 0: unknown */
    char error_source[LUA_IDSIZE];
    struct json_settings {
        int encode_depth, decode_depth, precision, sparse_ratio, sparse_safe;
        int sparse_convert, encode_invalid, decode_invalid, keep_buffer;
        bool is_set;
    } json;
};

struct engine {
    struct engine *next;      /* of those that are idle */
    pthread_t thread;         /* that had it last */
    struct loom_heap *memory; /* that it and its images come from */
    struct heap *heap;
    lua_State *lua;
    jmp_buf exit;
    struct run run;
    uint64_t n_runs;
    struct text {
        char *at;
        size_t bytes, room;
    } text; /* that becomes a string */
    struct image *base, *images[ENGINE_IMAGES];
    uint64_t hashes[ENGINE_IMAGES]; /* of their scripts */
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
_Noreturn void engine_abort(struct engine *e, enum engine_end why);
static inline void engine_charge(struct engine *e, uint64_t n_steps)
{
    if (__builtin_expect(loom_spend(e->run.script, n_steps) != 0, 0))
        engine_abort(e, ENGINE_CANCELLED);
}

/* A string in the making; one at a time, so no Lua code may run between begin and push. */
struct engine *engine_text_begin(lua_State *lua);
void engine_text_add(struct engine *e, const void *at, size_t bytes);
/* engine_text_extend - room at its end, which is not charged. */
char *engine_text_extend(struct engine *e, size_t bytes);
void engine_text_push(lua_State *lua);

#endif
