/* This file implements SLOWLOG, which reports the slow commands recorded by events.h. */
#include "core/server/cmd_defs.h"
#include "plugins/internal/monitoring/monitoring.h"

#define GET_DEFAULT 10

static void slowlog_get(struct call *call)
{
    int64_t count = GET_DEFAULT;

    if (call->argc > 3) {
        call_wrong_args(call);
        return;
    }
    if (call->argc == 3 && (!bytes_to_i64(call->argv[2], &count) || count < -1)) {
        call_error(call, "count should be greater than or equal to -1");
        return;
    }
    struct events *events = monitoring_lock_events(call);

    if (count < 0 || count > events->slow.n) count = events->slow.n;
    reply_array(call->reply, (uint64_t)count);
    for (const struct event *event = events->slow.newest; count-- > 0; event = event->older) {
        reply_array(call->reply, 6);
        reply_int(call->reply, event->id);
        reply_int(call->reply, event->unix_s);
        reply_int(call->reply, event->took_us);
        reply_raw(call->reply, event->detail, event->detail_bytes);
    }
    pthread_mutex_unlock(&events->lock);
}

static void slowlog_len(struct call *call)
{
    struct events *events = monitoring_lock_events(call);

    reply_int(call->reply, events->slow.n);
    pthread_mutex_unlock(&events->lock);
}

static void slowlog_reset(struct call *call)
{
    struct events *events = monitoring_lock_events(call);

    event_ring_trim(&events->slow, 0);
    pthread_mutex_unlock(&events->lock);
    reply_ok(call->reply);
}

#define SUBCOMMAND(name, run, arity, syntax, ...)                                                  \
    CMD_DEF("slowlog|" name, run, arity, COMMAND_ADMIN | COMMAND_LOADING, "server", "2.2.12",      \
            syntax, __VA_ARGS__)

const struct command cmd_defs_slowlog[] = {
    SUBCOMMAND("get", slowlog_get, -2, "[count]",
               "Returns the newest slow-log entries (10 by default). Each has an id, a timestamp, "
               "the duration in microseconds, the arguments, and the client's address and name."),
    SUBCOMMAND("help", cmd_help, 2, "", "Lists the subcommands.",
               .excluded_categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    SUBCOMMAND("len", slowlog_len, 2, "", "Returns the number of entries in the slow log."),
    SUBCOMMAND("reset", slowlog_reset, 2, "", "Deletes all entries of the slow log."),
    CMD_END,
};

#undef SUBCOMMAND
