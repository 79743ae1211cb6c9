/* This file maintains the list of long-running scripts and implements SCRIPT KILL and FUNCTION
 * KILL. */
#include "plugins/scripting/busy.h"

#include "core/base/clock.h"
#include "core/base/metric.h"

#define SHOWN_WORDS 8u
#define SHOWN_BYTES 128u

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct busy *running;  /* The registered scripts, oldest first. */
static uint32_t threshold_ms; /* Accessed with relaxed atomics; 0 disables -BUSY replies. */

bool busy_check(struct busy *b, const struct call *call, bool is_function, bool has_effects)
{
    pthread_mutex_lock(&lock);
    if (b->call == NULL) {
        struct busy **at = &running;

        while (*at != NULL) at = &(*at)->next;
        has_effects |= b->has_effects;
        *b = (struct busy){NULL, call, clock_boot_ms(), is_function, has_effects, false};
        *at = b;
    }
    bool is_alive = !b->is_killed;

    pthread_mutex_unlock(&lock);
    return is_alive;
}

bool busy_begin_write(struct busy *b)
{
    pthread_mutex_lock(&lock);
    bool is_alive = !b->is_killed;

    b->has_effects = is_alive;
    pthread_mutex_unlock(&lock);
    return is_alive;
}

void busy_leave(struct busy *b)
{
    struct busy **at = &running;

    if (b->call == NULL) return;
    pthread_mutex_lock(&lock);
    while (*at != b) at = &(*at)->next;
    *at = b->next;
    pthread_mutex_unlock(&lock);
}

/* ---- for other clients ----------------------------------------------------------------------- */

void busy_reply(struct reply *reply, bool is_function)
{
    reply_error(reply, BUSY_ERROR, is_function ? "FUNCTION" : "SCRIPT");
}

void busy_kill(struct call *call)
{
    bool is_function = slice_is(call->argv[0], "function"), any = false, killed = false;

    pthread_mutex_lock(&lock);
    for (struct busy *b = running; b != NULL; b = b->next) {
        if (b->is_function != is_function) continue;
        any = true;
        if (!b->has_effects) killed = b->is_killed = true;
    }
    if (killed) reply_ok(call->reply);
    else if (any)
        reply_error(
            call->reply,
            "UNKILLABLE Sorry the script already executed write commands against the dataset, or "
            "is a logged write. It will be stopped when it reaches its step limit.");
    else if (running != NULL) busy_reply(call->reply, !is_function);
    else reply_error(call->reply, "NOTBUSY No scripts in execution right now.");
    pthread_mutex_unlock(&lock);
}

static void busy_reply_word(struct reply *reply, struct slice word)
{
    reply_bulk(reply, word.at, word.bytes < SHOWN_BYTES ? word.bytes : SHOWN_BYTES);
}

void busy_describe(struct reply *reply)
{
    pthread_mutex_lock(&lock);
    const struct busy *b = running;

    while (b != NULL && !b->is_function) b = b->next;
    if (b != NULL) {
        uint32_t n = b->call->argc < SHOWN_WORDS ? b->call->argc : SHOWN_WORDS;

        reply_map(reply, 3);
        reply_text(reply, "name");
        busy_reply_word(reply, b->call->argv[1]);
        reply_text(reply, "command");
        reply_array(reply, n);
        for (uint32_t i = 0; i < n; i++) busy_reply_word(reply, b->call->argv[i]);
        reply_pair_int(reply, "duration_ms", (int64_t)(clock_boot_ms() - b->since_ms));
    } else {
        reply_null(reply);
    }
    pthread_mutex_unlock(&lock);
}

void busy_set_threshold(uint32_t ms) { METRIC_SET(threshold_ms, ms); }

bool busy_is_running(void)
{
    pthread_mutex_lock(&lock);
    bool is_running = running != NULL;

    pthread_mutex_unlock(&lock);
    return is_running;
}

bool busy_is_overdue(bool *ret_is_function)
{
    uint32_t after_ms = METRIC_READ(threshold_ms);

    pthread_mutex_lock(&lock);
    bool is_overdue = running != NULL && after_ms != 0 && !running->is_killed &&
                      clock_boot_ms() >= running->since_ms + after_ms;

    *ret_is_function = is_overdue && running->is_function;
    pthread_mutex_unlock(&lock);
    return is_overdue;
}
