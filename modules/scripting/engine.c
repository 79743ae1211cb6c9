/* engine.c - see engine.h. */
#include "modules/scripting/engine.h"

#include "core/base/mem.h"
#include "modules/scripting/budget.h"
#include "modules/scripting/convert.h"
#include "modules/scripting/functions.h"
#include "modules/scripting/heap.h"
#include "modules/scripting/known.h"
#include "modules/scripting/library.h"

#define HOOK_STEPS 500
#define LOOK_STEPS 250000 /* about a millisecond */
#define RUN_STEPS 1000    /* what a run is thought to take beside its steps */
#define ALLOCATION_STEPS 8
#define ALLOCATED_STEP_BYTES 16
#define IDLE_ENGINES_MAX 8u
#define IMAGES_BYTES_MAX (32u << 20)
#define FIRST_PAUSE_PERCENT 2000 /* most scripts end before the first collection */
#define PAUSE_PERCENT 200

/* The stack of every image; the base has no script, a library its functions (functions.h). */
enum { AT_GLOBALS = 1, AT_HANDLER, AT_SCRIPT };

struct image {
    uint64_t last_run;
    size_t code_bytes, heap_bytes;
    char bytes[]; /* the heap, then the code */
};

static pthread_mutex_t idle_lock = PTHREAD_MUTEX_INITIALIZER;
static struct engine *idle;
static uint64_t all_image_bytes; /* atomic */

/* ---- limits ---------------------------------------------------------------------------------- */

void engine_abort(struct engine *e, enum engine_end why)
{
    e->run.end = why;
    longjmp(e->exit, 1);
}

static void engine_grant(struct engine *e, int64_t n_steps)
{
    e->run.steps_left = n_steps;
    e->run.look_at = n_steps > LOOK_STEPS ? n_steps - LOOK_STEPS : 0;
}

void engine_look_up(struct engine *e)
{
    struct run *run = &e->run;
    bool is_logged = run->call->applying && (run->call->command->flags & COMMAND_WRITE);

    if (run->steps_left < 0) engine_abort(e, ENGINE_OUT_OF_STEPS);
    engine_grant(e, run->steps_left);
    if (run->has_begun && !busy_goes_on(&run->busy, run->call, run->script->is_library,
                                        is_logged || run->has_written))
        engine_abort(e, ENGINE_KILLED);
    stall_goes_on();
}

void engine_check(struct engine *e, const struct reply *buffer)
{
    if (buffer->failed != REPLY_WELL)
        engine_abort(e, buffer->failed == REPLY_NOMEM ? ENGINE_NOMEM : ENGINE_OUT_OF_HEAP);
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

/* engine_panic - outside of a script, Lua has nothing but sizes to complain of. */
static int engine_panic(lua_State *lua) { engine_abort(engine_of(lua), ENGINE_OUT_OF_HEAP); }

struct engine *engine_text_begin(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    reply_begin(&e->text, 2, HEAP_BYTES);
    return e;
}

void engine_text_add(struct engine *e, const void *at, size_t bytes)
{
    engine_charge(e, 2 + bytes / ENGINE_STEP_BYTES);
    if (bytes > 0) reply_raw(&e->text, at, bytes);
    engine_check(e, &e->text);
}

void engine_text_push(lua_State *lua)
{
    const struct reply *text = &engine_of(lua)->text;

    lua_pushlstring(lua, text->bytes > 0 ? text->at : "", text->bytes);
}

/* ---- images ---------------------------------------------------------------------------------- */

static struct image *image_take(const struct engine *e, struct slice code)
{
    struct slice heap = heap_contents(e->heap);
    struct image *image = mem_alloc(MEM_OTHER, sizeof *image + heap.bytes + code.bytes);

    if (image == NULL) return NULL;
    *image = (struct image){e->n_runs, code.bytes, heap.bytes};
    memcpy(image->bytes, heap.at, heap.bytes);
    memcpy(image->bytes + heap.bytes, code.at, code.bytes);
    return image;
}

static void image_restore(struct engine *e, struct image *image)
{
    heap_restore(e->heap, slice_of(image->bytes, image->heap_bytes));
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
    mem_free(MEM_OTHER, e->images[oldest]);
    e->images[oldest] = e->images[--e->n_images];
    e->hashes[oldest] = e->hashes[e->n_images];
}

/* images_keep - the heap as it is, if there is room: else the next run compiles again. */
static void images_keep(struct engine *e, struct slice code, uint64_t hash)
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

/* engine_on_error - notes where the script was. */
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
    e->base = image_take(e, slice_of("", 0));
    if (e->base == NULL) engine_abort(e, ENGINE_NOMEM);
}

