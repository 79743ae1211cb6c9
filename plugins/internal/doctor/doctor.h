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

#define DOCTOR_FORMAT 1
enum { RECORD_LEVEL = 3, RECORD_OWN = 4, RECORD_PROPERTY = 8 };

struct record {
    uint8_t kind;
    const char *check, *subject, *text;
};

struct doctor {
    pthread_mutex_t run_lock; /* This lock serializes the checks, and protects the next three. */
    bool may_run;
    uint64_t n_runs;
    struct text trends; /* An array of struct tracked (diagnosis.c). */
    /* This lock protects the next two members. No other lock is taken while it is held. */
    pthread_mutex_t result_lock;
    struct text own;      /* The records of this node's last run. */
    struct text compared; /* The findings that only the last periodic survey could make. */
    uv_timer_t timer;
    uint64_t next_survey_ms; /* Only the first I/O thread uses it. */
};

extern const struct module doctor_module;
extern const struct doctor_check outcome_checks[];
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

/* diagnosis_run() runs this node's checks, and replaces doctor->own. [any-thread] */
void diagnosis_run(struct server *server);
/* diagnosis_compare() writes a result with the members that did not answer a survey, and with the
 * properties on which the others differ. [any-thread] */
void diagnosis_compare(struct server *server, const struct survey *survey, struct text *ret);

#endif
