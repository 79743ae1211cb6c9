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
#ifndef MODULES_SCRIPTING_ENGINE_H
#define MODULES_SCRIPTING_ENGINE_H

#include <lauxlib.h>
#include <lua.h>
#include <setjmp.h>

#include "core/command/execute.h"
#include "core/store/catalog.h"
#include "modules/scripting/busy.h"

/* Part of what a log means: with other numbers its scripts could end elsewhere. */
#define ENGINE_STEPS_MAX 100000000     /* a step is an instruction of Lua, or as much work */
#define ENGINE_LOAD_STEPS_MAX 20000000 /* of a library's own code, while it is loaded */
#define ENGINE_STEP_BYTES 4            /* that are parsed, encoded or stored in one */
#define ENGINE_ARGS_MAX 16384          /* of one command */
#define ENGINE_DEPTH_MAX 1000          /* of nested tables that C code follows */

#define ENGINE_IMAGES 256u

enum engine_end {
    ENGINE_OUT_OF_STEPS = 1,
    ENGINE_OUT_OF_HEAP,
    ENGINE_OUT_OF_BYTES,
    ENGINE_KILLED,
    ENGINE_NOMEM
};

/* A script as a client sent it, its shebang understood. */
struct script {
    struct slice body, code;             /* all of it; what Lua reads */
    uint64_t hash;                       /* of body, as a catalog has it; 0: not made yet */
    const struct catalog_item *function; /* of a library: the one to call */
    bool is_library, read_only, allows_oom;
    bool is_old;  /* of an entry from before there was a budget (budget.h): it has steps alone */
    bool is_full; /* there is no room, and nothing may be evicted */
};

/* What one run can change beside its heap; zeroed before it. */
struct run {
    struct call *call;
    const struct script *script;
    bool is_replayed; /* other nodes, or a recovery, must come to the same data */
    bool has_begun, has_written;
    bool only_compiles, is_loading; /* the latter: a library's own code runs */
    struct catalog *functions;      /* NULL, or where that library's are to be listed */
    struct session session;
    int64_t steps_left, bytes_left;
    int64_t look_at; /* at so many steps left it looks up from its work */
    struct busy busy;
    uint32_t n_commands;
    enum engine_end end; /* once it is aborted */
    struct random random;
    bool is_seeded;
    int error_line; /* of an error that no pcall has caught; 0: unknown */
    char error_source[LUA_IDSIZE];
    struct json_settings {
        int encode_depth, decode_depth, precision, sparse_ratio, sparse_safe;
        int sparse_convert, encode_invalid, decode_invalid, keep_buffer;
        bool is_set;
    } json;
};

struct engine {
    struct engine *next; /* of those that are idle */
    pthread_t thread;    /* that had it last */
    struct heap *heap;
    lua_State *lua;
    jmp_buf exit;
    struct run run;
    uint64_t n_runs, n_steps; /* the latter: of short runs, since it last gave a sign of life */
    struct reply said, text;  /* a command's reply; bytes that become a string */
    struct image *base, *images[ENGINE_IMAGES];
    uint64_t hashes[ENGINE_IMAGES]; /* of their scripts */
    uint32_t n_images;
    size_t image_bytes;
    struct slice argv[ENGINE_ARGS_MAX];
    uint32_t indexes[ENGINE_ARGS_MAX];
    struct store_key keys[ENGINE_ARGS_MAX];
};

/* engine_run - one reply.  The partitions of the call are locked, and stay so.  Its arguments from
 * the fourth on are n_keys of KEYS, then ARGV.  false: it was not compiled.  How it ends is not
 * told, since that may depend on the room for the reply, which is a node's own. */
bool engine_run(struct call *call, const struct script *script, uint32_t n_keys);
/* engine_compiles - false: the reply says why not.  functions: NULL, or for a library the catalog
 * whose newest it is; its functions are added. */
bool engine_compiles(struct call *call, const struct script *script, struct catalog *functions);
void engines_close(void);     /* those that are idle */
uint64_t engines_bytes(void); /* of all images */

/* ---- for the libraries ----------------------------------------------------------------------- */

static inline struct engine *engine_of(lua_State *lua)
{
    void *engine;

    lua_getallocf(lua, &engine);
    return engine;
}
_Noreturn void engine_abort(struct engine *e, enum engine_end why);
/* engine_look_up - aborts the run if it is over or killed; else tells others that it goes on. */
void engine_look_up(struct engine *e);
static inline void engine_charge(struct engine *e, uint64_t n_steps)
{
    e->run.steps_left -= (int64_t)n_steps;
    if (__builtin_expect(e->run.steps_left < e->run.look_at, 0)) engine_look_up(e);
}
/* engine_check - abort if a buffer of the engine has failed. */
void engine_check(struct engine *e, const struct reply *buffer);

/* A string in the making; one at a time, so no Lua code may run between begin and push. */
struct engine *engine_text_begin(lua_State *lua);
void engine_text_add(struct engine *e, const void *at, size_t bytes);
void engine_text_push(lua_State *lua);

#endif
