/* This header is the host side of the extension "loom.loop/1", which gives a plugin timers, file
 * descriptor watches and posted callbacks.
 *
 * Each plugin instance has its own ext_loop, so that its resources are limited and are released
 * with the instance. Ids are never reused. No callback runs after it has been cancelled, or after
 * ext_loop_close().
 *
 * Thread: [control], except for ext_loop_post(). */
#ifndef PLUGINS_INTERNAL_COMMON_EXT_LOOP_H
#define PLUGINS_INTERNAL_COMMON_EXT_LOOP_H

#include <loomcache/loop.h>
#include <uv.h>

#include "core/base/error.h"

#define EXT_LOOP_WAITERS_MAX 256 /* The maximum number of timers and watches together. */
#define EXT_LOOP_POSTS_MAX 1024  /* The maximum number of posted callbacks that wait to run. */

struct ext_loop;

/* ext_loop_open() creates an ext_loop on the event loop uv. It sets *now_ms to the current Unix
 * time before every callback. */
int ext_loop_open(uv_loop_t *uv, uint64_t *now_ms, struct ext_loop **ret, struct error *error);
/* ext_loop_close() cancels all timers, watches and posts. Call it after the plugin's fini(), when
 * none of the plugin's threads can post any more. The memory is freed in a later event-loop
 * iteration, when the last handle has closed. ext may be NULL. */
void ext_loop_close(struct ext_loop *ext);

/* The next four functions implement the members of struct loom_loop with the same names. */
uint64_t ext_loop_timer(struct ext_loop *ext, uint32_t first_ms, uint32_t repeat_ms,
                        void (*fire)(void *arg), void *arg);
uint64_t ext_loop_watch(struct ext_loop *ext, int fd, bool readable, bool writable,
                        void (*ready)(void *arg, int fd, bool readable, bool writable), void *arg);
void ext_loop_cancel(struct ext_loop *ext, uint64_t id);
/* Any thread may call this function. */
int ext_loop_post(struct ext_loop *ext, void (*run)(void *arg), void *arg);

/* ext_loop_count() returns the number of active timers and watches. */
uint32_t ext_loop_count(const struct ext_loop *ext);

#endif
