/* This file implements the commands that set and query the expiry of keys. Times are milliseconds
 * of the steady clock (see normalize.h).
 *
 * SET, GETEX and related commands also set expiry times. They are in the strings plugin. */
#include "core/command/execute.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/keyspace/keyspace.h"

/* ---- setting -------------------------------------------------------------------------------- */

enum { ONLY_IF_NONE = 1 << 0, ONLY_IF_SOME = 1 << 1, ONLY_LATER = 1 << 2, ONLY_SOONER = 1 << 3 };

static bool parse_conditions(struct call *call, unsigned *ret)
{
    unsigned when = 0;

    for (uint32_t i = 3; i < call->argc; i++) {
        struct loom_slice word = call->argv[i];
        if (slice_is(word, "nx")) when |= ONLY_IF_NONE;
        else if (slice_is(word, "xx")) when |= ONLY_IF_SOME;
        else if (slice_is(word, "gt")) when |= ONLY_LATER;
        else if (slice_is(word, "lt")) when |= ONLY_SOONER;
        else return call_error(call, "Unsupported option %.*s", CMD_SHOWN(word, 128));
    }
    if ((when & ONLY_IF_NONE) && when != ONLY_IF_NONE)
        return call_error(call, "NX and XX, GT or LT options at the same time are not compatible");
    if ((when & ONLY_LATER) && (when & ONLY_SOONER))
        return call_error(call, "GT and LT options at the same time are not compatible");
    *ret = when;
    return true;
}

/* Unlike in SET, the time may be negative. A time in the past deletes the key. */
static bool parse_when(struct call *call, int64_t unit_ms, uint64_t from_ms, int64_t *ret)
{
    int64_t when;

    if (!call_i64(call, 2, &when)) return false;
    if (__builtin_mul_overflow(when, unit_ms, &when) ||
        __builtin_add_overflow(when, (int64_t)from_ms, &when))
        return call_error(call, "invalid expire time in '%s' command", call->command->name);
    *ret = when;
    return true;
}

/* conditions_hold() treats a key without an expiry as expiring later than any time. */
static bool conditions_hold(unsigned conditions, uint64_t current_ms, int64_t when)
{
    bool has_expiry = current_ms != 0;

    if ((conditions & ONLY_IF_NONE) && has_expiry) return false;
    if ((conditions & ONLY_IF_SOME) && !has_expiry) return false;
    if ((conditions & ONLY_LATER) && (!has_expiry || when <= (int64_t)current_ms)) return false;
    if ((conditions & ONLY_SOONER) && has_expiry && when >= (int64_t)current_ms) return false;
    return true;
}

static void expire(struct call *call, int64_t unit_ms, uint64_t from_ms)
{
    const struct store_key *key = &call->keys[0];
    unsigned conditions = 0;
    loom_entry *e;
    int64_t when = 0;
    int rc = 0;

    if (!parse_conditions(call, &conditions)) return;
    if (!parse_when(call, unit_ms, from_ms, &when)) return;
    e = partition_find(key, STORE_SET_TTL);
    if (e == NULL || !conditions_hold(conditions, loom_entry_expires_ms(e), when)) {
        reply_int(call->reply, 0);
        return;
    }
    bool is_past = when <= (int64_t)call->now_ms;

    if (is_past) partition_remove(key, e);
    else rc = partition_expire(key, e, (uint64_t)when, NULL);
    if (rc == 0) call_notify(call, 0, LOOM_EVENT_GENERIC, is_past ? "del" : "expire");
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, 1);
}

static void run_expire(struct call *call) { expire(call, 1000, call->now_ms); }
static void run_pexpire(struct call *call) { expire(call, 1, call->now_ms); }
static void run_expireat(struct call *call) { expire(call, 1000, 0); }
static void run_pexpireat(struct call *call) { expire(call, 1, 0); }

static void run_persist(struct call *call)
{
    const struct store_key *key = &call->keys[0];
    loom_entry *e = partition_find(key, STORE_WRITE);
    int rc;

    if (e == NULL || loom_entry_expires_ms(e) == 0) {
        reply_int(call->reply, 0);
        return;
    }
    rc = partition_expire(key, e, 0, NULL);
    if (rc == 0) call_notify(call, 0, LOOM_EVENT_GENERIC, "persist");
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, 1);
}

/* ---- queries --------------------------------------------------------------------------------- */

