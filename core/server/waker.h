/* A waker lets other threads notify an event loop that it has work. The loop calls run() just
 * before it next waits for events. waker_wake() writes to an eventfd only if the loop is waiting. A
 * busy loop needs no system call, because it checks for work before it waits.
 *
 * The waker replaces uv_async_t on paths that every command takes. uv_async_send() makes a system
 * call even if the loop is awake. In addition, the woken loop spins until the sender has returned
 * from uv_async_send(). If all processors are busy, the woken loop may have preempted the sender,
 * and then it spins until the sender is scheduled again.
 *
 * Thread: the loop's thread, except for waker_wake(). */
#ifndef CORE_SERVER_WAKER_H
#define CORE_SERVER_WAKER_H

#include <stdint.h>
#include <uv.h>

struct waker {
    void (*run)(void *arg);
    void *arg;
    bool always; /* If true, run() is called before every wait, even without a waker_wake(). */
    int fd;      /* The eventfd that interrupts the wait. */
    /* Atomic flags: a call of run() has been requested, and the loop is waiting. */
    uint32_t requested, asleep;
    uv_poll_t poll;
    /* This handle runs before the loop waits, and the next one runs afterwards. */
    uv_prepare_t before;
    uv_check_t after;
    /* While this handle is active the loop does not wait, because more work is pending. */
    uv_idle_t busy;
};

/* waker_open() attaches the waker to the loop. It returns 0 or a libuv error code. */
int waker_open(uv_loop_t *loop, struct waker *waker, void (*run)(void *arg), void *arg,
               bool always);
/* waker_wake() requests a call of run(). Several requests may result in a single call. Any thread
 * may call it until waker_free(). It has no effect after waker_close(). */
void waker_wake(struct waker *waker);
/* waker_close() closes the libuv handles. The loop must run once more afterwards. */
void waker_close(struct waker *waker);
/* waker_free() closes the eventfd. Call it when no thread can call waker_wake() any more. */
void waker_free(struct waker *waker);

#endif
