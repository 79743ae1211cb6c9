/* A unit is a piece of work that is atomic and may take long: a script, a transaction, or a
 * command. This header enforces server.command_timeout and server.transaction_max on units, and
 * lets other threads see and kill the slow ones.
 *
 * Commands do not poll by themselves. The primitives that they share charge their work, and poll
 * for each UNIT_POLL_BYTES: the command API, collections, glob patterns and sorting. Rollbacks and
 * committed entries run in no command, so nothing interrupts them.
 *
 * A unit polls for a reason to stop. A unit that writes has a savepoint, and is rolled back if it
 * stops or runs out of memory (effects.h). It is not told to stop once the system has failed to
 * allocate an undo record. A command without a savepoint polls only before its first write. A
 * script may be nested in a transaction.
 *
 * Thread: a unit belongs to the thread that runs it. One leaf lock protects the list of slow units,
 * which a unit enters only after a millisecond. */
#ifndef CORE_COMMAND_UNIT_H
#define CORE_COMMAND_UNIT_H

#include "core/command/command.h"
#include "core/store/effects.h"

#define UNIT_POLL_BYTES (1 << 20)
#define UNIT_KEEPS_REPLY SIZE_MAX

enum unit_kind { UNIT_COMMAND, UNIT_TRANSACTION, UNIT_SCRIPT, UNIT_FUNCTION };
/* After UNIT_MOVED, the unit runs again elsewhere or with more locks, and its reply is replaced. */
enum unit_stop { UNIT_RUNS, UNIT_KILLED, UNIT_TIMED_OUT, UNIT_TOO_LARGE, UNIT_NOMEM, UNIT_MOVED };

/* The limits of this process. They are relaxed atomics, and 0 disables a limit. */
extern struct unit_limits {
    uint32_t busy_after_ms, timeout_ms;
    uint64_t max_bytes;
    /* This limit is never 0, and only tests change it. It is below EFFECTS_BYTES_MAX, so that the
     * evictions and the reply still fit in the log entry. */
    uint64_t max_logged_bytes;
    int64_t poll_bytes; /* It is UNIT_POLL_BYTES. Only tests change it. */
} unit_limits;

/* unit_log_is_full() returns true if the last command has recorded more than the log can take. */
static inline bool unit_log_is_full(const struct effects *fx)
{
    return fx->has_failed ||
           fx->redo.bytes + fx->notes.bytes > LOAD_RELAXED(unit_limits.max_logged_bytes);
}

/* This struct is what other threads see of a slow unit. It describes the innermost unit. */
struct slow_unit {
    struct slow_unit *next;
    const struct call *call; /* NULL while the unit is not in the list. */
    uint64_t id, since_ms;   /* Ids rise. */
    enum unit_kind kind;
    bool can_stop, is_killed; /* Another thread may set is_killed. */
};

struct unit {
    struct unit *outer;
    const struct call *call;
    enum unit_kind kind;
    enum unit_stop stop;
    bool has_savepoint, has_filled_log;
    bool had_failed_reply; /* True if the reply had failed before the unit began. */
    uint32_t n_commands;
    int64_t work_left_bytes;
    struct effects_savepoint savepoint;
    /* Only the outermost unit uses these members. */
    uint64_t polled_ms;
    struct slow_unit slow;
};

extern thread_local struct unit *unit_current; /* The innermost unit, or NULL. */

/* unit_run_write() runs a command with COMMAND_WRITE whose partitions are locked. It ensures that a
 * memory error means that nothing happened, by one rule: a write that could fail after its first
 * change runs in a unit with a savepoint, and a single change allocates first (no_undo_argc).
 * Building the reply is part of the write. */
void unit_run_write(struct call *call);

/* unit_begin() starts a unit. If `writes` is true, it takes a savepoint, and the caller must hold
 * the locks of all partitions that the unit may change until unit_end(). A UNIT_COMMAND inside
 * another unit polls and stops as a part of that unit. Otherwise its time counts from its first
 * poll, and so without the wait for its locks. */
void unit_begin(struct unit *u, const struct call *call, enum unit_kind kind, bool writes);
/* unit_end() rolls the unit back if u->stop is set, or if its records or its reply did not fit. It
 * then replaces the reply from the offset reply_start with the error, unless that is
 * UNIT_KEEPS_REPLY. It returns u->stop. */
enum unit_stop unit_end(struct unit *u, size_t reply_start);
void unit_reply_stopped(const struct unit *u, size_t reply_start, bool is_undone);

/* unit_poll() returns the reason why the current unit must stop, or UNIT_RUNS. Call it every few
 * milliseconds. It may run the thread's stall callback (stall.h).
 * Cost: reading the clock, and a lock once per millisecond. */
enum unit_stop unit_poll(void);
/* unit_must_stop() is the part of unit_poll() that is async-signal-safe. */
bool unit_must_stop(void);
/* unit_charge() is loom_charge() for a command of an internal plugin. If it returns true, the
 * command must return without a further effect. Outside a unit it returns false. */
bool unit_charge(uint64_t bytes);
/* unit_after_command() is for a script or a transaction that has run the command `def`. It checks
 * the size of the changes, and polls unless the command was fast. */
enum unit_stop unit_after_command(const struct command *def);

/* unit_exit_stuck() logs a message and ends the process without a shutdown, which would wait for
 * the stuck command. That command is not in the log, so a restart takes it back. [any-thread] */
[[noreturn]] void unit_exit_stuck(const char *message);

/* unit_each_slow() calls each() for the slow units, oldest first, with the list's lock held. */
void unit_each_slow(void (*each)(struct slow_unit *slow, void *arg), void *arg);
/* unit_busy_error() returns the error for other clients if a unit has exceeded
 * server.script_busy_after, and otherwise NULL. If p is not NULL, only units of p's Raft group
 * count. unit_busy_text() returns that error for a kind of unit. */
const char *unit_busy_error(const struct partition *p);
const char *unit_busy_text(enum unit_kind kind);

#endif
