/* This header is shared by the files of the doctor module.
 *
 * The result of a node's checks is a sequence of records, which is also its answer to a survey:
 *
 *     u8 DOCTOR_FORMAT, and for each record:  u8 kind | check NUL | subject NUL | text NUL
 *
 * The kind is a finding's level, with RECORD_OWN if the text does not name the node, or
 * RECORD_PROPERTY. The subject is the node of a finding, or the name of a property. */
#ifndef PLUGINS_INTERNAL_DOCTOR_DOCTOR_H
#define PLUGINS_INTERNAL_DOCTOR_DOCTOR_H

#include <pthread.h>

#include "core/server/survey.h"
#include "plugins/internal/doctor/api.h"
#include "plugins/internal/doctor/history.h"

#define DOCTOR_FORMAT 1
enum { RECORD_LEVEL = 3, RECORD_OWN = 4, RECORD_PROPERTY = 8 };

struct record {
    uint8_t kind;
    const char *check, *subject, *text;
};

struct disk_checks { /* The thread of the checks that use a disk (disk_checks.c). */
    pthread_t thread;
    pthread_mutex_t lock; /* This lock protects the members below. */
    pthread_cond_t changed;
    bool is_running, must_stop, has_ended;
    bool is_wanted;            /* True if LOOM.DOCTOR has asked for a run that has not begun. */
    bool is_owed;              /* True from that request until its checks are complete. */
    uint64_t n_begun, n_ended; /* The numbers of runs. */
    uint64_t began_ms;
    struct text result;
};

struct doctor {
    pthread_mutex_t run_lock; /* This lock serializes the checks, and protects the next three. */
    bool may_run;
    uint64_t n_runs;
    struct text trends; /* An array of struct tracked (diagnosis.c). */
    /* This lock protects the next three members. Only that of the history is taken under it. */
    pthread_mutex_t result_lock;
    /* The time until which the findings of a start stay out of the history, or 0. */
    uint64_t settling_until_ms;
    struct text own;      /* The records of this node's last run. */
    struct text compared; /* The findings that only the last periodic survey could make. */
    struct disk_checks disk;
    struct doctor_history history;
    uint64_t n_failed_logins;     /* Atomic. */
    int64_t seen_clock_offset_ms; /* The Unix time minus the boot clock, at the last run. */
    uv_timer_t timer;
    uint64_t next_survey_ms; /* Only the first I/O thread uses it. */
};

extern const struct module doctor_module;
extern const struct doctor_check outcome_checks[], incident_checks[];
extern const char *const finding_levels[FINDING_LEVELS];

static inline struct doctor *doctor_of(const struct server *server)
{
    return module_state(server, &doctor_module);
}

/* records_open() returns the records of a result, or none if it has another format. */
struct loom_slice records_open(struct loom_slice result);
/* records_next() takes the first record, whose strings are borrowed. It returns false at the end,
 * or if the rest is malformed. */
bool records_next(struct loom_slice *records, struct record *ret);

/* outcomes_reserve_codes() enters the server's error codes into the statistics of a loop, which
 * scripts could otherwise fill with their own codes. Call it on the loop's thread. */
void outcomes_reserve_codes(struct loop *loop, void *arg);

/* incidents_audited() is the module's hook audited(). */
void incidents_audited(struct server *server, const struct audit_event *event);
/* incidents_add_clock() appends the present time to an answer, as a property. */
void incidents_add_clock(struct text *answer);

/* disk_checks_start() starts the thread, which also saves and closes the history.
 * disk_checks_stop() ends it, or the process if a disk keeps it from ending. [control] */
int disk_checks_start(struct server *server, struct error *error);
void disk_checks_stop(struct server *server);
/* disk_checks_refresh() requests a run, and waits at most 20 ms for it. [any-thread] */
void disk_checks_refresh(struct server *server);
/* disk_checks_copy() appends the last records, and returns the age of the present run in ms, or 0.
 * *ret_is_owed is true if the records are older than the last request. */
uint64_t disk_checks_copy(struct server *server, struct text *ret, bool *ret_is_owed);

/* diagnosis_run_disk_checks() writes the result of the checks with uses_disk. It returns false if
 * one of them has set is_unfinished. */
bool diagnosis_run_disk_checks(struct server *server, bool is_requested, struct text *ret);
/* diagnosis_replace() frees *stored, which is doctor->own or doctor->compared, and moves `result`
 * there. The history gets the findings that have begun or ended. [any-thread] */
void diagnosis_replace(struct server *server, struct text *stored, struct text result);
/* diagnosis_run() runs this node's checks, and replaces doctor->own. [any-thread] */
void diagnosis_run(struct server *server);
/* diagnosis_compare() writes a result with the members that did not answer a survey, and with the
 * properties on which the others differ. [any-thread] */
void diagnosis_compare(struct server *server, const struct survey *survey, struct text *ret);

#endif
