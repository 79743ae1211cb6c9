/* process.c - see process.h. */
#include "core/server/process.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "core/base/log.h"

#define RSS_INTERVAL_MS 100
/* The guard lets go below 98 %: a node at its limit should not change its mind with every look. */
#define RSS_RELEASE(max) ((max) - (max) / 50)

uint64_t process_rss_bytes(void)
{
    unsigned long long size_pages, resident_pages;
    int fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    char line[128];
    ssize_t n;

    if (fd < 0) return 0;
    n = read(fd, line, sizeof line - 1);
    close(fd);
    if (n <= 0) return 0;
    line[n] = '\0';
    if (sscanf(line, "%llu %llu", &size_pages, &resident_pages) != 2) return 0;
    return (uint64_t)resident_pages * (uint64_t)sysconf(_SC_PAGESIZE);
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
    ssize_t n = readlink("/proc/self/exe", path, sizeof path - 1);
    sigset_t none;

    if (kept_argv == NULL || n <= 0) return;
    path[n] = '\0';
    sigemptyset(&none); /* the program inherits the mask of the thread that calls */
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    execv(path, kept_argv);
}
