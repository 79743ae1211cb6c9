/* This file implements the timers, watches and posts of plugins (see ext_loop.h).
 *
 * A waiter is a timer or a watch, and occupies one slot of an array. Its id combines a sequence
 * number with the slot index. Ending a waiter empties the slot and closes the libuv handle, so no
 * more callbacks run. The memory is freed when the handle has closed. */
#include "plugins/internal/common/ext_loop.h"

#include <pthread.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/plugin/slow.h"

#define SLOT_BITS 8
/* After this many consecutive errors a watch stops, so that the loop does not spin. */
#define WATCH_ERRORS_MAX 16

LOOM_STATIC_ASSERT(EXT_LOOP_WAITERS_MAX == 1 << SLOT_BITS,
                   "a slot index must fit in the low bits of an id");

struct ext_waiter {
    union {
        uv_handle_t any;
        uv_timer_t timer;
        uv_poll_t poll;
    } handle;
    struct ext_loop *ext;
    uint64_t id; /* The id, or 0 after the waiter has ended. */
    void (*fire)(void *arg);
    void (*ready)(void *arg, int fd, bool readable, bool writable);
    void *arg;
    int fd, events; /* events is a mask of UV_READABLE and UV_WRITABLE. */
    uint32_t n_errors;
};

struct post {
    struct post *next;
    void (*run)(void *arg);
    void *arg;
};

struct ext_loop {
    uv_loop_t *uv;
    uint64_t *now_ms;
    uv_async_t wake;
    /* The number of open or closing handles. The struct is freed when the last one has closed. */
    uint32_t n_handles;
    bool closed;
    struct ext_waiter *slots[EXT_LOOP_WAITERS_MAX];
    uint64_t last_id;
    pthread_mutex_t lock; /* This lock protects the members below. */
    struct post *posts, **posts_tail;
    uint32_t n_posts;
};

static void release(struct ext_loop *ext)
{
    if (--ext->n_handles > 0) return;
    pthread_mutex_destroy(&ext->lock);
    mem_free(MEM_PLUGIN, ext);
}

/* ---- posts ---------------------------------------------------------------------------------- */

/* run_plugin_posts() runs the queued posts. A post made by a callback waits for the next event-loop
 * iteration, so that a chain of posts cannot starve the loop. */
static void run_plugin_posts(uv_async_t *wake)
{
    struct ext_loop *ext = wake->data;
    struct post *post, *next;

    pthread_mutex_lock(&ext->lock);
    post = ext->posts;
    ext->posts = NULL;
    ext->posts_tail = &ext->posts;
    ext->n_posts = 0;
    pthread_mutex_unlock(&ext->lock);
    for (; post != NULL; post = next) {
        next = post->next;
        *ext->now_ms = clock_unix_ms();
        if (!ext->closed) SLOW_CALLBACK(post->run(post->arg));
        mem_free(MEM_PLUGIN, post);
    }
}

int ext_loop_post(struct ext_loop *ext, void (*run)(void *arg), void *arg)
{
    struct post *post = mem_alloc(MEM_PLUGIN, sizeof *post);
    bool full;

    if (post == NULL) return LOOM_E_NOMEM;
    *post = (struct post){.run = run, .arg = arg};
    pthread_mutex_lock(&ext->lock);
    full = ext->n_posts >= EXT_LOOP_POSTS_MAX;
    if (!full) {
        *ext->posts_tail = post;
        ext->posts_tail = &post->next;
        ext->n_posts++;
        uv_async_send(&ext->wake);
    }
    pthread_mutex_unlock(&ext->lock);
    if (full) mem_free(MEM_PLUGIN, post);
    return full ? LOOM_E_NOMEM : 0;
}

/* ---- creating and ending waiters ------------------------------------------------------------- */

static void on_waiter_closed(uv_handle_t *handle)
{
    struct ext_waiter *waiter = handle->data;
    struct ext_loop *ext = waiter->ext;

    mem_free(MEM_PLUGIN, waiter);
    release(ext);
}

static uint32_t slot_of(uint64_t id) { return (uint32_t)(id & (EXT_LOOP_WAITERS_MAX - 1)); }

static void waiter_end(struct ext_waiter *waiter)
{
    waiter->ext->slots[slot_of(waiter->id)] = NULL;
    waiter->id = 0;
    uv_close(&waiter->handle.any, on_waiter_closed);
}

static uint64_t next_id(struct ext_loop *ext, uint32_t slot)
{
    return ++ext->last_id << SLOT_BITS | slot;
}

/* waiter_new() allocates a waiter that has no handle and is not in its slot yet. It returns NULL if
 * memory ran out or no slot is free. */
static struct ext_waiter *waiter_new(struct ext_loop *ext)
{
    struct ext_waiter *waiter;
    uint32_t slot = 0;

    while (slot < EXT_LOOP_WAITERS_MAX && ext->slots[slot] != NULL) slot++;
    if (slot == EXT_LOOP_WAITERS_MAX) return NULL;
    waiter = mem_zalloc(MEM_PLUGIN, sizeof *waiter);
    if (waiter == NULL) return NULL;
    waiter->ext = ext;
    waiter->id = next_id(ext, slot);
    return waiter;
}

/* waiter_register() puts a waiter with an initialized handle into its slot. After this call, the
 * waiter must be released with waiter_end(). */
static void waiter_register(struct ext_waiter *waiter)
{
    waiter->handle.any.data = waiter;
    waiter->ext->slots[slot_of(waiter->id)] = waiter;
    waiter->ext->n_handles++;
}

/* ---- timers --------------------------------------------------------------------------------- */

