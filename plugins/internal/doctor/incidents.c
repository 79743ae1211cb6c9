/* This file has the checks of what has been going wrong: crashes, failed logins, dropped clients
 * and clocks. It also passes the changes among the audit events to the history. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "core/base/clock.h"
#include "core/server/audit.h"
#include "core/server/loop.h"
#include "plugins/internal/doctor/doctor.h"

#define CRASHES_MIN 3u
#define CRASHES_WINDOW_MS 3600000u
#define CRASHES_QUIET_MS 600000u /* The finding ends after a run of this length. */
#define FAILED_LOGINS_MIN 5u
#define CLOCK_CHECK "clocks_differ"
#define CLOCK_DIFFERENCE_MAX_MS 2000

/* ---- audit events ---------------------------------------------------------------------------- */

static bool selects_plugin(const char *change)
{
    static const char *const endings[] = {".policy", ".plugin", ".plugins"};
    const char *end = strstr(change, " = ");

    for (size_t i = 0; end != NULL && i < sizeof endings / sizeof *endings; i++)
        if ((size_t)(end - change) >= strlen(endings[i]) &&
            strncmp(end - strlen(endings[i]), endings[i], strlen(endings[i])) == 0)
            return true;
    return false;
}

/* kind_of_change() returns NULL for an event that does not belong in the history. A change of a
 * setting has one event for its command, with the session, and one for each effect. */
static const char *kind_of_change(const struct audit_event *event)
{
    /* loomctl and the console also send these commands to read. */
    if (event->kind == AUDIT_COMMAND && strncmp(event->message, "loom.", strlen("loom.")) == 0)
        return NULL;
    if (event->kind == AUDIT_COMMAND || (event->kind == AUDIT_MEMBER && event->session != NULL))
        return event->outcome == AUDIT_ACCEPTED && !event->is_ordinary ? "command" : NULL;
    if (event->kind == AUDIT_USER) return event->outcome == AUDIT_DONE ? "users" : NULL;
    if (event->session != NULL || event->outcome == AUDIT_ACCEPTED ||
        event->outcome == AUDIT_DENIED)
        return NULL;
    if (event->kind == AUDIT_CONFIG) return selects_plugin(event->message) ? "swap" : "setting";
    return event->kind == AUDIT_MEMBER ? "members" : event->kind == AUDIT_TLS ? "tls" : NULL;
}

void incidents_audited(struct server *server, const struct audit_event *event)
{
    struct doctor *doctor = doctor_of(server);
    const char *kind = kind_of_change(event);
    bool has_failed = event->outcome == AUDIT_FAILED;
    char text[HISTORY_TEXT_BYTES];

    if (event->kind == AUDIT_LOGIN && event->outcome == AUDIT_DENIED)
        __atomic_fetch_add(&doctor->n_failed_logins, 1, __ATOMIC_RELAXED);
    if (kind == NULL) return;
    if (event->outcome == AUDIT_ACCEPTED && event->user.data != NULL)
        snprintf(text, sizeof text, "%.130s, by the user %.*s at %s", event->message,
                 (int)MIN(event->user.len, 40), event->user.len > 0 ? event->user.data : "",
                 event->from);
    else
        snprintf(text, sizeof text, "%s%s",
                 has_failed && event->kind != AUDIT_TLS ? "refused: " : "", event->message);
    doctor_history_add(&doctor->history, has_failed ? FINDING_WARN : FINDING_NOTE, kind, text);
}

/* ---- this node ------------------------------------------------------------------------------- */

static void check_crashes(struct diagnosis *d)
{
    struct doctor_history *history = &doctor_of(d->server)->history;
    uint64_t now_ms = clock_unix_ms();
    uint32_t n = doctor_history_count_crashes(history, now_ms - CRASHES_WINDOW_MS);

    if (n >= CRASHES_MIN && doctor_history_count_crashes(history, now_ms - CRASHES_QUIET_MS) > 0)
        d->report(d, FINDING_WARN, NULL,
                  "repeated crashes: the node has ended %u times without a shutdown in the last "
                  "hour. See its log before each start, and the kernel's log for the OOM killer",
                  n);
}

/* The text names no user, because a client may have sent its password as the name. */
static void check_logins(struct diagnosis *d)
{
    uint64_t n = d->trend(d, LOAD_RELAXED(doctor_of(d->server)->n_failed_logins), "n").long_growth;

    if (n >= FAILED_LOGINS_MIN)
        d->report(d, FINDING_WARN, NULL,
                  "logins failing: %" PRIu64 " attempts had a wrong password or user in the last "
                  "%u s. ACL LOG names the users and the clients",
                  n, TREND_LONG_SECONDS);
}

