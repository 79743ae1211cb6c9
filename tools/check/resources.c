/* This file collects faults from any thread, and finds the resources that a plugin has leaked. */
#include <dirent.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#ifdef LOOM_JEMALLOC
#include <jemalloc/jemalloc.h>
#endif

#include "core/base/clock.h"
#include "core/plugin/host.h"
#include "tools/check/conformance.h"

#define EXIT_POLLS 25u /* A thread is still listed for a moment after it has been joined. */
#define EXIT_POLL_US 10000u

static struct error first_fault;
static pthread_mutex_t fault_lock = PTHREAD_MUTEX_INITIALIZER;

void conformance_fault(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    pthread_mutex_lock(&fault_lock);
    if (first_fault.code == 0) vsnprintf(first_fault.text, sizeof first_fault.text, format, args);
    first_fault.code = LOOM_E_STATE;
    pthread_mutex_unlock(&fault_lock);
    va_end(args);
}

int conformance_stop(struct plugin_instance *instance, int64_t bytes_before, struct error *error)
{
    plugin_instance_stop(instance);
    if (instance->used_bytes != bytes_before)
        conformance_fault("memory leak: %" PRId64 " bytes are still allocated after fini()",
                          instance->used_bytes - bytes_before);
    else plugin_instance_destroy(instance);
    pthread_mutex_lock(&fault_lock);
    *error = first_fault;
    pthread_mutex_unlock(&fault_lock);
    return error->code;
}

static int count_directory(const char *path)
{
    DIR *directory = opendir(path);
    int n = 0;

    if (directory == NULL) return 0;
    /* cppcheck-suppress readdirCalled */
    while (readdir(directory) != NULL) n++;
    closedir(directory);
    return n;
}

struct conformance_resources conformance_count_resources(void)
{
    return (struct conformance_resources){count_directory("/proc/self/fd"),
                                          count_directory("/proc/self/task")};
}

int conformance_check_resources(struct conformance_resources before, struct error *error)
{
    struct conformance_resources now = conformance_count_resources();

    for (uint32_t i = 0; i < EXIT_POLLS && now.n_threads > before.n_threads; i++) {
        usleep(EXIT_POLL_US);
        now = conformance_count_resources();
    }
    if (now.n_threads > before.n_threads)
        return error_set(error, LOOM_E_STATE, "thread leak: %d still running after fini()",
                         now.n_threads - before.n_threads);
    if (now.n_files > before.n_files)
        return error_set(error, LOOM_E_STATE, "file descriptor leak: %d still open after fini()",
                         now.n_files - before.n_files);
    return 0;
}

size_t conformance_malloc_bytes(void)
{
    size_t allocated = 0;
#ifdef LOOM_JEMALLOC
    size_t bytes = sizeof allocated;
    uint64_t epoch = 1;

    mallctl("thread.tcache.flush", NULL, NULL, NULL, 0);
    mallctl("epoch", NULL, NULL, &epoch, sizeof epoch);
    mallctl("stats.allocated", &allocated, &bytes, NULL, 0);
#endif
    return allocated;
}

uint64_t conformance_runnable_ns(void)
{
    FILE *file = fopen("/proc/thread-self/schedstat", "re");
    uint64_t queued_ns = 0;

    if (file != NULL && fscanf(file, "%*s %" SCNu64, &queued_ns) != 1) queued_ns = 0;
    if (file != NULL) fclose(file);
    return clock_thread_ns() + queued_ns;
}
