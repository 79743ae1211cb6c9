/* A thread that works on many groups can collect its wakeups of other threads and send them at the
 * end. A thread that is woken for the first group would find only that group's work, and would make
 * a system call, or an fsync on another node, for each of the other groups.
 *
 * The I/O threads collect their wakeups of the cluster thread, and the reverse. A slow command can
 * therefore delay a wakeup only of the cluster thread, which also runs at every heartbeat.
 *
 * Thread: any. Each thread has its own list. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_WAKEUPS_H
#define PLUGINS_INTERNAL_WAL_STATE_WAKEUPS_H

enum wakeup_target { WAKEUP_NONE, WAKEUP_IO_THREAD, WAKEUP_CLUSTER_THREAD };

/* wakeups_collect() makes wakeups_defer() accept this kind of wakeup until wakeups_send(). */
void wakeups_collect(enum wakeup_target target);
/* wakeups_defer() returns true if wakeups_send() will call wake(arg), once for each arg. It returns
 * false if the caller must wake the thread now. */
bool wakeups_defer(enum wakeup_target target, void (*wake)(void *arg), void *arg);
/* wakeups_send() sends the collected wakeups. The caller holds no submit queue's inbox_lock. */
void wakeups_send(void);

#endif
