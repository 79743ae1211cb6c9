/* This file implements the Lua engine that engine.h describes. */
#include "plugins/command_lua/engine.h"

#include <stdio.h>

#include "plugins/command_lua/convert.h"
#include "plugins/command_lua/functions.h"
#include "plugins/command_lua/heap.h"
#include "plugins/command_lua/library.h"

#define HOOK_STEPS 500
#define ALLOCATION_STEPS 8
#define ALLOCATED_STEP_BYTES 16
/* Images are aligned to cache lines like the heap, which makes copying faster. */
#define LINE_BYTES 64u
#define TEXT_KEPT_BYTES (64u << 10)
#define IDLE_ENGINES_MAX 8u
#define IMAGES_BYTES_MAX (32u << 20)
/* With this pause, most scripts end before the first garbage collection. */
#define FIRST_PAUSE_PERCENT 2000
#define PAUSE_PERCENT 200

/* The Lua stack slots of every image. The base image has no AT_SCRIPT. For a function library, that
 * slot holds its table of functions (see functions.h). */
enum { AT_GLOBALS = 1, AT_HANDLER, AT_SCRIPT };

struct image {
    uint64_t last_run;
    size_t code_bytes, heap_bytes;
    char *bytes; /* The heap contents followed by the source code, stored after this header. */
};

static pthread_mutex_t idle_lock = PTHREAD_MUTEX_INITIALIZER;
static struct engine *idle;
/* Total size of the cached images of all engines. It is accessed atomically. */
static uint64_t all_image_bytes;

/* ---- limits ---------------------------------------------------------------------------------- */

void engine_abort(struct engine *e, enum engine_end reason)
{
    e->run.end = reason;
    longjmp(e->exit, 1);
}

static void engine_grant(struct engine *e, int64_t n_steps)
{
    e->run.script->count_from(e->run.script, n_steps);
}

static void *engine_allocate(void *arg, void *at, size_t old_bytes, size_t bytes)
{
    struct engine *e = arg;
    void *to = heap_resize(e->heap, at, old_bytes, bytes);

    if (bytes == 0) return NULL;
    if (to == NULL) engine_abort(e, ENGINE_OUT_OF_HEAP);
    engine_charge(e, ALLOCATION_STEPS + bytes / ALLOCATED_STEP_BYTES);
    return to;
}

static void engine_count(lua_State *lua, lua_Debug *where)
{
    (void)where;
    engine_charge(engine_of(lua), HOOK_STEPS);
}

/* engine_panic() handles a Lua error outside a protected call. Such an error can only be about
 * memory or a size limit. */
static int engine_panic(lua_State *lua) { engine_abort(engine_of(lua), ENGINE_OUT_OF_HEAP); }

/* ---- text buffer ----------------------------------------------------------------------------- */

struct engine *engine_text_begin(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    e->text.bytes = 0;
    return e;
}

static void engine_text_free(struct engine *e)
{
    if (e->text.at != NULL) e->memory->free(e->memory, e->text.at, e->text.capacity);
    e->text = (struct text){0};
}

char *engine_text_extend(struct engine *e, size_t bytes)
{
    const size_t used = e->text.bytes;

    if (bytes > HEAP_BYTES - used) engine_abort(e, ENGINE_OUT_OF_HEAP);
    if (used + bytes >= e->text.capacity) {
        size_t capacity = used + bytes + used / 2 + 1024;
        char *at = e->memory->alloc(e->memory, capacity);

        if (at == NULL) engine_abort(e, ENGINE_NOMEM);
        if (used > 0) memcpy(at, e->text.at, used);
        engine_text_free(e);
        e->text = (struct text){at, used, capacity};
    }
    e->text.bytes += bytes;
    return e->text.at + used;
}

void engine_text_add(struct engine *e, const void *at, size_t bytes)
{
    engine_charge(e, 2 + bytes / LOOM_SCRIPT_STEP_BYTES);
    if (bytes > 0) memcpy(engine_text_extend(e, bytes), at, bytes);
}

void engine_text_push(lua_State *lua)
{
    const struct text *text = &engine_of(lua)->text;

    lua_pushlstring(lua, text->bytes > 0 ? text->at : "", text->bytes);
}

/* ---- images ---------------------------------------------------------------------------------- */

static struct image *image_take(const struct engine *e, struct loom_span code)
{
    struct loom_span heap = heap_contents(e->heap);
    struct image *image =
        e->memory->alloc(e->memory, sizeof *image + LINE_BYTES + heap.bytes + code.bytes);

    if (image == NULL) return NULL;
    char *after_header = (char *)(image + 1);

    *image = (struct image){e->n_runs, code.bytes, heap.bytes,
                            after_header + -(uintptr_t)after_header % LINE_BYTES};
    memcpy(image->bytes, heap.at, heap.bytes);
    memcpy(image->bytes + heap.bytes, code.at, code.bytes);
    return image;
}