/* engine_compile - onto the stack of the base.  false: the reply says why not. */
static bool engine_compile(struct engine *e, const struct script *script)
{
    struct run *run = &e->run;
    lua_State *lua = e->lua;

    if (sandbox_load(lua, script->code, script->is_library ? "@user_function" : "@user_script") !=
        0) {
        call_error(run->call, "Error compiling %s: %s",
                   script->is_library ? "function" : "script (new function)",
                   lua_tostring(lua, -1));
        return false;
    }
    if (!script->is_library) return true;
    engine_grant(e, ENGINE_LOAD_STEPS_MAX);
    run->is_loading = true;
    bool good = functions_load(lua);

    run->is_loading = false;
    engine_grant(e, ENGINE_STEPS_MAX);
    if (good) return true;
    bool has_code = convert_field(lua, "err", LUA_TSTRING);

    call_error(run->call, "Error registering functions: %s%s", has_code ? "" : "ERR ",
               lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "unknown error");
    return false;
}

/* engine_load - the heap becomes the script's image.  false: the reply says why not. */
static bool engine_load(struct engine *e, const struct script *script)
{
    const struct slice code = script->code, body = script->body;
    uint64_t hash = script->hash != 0 ? script->hash : hash_key(body.at, body.bytes, 0, 0);

    hash = hash << 1 | script->is_library;
    for (uint32_t i = 0; i < e->n_images; i++) {
        if (e->hashes[i] != hash) continue;
        struct image *image = e->images[i];

        if (!slice_equal(code, slice_of(image->bytes + image->heap_bytes, image->code_bytes)))
            continue;
        image_restore(e, image);
        return true;
    }
    engine_grant(e, ENGINE_STEPS_MAX);
    if (e->base == NULL) engine_make_base(e);
    else image_restore(e, e->base);
    engine_grant(e, ENGINE_STEPS_MAX);
    if (!engine_compile(e, script)) return false;
    lua_gc(e->lua, LUA_GCSETPAUSE, FIRST_PAUSE_PERCENT);
    lua_gc(e->lua, LUA_GCCOLLECT, 0);
    lua_gc(e->lua, LUA_GCSETPAUSE, PAUSE_PERCENT);
    images_keep(e, code, hash);
    return true;
}

/* ---- a run ----------------------------------------------------------------------------------- */

/* engine_push_list - a function's argument; for a script it becomes the global of this name. */
static void engine_push_list(struct engine *e, const char *name, const struct slice *all,
                             uint32_t n)
{
    lua_State *lua = e->lua;

    lua_createtable(lua, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        lua_pushlstring(lua, all[i].at, all[i].bytes);
        lua_rawseti(lua, -2, (int)i + 1);
    }
    if (!e->run.script->is_library) lua_setfield(lua, AT_GLOBALS, name);
}

/* engine_reply_error - the error on the stack, with the script's name and the line. */
static void engine_reply_error(struct engine *e, struct reply *reply)
{
    const struct run *run = &e->run;
    lua_State *lua = e->lua;
    char name[FUNCTIONS_NAME_MAX + 1];
    bool has_code = convert_field(lua, "err", LUA_TSTRING);

    if (run->script->is_library)
        snprintf(name, sizeof name, "%.*s", (int)run->call->argv[1].bytes, run->call->argv[1].at);
    else if (!sha_of(run->script->body, name)) name[0] = '\0';
    lua_pushstring(lua, has_code ? "" : "ERR ");
    if (lua_isstring(lua, -2)) lua_pushvalue(lua, -2);
    else lua_pushstring(lua, lua_isnil(lua, -2) ? "nil" : "unknown error");
    if (run->error_line == 0) lua_pushliteral(lua, "");
    else lua_pushfstring(lua, " script: %s, on @%s:%d.", name, run->error_source, run->error_line);
    lua_concat(lua, 3);
    convert_line(lua, '-', reply);
}

static bool engine_evaluate(struct engine *e, struct call *call, uint32_t n_keys)
{
    const struct catalog_item *function = e->run.script->function;

    if (!engine_load(e, e->run.script)) return false;
    engine_grant(e, ENGINE_STEPS_MAX);
    if (e->run.only_compiles)
        return e->run.functions == NULL || functions_list(e->lua, call, e->run.functions);
    e->run.has_begun = true;
    if (function != NULL) {
        lua_pushlstring(e->lua, function->name.at, function->name.bytes);
        lua_rawget(e->lua, AT_SCRIPT);
    }
    engine_push_list(e, "KEYS", call->argv + 3, n_keys);
    engine_push_list(e, "ARGV", call->argv + 3 + n_keys, call->argc - 3 - n_keys);
    if (lua_pcall(e->lua, function != NULL ? 2 : 0, 1, AT_HANDLER) == 0)
        convert_to_reply(e->lua, call->reply);
    else engine_reply_error(e, call->reply);
    return true;
}

