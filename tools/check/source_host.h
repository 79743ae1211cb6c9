/* This is a host for one source, which verifies every call that the source makes. It records
 * violations with conformance_fault(). */
#ifndef TOOLS_CHECK_SOURCE_HOST_H
#define TOOLS_CHECK_SOURCE_HOST_H

#include <loomcache/source.h>

#include "tools/check/conformance.h"

#define CHECKED_ROWS_MAX 16u
#define CHECKED_TIMEOUT_MS 3000u

enum row_outcome { ROW_UNREPORTED, ROW_FOUND, ROW_REFUSED, ROW_UNAVAILABLE };

struct checked_row {
    struct loom_slice id;
    struct loom_slice value; /* The value to store. Its pointer is NULL for a deletion. */
    uint64_t version;        /* This is 0 for a load. */
    /* The call sets the remaining members. */
    enum row_outcome outcome;
    uint64_t value_hash;
    char message[201];
};

/* checked_source_run() starts the source, calls work() with a worker's state, and stops the source.
 * It returns the first fault. If `stores` is true, work() may store rows. */
int checked_source_run(const struct subject *s, bool stores, void (*work)(void *worker),
                       struct error *error);
/* checked_source_deletes() returns true if the source has agreed to delete rows. */
bool checked_source_deletes(void);
/* checked_source_in_parallel() calls work() on n threads, each with its own worker and index. */
void checked_source_in_parallel(uint32_t n, void (*work)(void *worker, uint32_t index));
/* checked_source_call() calls store() if the rows have versions, and load() otherwise. */
void checked_source_call(void *worker, struct checked_row *rows, uint32_t n, uint32_t timeout_ms);

#endif