static void image_free(const struct engine *e, struct image *image)
{
    if (image != NULL)
        e->memory->free(e->memory, image,
                        sizeof *image + LINE_BYTES + image->heap_bytes + image->code_bytes);
}

static void image_restore(struct engine *e, struct image *image)
{
    heap_restore(e->heap, span_of(image->bytes, image->heap_bytes));
    image->last_run = e->n_runs;
}

static void images_count(struct engine *e, const struct image *image, int sign)
{
    size_t by = (size_t)sign * (image->heap_bytes + image->code_bytes);

    e->image_bytes += by;
    __atomic_fetch_add(&all_image_bytes, by, __ATOMIC_RELAXED);
}

static void images_drop_oldest(struct engine *e)
{
    uint32_t oldest = 0;

    for (uint32_t i = 1; i < e->n_images; i++)
        if (e->images[i]->last_run < e->images[oldest]->last_run) oldest = i;
    images_count(e, e->images[oldest], -1);
    image_free(e, e->images[oldest]);
    e->images[oldest] = e->images[--e->n_images];
    e->hashes[oldest] = e->hashes[e->n_images];
}

/* images_keep() caches the current heap as the script's image. If the image is too large or memory
 * is exhausted, the next run compiles the script again. */
static void images_keep(struct engine *e, struct loom_span code, uint64_t hash)
{
    size_t bytes = heap_contents(e->heap).bytes + code.bytes;
    struct image *image = bytes <= IMAGES_BYTES_MAX / 2 ? image_take(e, code) : NULL;

    if (image == NULL) return;
    while (e->n_images == ENGINE_IMAGES || e->image_bytes + bytes > IMAGES_BYTES_MAX)
        images_drop_oldest(e);
    images_count(e, image, 1);
    e->hashes[e->n_images] = hash;
    e->images[e->n_images++] = image;
}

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

static void engine_make_base(struct engine *e)
{
    heap_clear(e->heap);
    e->lua = lua_newstate(engine_allocate, e);
    lua_atpanic(e->lua, engine_panic);
    sandbox_open(e->lua);
    lua_pushcfunction(e->lua, engine_on_error);
    lua_sethook(e->lua, engine_count, LUA_MASKCOUNT, HOOK_STEPS);
    e->base = image_take(e, span_of("", 0));
    if (e->base == NULL) engine_abort(e, ENGINE_NOMEM);
}

/* engine_compile() compiles the source onto the stack of the base state, and runs the top-level
 * code of a library. It returns false after an error reply. */
static bool engine_compile(struct engine *e, const struct loom_source *source)
{
    struct run *run = &e->run;
    lua_State *lua = e->lua;

    if (sandbox_load(lua, source->code, source->is_library ? "@user_function" : "@user_script") !=
        0) {
        loom_reply_error(run->call, "ERR Error compiling %s: %s",
                         source->is_library ? "function" : "script (new function)",
                         lua_tostring(lua, -1));
        return false;
    }
    if (!source->is_library) return true;
    engine_grant(e, ENGINE_LOAD_STEPS_MAX);
    run->is_loading = true;
    bool good = functions_load(lua);

    run->is_loading = false;
    engine_grant(e, LOOM_SCRIPT_STEPS);
    if (good) return true;
    bool has_code = convert_field(lua, "err", LUA_TSTRING);

    loom_reply_error(run->call, "ERR Error registering functions: %s%s", has_code ? "" : "ERR ",
                     lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "unknown error");
    return false;
}

/* engine_load() puts the heap into the state of the script's image, compiling the script if no
 * image is cached. It returns false after an error reply. */
static bool engine_load(struct engine *e, const struct loom_source *source)
{
    const struct loom_span code = source->code;
    const uint64_t hash = source->hash << 1 | source->is_library;

    for (uint32_t i = 0; i < e->n_images; i++) {
        if (e->hashes[i] != hash) continue;
        struct image *image = e->images[i];

        if (!span_equal(code, span_of(image->bytes + image->heap_bytes, image->code_bytes)))
            continue;
        image_restore(e, image);
        return true;
    }
    engine_grant(e, LOOM_SCRIPT_STEPS);
    if (e->base == NULL) engine_make_base(e);
    else image_restore(e, e->base);
    engine_grant(e, LOOM_SCRIPT_STEPS);
    if (!engine_compile(e, source)) return false;
    lua_gc(e->lua, LUA_GCSETPAUSE, FIRST_PAUSE_PERCENT);
    lua_gc(e->lua, LUA_GCCOLLECT, 0);
    lua_gc(e->lua, LUA_GCSETPAUSE, PAUSE_PERCENT);
    images_keep(e, code, hash);
    return true;
}

/* ---- a run ----------------------------------------------------------------------------------- */

