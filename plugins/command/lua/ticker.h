/* A ticker notices that a script has run for a while, so that the interpreter need not count
 * instructions.
 *
 * Each thread that runs scripts has a timer on its own CPU clock, which sends SIGVTALRM to that
 * thread. The clock stands still while the thread sleeps, so the signal does not wake an idle
 * thread. It may still arrive shortly after a script has ended, like the watchdog's signal, and its
 * handler has SA_RESTART. The timer stops when it finds no script running.
 *
 * Thread: any. Each call affects only the calling thread.
 * Cost: no system call per script. A thread that runs scripts handles one signal per tick. */
#ifndef PLUGINS_COMMAND_LUA_TICKER_H
#define PLUGINS_COMMAND_LUA_TICKER_H

#include <stdbool.h>

#define TICKER_MS 10

/* ticker_start() has on_tick(arg) called from a signal handler, once for every TICKER_MS of CPU
 * time until ticker_stop(). The first call comes after one to two such periods. on_tick() may leave
 * with a longjmp(), which ends the ticks. ticker_start() returns false if the kernel refuses to
 * create the timer. */
bool ticker_start(void (*on_tick)(void *arg), void *arg);
void ticker_stop(void);

#endif