/* reply_expiry() replies -2 for a missing key and -1 for a key without an expiry. Otherwise it
 * replies with the expiry time minus from_ms, rounded to the nearest unit. */
static void reply_expiry(struct call *call, uint64_t unit_ms, uint64_t from_ms)
{
    loom_entry *e = partition_find(&call->keys[0], STORE_PEEK);
    uint64_t at = e != NULL ? loom_entry_expires_ms(e) : 0;

    if (e == NULL) observer_missed(&call->keys[0]);
    if (e == NULL) reply_int(call->reply, -2);
    else if (at == 0) reply_int(call->reply, -1);
    else reply_int(call->reply, (int64_t)((at - from_ms + unit_ms / 2) / unit_ms));
}

static void run_ttl(struct call *call) { reply_expiry(call, 1000, call->now_ms); }
static void run_pttl(struct call *call) { reply_expiry(call, 1, call->now_ms); }

/* unix_epoch_ms() returns the Unix epoch as a time of the steady clock. The value may wrap
 * around. */
static uint64_t unix_epoch_ms(const struct call *call)
{
    return (uint64_t)executor_clock_skew_s(call->executor) * 1000;
}

static void run_expiretime(struct call *call) { reply_expiry(call, 1000, unix_epoch_ms(call)); }
static void run_pexpiretime(struct call *call) { reply_expiry(call, 1, unix_epoch_ms(call)); }

/* ---- the table ------------------------------------------------------------------------------ */

/* The expiry time belongs to the cached key, and not to its value or row. */
#define OF_EXPIRY (LOOM_CMD_NO_VALUE_READ | LOOM_CMD_NO_LOAD)
#define EXPIRE_COMMAND(name_, run_, unix_time_, since_, unit_, summary_)                           \
    CMD_DEF(name_, run_, -3,                                                                       \
            COMMAND_WRITE | COMMAND_FAST | ((unix_time_) != 0) * COMMAND_NORMALIZED, "generic",    \
            since_, "key " unit_ " [NX | XX | GT | LT]", summary_, CMD_KEYS(1, 1, 1),              \
            LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = LOOM_ANY_ARGC,                            \
            .properties = OF_EXPIRY | LOOM_CMD_EXPIRY_ONLY | (unix_time_))
#define QUERY_COMMAND(name_, run_, since_, summary_)                                               \
    CMD_DEF(name_, run_, 2, COMMAND_READ | COMMAND_FAST, "generic", since_, "key", summary_,       \
            CMD_KEYS(1, 1, 1),                                                                     \
            .properties = OF_EXPIRY | PROPERTY_RUNS_AT_FOLLOWER | PROPERTY_NO_ACCESS)

const struct command keyspace_expire_commands[] = {
    EXPIRE_COMMAND("expire", run_expire, 0, "1.0.0", "seconds",
                   "Sets a key's time to live in seconds."),
    EXPIRE_COMMAND("pexpire", run_pexpire, 0, "2.6.0", "milliseconds",
                   "Sets a key's time to live in milliseconds."),
    EXPIRE_COMMAND("expireat", run_expireat, LOOM_CMD_UNIXTIME_S, "1.2.0", "unix-time-seconds",
                   "Sets a key's expiry as a Unix time in seconds."),
    EXPIRE_COMMAND("pexpireat", run_pexpireat, LOOM_CMD_UNIXTIME_MS, "2.6.0",
                   "unix-time-milliseconds", "Sets a key's expiry as a Unix time in milliseconds."),
    CMD_DEF("persist", run_persist, 2, COMMAND_WRITE | COMMAND_FAST, "generic", "2.2.0", "key",
            "Removes a key's expiry.", CMD_KEYS(1, 1, 1), LOOM_PERMS(LOOM_PERM_WRITE),
            .no_undo_argc = 2, .properties = OF_EXPIRY | LOOM_CMD_EXPIRY_ONLY),
    QUERY_COMMAND("ttl", run_ttl, "1.0.0", "Returns a key's remaining time to live in seconds."),
    QUERY_COMMAND("pttl", run_pttl, "2.6.0",
                  "Returns a key's remaining time to live in milliseconds."),
    QUERY_COMMAND("expiretime", run_expiretime, "7.0.0",
                  "Returns a key's expiry as a Unix time in seconds."),
    QUERY_COMMAND("pexpiretime", run_pexpiretime, "7.0.0",
                  "Returns a key's expiry as a Unix time in milliseconds."),
    {.name = NULL},
};