/* engine_push_list() builds the table of keys or of arguments. For a function it stays on the stack
 * as an argument. For a script it becomes the global variable `name`. */
static void engine_push_list(struct engine *e, const char *name, const struct loom_span *all,
                             uint32_t n)
{
    lua_State *lua = e->lua;

    lua_createtable(lua, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        lua_pushlstring(lua, all[i].at, all[i].bytes);
        lua_rawseti(lua, -2, (int)i + 1);
    }
    if (!e->run.source->is_library) lua_setfield(lua, AT_GLOBALS, name);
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
        snprintf(name, sizeof name, "%.*s", (int)run->call->argv[1].bytes, run->call->argv[1].at);
    else if (!api_sha1(run->source->text, name)) name[0] = '\0';
    lua_pushstring(lua, has_code ? "" : "ERR ");
    if (lua_isstring(lua, -2)) lua_pushvalue(lua, -2);
    else lua_pushstring(lua, lua_isnil(lua, -2) ? "nil" : "unknown error");
    if (run->error_line == 0) lua_pushliteral(lua, "");
    else lua_pushfstring(lua, " script: %s, on @%s:%d.", name, run->error_source, run->error_line);
    lua_concat(lua, 3);
    convert_line(lua, LOOM_SIMPLE_ERROR);
}

static bool engine_evaluate(struct engine *e)
{
    const struct loom_source *source = e->run.source;

    if (!engine_load(e, source)) return false;
    engine_grant(e, LOOM_SCRIPT_STEPS);
    if (e->run.only_compiles) return !source->is_library || functions_list(e->lua);
    e->run.has_begun = true;
    if (source->is_library) {
        lua_pushlstring(e->lua, source->function.at, source->function.bytes);
        lua_rawget(e->lua, AT_SCRIPT);
    }
    engine_push_list(e, "KEYS", source->keys, source->n_keys);
    engine_push_list(e, "ARGV", source->args, source->n_args);
    if (lua_pcall(e->lua, source->is_library ? 2 : 0, 1, AT_HANDLER) == 0) convert_to_reply(e->lua);
    else engine_reply_error(e);
    return true;
}

/* engine_guard() calls engine_evaluate(), and handles the longjmp() from engine_abort(). */
static bool engine_guard(struct engine *e)
{
    if (setjmp(e->exit) == 0) return engine_evaluate(e);
    const struct run *run = &e->run;

    if (run->end == ENGINE_NOMEM) loom_reply_nomem(run->call);
    else if (run->end == ENGINE_OUT_OF_HEAP)
        loom_reply_error(run->call,
                         "ERR script aborted: it exceeded the memory limit of %u MiB. Its earlier "
                         "writes are not rolled back",
                         HEAP_BYTES >> 20);
    else if (run->is_loading && run->script->steps_left < 0)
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

static struct engine *engine_acquire(struct loom_heap *memory)
{
    struct engine *e = engine_take_idle();

    if (e != NULL) return e;
    e = memory->alloc(memory, sizeof *e);
    if (e == NULL) return NULL;
    /* Do not clear argv, so that its rarely used pages stay untouched. */
    memset(e, 0, offsetof(struct engine, argv));
    e->memory = memory;
    e->heap = heap_open();
    if (e->heap != NULL) return e;
    memory->free(memory, e, sizeof *e);
    return NULL;
}

static void engine_release(struct engine *e)
{
    heap_trim(e->heap);
    if (e->text.capacity > TEXT_KEPT_BYTES) engine_text_free(e);
    pthread_mutex_lock(&idle_lock);
    e->thread = pthread_self();
    e->next = idle;
    idle = e;
    pthread_mutex_unlock(&idle_lock);
}

static bool engine_use(struct loom_call *call, const struct loom_source *source, bool only_compiles)
{
    struct engine *e = engine_acquire(call->script->heap);

    if (e == NULL) {
        loom_reply_nomem(call);
        return false;
    }
    e->n_runs++;
    e->run = (struct run){
        .call = call, .script = call->script, .source = source, .only_compiles = only_compiles};
    bool compiled = engine_guard(e);

    engine_release(e);
    return compiled;
}

/* ---- the language ---------------------------------------------------------------------------- */

static bool engine_run(struct loom_call *call, const struct loom_source *source)
{
    return engine_use(call, source, false);
}

static bool engine_compiles(struct loom_call *call, const struct loom_source *source)
{
    return engine_use(call, source, true);
}

static uint64_t engines_bytes(const void *self)
{
    (void)self;
    return __atomic_load_n(&all_image_bytes, __ATOMIC_RELAXED);
}

static void engines_close(const void *self)
{
    (void)self;
    pthread_mutex_lock(&idle_lock);
    for (struct engine *e; (e = idle) != NULL;) {
        idle = e->next;
        while (e->n_images > 0) images_drop_oldest(e);
        image_free(e, e->base);
        engine_text_free(e);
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
