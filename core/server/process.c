/* process.c - see process.h. */
#include "core/server/process.h"

#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <unistd.h>

#include "core/base/log.h"

#define RSS_INTERVAL_MS 100
/* The guard lets go below 98 %: a node at its limit should not change its mind with every look. */
#define RSS_RELEASE(max) ((max) - (max) / 50)

uint64_t process_rss_bytes(void)
{
    size_t bytes;

    return uv_resident_set_memory(&bytes) == 0 ? bytes : 0;
}

static void on_rss(uv_timer_t *timer)
{
    struct server *server = timer->data;
    struct store *store = server->store;
    struct config *config = server->config;
    bool guarded = !store_can_write(store), refuse;
    uint64_t max, rss;

    config_lock(config);
    max = config->storage.rss_max_bytes;
    config_unlock(config);
    if (max == 0 && !guarded) return;
    rss = max == 0 ? 0 : process_rss_bytes();
    refuse = rss > (guarded ? RSS_RELEASE(max) : max);
    if (refuse == guarded) return;
    store_set_write_guard(store, refuse);
    if (refuse)
        LOG_WARN("server",
                 "the resident memory is %" PRIu64 " bytes, over storage.rss_max = "
                 "%" PRIu64 ": writes that need memory are refused",
                 rss, max);
    else LOG_INFO("server", "the resident memory is under its guard again: writes are taken");
}

void process_guard_rss(struct server *server)
{
    uv_timer_init(&server->uv, &server->rss_guard);
    server->rss_guard.data = server;
    uv_timer_start(&server->rss_guard, on_rss, 0, RSS_INTERVAL_MS);
}

static char **kept_argv;

void process_keep_arguments(char **argv) { kept_argv = argv; }

void process_restart(void)
{
    char path[PATH_MAX]; /* by the link's own name the process would be called "exe" */
    sigset_t none;

    if (kept_argv == NULL || uv_exepath(path, &(size_t){sizeof path}) != 0) return;
    sigemptyset(&none); /* the program inherits the mask of the thread that calls */
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    execv(path, kept_argv);
}
