/* These functions apply the redo records of a log entry to the store (core/store/effect_record.h).
 * They read no clock, random number or setting, and run no command.
 *
 * Thread: one thread at a time applies the entries of one log. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_REDO_H
#define PLUGINS_INTERNAL_WAL_RECORDS_REDO_H

#include "plugins/internal/wal/records/log_entry.h"

/* This struct is the state of applying one entry. The caller sets the members up to n_named, and
 * zeroes the rest. */
struct redo {
    struct store *store;
    const struct log_entry *entry;
    /* The node's active epochs, or NULL. They rise to those of the entry, so that a later leader
     * does not execute with older epochs than it has applied. */
    struct epochs *epochs;
    uint32_t first_partition, n_partitions; /* The partitions that the entry may change. */
    struct blob *const *named;              /* The values that EFFECT_NAMED refers to. */
    uint32_t n_named;

    /* The sum of a hash of each key that did not have the value that its record expects, or 0. Such
     * a record has been skipped or applied in part, so this replica has diverged. */
    uint32_t mismatches;
    struct store_key key;     /* The key of the latest record. */
    struct partition *locked; /* The only locked partition, unless the entry spans several. */
    struct object *object;    /* The object that the latest record has patched, or NULL. */
    uint8_t misplaced_db;
    bool is_recovery; /* Set by the caller. If true, a value grows only while memory lasts. */
    bool skips_keys;  /* Set by the caller if the group has no keys (state/node.h). */
    bool creates_key; /* True after an EFFECT_ABSENT. */
};

/* redo_begin() and redo_end() enclose the records of an entry. Partitions are locked in between. */
void redo_begin(struct redo *redo);
void redo_end(struct redo *redo);

/* redo_apply() applies one record. It returns LOOM_E_CORRUPT if the record is malformed,
 * LOOM_E_UNSUPPORTED if no loaded type can read it, or LOOM_E_NOMEM. It returns
 * LOOM_E_CONFIG if the record was written with another setting `sharded` for misplaced_db. */
int redo_apply(struct redo *redo, const struct effect_record *record, bool is_same_key);

/* redo_runs() applies the runs of an EFFECT_SPLICE to a value. It returns false if they are
 * malformed or do not fit. If at is NULL, it only validates them. */
bool redo_runs(struct loom_slice runs, char *at, size_t bytes);

/* redo_check_type() returns LOOM_E_CONFIG, and names the remedy, if redo_apply() would return
 * LOOM_E_UNSUPPORTED for the record. Otherwise it returns 0. */
int redo_check_type(const struct effect_record *record, struct error *error);

#endif
