/* This file replaces the C library's clock functions, so that a plugin can be shown another time.
 * The linker exports the replacements, and the dynamic linker prefers them to the originals. */
#include <dlfcn.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include "tools/check/process.h"

static int (*original)(clockid_t clock, struct timespec *ret);
static int64_t shift_s;

void clock_shift_set(int64_t seconds)
{
    *(void **)(void *)&original = dlsym(RTLD_NEXT, "clock_gettime");
    shift_s = seconds;
}

static int read_shifted_clock(clockid_t clock, struct timespec *ret)
{
    /* The allocator reads the clock before main(). */
    int rc = original != NULL ? original(clock, ret) : (int)syscall(SYS_clock_gettime, clock, ret);

    if (rc == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        ret->tv_sec += shift_s;
    return rc;
}

LOOM_EXPORT typeof(clock_gettime) clock_gettime __attribute__((alias("read_shifted_clock")));

LOOM_EXPORT int gettimeofday(struct timeval *restrict ret, void *restrict zone)
{
    struct timespec now = {0};

    (void)zone;
    clock_gettime(CLOCK_REALTIME, &now);
    *ret = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}

LOOM_EXPORT time_t time(time_t *ret)
{
    struct timespec now = {0};

    clock_gettime(CLOCK_REALTIME, &now);
    if (ret != NULL) *ret = now.tv_sec;
    return now.tv_sec;
}
