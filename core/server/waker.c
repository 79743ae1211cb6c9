/* This file implements the waker (see waker.h).
 *
 * No wake-up can be lost: either the loop sees `requested`, or the caller sees `asleep`. Each side
 * writes its own flag before it reads the other's, as in Dekker's algorithm (1965). */
#include "core/server/waker.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "core/base/metric.h"

static void on_poll(uv_poll_t *poll, int status, int events)
{
    const struct waker *waker = poll->data;
    uint64_t n;

    (void)status, (void)events;
    /* The counter was already zero, which is harmless. */
    if (read(waker->fd, &n, sizeof n) < 0) return;
}

static void on_busy(uv_idle_t *busy) { (void)busy; }

static void on_before(uv_prepare_t *before)
{
    struct waker *waker = before->data;

    if (__atomic_exchange_n(&waker->requested, 0, __ATOMIC_SEQ_CST) || waker->always)
        waker->run(waker->arg);
    STORE_SEQ_CST(waker->asleep, 1);
    if (!__atomic_load_n(&waker->requested, __ATOMIC_SEQ_CST)) {
        uv_idle_stop(&waker->busy);
        return;
    }
    __atomic_store_n(&waker->asleep, 0, __ATOMIC_RELAXED);
    /* Poll the sockets without blocking before run() is called again. */
    uv_idle_start(&waker->busy, on_busy);
}

static void on_after(uv_check_t *after)
{
    struct waker *waker = after->data;

    __atomic_store_n(&waker->asleep, 0, __ATOMIC_RELAXED);
}

int waker_open(uv_loop_t *loop, struct waker *waker, void (*run)(void *arg), void *arg, bool always)
{
    int rc;

    *waker = (struct waker){.run = run, .arg = arg, .always = always};
    waker->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (waker->fd < 0) return uv_translate_sys_error(errno);
    rc = uv_poll_init(loop, &waker->poll, waker->fd);
    if (rc != 0) {
        waker_free(waker);
        return rc;
    }
    uv_prepare_init(loop, &waker->before);
    uv_check_init(loop, &waker->after);
    uv_idle_init(loop, &waker->busy);
    waker->poll.data = waker->before.data = waker->after.data = waker;
    uv_prepare_start(&waker->before, on_before);
    uv_check_start(&waker->after, on_after);
    return uv_poll_start(&waker->poll, UV_READABLE, on_poll);
}

void waker_wake(struct waker *waker)
{
    const uint64_t one = 1;

    if (__atomic_exchange_n(&waker->requested, 1, __ATOMIC_SEQ_CST)) return;
    if (!__atomic_load_n(&waker->asleep, __ATOMIC_SEQ_CST) ||
        !__atomic_exchange_n(&waker->asleep, 0, __ATOMIC_SEQ_CST))
        return;
    /* The write fails only if the counter is full, and then the loop wakes up anyway. */
    if (write(waker->fd, &one, sizeof one) < 0) return;
}

void waker_close(struct waker *waker)
{
    if (waker->poll.type == UV_UNKNOWN_HANDLE || uv_is_closing((uv_handle_t *)&waker->poll)) return;
    uv_close((uv_handle_t *)&waker->poll, NULL);
    uv_close((uv_handle_t *)&waker->before, NULL);
    uv_close((uv_handle_t *)&waker->after, NULL);
    uv_close((uv_handle_t *)&waker->busy, NULL);
}

void waker_free(struct waker *waker)
{
    if (waker->run != NULL && waker->fd >= 0) close(waker->fd);
    waker->fd = -1;
}
