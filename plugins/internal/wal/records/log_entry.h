/* This header defines the payload of a log entry, which holds the effects of one batch of commands:
 *
 *   u8 version | u64 timestamp_ms | u8 flags | record ... | note ... | u32 bytes of notes
 *
 * core/store/effect_record.h defines the records and the notes. The timestamp is the time of the
 * batch's last command.
 *
 * In a cluster, a large payload is cut into Raft entries of the type RAFT_PART, and one final entry
 * of the type RAFT_COMMAND. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_LOG_ENTRY_H
#define PLUGINS_INTERNAL_WAL_RECORDS_LOG_ENTRY_H

#include "core/base/error.h"
#include "core/command/epoch.h"
#include "core/store/effects.h"

#define LOG_ENTRY_VERSION 9
#define LOG_ENTRY_TAIL_BYTES 4u
/* Some command of the batch has changed several keys or the metadata. A replica must then lock all
 * partitions of the log, so that no reader sees a part of that command. */
#define LOG_ENTRY_SPANS 1u
/* The other seven bits of the flags state how much memory a replica allocates for the changes, on a
 * logarithmic scale. log_entry_growth_flags() encodes that amount. log_entry_growth_bytes() decodes
 * it from the start of a payload, rounded up. Small amounts become 0. */
uint8_t log_entry_growth_flags(uint64_t bytes);
uint64_t log_entry_growth_bytes(struct loom_slice payload);

/* log_entry_begin() writes the header into the empty redo buffer of fx. log_entry_finish()
 * completes the header and appends the notes, so that the redo buffer is the payload. Both set
 * fx->has_failed if memory is exhausted. */
void log_entry_begin(struct effects *fx, const struct epochs *epochs);
void log_entry_finish(struct effects *fx, uint64_t timestamp_ms, uint8_t flags);

struct log_entry {
    uint64_t timestamp_ms;
    uint8_t flags;
    struct loom_slice records, notes; /* These are borrowed from the payload. */
};

/* log_entry_parse() parses the header of a payload. It returns LOOM_E_CORRUPT if the payload is
 * malformed or has another version. */
int log_entry_parse(struct loom_slice payload, struct log_entry *ret, struct error *error);

/* log_entry_peek() reads the start of a payload, which may be only its first part, and needs no
 * plugins. It returns false if the header is truncated or has another version. Otherwise *ret_rest
 * is everything after the header. */
bool log_entry_peek(struct loom_slice payload, uint64_t *ret_timestamp_ms,
                    struct loom_slice *ret_rest);
/* log_entry_cut_notes() shortens *rest, which is everything after the header of a whole payload, to
 * the records. It returns false if the payload is malformed. */
bool log_entry_cut_notes(struct loom_slice *rest);

/* log_entry_next() reads the next record from *rest into *record, which holds the previous record
 * or is zeroed. It returns 1, 0 at the end, or LOOM_E_CORRUPT. *ret_is_same_key may be NULL, and is
 * otherwise set to true if the record has EFFECT_SAME_KEY. */
int log_entry_next(struct loom_slice *rest, struct effect_record *record, bool *ret_is_same_key);

#endif
