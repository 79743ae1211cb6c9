/* This program measures the time for which a CPU ran no process at all, as when a hypervisor suspends the machine.
 *
 * Each CPU has a real-time thread that does nothing but sleep. No ordinary process can delay such a thread, so a late
 * wake-up is the fault of the machine. Steal time is no substitute, because a hypervisor need not report a suspension.
 *
 * For each line on standard input, the program prints a line with the nanoseconds that each CPU has lost so far. It
 * ends with its input. If it may not use real-time scheduling, it prints the reason and exits with 1.
 */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

/* A pause is seen only from the next wake-up, so it is underestimated by up to SLEEP_NS. Shorter sleeps would take
 * noticeable time from the servers. A delay of up to TOLERATED_NS is the normal cost of waking an idle CPU. */
enum { SLEEP_NS = 2000000, TOLERATED_NS = 1000000 };

static _Atomic int64_t lost_ns[CPU_SETSIZE];

static int64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

static void *watch(void *arg)
{
    _Atomic int64_t *total_ns = arg;

    for (int64_t woke_ns = now_ns();;) {
        int64_t due_ns = woke_ns + SLEEP_NS;

        nanosleep(&(struct timespec){.tv_nsec = SLEEP_NS}, NULL);
        woke_ns = now_ns();
        if (woke_ns - due_ns > TOLERATED_NS) *total_ns += woke_ns - due_ns;
    }
    return NULL;
}

/* Returns 0 or an error number. */
static int start_watcher(int cpu)
{
    pthread_attr_t attributes;
    pthread_t thread;
    cpu_set_t only;

    CPU_ZERO(&only);
    CPU_SET(cpu, &only);
    pthread_attr_init(&attributes);
    pthread_attr_setaffinity_np(&attributes, sizeof only, &only);
    pthread_attr_setinheritsched(&attributes, PTHREAD_EXPLICIT_SCHED);
    pthread_attr_setschedpolicy(&attributes, SCHED_FIFO);
    pthread_attr_setschedparam(&attributes, &(struct sched_param){.sched_priority = 1});
    int error = pthread_create(&thread, &attributes, watch, &lost_ns[cpu]);

    pthread_attr_destroy(&attributes);
    return error;
}

int main(void)
{
    cpu_set_t usable;

    if (sched_getaffinity(0, sizeof usable, &usable) != 0) {
        puts("the machine has too many CPUs");
        return 1;
    }
    for (int cpu = 0; cpu < CPU_SETSIZE; cpu++) {
        int error = CPU_ISSET(cpu, &usable) ? start_watcher(cpu) : 0;

        if (error == 0) continue;
        printf("cannot start a real-time thread: %s\n", strerror(error));
        return 1;
    }
    puts("ready");
    fflush(stdout);
    for (char line[16]; fgets(line, sizeof line, stdin) != NULL; fflush(stdout)) {
        for (int cpu = 0; cpu < CPU_SETSIZE; cpu++)
            if (CPU_ISSET(cpu, &usable)) printf("%lld ", (long long)lost_ns[cpu]);
        putchar('\n');
    }
    return 0;
}
