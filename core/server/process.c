/* This file measures and limits the resident memory, and restarts the process (see process.h). */
#include "core/server/process.h"

#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "core/base/disk.h"
#include "core/base/log.h"

#define RSS_INTERVAL_MS 100
/* Writes are accepted again only below 98 % of the limit, so that a node near the limit does not
 * switch at every check. */
#define RSS_RELEASE(max) ((max) - (max) / 50)

/* uv_resident_set_memory() is avoided because it closes its file with a raw system call.
 * ThreadSanitizer does not see that call, and reports a race with the next user of the
 * descriptor. */
uint64_t process_rss_bytes(void)
{
    unsigned long long n_pages;
    char line[128] = "";

    if (disk_read_file(disk_real(), "/proc/self", "statm", line, sizeof line - 1) <= 0 ||
        sscanf(line, "%*u %llu", &n_pages) != 1)
        return 0;
    return n_pages * (uint64_t)sysconf(_SC_PAGESIZE);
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
                 "resident memory limit exceeded: the process uses %" PRIu64
                 " bytes, and storage.rss_max is %" PRIu64 ". Writes that need memory are refused",
                 rss, max);
    else LOG_INFO("server", "resident memory is below storage.rss_max again: writes are accepted");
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
    /* The real path is used because executing /proc/self/exe would rename the process to "exe". */
    char path[PATH_MAX];
    sigset_t none;

    if (kept_argv == NULL || uv_exepath(path, &(size_t){sizeof path}) != 0) return;
    /* Unblock all signals, because the new program inherits the calling thread's signal mask. */
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    execv(path, kept_argv);
}
