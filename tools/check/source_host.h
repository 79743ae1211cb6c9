/* This is a host for one source, which verifies every call that the source makes. It records
 * violations with conformance_fault(). */
#ifndef TOOLS_CHECK_SOURCE_HOST_H
#define TOOLS_CHECK_SOURCE_HOST_H

#include <loomcache/source.h>

#include "tools/check/conformance.h"

#define CHECKED_ROWS_MAX 4096u
#define CHECKED_TIMEOUT_MS 3000u
/* A fault that a busy machine could imitate must occur this often in a row. */
#define CHECKED_ATTEMPTS 3u
#define CHECKED_MESSAGE_BYTES 201

/* The failures come last, in the order of enum loom_source_failure. */
enum row_outcome {
    ROW_UNREPORTED,
    ROW_FOUND,
    ROW_ABSENT,
    ROW_STORED,
    ROW_NOT_APPLIED,
    ROW_REJECTED,
    ROW_BUSY,
    ROW_UNAVAILABLE,
    ROW_UNKNOWN
};

struct checked_row {
    struct loom_slice id;
    struct loom_slice value; /* The value to store. Its pointer is NULL for a deletion. */
    uint64_t version;        /* This is 0 for a load. */
    /* The call sets the remaining members. */
    enum row_outcome outcome;
    uint64_t value_hash;
    char message[CHECKED_MESSAGE_BYTES];
};

struct checked_changes {
    struct loom_slice id;
    /* The call sets the remaining members. */
    bool is_reported; /* True if the source has reported that the row `id` may have changed. */
    bool has_failed;
    char message[CHECKED_MESSAGE_BYTES];
};

/* A worker has a separate state for each of load(), store() and listen(), as a node has. */
struct checked_worker;

enum checked_mode { CHECKED_LOADS, CHECKED_FIELDS, CHECKED_STORES };

/* checked_source_run() starts the source, calls work() with a worker, and stops the source. It
 * returns the first fault. */
int checked_source_run(const struct subject *s, enum checked_mode mode,
                       void (*work)(struct checked_worker *worker), struct error *error);
/* checked_source_deletes() returns true if the source has agreed to delete rows. */
bool checked_source_deletes(void);
/* checked_source_in_parallel() calls work() on n threads, each with its own worker and index. */
void checked_source_in_parallel(uint32_t n,
                                void (*work)(struct checked_worker *worker, uint32_t index));
/* checked_source_call() calls store() if the rows have versions, and load() otherwise. It returns
 * the longest time in milliseconds for which the source has withheld a result from the host. */
uint64_t checked_source_call(struct checked_worker *worker, struct checked_row *rows, uint32_t n,
                             uint32_t timeout_ms);
/* checked_source_listen() calls listen(), and fails if the source has no such function. */
struct checked_changes checked_source_listen(struct checked_worker *worker, struct loom_slice id,
                                             bool is_heartbeat, uint32_t timeout_ms);
/* checked_row_has() returns true if a load has returned this value. NULL stands for no row. */
bool checked_row_has(const struct checked_row *row, struct loom_slice value);

#endif
