/* This file runs the control thread's event loop and handles signals (see run.h). */
#include "core/server/run.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/log_output.h"
#include "core/server/loop.h"
#include "core/server/module.h"
#include "core/server/notify.h"
#include "core/server/shutdown.h"
#include "core/server/watchdog.h"

struct runner {
    struct server *server;
    uv_signal_t term, interrupt;
    struct shutdown shutdown;
    int code; /* The exit code of the program. */
};

/* server_stop() uses this handle to wake the control thread, because SHUTDOWN calls it from another
 * thread. */
static uv_async_t stop_wake;

void server_stop(struct server *server, const char *reason)
{
    if (__atomic_exchange_n(&server->stopping, 1, __ATOMIC_ACQ_REL) != 0) return;
    LOG_INFO("server", "stopping: %s", reason);
    uv_async_send(&stop_wake);
}

/* A failed notification to systemd is logged and otherwise ignored. */
static void notify_manager(const char *lines)
{
    struct error error;

    if (notify_send(lines, &error) != 0) LOG_WARN("server", "%s", error.text);
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void on_stop(uv_async_t *wake)
{
    struct runner *runner = wake->data;

    notify_manager(NOTIFY_STOPPING);
    shutdown_begin(&runner->shutdown);
}

static void on_end_signal(uv_signal_t *handle, int number)
{
    struct runner *runner = handle->data;

    if (LOAD_RELAXED(runner->server->stopping)) {
        LOG_WARN("server", "second shutdown signal received (%s): exiting immediately",
                 strsignal(number));
        _exit(SHUTDOWN_EXIT_SIGNAL);
    }
    server_stop(runner->server, strsignal(number));
}

/* ---- signal handles -------------------------------------------------------------------------- */

static void watch_signals(struct runner *runner)
{
    uv_loop_t *uv = &runner->server->uv;

    signal(SIGPIPE, SIG_IGN);
    uv_signal_init(uv, &runner->term);
    uv_signal_init(uv, &runner->interrupt);
    runner->term.data = runner->interrupt.data = runner;
    uv_signal_start(&runner->term, on_end_signal, SIGTERM);
    uv_signal_start(&runner->interrupt, on_end_signal, SIGINT);
}

static void on_runner_handle_closed(uv_handle_t *handle) { --*(int *)handle->data; }

/* close_handles() waits until libuv has released the handles, because they are on the stack of
 * server_run(). */
static void close_handles(struct runner *runner)
{
    uv_handle_t *const handles[] = {(uv_handle_t *)&runner->term, (uv_handle_t *)&runner->interrupt,
                                    (uv_handle_t *)&stop_wake,
                                    (uv_handle_t *)&runner->shutdown.timer};
    int open = (int)(sizeof handles / sizeof *handles);

    for (size_t i = 0; i < sizeof handles / sizeof *handles; i++) {
        handles[i]->data = &open;
        uv_close(handles[i], on_runner_handle_closed);
    }
    while (open > 0) uv_run(&runner->server->uv, UV_RUN_NOWAIT);
}

/* ---- loading and serving --------------------------------------------------------------------- */

static void cannot_serve(struct server *server, const char *summary, const struct error *error)
{
    struct runner *runner = stop_wake.data;

    LOG_ERROR("server", "%s: %s", summary, error->text);
    fprintf(stderr, "loomcache: %s\n", error->text);
    runner->code = error->code == LOOM_E_CONFIG ? EXIT_CONFIG : EXIT_START;
    server_stop(server, summary);
}

static void begin_serving(struct server *server)
{
    char policy[CONFIG_POLICY_BYTES];
    struct error error = {0};

    if (modules_start(server, MODULE_SERVE, &error) != 0) {
        cannot_serve(server, "cannot start serving", &error);
        return;
    }
    for (uint32_t i = 0; i < server->n_loops; i++)
        STORE_RELAXED(server->loops[i]->executor.loading, false);
    __atomic_store_n(&server->serving, true, __ATOMIC_RELEASE);
    /* Tools such as Testcontainers wait for the last words, which Redis logs too. */
    LOG_INFO(
        "server", "ready: %s on %s port %u, %u I/O threads, policy %s. Ready to accept connections",
        server->config->node.id, server->config->server.bind, config_first_port(server->config),
        server->n_loops, config_policy(server->config, policy));
    notify_manager(NOTIFY_READY);
}

void server_loaded(struct server *server, const struct error *failure)
{
    /* Shutdown began during loading: do not start serving. */
    if (LOAD_RELAXED(server->stopping)) return;
    if (failure != NULL) cannot_serve(server, "cannot load the data", failure);
    else if (!__atomic_sub_fetch(&server->n_loading, 1, __ATOMIC_RELAXED)) begin_serving(server);
}

int server_run(struct server *server)
{
    struct runner runner = {.server = server};
    struct error error = {0};

    log_output_start();
    watch_signals(&runner);
    uv_async_init(&server->uv, &stop_wake, on_stop);
    stop_wake.data = &runner;
    shutdown_init(&runner.shutdown, server);
    if (modules_start(server, MODULE_LOAD, &error) == 0) {
        if (server->n_loading == 0) begin_serving(server);
        watchdog_run(&server->uv);
        if (runner.code == 0 && runner.shutdown.failed) runner.code = SHUTDOWN_EXIT_LATE;
    } else {
        fprintf(stderr, "loomcache: %s\n", error.text);
        runner.code = EXIT_START;
    }
    close_handles(&runner);
    return runner.code;
}
