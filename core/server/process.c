/* This file limits the resident memory, and restarts the process (see process.h). */
#include "core/server/process.h"

#include <limits.h>
#include <signal.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/server/sizing.h"

#define MEASURE_INTERVAL_MS 100
#define SOCKET_BYTES UINT64_C(2048) /* The kernel's memory for a socket, without its buffers. */

static uint64_t excess_of(uint64_t bytes, uint64_t most) { return bytes > most ? bytes - most : 0; }

void process_apply_limit(const struct server *server)
{
    const struct config *config = server->config;
    const struct mem_limit now = mem_limit_get();
    uint64_t kernel = sizing_kernel_share(config);
    uint64_t limit = config->server.process_memory_bytes - kernel;
    uint64_t sockets = excess_of(server->socket_bytes, mem_used(MEM_SOCKET) + kernel / 2);

    limit -= sockets < limit / 2 ? sockets : limit / 2;
    /* A limit that follows a lowered storage.max_memory falls only as fast as the data shrinks. */
    if (limit != 0 && sizing_given_limit(config) == 0 && server->store != NULL) {
        uint64_t above = now.limit_bytes != 0 ? excess_of(now.limit_bytes, limit) : UINT64_MAX;
        uint64_t data = excess_of(mem_account_used(MEM_ACCOUNT_DATA) + now.unaccounted_bytes,
                                  config->storage.max_memory_bytes / 4 * 5);

        limit += data < above ? data : above;
    }
    mem_limit_set(limit, sizing_reserve(config));
}

static void on_memory_timer(uv_timer_t *timer)
{
    struct server *server = timer->data;
    uint64_t socket_bytes = cgroup_socket_bytes(&server->config->cgroup);

    if (server->config->cgroup.memory_bytes != 0)
        socket_bytes += SOCKET_BYTES * LOAD_RELAXED(server->n_clients);
    if (!config_lock_briefly(server->config)) return;
    server->socket_bytes = socket_bytes;
    process_apply_limit(server);
    config_unlock(server->config);
    if (mem_is_full() == server->was_full) return;
    server->was_full = !server->was_full;
    if (server->was_full)
        LOG_WARN("server", "process memory limit reached: writes that add data are refused. See "
                           "the accounts in INFO memory, and raise server.process_memory_max or "
                           "lower storage.max_memory");
    else LOG_INFO("server", "process memory is available again: writes are accepted");
}

void process_watch_memory(struct server *server)
{
    uv_timer_init(&server->uv, &server->memory_timer);
    server->memory_timer.data = server;
    uv_timer_start(&server->memory_timer, on_memory_timer, 0, MEASURE_INTERVAL_MS);
}

static char **kept_argv;

void process_keep_arguments(char **argv) { kept_argv = argv; }

void process_restart(void)
{
    /* The real path is used because executing /proc/self/exe would rename the process to "exe". */
    char path[PATH_MAX];
    sigset_t none;

    if (kept_argv == NULL || uv_exepath(path, &(size_t){sizeof path}) != 0) return;
    /* Unblock all signals, because the new program inherits the calling thread's signal mask. */
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    execv(path, kept_argv);
}