static void on_timer(uv_timer_t *timer)
{
    struct ext_waiter *waiter = timer->data;

    *waiter->ext->now_ms = clock_unix_ms();
    SLOW_CALLBACK(waiter->fire(waiter->arg));
    if (waiter->id != 0 && uv_timer_get_repeat(timer) == 0) waiter_end(waiter);
}

uint64_t ext_loop_timer(struct ext_loop *ext, uint32_t first_ms, uint32_t repeat_ms,
                        void (*fire)(void *arg), void *arg)
{
    struct ext_waiter *waiter = ext->closed ? NULL : waiter_new(ext);

    if (waiter == NULL) return 0;
    waiter->fire = fire;
    waiter->arg = arg;
    uv_timer_init(ext->uv, &waiter->handle.timer);
    waiter_register(waiter);
    /* Measure the delay from now, not from the start of this event-loop iteration. */
    uv_update_time(ext->uv);
    uv_timer_start(&waiter->handle.timer, on_timer, first_ms, repeat_ms);
    return waiter->id;
}

/* ---- watches -------------------------------------------------------------------------------- */

static void on_watch_ready(uv_poll_t *poll, int status, int events)
{
    struct ext_waiter *waiter = poll->data;
    uint64_t id = waiter->id;

    *waiter->ext->now_ms = clock_unix_ms();
    /* On an error, report the socket as ready. The plugin gets the error from its next read or
     * write. */
    if (status != 0) events = waiter->events;
    waiter->n_errors = status != 0 ? waiter->n_errors + 1 : 0;
    SLOW_CALLBACK(
        waiter->ready(waiter->arg, waiter->fd, events & UV_READABLE, events & UV_WRITABLE));
    /* libuv stops a watch after an error. Restart it, unless the plugin has ended or replaced
     * it. */
    if (status != 0 && waiter->id == id && waiter->n_errors < WATCH_ERRORS_MAX)
        uv_poll_start(poll, waiter->events, on_watch_ready);
}

static struct ext_waiter *watch_of(struct ext_loop *ext, int fd)
{
    for (uint32_t i = 0; i < EXT_LOOP_WAITERS_MAX; i++) {
        struct ext_waiter *waiter = ext->slots[i];
        if (waiter != NULL && waiter->handle.any.type == UV_POLL && waiter->fd == fd) return waiter;
    }
    return NULL;
}

uint64_t ext_loop_watch(struct ext_loop *ext, int fd, bool readable, bool writable,
                        void (*ready)(void *arg, int fd, bool readable, bool writable), void *arg)
{
    struct ext_waiter *waiter = watch_of(ext, fd);

    if (ext->closed || fd < 0) return 0;
    if (waiter != NULL) {
        waiter->id = next_id(ext, slot_of(waiter->id));
    } else {
        waiter = waiter_new(ext);
        if (waiter == NULL) return 0;
        if (uv_poll_init(ext->uv, &waiter->handle.poll, fd) != 0) {
            /* The descriptor is not a socket, is not open, or is already watched. */
            mem_free(MEM_PLUGIN, waiter);
            return 0;
        }
        waiter->fd = fd;
        waiter_register(waiter);
    }
    waiter->ready = ready;
    waiter->arg = arg;
    waiter->n_errors = 0;
    waiter->events = (readable ? UV_READABLE : 0) | (writable ? UV_WRITABLE : 0);
    /* No events are requested for now. The watch stays registered under its id. */
    if (waiter->events == 0) {
        uv_poll_stop(&waiter->handle.poll);
    } else if (uv_poll_start(&waiter->handle.poll, waiter->events, on_watch_ready) != 0) {
        waiter_end(waiter);
        return 0;
    }
    return waiter->id;
}

/* ---- cancelling, opening and closing --------------------------------------------------------- */

void ext_loop_cancel(struct ext_loop *ext, uint64_t id)
{
    struct ext_waiter *waiter = ext->slots[slot_of(id)];

    if (id != 0 && waiter != NULL && waiter->id == id) waiter_end(waiter);
}

uint32_t ext_loop_count(const struct ext_loop *ext)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < EXT_LOOP_WAITERS_MAX; i++) n += ext->slots[i] != NULL;
    return n;
}

int ext_loop_open(uv_loop_t *uv, uint64_t *now_ms, struct ext_loop **ret, struct error *error)
{
    struct ext_loop *ext = mem_zalloc(MEM_PLUGIN, sizeof *ext);
    int rc;

    if (ext == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for a plugin's timers");
    ext->uv = uv;
    ext->now_ms = now_ms;
    ext->posts_tail = &ext->posts;
    rc = uv_async_init(uv, &ext->wake, run_plugin_posts);
    if (rc != 0) {
        mem_free(MEM_PLUGIN, ext);
        return error_set(error, LOOM_E_IO, "cannot create the wake-up handle for a plugin: %s",
                         uv_strerror(rc));
    }
    pthread_mutex_init(&ext->lock, NULL);
    ext->wake.data = ext;
    ext->n_handles = 1;
    *ret = ext;
    return 0;
}

static void on_wake_closed(uv_handle_t *handle) { release(handle->data); }

void ext_loop_close(struct ext_loop *ext)
{
    if (ext == NULL) return;
    ext->closed = true;
    /* Because closed is set, this frees the posts without running them. */
    run_plugin_posts(&ext->wake);
    for (uint32_t i = 0; i < EXT_LOOP_WAITERS_MAX; i++)
        if (ext->slots[i] != NULL) waiter_end(ext->slots[i]);
    uv_close((uv_handle_t *)&ext->wake, on_wake_closed);
}