static void report_dropped(struct diagnosis *d, uint64_t total, const char *why, const char *remedy)
{
    uint64_t n = d->trend(d, total, "%s", why).long_growth;

    if (n > 0)
        d->report(d, FINDING_WARN, NULL,
                  "clients dropped: the node has closed %" PRIu64 " connection%s in the last %u s, "
                  "because %s. %s",
                  n, n == 1 ? "" : "s", TREND_LONG_SECONDS, why, remedy);
}

static void check_dropped_clients(struct diagnosis *d)
{
    uint64_t n_overruns = 0, n_evicted = 0;

    for (uint32_t i = 0; i < d->server->n_loops; i++) {
        n_overruns += LOAD_RELAXED(d->server->loops[i]->stats.output_overruns);
        n_evicted += LOAD_RELAXED(d->server->loops[i]->stats.evicted_clients);
    }
    report_dropped(d, n_overruns, "their unread replies exceeded a limit",
                   "Find slow readers by omem in CLIENT LIST, or raise server.output_buffer_max "
                   "and the soft limits");
    report_dropped(d, n_evicted, "the memory for clients was full",
                   "Find large clients by tot-mem in CLIENT LIST, or give the node more memory");
    report_dropped(d, LOAD_RELAXED(d->server->stats.connections_rejected),
                   "it could not accept more",
                   "Raise server.max_clients, or find a leak with loomctl clients");
}

/* ---- clocks ---------------------------------------------------------------------------------- */

static void record_clock_change(struct diagnosis *d)
{
    int64_t offset_ms = (int64_t)(clock_unix_ms() - clock_boot_ms());
    int64_t *seen_ms = &doctor_of(d->server)->seen_clock_offset_ms, by_ms = offset_ms - *seen_ms;

    if (*seen_ms != 0 && llabs(by_ms) > CLOCK_DIFFERENCE_MAX_MS)
        d->event(d, "the system clock was set %s by %lld s", by_ms > 0 ? "forward" : "back",
                 (llabs(by_ms) + 500) / 1000);
    *seen_ms = offset_ms;
}

void incidents_add_clock(struct text *answer)
{
    text_add(answer, "%c" CLOCK_CHECK "%cunix_ms%c%" PRIu64 "%c", RECORD_PROPERTY, '\0', '\0',
             clock_unix_ms(), '\0');
}

static int64_t clock_of(const struct property_difference *difference, size_t i)
{
    return (int64_t)(strtoull(difference->values[i], NULL, 10) & INT64_MAX);
}

/* median_clock() returns the index of the member whose clock most of the others are near. */
static size_t median_clock(const struct property_difference *difference)
{
    for (size_t i = 0;; i++) {
        size_t n_before = 0;

        for (size_t k = 0; k < difference->n; k++)
            n_before += clock_of(difference, k) < clock_of(difference, i) ||
                        (clock_of(difference, k) == clock_of(difference, i) && k < i);
        if (n_before == (difference->n - 1) / 2) return i;
    }
}

/* The members have read their clocks at some time during the survey, so its length is tolerated. */
static void report_clocks(struct diagnosis *d, const struct property_difference *difference)
{
    size_t median = median_clock(difference);

    for (size_t i = 0; i < difference->n; i++) {
        int64_t by_ms = clock_of(difference, i) - clock_of(difference, median);
        int64_t survey_ms = llabs((int64_t)clock_unix_ms() - clock_of(difference, 0));

        if (llabs(by_ms) - survey_ms > CLOCK_DIFFERENCE_MAX_MS)
            d->report(d, FINDING_WARN, difference->nodes[i],
                      "clocks differ: the clock of %s is %lld s %s that of %s, so commands with a "
                      "Unix time, such as EXPIREAT, act early or late. Synchronize them with NTP",
                      difference->nodes[i], (llabs(by_ms) + 500) / 1000,
                      by_ms > 0 ? "ahead of" : "behind", difference->nodes[median]);
    }
}

const struct doctor_check incident_checks[] = {
    {"repeated_crashes", .run = check_crashes},
    {"logins_failing", .run = check_logins},
    {"clients_dropped", .run = check_dropped_clients},
    {"clocks_differ", .run = record_clock_change, .differs = report_clocks},
    {0},
};