static void engine_reply_end(const struct run *run, enum engine_end why)
{
    static const char rest[] = "what it had written until then stays";
    struct call *call = run->call;

    if (why == ENGINE_NOMEM) call_failed(call, LOOM_E_NOMEM);
    else if (why == ENGINE_KILLED)
        call_error(call, "Script killed by user with %s KILL...",
                   run->script->is_library ? "FUNCTION" : "SCRIPT");
    else if (why == ENGINE_OUT_OF_STEPS && run->is_loading)
        call_error(call, "Error registering functions: ERR FUNCTION LOAD timeout");
    else if (why == ENGINE_OUT_OF_STEPS)
        call_error(call, "script was ended after %d steps; %s", ENGINE_STEPS_MAX, rest);
    else if (why == ENGINE_OUT_OF_BYTES)
        call_error(call, "script was ended at %u MiB of new data; %s", BUDGET_BYTES_MAX >> 20,
                   rest);
    else call_error(call, "script was ended at %u MiB of memory; %s", HEAP_BYTES >> 20, rest);
}

/* engine_guard - engine_evaluate(), and where it lands when it is over a limit. */
static bool engine_guard(struct engine *e, struct call *call, uint32_t n_keys)
{
    const size_t before = call->reply->bytes;

    if (setjmp(e->exit) == 0) return engine_evaluate(e, call, n_keys);
    reply_rewind(call->reply, before);
    engine_reply_end(&e->run, e->run.end);
    return e->run.has_begun;
}

/* ---- coming and going ------------------------------------------------------------------------ */

/* engine_take_idle - the thread's own, whose heap its processor has cached; another's only when
 * there are many. */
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

static struct engine *engine_acquire(void)
{
    struct engine *e = engine_take_idle();

    if (e != NULL) return e;
    e = mem_alloc(MEM_OTHER, sizeof *e);
    if (e == NULL) return NULL;
    memset(e, 0, offsetof(struct engine, argv)); /* the pages of the rest are seldom touched */
    e->heap = heap_open();
    if (e->heap != NULL) return e;
    mem_free(MEM_OTHER, e);
    return NULL;
}

static void engine_release(struct engine *e)
{
    heap_trim(e->heap);
    reply_begin(&e->said, 2, 0);
    reply_begin(&e->text, 2, 0);
    pthread_mutex_lock(&idle_lock);
    e->thread = pthread_self();
    e->next = idle;
    idle = e;
    pthread_mutex_unlock(&idle_lock);
}

static bool engine_use(struct call *call, const struct run *run, uint32_t n_keys)
{
    struct engine *e = engine_acquire();

    if (e == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return false;
    }
    e->n_runs++;
    e->run = *run;
    stall_expect();
    budget_open(&e->run);
    bool good = engine_guard(e, call, n_keys);

    budget_close(&e->run);
    busy_leave(&e->run.busy);
    e->n_steps += (uint64_t)(ENGINE_STEPS_MAX - e->run.steps_left + RUN_STEPS);
    if (e->n_steps > LOOK_STEPS) { /* one entry of the log may hold thousands of short ones */
        e->n_steps = 0;
        stall_goes_on();
    }
    engine_release(e);
    return good;
}

bool engine_run(struct call *call, const struct script *script, uint32_t n_keys)
{
    const struct run run = {.call = call,
                            .script = script,
                            .is_replayed = call->applying && !script->read_only,
                            .session = {.db = call->session->db,
                                        .rights = call->session->rights,
                                        .proto = 2,
                                        .authenticated = true,
                                        .no_touch = call->session->no_touch,
                                        .one_db = call->session->one_db}};

    return engine_use(call, &run, n_keys);
}

bool engine_compiles(struct call *call, const struct script *script, struct catalog *functions)
{
    return engine_use(
        call,
        &(struct run){
            .call = call, .script = script, .only_compiles = true, .functions = functions},
        0);
}

void engines_close(void)
{
    pthread_mutex_lock(&idle_lock);
    for (struct engine *e; (e = idle) != NULL;) {
        idle = e->next;
        while (e->n_images > 0) images_drop_oldest(e);
        mem_free(MEM_OTHER, e->base);
        reply_free(&e->said);
        reply_free(&e->text);
        heap_close(e->heap);
        mem_free(MEM_OTHER, e);
    }
    pthread_mutex_unlock(&idle_lock);
}

uint64_t engines_bytes(void) { return METRIC_READ(all_image_bytes); }
