/* libuv closes descriptors with syscall(), which ThreadSanitizer does not intercept. The next use of the descriptor's
 * number would then look like a race. This replacement passes those calls to close(). */
#include <dlfcn.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <unistd.h>

static long (*real_syscall)(long number, ...);

__attribute__((constructor)) static void find_real_syscall(void)
{
    *(void **)&real_syscall = dlsym(RTLD_NEXT, "syscall");
}

__attribute__((visibility("default"))) long syscall(long number, ...)
{
    long a[6];
    va_list args;

    va_start(args, number);
    for (int i = 0; i < 6; i++) a[i] = va_arg(args, long);
    va_end(args);
    if (number == SYS_close) return close((int)a[0]);
    if (real_syscall == NULL) find_real_syscall(); /* The constructor of a library runs before ours. */
    return real_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
