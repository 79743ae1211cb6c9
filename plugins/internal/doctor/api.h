/* This header lets an internal plugin contribute health checks, without naming the doctor in NEEDS.
 * The plugin lists a table of checks among its services:
 *
 *     static void check_bell(struct diagnosis *d)
 *     {
 *         if (bell_of(d->server)->is_cracked)
 *             d->report(d, FINDING_WARN, NULL, "bell cracked: it makes no sound. Replace it");
 *     }
 *
 *     .services = (const struct service[]){
 *         {SERVICE_CHECKS, (const struct doctor_check[]){{"bell_cracked", check_bell}, {0}}}, {0}},
 *
 * A finding describes the present, so it must end by itself when the fault ends. The node's history
 * records its beginning and its end. Add each check to the table in docs/guides/monitoring.md.
 *
 * Thread: [any-thread], but only one check runs at a time. Checks run once a second and for each
 * LOOM.DOCTOR, from MODULE_SERVE until MODULE_CANCEL. A check must be fast, and must not lock a
 * partition or wait for a disk or a peer, unless it sets uses_disk. */
#ifndef PLUGINS_INTERNAL_DOCTOR_API_H
#define PLUGINS_INTERNAL_DOCTOR_API_H

#include "core/server/module.h"

#define SERVICE_CHECKS "checks" /* The table is an array of struct doctor_check that ends in {0}. */
#define FINDING_TEXT_BYTES 600  /* A longer text or value is truncated. */
#define TREND_SECONDS 10
#define TREND_LONG_SECONDS 60

enum finding_level {
    FINDING_NOTE, /* Nothing is wrong, but the operator should know. */
    FINDING_WARN, /* Clients are served, but worse or less safely than configured. */
    FINDING_BAD,  /* Clients or data are affected, or a member is missing. */
    FINDING_LEVELS
};

/* The recent history of a number that a check passes to trend(). */
struct trend {
    uint64_t unchanged_ms; /* The time for which the number has had its present value. */
    uint64_t growth;       /* The sum of its increases in the last TREND_SECONDS. */
    uint32_t n_seconds;    /* The number of these seconds in which it has increased. */
    uint64_t long_growth;  /* The sum of its increases in the last TREND_LONG_SECONDS. */
};

/* The argument of a check. All strings that its functions receive are copied. */
struct diagnosis {
    struct server *server;
    uint64_t run; /* This number is the same for all checks of one run, so they can share work. */
    bool is_requested; /* True in a check with uses_disk if LOOM.DOCTOR has asked for this run. */
    /* Such a check sets this if it has done only a step of the requested work. The next run then
     * follows at once, and LOOM.DOCTOR says that its answer is incomplete. */
    bool is_unfinished;
    /* report() adds a finding. The text is a fixed phrase, the thing, and then the remedy. `node`
     * is the member that the text names, or "" for the whole cluster. It is NULL for this node,
     * whose name the doctor then adds. If several members report the same check about the same
     * node, only the findings of one member are shown. */
    void (*report)(struct diagnosis *d, enum finding_level level, const char *node,
                   const char *format, ...) LOOM_PRINTF(4, 5);
    /* property() states this node's value of something that all members should agree on. The value
     * is sent to the peers and shown to operators, so it must not reveal a secret. */
    void (*property)(struct diagnosis *d, const char *name, const char *value);
    /* trend() records a number under the formatted key, which is private to the check. The history
     * is forgotten after a run that omits the key. With a constant number, unchanged_ms is
     * therefore the time for which a condition has lasted. */
    struct trend (*trend)(struct diagnosis *d, uint64_t number, const char *key_format, ...)
        LOOM_PRINTF(3, 4);
    /* event() adds a line to the node's history, under the name of the check. */
    void (*event)(struct diagnosis *d, const char *format, ...) LOOM_PRINTF(2, 3);
};

/* A property on which the members disagree. A member that has not stated it is left out. */
struct property_difference {
    const char *name;
    const char *summary; /* The members by value: "yes on node-1; no on node-2, node-3". */
    size_t n;
    const char *const *nodes, *const *values; /* The first is from this node, if it has one. */
};

struct doctor_check {
    const char *name; /* A stable name such as "disk_full". It is a label of the metric. */
    void (*run)(struct diagnosis *d);
    /* differs() is called for each property of this check that has several values in the cluster.
     * It may call only report(). It runs on the node that collects the answers. */
    void (*differs)(struct diagnosis *d, const struct property_difference *difference);
    /* True if /health also lists the findings among its reasons. run() is then called for each
     * probe too, at any time and concurrently, and may call only report(). */
    bool is_probed;
    /* True if run() may wait for a disk or a child process. It then runs on the doctor's own
     * thread, every two seconds and for each LOOM.DOCTOR, at the same time as the other checks. It
     * may call only report(). It should do costly work only if a file has changed, or if
     * is_requested is set. */
    bool uses_disk;
};

/* CHECKS_EACH iterates over the checks of all modules. */
#define CHECKS_EACH(check)                                                                         \
    MODULES_EACH (owner_)                                                                          \
        for (const struct service *s_ = owner_->services; s_ != NULL && s_->id != NULL; s_++)      \
            if (strcmp(s_->id, SERVICE_CHECKS) == 0)                                               \
                for (const struct doctor_check *check = s_->table; check->name != NULL; check++)

#endif
