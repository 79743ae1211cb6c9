/* This file detects slow plugin calls with a CPU timer (see slow.h). */
#include "core/plugin/slow.h"

#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"

#define REPORT_INTERVAL_MS 60000u
#define NODE_WIDE (1u << PLUGIN_DISCOVERY | 1u << PLUGIN_EXPORTER)

/* A signal handler must not log, so it leaves a note for slow_report(). These are the states of
 * that note. */
enum { NOTE_FREE, NOTE_TAKEN, NOTE_WRITTEN };

thread_local volatile uint8_t slow_marks[SLOW_CATEGORIES];

static void slow_timer_set(timer_t timer, uint64_t ns, bool repeats)
{
    const struct timespec after = {(time_t)(ns / 1000000000u), (long)(ns % 1000000000u)};
    struct itimerspec when = {.it_value = after};

    if (repeats) when.it_interval = after;
    timer_settime(timer, 0, &when, NULL);
}

void slow_open(struct slow_watch *watch, uint32_t limit_ms, int signal_number)
{
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = signal_number};

    *watch = (struct slow_watch){0};
    if (limit_ms == 0) return;
    event._sigev_un._tid = gettid();
    if (timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &watch->busy) == 0) {
        if (timer_create(CLOCK_MONOTONIC, &event, &watch->again) == 0) {
            watch->limit_ns = limit_ms * 1000000ull;
            slow_timer_set(watch->busy, watch->limit_ns / 2, true);
            return;
        }
        timer_delete(watch->busy);
    }
    LOG_WARN("plugin",
             "cannot create a timer: slow plugin calls will not be detected on this thread");
}

void slow_close(struct slow_watch *watch)
{
    if (watch->limit_ns == 0) return;
    watch->limit_ns = 0;
    timer_delete(watch->busy);
    timer_delete(watch->again);
}

static void slow_count(enum slow_category category)
{
    static const uint32_t kinds[SLOW_CATEGORIES] = {
        [SLOW_POLICY] = 1u << PLUGIN_EVICTION,
        [SLOW_FUNCTION] = 1u << PLUGIN_COMMAND | 1u << PLUGIN_PROTOCOL | NODE_WIDE,
        [SLOW_CALLED_BACK] = NODE_WIDE};
    char where[ATTRIBUTION_TEXT_BYTES];
    const struct plugin *plugin = attribution_find_kinds(
        kinds[category], category == SLOW_CALLED_BACK ? "a callback" : NULL, where);

    /* The caller is a bundled plugin, which uses the same API but is not tracked. */
    if (plugin == NULL) return;
    struct attribution_record *record = attribution_record(plugin);
    uint32_t note = NOTE_FREE;

    __atomic_fetch_add(&record->n_slow, 1, __ATOMIC_RELAXED);
    if (!__atomic_compare_exchange_n(&record->note, &note, NOTE_TAKEN, false, __ATOMIC_ACQUIRE,
                                     __ATOMIC_RELAXED))
        return;
    memcpy(record->where, where, sizeof record->where);
    __atomic_store_n(&record->note, NOTE_WRITTEN, __ATOMIC_RELEASE);
}

void slow_poll(struct slow_watch *watch)
{
    for (enum slow_category category = 0; watch->limit_ns != 0 && category < SLOW_CATEGORIES;
         category++) {
        if (slow_marks[category] == SLOW_BEGUN) {
            STORE_RELAXED(slow_marks[category], SLOW_SEEN);
            watch->due_ns[category] = clock_thread_ns() + watch->limit_ns;
            /* The second check uses the monotonic clock, which does not depend on the kernel's
             * tick. That timer fires only once, because the call may be sleeping. */
            slow_timer_set(watch->again, watch->limit_ns + watch->limit_ns / 50, false);
        } else if (slow_marks[category] == SLOW_SEEN &&
                   clock_thread_ns() >= watch->due_ns[category]) {
            STORE_RELAXED(slow_marks[category], SLOW_COUNTED);
            slow_count(category);
        }
    }
}

static void report_plugin(void *arg, const struct plugin *plugin)
{
    struct attribution_record *record = attribution_record(plugin);

    (void)arg;
    if (__atomic_load_n(&record->note, __ATOMIC_ACQUIRE) != NOTE_WRITTEN ||
        clock_boot_ms() < record->quiet_until_ms)
        return;
    record->quiet_until_ms = clock_boot_ms() + REPORT_INTERVAL_MS;
    LOG_WARN(
        "plugin",
        "slow plugin call: %s exceeded the CPU time limit plugins.slow (%llu slow calls so far)",
        record->where, (unsigned long long)LOAD_RELAXED(record->n_slow));
    __atomic_store_n(&record->note, NOTE_FREE, __ATOMIC_RELEASE);
}

void slow_report(void) { attribution_each(NULL, report_plugin, NULL); }
