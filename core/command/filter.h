/* A command filter lets an internal plugin see, hold or refuse the commands of clients. CLIENT
 * PAUSE, MONITOR, the slow log and the audit log are filters.
 *
 * Each executor that serves clients has a list of the filters, in the order of their plugins. A
 * filter selects its commands by a flag, by their run time, or by a switch, so that an ordinary
 * command calls no filter.
 *
 * Thread: the executor's thread, unless marked otherwise. */
#ifndef CORE_COMMAND_FILTER_H
#define CORE_COMMAND_FILTER_H

#include "core/command/command.h"

#define FILTERS_MAX 16

enum filter_selection {
    /* The filter gets all commands while it is enabled (server_enable_filter()). Except in after(),
     * it also gets them while any other filter is enabled. */
    FILTER_ALL,
    /* before() gets the commands that are administrative or affect all keys. after() gets such a
     * command, or any command of an unauthenticated client, if it fails immediately. */
    FILTER_ADMINISTRATIVE,
    FILTER_SLOW /* after() gets the commands that ran for at least executor.slow_ns. */
};

/* The outcome of a command. The selection of a filter determines which members are set. */
struct command_outcome {
    uint64_t took_ns;        /* FILTER_ALL and FILTER_SLOW. */
    uint64_t reply_bytes;    /* FILTER_ALL. */
    uint8_t db;              /* FILTER_ALL. */
    struct loom_slice error; /* FILTER_ADMINISTRATIVE: the error reply, without its '-'. */
};

enum review_result {
    REVIEW_SEND,     /* The reply is sent. */
    REVIEW_REPLACED, /* The filter has written another reply to call->reply. */
    REVIEW_RETRY,    /* The command is held, and is then presented to before() again. */
    /* review() runs again after requests_wake() and at every tick. Only the reply of a logged write
     * can be delayed. */
    REVIEW_DELAY
};

/* Every function is optional. Those below after() are only for FILTER_ALL. */
struct command_filter {
    enum filter_selection selects;
    /* If true and the filter is enabled, another node that runs a script for a client of this node
     * passes the script's commands to its own nested(). */
    bool follows_scripts;
    /* before() runs for a validated and authorized command, before it is queued, run or proposed.
     * `again` is true if the command has passed it before. To refuse the command, it writes an
     * error and returns false. With FILTER_ALL, it may do so only if the session has nothing
     * pending, and it may also return false without a reply. The command is then held, and is
     * presented again after requests_wake() and at every tick. */
    bool (*before)(struct call *call, bool again);
    /* after() runs once, on the client's thread, wherever the command ran. A transaction is
     * reported command by command, possibly with partitions locked. Only the command, its arguments
     * and the executor are certain to be set in the call. */
    void (*after)(const struct call *call, const struct command_outcome *outcome);
    /* held() runs for a command that is queued, without validation, after a waiting command. */
    void (*held)(const struct call *call);
    /* nested() runs before each command that EXEC or a script executes. */
    void (*nested)(const struct call *call);
    /* review() runs if before() has set call->review or the command is rejected, when all earlier
     * replies of the client have been sent. `error` is empty, or the error reply of a command that
     * has run, without its '-'. Writing a reply invalidates it. Only one filter may review. */
    enum review_result (*review)(struct call *call, struct loom_slice error);
    /* served() runs on a node without a WAL, after commands that were filtered or that caused a
     * change notification (observer.h). Anything that it writes to loop->reply follows their
     * replies. */
    void (*served)(struct session *session);
};

/* A zeroed list is empty. Bit i of each mask stands for all[i]. */
struct filter_list {
    uint32_t enabled; /* Any thread may change this mask atomically. */
    /* These masks have the filters with after(), with review() and with follows_scripts. */
    uint32_t measuring, reviewing, following;
    const struct command_filter *all[FILTERS_MAX + 1]; /* The array ends with NULL. */
};

/* FILTERS_NOTIFY() calls one function in every filter that has it. */
#define FILTERS_NOTIFY(list, function, ...)                                                        \
    for (const struct command_filter *const *at_ = (list)->all; *at_ != NULL; at_++)               \
    (*at_)->function != NULL ? (*at_)->function(__VA_ARGS__) : (void)0

/* filters_add() appends a static filter, which starts disabled. [init] */
void filters_add(struct filter_list *list, const struct command_filter *filter);
/* filters_bit() returns the filter's bit in the masks, or 0 if it is not listed. [any-thread] */
uint32_t filters_bit(const struct filter_list *list, const struct command_filter *filter);
static inline uint32_t filters_enabled(const struct filter_list *list)
{
    return LOAD_RELAXED(list->enabled);
}
/* filter_is_enabled() returns true if the filter is enabled in the executor of the call. */
bool filter_is_enabled(const struct call *call, const struct command_filter *filter);

/* These functions call the filters of the call's executor that have this selection.
 * filters_before() stops at the first filter that returns false, and then returns false. */
bool filters_before(struct call *call, enum filter_selection selection, bool again);
void filters_after(const struct call *call, enum filter_selection selection,
                   const struct command_outcome *outcome);
enum review_result filters_review(struct call *call, struct loom_slice error);
/* These two functions are filters_after() for FILTER_SLOW and FILTER_ADMINISTRATIVE. They keep the
 * outcome out of the stack frame that every command uses. */
void filters_report_slow(const struct call *call, uint64_t took_ns);
void filters_report_error(const struct call *call, struct loom_slice error);

#endif
